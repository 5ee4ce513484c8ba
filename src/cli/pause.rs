//! `nuncio pause` and `nuncio resume`.

use std::time::Duration;

use chrono::{DateTime, Utc};
use clap::{ArgGroup, Args};
use serde::Serialize;

use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::{ConfigErrors, ConfiguredNames};
use nuncio_health::findings::backlog::progress::EXPIRY_HORIZON;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::unsent::waiting::capped;
use nuncio_ops::outages::Outages;
use nuncio_ops::pause::{PausePlan, affected_channels, check_exists, outlasts};
use nuncio_ops::queues::{self, BrokerConfigLoader, ChannelQueues, QueueDepths};
use nuncio_ops::time::TimeSpec;
use nuncio_ops::{OpsError, operator, time};
use nuncio_output::format;
use nuncio_output::terminal::print_stderr;

/// Pause a channel or a provider for all workers.
///
/// A paused channel sends nothing and stops consuming its queue. Notifications from HTTP or an outbox are accepted and
/// wait. A paused provider receives no requests; channels fail over to their other providers. Requests in flight are
/// completed. If it is already paused, the later end applies. The pause takes effect within 2 seconds, or one database statement if that takes longer.
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("what").required(true))]
pub struct PauseArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The reason, shown wherever the pause is listed.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    /// When the pause ends: a time in UTC (06:00, "2026-02-11 06:00") or a duration (2h). [default: at `nuncio resume`]
    #[arg(long, value_name = "TIME", value_parser = time::parse, conflicts_with = "for")]
    until: Option<TimeSpec>,
    /// How long the pause lasts, such as 2h.
    #[arg(long = "for", id = "for", value_name = "DURATION", value_parser = time::parse_duration)]
    duration: Option<Duration>,
    #[command(flatten)]
    operator: OperatorArg,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show what would wait and what would expire, without pausing.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// End a pause. The name is optional if only one pause is active.
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("what"))]
pub struct ResumeArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// An optional reason.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: Option<String>,
    #[command(flatten)]
    operator: OperatorArg,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Args)]
struct TargetArgs {
    /// The channel.
    #[arg(long, value_name = "NAME", group = "what")]
    channel: Option<String>,
    /// The provider.
    #[arg(long, value_name = "NAME", group = "what")]
    provider: Option<String>,
}

impl TargetArgs {
    fn get(&self) -> Option<(PauseTarget, &str)> {
        let channel = self
            .channel
            .as_deref()
            .map(|name| (PauseTarget::Channel, name));
        channel.or(self
            .provider
            .as_deref()
            .map(|name| (PauseTarget::Provider, name)))
    }
}

#[derive(Serialize)]
struct PauseOutput<'a> {
    part: &'static str,
    name: &'a str,
    /// When sending resumes.
    until: Option<DateTime<Utc>>,
    /// The operator whose longer pause sets `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    outlasted_by: Option<&'a str>,
    by: &'a str,
    reason: &'a str,
    paused: bool,
    waiting: Vec<AffectedChannel>,
}

#[derive(Serialize)]
struct AffectedChannel {
    channel: String,
    rows: usize,
    scheduled: usize,
    in_doubt: usize,
    expire: usize,
    messages: Option<u32>,
}

/// Reports mistakes in the file that do not stop these commands.
pub(super) fn warn(errors: &ConfigErrors) {
    print_stderr(&format_args!(
        "nuncio: warning: {errors}. This command continues, but no worker can start with this file"
    ));
}

/// Shows the effect, asks for confirmation, and pauses. Exits with [`NOT_CHANGED`] if the operator declines.
pub(super) async fn pause(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &PauseArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let Some((part, name)) = args.target.get() else {
        return Err(OpsError::Usage("name a --channel or a --provider".into()));
    };
    let end = args.until.or(args.duration.map(TimeSpec::Offset));
    let plan = PausePlan::new(ledger, names, (part, name), end).await?;
    let outages = Outages::read(ledger).await?;
    let present = outages.pause(part, name);
    let longer = present.filter(|it| outlasts(it, plan.until));
    let until = longer.map_or(plan.until, |it| it.until);
    let channels = affected_channels(names, part, name);
    let horizon = until.unwrap_or(plan.now + EXPIRY_HORIZON);
    let queues = QueueDepths::from(queues::fetch(config, &channels).await);
    let mut waiting = Vec::new();
    for counts in ledger.waiting(&channels, horizon).await? {
        waiting.push(AffectedChannel {
            rows: counts.rows,
            scheduled: ledger.count_scheduled(&counts.channel).await?,
            in_doubt: ledger.count_unresolved(&counts.channel).await?,
            expire: counts.expire,
            messages: queues.waiting(&counts.channel),
            channel: counts.channel,
        });
    }
    if !args.json {
        terminal.print(&render(&plan, until, &waiting, &queues, present))?;
    }
    let target = format!("{} {}", part.as_str(), format::name(name));
    if !args.dry_run {
        let confirmed = terminal.confirm(&Confirmation {
            yes: args.yes,
            json: args.json,
            question: &format!("Pause {target}?"),
            remedy: "use --yes",
        })?;
        if !confirmed {
            terminal.print("Nothing was changed.\n")?;
            return Ok(NOT_CHANGED);
        }
        plan.apply(ledger, &args.operator.by, &args.reason).await?;
    }
    if args.json {
        terminal.print_json(&PauseOutput {
            part: part.as_str(),
            name,
            until,
            outlasted_by: longer.map(|it| &*it.by),
            by: &args.operator.by,
            reason: &args.reason,
            paused: !args.dry_run,
            waiting,
        })?;
        return Ok(DONE);
    }
    if !args.dry_run {
        terminal.print(&format!(
            "Paused by {}. Workers stop within 2 seconds, or one database statement if that takes longer, and complete requests in flight.\nTo resume: nuncio resume --{target}\n",
            format::name(&args.operator.by),
        ))?;
    }
    Ok(DONE)
}

