//! `nuncio quarantine take`.

use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use super::QuarantineContext;
use crate::cli::OperatorArg;
use crate::cli::exit::{COULD_NOT_RUN, DONE, NOT_CHANGED};
use crate::cli::filter::FilterArgs;
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::Channel;
use nuncio_engine::broker::inspect::InspectionPurpose;
use nuncio_engine::intake::TAKEN_OUT;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ops::filter::QUEUE;
use nuncio_ops::quarantine::messages;
use nuncio_ops::quarantine::take::{self, TakeOutcome, TakePlan};
use nuncio_ops::{OpsError, names, operator, require_broker};
use nuncio_output::format;
use nuncio_output::progress::Progress;
use nuncio_output::table::{indented, table};

/// Example messages in the plan.
const SAMPLES: usize = 3;

#[derive(Clone, Debug, Args)]
pub(super) struct TakeArgs {
    /// The channel. Pause it first, or its workers keep sending.
    #[arg(long, value_name = "NAME")]
    channel: String,
    #[command(flatten)]
    filter: FilterArgs<QUEUE>,
    /// Take from the channel's dead letters instead, to read or drop them. This needs no pause.
    #[arg(long, conflicts_with = "force")]
    dead_letters: bool,
    /// Allow a run without a filter, which takes every message.
    #[arg(long)]
    all: bool,
    /// The reason, which is stored with each message.
    #[arg(long, value_name = "TEXT", value_parser = operator::text, default_value = "none given")]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
    /// Show the plan without taking anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// With --yes: the number of messages you expect. If it differs, nothing is taken.
    #[arg(long, value_name = "N", requires = "yes")]
    expect: Option<usize>,
    /// Read the queue even if its messages are close to the delivery limit. Those at the limit move to the back.
    #[arg(long)]
    force: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct TakeReport<'a> {
    channel: &'a str,
    queue: &'a str,
    dry_run: bool,
    looked_at: u64,
    fit: usize,
    #[serde(flatten)]
    outcome: &'a TakeOutcome,
}

pub(super) async fn run(
    context: &QuarantineContext<'_>,
    args: &TakeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (ledger, config) = (context.ledger, (context.config)()?);
    require_broker(
        &config.broker,
        "accepted messages wait in the ledger, where `nuncio cancel` stops them",
    )?;
    let channel = names::channel(&config, &args.channel)?;
    if args.filter.is_empty() && !args.all {
        return Err(OpsError::Usage(
            "this would take all messages of the queue: add a filter, such as --metadata NAME=VALUE, or use --all".to_owned(),
        ));
    }
    let filter = (args.filter).for_messages(Some(&args.channel), context.names, terminal)?;
    let purpose = match (args.force, args.yes && !args.dry_run) {
        _ if args.dead_letters => InspectionPurpose::DeadLetters,
        (true, _) => InspectionPurpose::Forced,
        (false, true) => InspectionPurpose::Confirmed,
        (false, false) => InspectionPurpose::Preview,
    };
    let mut progress = Progress::counter("inspected");
    let bar = &mut progress;
    let show = &mut move |done, all| bar.set_position(done, all);
    let picked = take::plan(ledger, &config.broker, channel, &filter, purpose, show).await;
    progress.finish();
    let mut picked = picked?;
    let (fit, looked_at) = (picked.matching.len(), picked.inspection.inspected);
    let queue = picked.inspection.queue.clone();
    let confirmed = confirm(&picked, channel, args, terminal);
    let mut outcome = TakeOutcome::default();
    if let Ok(true) = confirmed {
        let (progress, stop) = (Progress::counter("taken"), (context.stop)());
        let show = |done, all| progress.set_position(done, all);
        outcome = take::apply(
            ledger,
            &mut picked,
            channel,
            (&args.operator.by, &args.reason),
            show,
            &stop,
        )
        .await;
        progress.finish();
    }
    let inspection_error = picked.inspection.failed.as_ref().map(ToString::to_string);
    let leave_error = picked
        .inspection
        .requeue_rest()
        .await
        .err()
        .map(|error| error.to_string());
    outcome.failed = outcome.failed.or(inspection_error).or(leave_error);
    let is_confirmed = confirmed?;
    let is_declined = !is_confirmed && !args.dry_run && fit > 0;
    if args.json {
        terminal.print_json(&TakeReport {
            channel: &args.channel,
            queue: &queue,
            dry_run: args.dry_run,
            looked_at,
            fit,
            outcome: &outcome,
        })?;
    } else {
        if is_confirmed {
            let (taken, left) = (messages(outcome.taken), looked_at - outcome.taken as u64);
            let name = format::name(&args.channel);
            terminal.print(&format!(
                "Took {taken} out of {queue}; {left} stay there.\n\
                 List them with: nuncio quarantine list --for {TAKEN_OUT} --channel {name}\n"
            ))?;
        } else if is_declined {
            terminal.print(super::NOT_CONFIRMED)?;
        }
        if let Some(error) = &outcome.failed {
            terminal.print(&format!("Incomplete: {error}\n"))?;
        }
        if outcome.stopped {
            terminal.print("Interrupted. Run it again for the rest.\n")?;
        }
    }
    Ok(match () {
        () if outcome.failed.is_some() || outcome.stopped => COULD_NOT_RUN,
        () if is_declined => NOT_CHANGED,
        () => DONE,
    })
}

/// Prints the plan, and returns whether to apply it.
fn confirm(
    picked: &TakePlan<'_>,
    channel: &Channel,
    args: &TakeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<bool, OpsError> {
    let count = picked.matching.len();
    if !args.json {
        terminal.print(&render_plan(picked, channel))?;
    }
    if count == 0 || args.dry_run {
        return Ok(false);
    }
    if let Some(expected) = args.expect.filter(|expected| *expected != count) {
        let error = format!(
            "found {}, not {expected}: nothing was taken",
            messages(count)
        );
        return Err(OpsError::Usage(error));
    }
    terminal.confirm(&Confirmation {
        yes: args.yes,
        json: args.json,
        question: &format!("Take {} out of the queue?", messages(count)),
        remedy: &format!("check with --dry-run, then give --yes --expect {count}"),
    })
}

fn render_plan(picked: &TakePlan<'_>, channel: &Channel) -> String {
    let (count, queue) = (picked.matching.len(), &picked.inspection.queue);
    let looked_at = picked.inspection.inspected;
    if count == 0 {
        return format!("None of the {looked_at} messages in {queue} matches.\n");
    }
    let mut shown = table(["PUBLISHED (UTC)", "TO", "KEY"]);
    for (_, message) in picked.matching.iter().take(SAMPLES) {
        let seen = MessageSummary::of(Some(channel), message);
        let time = |at: DateTime<Utc>| at.format("%Y-%m-%d %H:%M:%S").to_string();
        shown.add_row([
            message.envelope.time.map(time).unwrap_or_default(),
            format::mask(seen.to.first().map_or("", String::as_str)),
            format::key(seen.key.as_deref().unwrap_or_default()),
        ]);
    }
    format!(
        "{count} of the {looked_at} messages in {queue} match. For example:\n{}\n",
        indented(&shown)
    )
}
