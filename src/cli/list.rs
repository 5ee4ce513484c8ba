//! `nuncio list`.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use super::ack;
use super::export::{self, ExportArgs};
use super::filter::{NotificationFilterArgs, warn_if_json};
use super::findings::{indent, render_step};
use super::status::{StatusArgs, label, summary};
use crate::cli::exit::{DONE, UNHEALTHY};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::stats::Count;
use nuncio_health::findings::HealthFinding;
use nuncio_health::findings::backlog::paced::PacedChannel;
use nuncio_health::findings::processes::{CrashLoop, crash_loops};
use nuncio_health::incident::{IncidentView, for_display};
use nuncio_health::list::{self, Listing, NOT_CONFIGURED, RECENT_ONLY};
use nuncio_health::next_step::NextStep;
use nuncio_health::overdue::{CauseGroup, OverdueJson};
use nuncio_health::status::balance::Balance;
use nuncio_ledger::Ledger;
use nuncio_ledger::doubt::backlog::Backlog;
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_ledger::unsent::missing_template::MissingTemplate;
use nuncio_ledger::unsent::orphans::Orphans;
use nuncio_ops::json::RowJson;
use nuncio_ops::offers::ResendOffer;
use nuncio_ops::outages::{PauseJson, ProviderOutage};
use nuncio_ops::queues::ChannelQueues;
use nuncio_ops::restored::unrecorded_gap_warning;
use nuncio_ops::row_table::row_table_with;
use nuncio_ops::{OpsError, names};
use nuncio_output::table::{align_right, indented, table};
use nuncio_output::terminal::print_stderr;
use nuncio_output::{format, json};

const NOTHING_STUCK: &str = "Nothing is stuck.";

/// List notifications, such as those that are stuck, without their content.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// Only stuck notifications: parked, past their lease, in doubt for five minutes, or on a channel that is not
    /// configured, and then the others that wait too long or for an unavailable provider. Lists the oldest first and
    /// counts them by cause. Also reports every finding: whatever keeps messages
    /// from their recipients, and evidence that has stopped.
    #[arg(long, conflicts_with_all = ["phase", "delivery"])]
    pub stuck: bool,
    /// Exit with 1 where /health fails: a finding is critical, the ledger cannot be read or has an unrecorded gap,
    /// or no running process has evaluated a channel for 3 minutes.
    #[arg(long, requires = "stuck")]
    pub exit_code: bool,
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
    /// The output begins with the summary of `nuncio status`.
    #[arg(skip)]
    has_summary: bool,
}

impl From<StatusArgs> for ListArgs {
    fn from(args: StatusArgs) -> Self {
        Self {
            stuck: true,
            exit_code: args.exit_code,
            limit: args.limit,
            json: args.json,
            which: NotificationFilterArgs::new(Filter {
                channel: args.channel,
                provider: args.provider,
                ..Filter::default()
            }),
            export: ExportArgs::default(),
            has_summary: true,
        }
    }
}

/// Prints the list. Only `--exit-code` makes its content a failure. `queues` measures the named channels' queues.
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
    let (mut filter, keys) = args.which.select(ledger, names, true, terminal).await?;
    let mut warnings = Vec::from_iter(keys.warning);
    filter.stuck = args.stuck;
    if args.exit_code && (!filter.includes_orphans() || args.export.target().is_some()) {
        return Err(OpsError::Usage(
            "--exit-code needs every finding: remove --cause and the options for an export".into(),
        ));
    }
    let gap = unrecorded_gap_warning(ledger).await?;
    if let Some(target) = args.export.target() {
        if let Some(gap) = gap {
            print_stderr(&format_args!("nuncio: warning: {gap}"));
        }
        return export::run(ledger, names, filter, &args.export, target, terminal).await;
    }
    let mut listing = list::read(ledger, names, queues, filter.clone(), args.limit).await?;
    if !args.stuck && !args.json {
        listing.add_steps(ledger, names, &filter).await?;
    }
    if listing.rows.is_empty() {
        let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
        let known = names::require_exist(ledger, names, channel, provider).await;
        warnings.extend(warn_if_json(known, args.json)?);
    }
    warnings.extend(listing.is_recent.then(|| RECENT_ONLY.to_owned()));
    warnings.extend(gap.map(str::to_owned));
    terminal.print(&match args.json {
        true => json::print(&json::WithWarnings {
            report: ListJson::new(&listing, names, args.stuck),
            warnings,
        }),
        false if args.has_summary => {
            let problem = health_problem(&listing, names, filter.channel.as_ref());
            let first = match gap {
                Some(gap) => format!("UNKNOWN: {gap}.\n"),
                None => summary(&listing, problem),
            };
            let details = render(&listing, &filter);
            if details.trim_end() == NOTHING_STUCK {
                first
            } else {
                format!("{first}\n{details}")
            }
        }
        false => {
            let note = gap.map_or(String::new(), |gap| format!("Note: {gap}.\n\n"));
            note + &render(&listing, &filter)
        }
    })?;
    let problem = gap.map(str::to_owned);
    if args.exit_code
        && let Some(problem) =
            problem.or_else(|| health_problem(&listing, names, filter.channel.as_ref()))
    {
        print_stderr(&format_args!("nuncio: {problem}"));
        return Ok(UNHEALTHY);
    }
    Ok(DONE)
}