fn render(
    plan: &PausePlan<'_>,
    until: Option<DateTime<Utc>>,
    waiting: &[AffectedChannel],
    queues: &QueueDepths,
    present: Option<&Pause>,
) -> String {
    let (name, now) = (format::name(plan.name), plan.now);
    let (until, horizon) = match until {
        Some(until) => (
            format!("until {} (UTC)", format::ago(until, now)),
            format!("before {}", format::time(until, now)),
        ),
        None => ("until it is resumed".into(), "within the next hour".into()),
    };
    let stopped: Vec<String> = waiting
        .iter()
        .map(|one| format::name(&one.channel))
        .collect();
    let mut lines = vec![match plan.part {
        PauseTarget::Channel if queues.is_without_broker() => {
            format!(
                "Channel {name} will stop sending {until}. New notifications wait in the ledger."
            )
        }
        PauseTarget::Channel => {
            format!("Channel {name} will stop sending and consuming its queue {until}.")
        }
        PauseTarget::Provider if waiting.is_empty() => format!(
            "Provider {name} will receive no requests {until}. No channel stops: none depends on it alone."
        ),
        PauseTarget::Provider => format!(
            "Provider {name} will receive no requests {until}. These channels have no other provider and will stop: {}.",
            stopped.join(", ")
        ),
    }];
    for one in waiting {
        let mut counts = Vec::new();
        if one.rows > 0 {
            counts.push(format!("{} waiting in the ledger", capped(one.rows)));
        }
        if one.scheduled > 0 {
            counts.push(format!("{} scheduled for later", capped(one.scheduled)));
        }
        if one.in_doubt > 0 {
            counts.push(format!(
                "{} in doubt (not resent during the pause)",
                capped(one.in_doubt)
            ));
        }
        if one.expire > 0 {
            counts.push(format!("{} expiring {horizon}", capped(one.expire)));
        }
        if let Some(messages @ 1..) = one.messages {
            counts.push(format!("{} waiting in RabbitMQ", format::number(messages)));
        }
        if counts.is_empty() {
            counts.push("nothing waiting in the ledger".to_owned());
        }
        lines.push(format!(
            "{}: {}.",
            format::name(&one.channel),
            counts.join(", ")
        ));
        lines.extend(
            queues
                .get(&one.channel)
                .and_then(ChannelQueues::describe_expiry),
        );
    }
    if let Some(error) = &queues.error {
        lines.push(format!(
            "Messages in RabbitMQ could not be counted: {error}"
        ));
    }
    if let Some(pause) = present.filter(|it| it.category_change.is_none()) {
        let effect = if outlasts(pause, plan.until) {
            "The later end applies, so this does not shorten"
        } else {
            "This extends"
        };
        lines.push(format!(
            "{effect} the pause set at {} by {}: {}",
            format::since(pause.since, now),
            format::name(&pause.by),
            format::name(&pause.reason)
        ));
    }
    lines.join("\n") + "\n"
}

#[derive(Serialize)]
struct ResumeOutput<'a> {
    resumed: Option<ResumedTarget<'a>>,
}

#[derive(Serialize)]
struct ResumedTarget<'a> {
    part: &'static str,
    name: &'a str,
}

/// Ends a pause. Exits with [`NOT_CHANGED`] if there is none.
pub(super) async fn resume(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &ResumeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let pauses = Outages::read(ledger).await?.pauses;
    let target = match (args.target.get(), &pauses[..]) {
        (None, [only]) => Some((only.part, &*only.name)),
        (None, [_, _, ..]) => {
            let flag = |one: &Pause| format!("--{} {}", one.part.as_str(), format::name(&one.name));
            let flags = pauses.iter().map(flag).collect::<Vec<_>>().join(", ");
            return Err(OpsError::Usage(format!(
                "several pauses are active, choose one: {flags}"
            )));
        }
        (named, _) => named,
    };
    let (mut resumed, mut message) = (None, "Nothing is paused.\n".to_owned());
    if let Some((part, name)) = target {
        let subject = format!("The {} {}", part.as_str(), format::name(name));
        let (by, reason) = (&args.operator.by, args.reason.as_deref());
        if nuncio_ops::pause::resume(ledger, (part, name), None, by, reason).await? {
            let part = part.as_str();
            resumed = Some(ResumedTarget { part, name });
            message = format!("{subject} resumes within 2 seconds, unless the database is slow.\n");
        } else {
            check_exists(ledger, names, part, name).await?;
            message = format!("{subject} is not paused.\n");
        }
    }
    let code = if resumed.is_some() { DONE } else { NOT_CHANGED };
    terminal.report(args.json, &ResumeOutput { resumed }, &message)?;
    Ok(code)
}
