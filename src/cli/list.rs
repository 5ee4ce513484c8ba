//! `nuncio list`.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use super::export::{self, ExportArgs};
use super::filter::{NotificationFilterArgs, warn_if_json};
use crate::cli::exit::DONE;
use crate::cli::terminal::Terminal;
use crate::config::ConfiguredNames;
use crate::ledger::Ledger;
use crate::ledger::status::backlog::Backlog;
use crate::ledger::status::missing_template::MissingTemplate;
use crate::ledger::status::orphans::{self, Orphans};
use crate::ledger::status::waiting::{WaitingCounts, capped};
use crate::ops::json::RowJson;
use crate::ops::list::{self, Listing, NOT_CONFIGURED, row_table};
use crate::ops::status::StatusSnapshot;
use crate::ops::status::findings::HealthFinding;
use crate::ops::status::outages::{PauseJson, ProviderOutage};
use crate::ops::status::queues::ChannelQueues;
use crate::ops::workers::{CrashLoop, crash_loops};
use crate::ops::{OpsError, names};
use crate::output::table::{indented, table};
use crate::output::{format, json};

/// List notifications, such as those that are stuck, without their content.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// Only stuck notifications: parked, past their lease, or on a channel that is not configured. Lists the oldest
    /// first and counts them by cause. Also reports delivery health: undelivered, refused and bounced messages, missing
    /// receipts, backlogs that will expire, late events, and the last reconciliation.
    #[arg(long, conflicts_with_all = ["phase", "delivery"])]
    pub stuck: bool,
    /// Show at most this many.
    #[arg(long, value_name = "ROWS", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub limit: u32,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    /// The filter. Without --since, final phases are listed for the last hour only.
    pub which: NotificationFilterArgs,
    #[command(flatten)]
    export: ExportArgs,
}

/// Prints the list and exits with [`DONE`], whatever it contains. `queues` measures the named channels' queues.
///
/// # Errors
/// When the filter is invalid, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    queues: impl AsyncFnOnce(&[&str]) -> Result<Vec<ChannelQueues>, String>,
    args: &ListArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let mut filter = args.which.filter(ledger, names, terminal).await?;
    filter.stuck = args.stuck;
    if let Some(target) = args.export.target() {
        return export::run(ledger, names, filter, &args.export, target, terminal).await;
    }
    let listing = list::read(ledger, names, queues, filter.clone(), args.limit).await?;
    let mut warnings = Vec::new();
    if listing.rows.is_empty() {
        let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
        let known = names::require_exist(ledger, names, channel, provider).await;
        warnings = warn_if_json(known, args.json)?;
    }
    terminal.print(&match args.json {
        true => json::print(&json::WithWarnings {
            report: ListJson::new(&listing, names, args.stuck),
            warnings,
        }),
        false => render(&listing, names, args.stuck),
    })?;
    Ok(DONE)
}

/// Renders the list as paragraphs: system problems first, then the notifications.
fn render(listing: &Listing, names: &ConfiguredNames, stuck: bool) -> String {
    let Listing { rows, status, .. } = listing;
    let mut out = render_outages(status, names);
    out.extend(listing.findings.iter().map(render_finding));
    let crash_loops = crash_loops(&status.processes);
    out.extend(crash_loops.iter().map(|host| format!("{host}\n")));
    out.extend(render_table(
        "No request can be built for these notifications; `nuncio explain` says what is missing:\n",
        ["COUNT", "CHANNEL", "PROVIDER", "SINCE (UTC)", "EXAMPLE"],
        status.missing_templates.iter().map(|group| {
            [
                group.rows.to_string(),
                format::name(&group.channel),
                format::name(&group.provider),
                format::since(group.since, group.now),
                format::key(&group.key),
            ]
        }),
    ));
    out.extend(match &listing.dead_letters {
        Some(dead) => render_table(
            "Dead letters: RabbitMQ gave up on these before a worker could record them in the ledger. \
             `nuncio redrive --channel CHANNEL` moves them back:\n",
            ["COUNT", "CHANNEL", "QUEUE"],
            dead.iter().map(|one| {
                let count = one.messages.to_string();
                [count, format::name(&one.channel), format::name(&one.queue)]
            }),
        ),
        None => (status.queues.error.as_ref())
            .map(|error| format!("Dead letters could not be counted: {error}\n")),
    });
    out.extend(status.events.iter().map(|late| {
        format!(
            "Events are late: {} waiting for the {}, the oldest for {}. `nuncio events list` shows why.\n",
            format::number(late.events),
            late.destination.as_str(),
            format::duration(late.oldest)
        )
    }));
    let has_other_problems = !out.is_empty();
    out.extend(render_table(
        "",
        [
            "CHANNEL",
            "PROVIDER",
            "CAUSE",
            "PARKED",
            "RESOLVING",
            "OLDEST (UTC)",
        ],
        groups(status).map(|group| {
            [
                format::name(group.channel),
                format::name(group.provider),
                match group.queued {
                    0 => format::name(group.cause),
                    queued => format!("{} ({queued} queued)", group.cause),
                },
                group.parked.to_string(),
                group.past_lease.to_string(),
                format::since(group.oldest, group.now),
            ]
        }),
    ));
    out.extend((!rows.is_empty()).then(|| indented(&row_table(rows, stuck))));
    out.extend(status.backlogs.iter().map(|backlog| format!("{backlog}\n")));
    let orphans = orphans::summarize(&status.orphans);
    out.extend(orphans.iter().map(|summary| format!("{summary}\n")));

    let mut footer = match rows.len() {
        0 if stuck && has_other_problems => "Nothing else is stuck.".to_owned(),
        0 if stuck => "Nothing is stuck.".to_owned(),
        0 => "No notifications.".to_owned(),
        1 if listing.more => "The first notification; --limit shows more.".to_owned(),
        1 => "1 notification.".to_owned(),
        rows if listing.more => format!("The first {rows} notifications; --limit shows more."),
        rows => format!("{rows} notifications."),
    };
    if listing.is_recent {
        footer += " Accepted within the last hour; use --since to go further back.";
    }
    if !rows.is_empty() {
        footer += "\nFor details: nuncio explain KEY --channel CHANNEL";
    }
    out.push(footer + "\n");
    out.join("\n")
}