fn health_problem(
    listing: &Listing,
    names: &ConfiguredNames,
    only: Option<&String>,
) -> Option<String> {
    let status = &listing.status;
    let urgent = status
        .evaluation(names, &listing.findings, &[])
        .urgent_codes();
    if !urgent.is_empty() {
        return Some(format!("critical: {}", Vec::from_iter(urgent).join(", ")));
    }
    let mut channels = names
        .channels
        .keys()
        .filter(|name| only.is_none_or(|only| only == *name));
    let stale = channels.find(|name| !status.health.monitored_channels.contains(name))?;
    Some(format!(
        "no process has recently evaluated channel {stale}: is `nuncio run` running?"
    ))
}

/// Renders the list as paragraphs: findings first, then the notifications.
fn render(listing: &Listing, filter: &Filter) -> String {
    let Listing { rows, status, .. } = listing;
    let (stuck, lists_offers) = (filter.stuck, filter.subset == Some(Subset::Offered));
    let mut out: Vec<_> = if stuck {
        for_display(&listing.incidents)
            .iter()
            .map(render_incident)
            .collect()
    } else {
        render_findings(listing)
    };
    out.extend(
        status
            .resend_offers
            .iter()
            .map(|offer| offer.render(lists_offers)),
    );
    out.extend(render_balances(&listing.balances).filter(|_| !listing.findings.is_empty()));
    out.extend(listing.paced.iter().map(|it| format!("{}\n", it.text)));
    out.extend(status.health.acknowledgements.iter().map(ack::render));
    let mut causes = table([
        "CHANNEL",
        "PROVIDER",
        "CAUSE",
        "PARKED",
        "IN DOUBT",
        "OLDEST (UTC)",
    ]);
    let groups = [
        list::groups(&status.stuck, &status.orphans),
        listing.overdue.groups(),
    ];
    let first = rows
        .first()
        .or(listing.overdue_rows.first().map(|it| &it.row));
    let now = first.map_or(status.health.now.unwrap_or_default(), |row| row.now);
    causes.add_rows(CauseGroup::merge(groups.concat()).into_iter().map(|group| {
        [
            format::name(&group.channel),
            format::name(&group.provider),
            match group.queued {
                0 => format::name(&group.cause),
                queued => format!("{} ({queued} queued)", group.cause),
            },
            group.parked.to_string(),
            group.past_lease.to_string(),
            format::since(group.oldest, now),
        ]
    }));
    out.extend((!causes.is_empty()).then(|| indented(&causes)));
    out.extend(first.map(|_| {
        indented(&row_table_with(
            &list::table_rows(rows, &listing.overdue_rows, stuck),
            &listing.requests,
            stuck,
        ))
    }));

    let more = listing.more || listing.overdue_rows.len() < listing.overdue.waiting.len();
    let mut footer = match rows.len() + listing.overdue_rows.len() {
        0 if stuck && !listing.incidents.is_empty() => "Nothing else is stuck.".to_owned(),
        0 if stuck => NOTHING_STUCK.to_owned(),
        0 => "No notifications.".to_owned(),
        1 if more => "The first notification; --limit shows more.".to_owned(),
        1 => "1 notification.".to_owned(),
        rows if more => format!("The first {rows} notifications; --limit shows more."),
        rows => format!("{rows} notifications."),
    };
    if listing.is_recent {
        footer += " Accepted within the last hour; use --since to go further back.";
    }
    if listing.overdue.is_partial {
        footer += " More wait than were counted: `nuncio list --phase queued` lists them.";
    }
    if first.is_some() {
        let outside = listing.balances.iter().map(|one| one.late.outside.total());
        if let count @ 1.. = outside.sum::<u64>() {
            footer += &format!(
                " Outside the ledger: {} more, which the findings name.",
                format::number(count)
            );
        }
        footer += "\nFor details: nuncio explain KEY --channel CHANNEL";
    }
    out.extend(status.queues.describe_unmeasured().filter(|_| stuck));
    out.push(footer + "\n");
    out.join("\n")
}

/// Each finding with the step of its incident, and then the other incidents.
fn render_findings(listing: &Listing) -> Vec<String> {
    let (findings, incidents) = (&listing.findings, &listing.incidents);
    let own = findings.iter().map(|finding| {
        let incident = incidents.iter().find(|it| it.has(finding));
        let step = incident.and_then(|it| it.next_step.clone());
        render_finding(finding)
            + &render_step(&step.unwrap_or_else(|| NextStep::of_finding(finding)))
    });
    let others = incidents
        .iter()
        .filter(|it| !findings.iter().any(|finding| it.has(finding)));
    own.chain(others.map(render_incident)).collect()
}

