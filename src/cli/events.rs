//! `nuncio events` and its subcommands.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::cli::OperatorArg;
use crate::cli::exit::{COULD_NOT_RUN, DONE, NOT_CHANGED, NOT_FOUND};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_domain::event::Destination;
use nuncio_ledger::Ledger;
use nuncio_ledger::event::failed::{FailedEvent, FailedEventFilter};
use nuncio_ops::events::{self, EventAction, MAX_PLANNED};
use nuncio_ops::{OpsError, operator};
use nuncio_output::progress::Progress;
use nuncio_output::table::{indented, table};
use nuncio_output::{format, plural};

/// List, retry or drop events that a webhook or the exchange has not accepted.
///
/// Exit codes: 0 done; 1 an id is not that of a failed event; 2 the work is incomplete; 3 not confirmed.
#[derive(Clone, Debug, Args)]
pub struct EventsArgs {
    #[command(subcommand)]
    command: EventsCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum EventsCommand {
    /// Show how many events wait for each destination, and list the failed ones, oldest first.
    List {
        #[command(flatten)]
        filter: EventFilterArgs,
        /// List at most this many.
        #[arg(long, value_name = "N", default_value_t = 50)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PLANNED)))]
        limit: u32,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Retry failed events without waiting for their backoff. A process with the `events` role sends them.
    Retry(EventSelectionArgs),
    /// Delete failed events, so that the later events of their notifications are sent.
    Drop {
        #[command(flatten)]
        selection: EventSelectionArgs,
        /// The reason, which is stored in the audit log.
        #[arg(long, value_name = "TEXT", value_parser = operator::text)]
        reason: String,
    },
}

#[derive(Clone, Debug, Args)]
struct EventFilterArgs {
    /// Only events for this destination: exchange, webhook or webhook:NAME.
    #[arg(long, value_parser = parse_destination)]
    destination: Option<Destination>,
    /// Only events of this channel.
    #[arg(long, value_name = "NAME")]
    channel: Option<String>,
    /// Only events of this type, such as delivered or reply.received.
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
}

#[derive(Clone, Debug, Args)]
struct EventSelectionArgs {
    /// Event ids, as `nuncio events list` shows them.
    #[arg(value_name = "ID", required_unless_present = "all")]
    ids: Vec<String>,
    /// All failed events that match the filters, up to 50,000 per run. Asks for confirmation.
    #[arg(long, conflicts_with = "ids")]
    all: bool,
    #[command(flatten)]
    filter: EventFilterArgs,
    #[command(flatten)]
    operator: OperatorArg,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn parse_destination(name: &str) -> Result<Destination, &'static str> {
    Destination::from_name(name).ok_or("expected exchange, webhook or webhook:NAME")
}

impl EventFilterArgs {
    fn with_ids(&self, ids: &[String]) -> FailedEventFilter {
        FailedEventFilter {
            ids: ids.to_vec(),
            destination: self.destination,
            channel: self.channel.clone(),
            kind: self.kind.clone(),
        }
    }
}

pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &EventsArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    match &args.command {
        EventsCommand::List {
            filter,
            limit,
            json,
        } => {
            list(
                ledger,
                names,
                &filter.with_ids(&[]),
                *limit,
                *json,
                terminal,
            )
            .await
        }
        EventsCommand::Retry(selection) => {
            change(ledger, names, selection, EventAction::Retry, terminal).await
        }
        EventsCommand::Drop { selection, reason } => {
            change(
                ledger,
                names,
                selection,
                EventAction::Drop { reason },
                terminal,
            )
            .await
        }
    }
}

async fn list(
    ledger: &Ledger,
    names: &ConfiguredNames,
    filter: &FailedEventFilter,
    limit: u32,
    json: bool,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let backlog = events::backlog(ledger, filter.destination).await?;
    let plan = events::plan(ledger, names, filter, limit).await?;
    if json {
        let report = json!({ "backlog": backlog, "failed": plan.events, "more": plan.has_more });
        return terminal.print_json(&report).map(|()| DONE);
    }
    let mut text = String::new();
    for one in &backlog {
        text += &format!(
            "{} waiting for the {}, the oldest for {}.\n",
            plural(one.waiting, "event"),
            one.destination,
            format::duration(Duration::from_secs(one.oldest_seconds)),
        );
    }
    let now = ledger.now().await?;
    let mut rows = table(["ID", "DESTINATION", "KEY", "ATTEMPTS", "NEXT", "ERROR"]);
    for event in &plan.events {
        rows.add_row([
            format::name(&event.id),
            event.destination.clone(),
            event.key.as_deref().map(format::key).unwrap_or_default(),
            event.attempts.to_string(),
            match event.next_attempt_at {
                None => "held".to_owned(),
                Some(at) if at <= now => "due".to_owned(),
                Some(at) => format!("in {}", format::span(at - now)),
            },
            error_of(event),
        ]);
    }
    if backlog.is_empty() {
        text += &match filter.destination {
            Some(destination) => format!("No events are waiting for the {destination}.\n"),
            None => "No events are waiting.\n".to_owned(),
        };
    } else if plan.events.is_empty() {
        text += "No failed events match.\n";
    } else {
        text += &format!("\n{}\n", indented(&rows));
    }
    if plan.has_more {
        text += "More events have failed: raise --limit, or add a filter.\n";
    }
    terminal.print(&text).map(|()| DONE)
}

async fn change(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &EventSelectionArgs,
    action: EventAction<'_>,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (verb, done, field) = match action {
        EventAction::Retry => ("retry", "Scheduled a retry of", "retried"),
        EventAction::Drop { .. } => ("drop", "Dropped", "dropped"),
    };
    let plan = events::plan(ledger, names, &args.filter.with_ids(&args.ids), MAX_PLANNED).await?;
    let (summary, planned) = (summarize(&plan.events), plural(plan.events.len(), "event"));
    let (count, mut text) = if args.dry_run {
        let text = format!("{summary}Would {verb} {planned}.\n");
        (plan.events.len() as u64, text)
    } else {
        let is_confirmed = terminal.confirm(&Confirmation {
            yes: args.yes || !args.all || plan.events.is_empty(),
            json: args.json,
            question: &format!("{summary}This will {verb} {planned}. Continue?"),
            remedy: "check with --dry-run, then give --yes",
        })?;
        if !is_confirmed {
            terminal.print("Nothing was changed. Not confirmed.\n")?;
            return Ok(NOT_CHANGED);
        }
        let progress = Progress::counter(field);
        let show = |done, all| progress.set_position(done, all);
        let changed = events::apply(ledger, &plan, action, &args.operator.by, show).await;
        progress.finish();
        let changed = changed?;
        (changed, format!("{done} {}.\n", plural(changed, "event")))
    };
    for id in &plan.unknown {
        text += &format!(
            "{}: no failed event matches this id and the filters.\n",
            format::name(id)
        );
    }
    if plan.has_more {
        text += "More events match than one run handles: run it again.\n";
    }
    let report = json!({
        "dry_run": args.dry_run, field: count, "unknown": plan.unknown, "more": plan.has_more,
    });
    terminal.report(args.json, &report, &text)?;
    Ok(match () {
        () if plan.has_more && !args.dry_run => COULD_NOT_RUN,
        () if !plan.unknown.is_empty() => NOT_FOUND,
        () => DONE,
    })
}

/// A table of counts by destination, type and error. Empty without events.
fn summarize(events: &[FailedEvent]) -> String {
    let mut groups = BTreeMap::<_, u64>::new();
    for event in events {
        let kind = format::name(event.kind.as_deref().unwrap_or_default());
        let group = (event.destination.clone(), kind, error_of(event));
        *groups.entry(group).or_default() += 1;
    }
    let mut rows = table(["DESTINATION", "TYPE", "EVENTS", "ERROR"]);
    for ((destination, kind, error), count) in groups {
        rows.add_row([destination, kind, count.to_string(), error]);
    }
    match events {
        [] => String::new(),
        _ => format!("{}\n", indented(&rows)),
    }
}

fn error_of(event: &FailedEvent) -> String {
    format::text(event.error.as_deref().unwrap_or("not recorded"), "")
}