fn render_finding(finding: &HealthFinding) -> String {
    format!(
        "{}: {}\n  {}\n  Next: {}\n  See {}\n",
        finding.level.as_str().to_uppercase(),
        finding.headline,
        finding.details,
        finding.command,
        finding.runbook
    )
}

fn render_outages(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<String> {
    let (outages, queues) = (&status.outages, &status.queues);
    let mut out = Vec::new();
    out.extend(render_table(
        "",
        ["PAUSED", "SINCE (UTC)", "BY", "WHY", "UNTIL (UTC)"],
        outages.pauses.iter().map(|pause| {
            let until = pause.until.map(|until| format::ago(until, pause.now));
            [
                format!("{} {}", pause.part.as_str(), format::name(&pause.name)),
                format::since(pause.since, pause.now),
                format::name(&pause.by),
                format::name(&pause.reason),
                until.unwrap_or_else(|| "nuncio resume".to_owned()),
            ]
        }),
    ));
    out.extend(render_table(
        "",
        ["UNAVAILABLE PROVIDER", "SINCE (UTC)", "WHY", "NEXT"],
        outages.unavailable.iter().map(|provider| {
            let outage = ProviderOutage::from(provider);
            let since = format::since(provider.since, provider.now);
            [
                format::name(outage.provider),
                since,
                outage.why,
                outage.next,
            ]
        }),
    ));
    let has_messages =
        |one: &&WaitingCounts| one.rows > 0 || queues.waiting(&one.channel) > Some(0);
    let waiting = render_table(
        "Waiting on stopped channels:\n",
        [
            "CHANNEL",
            "IN LEDGER",
            "OLDEST (UTC)",
            "EXPIRE IN 1 H",
            "IN QUEUE",
        ],
        status.blocked.iter().filter(has_messages).map(|one| {
            [
                format::name(&one.channel),
                capped(one.rows),
                (one.oldest).map_or_else(String::new, |at| format::since(at, one.now)),
                match status.expiring_in_queue(names, &one.channel) {
                    0 => capped(one.expire),
                    in_queue => format!("up to {}", format::number(one.expire + in_queue)),
                },
                match queues.waiting(&one.channel) {
                    Some(messages) => format::number(messages),
                    None if queues.is_without_broker() => "-".to_owned(),
                    None => "?".to_owned(),
                },
            ]
        }),
    );
    let expiries = status.blocked.iter();
    let expiries = expiries.filter_map(|one| queues.get(&one.channel)?.describe_expiry());
    out.extend(waiting.map(|table| expiries.fold(table, |text, line| text + &line + "\n")));
    if let Some(error) = queues.error.as_ref().filter(|_| !status.blocked.is_empty()) {
        out.push(format!(
            "Messages in RabbitMQ could not be counted: {error}\n"
        ));
    }
    if let Some(one) = (outages.unavailable.iter()).find(|one| one.cause.needs_probe()) {
        let name = format::name(&one.provider);
        out.push(format!(
            "To test a provider immediately after a fix: nuncio providers try {name}\n"
        ));
    }
    out
}

/// Renders a table below its title; `None` if it has no rows.
fn render_table<const N: usize>(
    title: &str,
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Option<String> {
    let mut table = table(header);
    table.add_rows(rows);
    (!table.is_empty()).then(|| format!("{title}{}", indented(&table)))
}

/// Stuck notifications with the same channel, provider and cause.
#[derive(Serialize)]
struct CauseGroup<'a> {
    channel: &'a str,
    provider: &'a str,
    cause: &'a str,
    parked: i64,
    past_lease: i64,
    queued: i64,
    oldest: DateTime<Utc>,
    #[serde(skip)]
    now: DateTime<Utc>,
}

fn groups(status: &StatusSnapshot) -> impl Iterator<Item = CauseGroup<'_>> {
    let in_doubt = status.stuck.iter().map(|group| CauseGroup {
        channel: &group.channel,
        provider: &group.provider,
        cause: &group.cause,
        parked: group.parked,
        past_lease: group.past_lease,
        queued: 0,
        oldest: group.oldest,
        now: group.now,
    });
    // Queued notifications are stuck only on a channel that is not configured.
    let queued = status.orphans.iter().filter(|group| group.queued > 0);
    in_doubt.chain(queued.map(|group| CauseGroup {
        channel: &group.channel,
        provider: &group.provider,
        cause: NOT_CONFIGURED,
        parked: 0,
        past_lease: 0,
        queued: group.queued,
        oldest: group.oldest,
        now: group.now,
    }))
}