fn render_incident(incident: &IncidentView<HealthFinding>) -> String {
    let findings = String::from_iter(incident.findings.iter().map(render_finding));
    let step = String::from_iter(incident.next_step.iter().map(render_step));
    // The finding of a database, a broker or an intake already names the cause.
    let is_intake = matches!(incident.fault, Some(Fault::Intake { .. }));
    let has_title = findings.is_empty()
        || incident.is_group
            && !is_intake
            && (incident.cause.is_some() || incident.findings.len() != 1);
    // Beneath the findings, the step would seem to be about the last of them.
    let text = if has_title {
        format!(
            "{}: {}\n{step}{}",
            label(incident),
            incident.title,
            indent(&findings)
        )
    } else {
        findings + &step
    };
    let mut hints = Vec::from_iter(incident.findings.iter().filter_map(ack::hint));
    if let Some(id) = incident.id.filter(|_| incident.awaits_resend()) {
        hints.push(format!(
            "  To leave them unsent: nuncio ack --incident {id} --reason TEXT\n"
        ));
    }
    hints.dedup();
    text + &hints.concat()
}

fn render_finding(finding: &HealthFinding) -> String {
    let level = finding.level.as_str().to_uppercase();
    format!("{level}: {}\n  {}\n", finding.headline, finding.details)
}

/// The channels that have lost or refused messages, or have some that wait too long.
fn render_balances(balances: &[Balance]) -> Option<String> {
    let counts = [
        Count::Sent,
        Count::Waiting,
        Count::WaitingTooLong,
        Count::Stopped,
        Count::Lost,
        Count::RefusedAtIntake,
    ];
    let mut classes = table([]);
    classes.set_header(
        ["Last day"]
            .into_iter()
            .chain(counts.map(Count::label))
            .map(str::to_uppercase),
    );
    for one in
        (balances.iter()).filter(|one| one.lost + one.waiting_too_long + one.refused_at_intake > 0)
    {
        let ended =
            |count| (one.counted_until).map_or_else(|| "?".into(), |_| format::number(count));
        let open = |count| format::number(count) + if one.waiting_is_partial { "+" } else { "" };
        classes.add_row([
            (one.channel.as_deref()).map_or_else(|| "no channel yet".to_owned(), format::name),
            ended(one.sent),
            open(one.waiting_on_time),
            open(one.waiting_too_long),
            ended(one.stopped),
            ended(one.lost),
            format::number(one.refused_at_intake),
        ]);
    }
    align_right(&mut classes, 1);
    (!classes.is_empty()).then(|| indented(&classes))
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
    groups: Vec<CauseGroup>,
    overdue: OverdueJson<'a>,
    backlog: &'a [Backlog],
    orphaned: &'a [Orphans],
    dead_letters: Option<Vec<DeadLettersJson<'a>>>,
    dead_letters_not_measured: Vec<&'a str>,
    restarting: Vec<CrashLoop<'a>>,
    health: &'a [HealthFinding],
    incidents: Vec<&'a IncidentView<HealthFinding>>,
    ended_incidents: Vec<&'a IncidentView<HealthFinding>>,
    resend_offers: &'a [ResendOffer],
    acknowledged: &'a [Acknowledgement],
    balance: &'a [Balance],
    paced_channels: &'a [PacedChannel],
    /// The number of waiting events, by destination.
    late_events: BTreeMap<String, i64>,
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
        let (ended_incidents, incidents) =
            listing.incidents.iter().partition(|it| it.awaits_resend());
        Self {
            rows: rows.collect(),
            more: listing.more,
            without_form: &status.missing_templates,
            closed_providers: status.outages.unavailable.iter().map(Into::into).collect(),
            paused: status.outages.pauses.iter().map(Into::into).collect(),
            waiting: waiting.collect(),
            stuck: stuck.then(|| StuckJson {
                groups: list::groups(&status.stuck, &status.orphans),
                overdue: listing.overdue.json(&listing.overdue_rows),
                backlog: &status.backlogs,
                orphaned: &status.orphans,
                dead_letters,
                dead_letters_not_measured: status.queues.unmeasured(),
                restarting: crash_loops(&status.processes),
                health: &listing.findings,
                incidents,
                ended_incidents,
                resend_offers: &status.resend_offers,
                acknowledged: &status.health.acknowledgements,
                balance: &listing.balances,
                paced_channels: &listing.paced,
                late_events: (status.events.iter())
                    .map(|late| (late.destination.to_string(), late.events))
                    .collect(),
            }),
        }
    }
}