#[derive(Serialize)]
struct ListJson<'a> {
    rows: Vec<RowJson<'a>>,
    more: bool,
    without_form: &'a [MissingTemplate],
    closed_providers: Vec<ProviderOutage<'a>>,
    paused: Vec<PauseJson<'a>>,
    waiting: Vec<BlockedJson<'a>>,
    #[serde(flatten)]
    stuck: Option<StuckJson<'a>>,
}

/// The fields that `--stuck` adds.
#[derive(Serialize)]
struct StuckJson<'a> {
    groups: Vec<CauseGroup<'a>>,
    backlog: &'a [Backlog],
    orphaned: &'a [Orphans],
    dead_letters: Option<Vec<DeadLettersJson<'a>>>,
    restarting: Vec<CrashLoop<'a>>,
    health: &'a [HealthFinding],
    /// The number of waiting events, by destination.
    late_events: BTreeMap<&'static str, i64>,
}

#[derive(Serialize)]
struct BlockedJson<'a> {
    channel: &'a str,
    rows: usize,
    oldest: Option<DateTime<Utc>>,
    expire_within_an_hour: usize,
    /// The estimated part of `expire_within_an_hour` that waits in RabbitMQ.
    expire_in_queue: usize,
    queue: Option<&'a str>,
    messages: Option<u32>,
    expires_after_seconds: Option<u64>,
}

#[derive(Serialize)]
struct DeadLettersJson<'a> {
    channel: &'a str,
    queue: &'a str,
    messages: u32,
}

impl<'a> ListJson<'a> {
    fn new(listing: &'a Listing, names: &ConfiguredNames, stuck: bool) -> Self {
        let status = &listing.status;
        let rows = listing.rows.iter().map(|row| {
            let mut json = RowJson::from(row);
            json.cause = json.cause.or(stuck.then_some(NOT_CONFIGURED));
            json
        });
        let waiting = status.blocked.iter().map(|one| {
            let queue = status.queues.get(&one.channel);
            let expire_in_queue = status.expiring_in_queue(names, &one.channel);
            BlockedJson {
                channel: &one.channel,
                rows: one.rows,
                oldest: one.oldest,
                expire_within_an_hour: one.expire + expire_in_queue,
                expire_in_queue,
                queue: queue.map(|queue| &*queue.own.queue),
                messages: queue.map(|queue| queue.own.messages),
                expires_after_seconds: queue.and_then(|queue| Some(queue.expires_after?.as_secs())),
            }
        });
        let dead_letters = listing.dead_letters.as_ref().map(|dead| {
            let dead = dead.iter().map(|one| DeadLettersJson {
                channel: &one.channel,
                queue: &one.queue,
                messages: one.messages,
            });
            dead.collect()
        });
        Self {
            rows: rows.collect(),
            more: listing.more,
            without_form: &status.missing_templates,
            closed_providers: status.outages.unavailable.iter().map(Into::into).collect(),
            paused: status.outages.pauses.iter().map(Into::into).collect(),
            waiting: waiting.collect(),
            stuck: stuck.then(|| StuckJson {
                groups: groups(status).collect(),
                backlog: &status.backlogs,
                orphaned: &status.orphans,
                dead_letters,
                restarting: crash_loops(&status.processes),
                health: &listing.findings,
                late_events: (status.events.iter())
                    .map(|late| (late.destination.as_str(), late.events))
                    .collect(),
            }),
        }
    }
}
