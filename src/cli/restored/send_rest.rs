//! `nuncio restored --send-rest`: waits for the logs, shows what they lack, and applies exactly that plan.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use chrono::TimeDelta;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::RestoredArgs;
use crate::cli::decisions;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::OpsError;
use nuncio_ops::bulk::{
    self, BulkAction, BulkRequest, GapReport, GapWaivers, HeldRows, ProviderLogs,
};
use nuncio_ops::decision::Remedy;
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_output::progress::Progress;
use nuncio_output::terminal::print_stderr;
use nuncio_output::{format, plural};
use nuncio_provider::client::Client;

/// How often the progress is updated.
const TICK: Duration = Duration::from_secs(1);

#[derive(Serialize)]
struct SendRestReport<'a> {
    dry_run: bool,
    #[serde(flatten)]
    logs: Option<&'a GapReport>,
    /// The planned resends.
    again: usize,
    /// The cancelled and opted-out notifications that are to be closed.
    closed: usize,
    refused: BTreeMap<String, usize>,
    decision: Option<i64>,
    changed: u32,
    /// What gaps hold afterwards.
    held: usize,
}

/// Exits with [`NOT_CHANGED`] if a gap still holds notifications, except in a dry run.
pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &RestoredArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let mut waivers = GapWaivers {
        is_complete: args.proof_complete,
        without_logs: args.without_log.clone(),
    };
    // Whatever can fail does so before the wait.
    waivers.validate(names)?;
    let asks = !args.yes && !args.dry_run;
    if asks && !terminal.is_interactive(args.json) {
        let why = "cannot ask for confirmation here: check with --dry-run, then give --yes";
        return Err(OpsError::Usage(why.to_owned()));
    }
    let client = Client::new().map_err(|error| OpsError::Unreachable(error.to_string()))?;
    let logs = ProviderLogs::new(&config()?, ledger, client).with_dry_run(args.dry_run);

    let held = read_held(ledger, names, !args.dry_run).await?;
    if held.is_empty() && !args.json {
        terminal.print("No gap holds a notification.\n")?;
        return Ok(DONE);
    }
    let reading = |elapsed| format!("reading the providers' logs, for {}", format::span(elapsed));
    let comparison = with_progress(held.compare(ledger, names, &logs), reading).await?;
    let reason = args.reason.as_deref().unwrap_or("the ledger had a gap");
    let request = |waivers: &GapWaivers| BulkRequest {
        filter: Filter::default(),
        action: BulkAction::after_gap(comparison.clone(), waivers.clone()),
        again: args.again,
        other_providers: false,
        suppressed_by: None,
        in_broker: 0,
        by: args.operator.name(),
        reason: reason.to_owned(),
    };
    let mut plan = bulk::plan(ledger, names, &request(&waivers)).await?;
    if let Some(report) = plan.gap.as_ref().filter(|_| asks) {
        ask_for_waivers(report, &mut waivers, terminal)?;
        plan = bulk::plan(ledger, names, &request(&waivers)).await?;
    }
    if !args.json {
        terminal.print(&plan.render())?;
    }

    let mut decision = None;
    if plan.has_effect() && !args.dry_run {
        if !args.confirm(&plan.question(), terminal)? {
            return Ok(NOT_CHANGED);
        }
        let id = bulk::store(ledger, &plan).await?;
        decision = decisions::start(ledger, names, id, None).await?;
    }
    let held = HeldRows::read(ledger).await?.len();
    if args.json {
        terminal.print_json(&SendRestReport {
            dry_run: args.dry_run,
            logs: plan.gap.as_ref(),
            again: plan.count(Action::Resend),
            closed: plan.count(Action::Cancel),
            refused: plan.refusals(Remedy::flag),
            decision: decision.as_ref().map(|it| it.id),
            changed: decision.as_ref().map_or(0, |it| it.done),
            held,
        })?;
    } else if !args.dry_run {
        if let Some(decision) = &decision {
            terminal.print(&decisions::render_outcome(ledger, decision).await?)?;
        }
        terminal.print(&describe_held(held))?;
    }
    Ok(if held == 0 || args.dry_run {
        DONE
    } else {
        NOT_CHANGED
    })
}

/// What gaps hold. If it `waits`, that is once the logs have settled, also for a gap that follows meanwhile.
async fn read_held(
    ledger: &Ledger,
    names: &ConfiguredNames,
    waits: bool,
) -> Result<HeldRows, OpsError> {
    loop {
        let held = HeldRows::read(ledger).await?;
        let Some(at) = held.settles_at(names).filter(|_| waits) else {
            return Ok(held);
        };
        print_stderr(&format_args!(
            "Waiting for the providers' logs to settle, at {}. It is safe to interrupt this command.",
            format::ago(at, held.now)
        ));
        let wait = at - held.now;
        let left = |elapsed: TimeDelta| {
            format!(
                "the logs settle in {}",
                format::span((wait - elapsed).max(TimeDelta::zero()))
            )
        };
        with_progress(sleep(wait.to_std().unwrap_or_default()), left).await;
    }
}

/// Shows a message about the elapsed time until `work` is done.
async fn with_progress<T>(
    work: impl Future<Output = T>,
    message: impl Fn(TimeDelta) -> String,
) -> T {
    let (mut work, progress, started) = (pin!(work), Progress::spinner(), Instant::now());
    loop {
        if let Ok(result) = timeout(TICK, &mut work).await {
            progress.finish();
            return result;
        }
        progress.set_message(message(
            TimeDelta::from_std(started.elapsed()).unwrap_or_default(),
        ));
    }
}

/// Asks for each waiver that would let more be sent, and that no flag has given.
fn ask_for_waivers(
    report: &GapReport,
    waivers: &mut GapWaivers,
    terminal: &mut Terminal<'_>,
) -> Result<(), OpsError> {
    if !waivers.is_complete && !report.unproven.is_empty() {
        let providers = Vec::from_iter(report.unproven.keys().map(|it| format::name(it)));
        let question = format!(
            "No later message shows that the log of {} is current. If it is behind, a resend can be a duplicate. Trust it?",
            providers.join(" and ")
        );
        waivers.is_complete = terminal.ask(&question)? == Some(true);
    }
    for (provider, count) in &report.unchecked {
        let question = format!(
            "{} cannot be checked, because nuncio cannot list the log of {}. Any that went out in the gap would arrive \
             twice. Send them as counted copies?",
            plural(*count, "notification"),
            format::name(provider)
        );
        if !waivers.without_logs.contains(provider) && terminal.ask(&question)? == Some(true) {
            waivers.without_logs.push(provider.clone());
        }
    }
    Ok(())
}

fn describe_held(count: usize) -> String {
    if count == 0 {
        return "The gap holds nothing more.\n".to_owned();
    }
    format!(
        "The gap still holds {}. Repeat this command, or decide the skipped ones with `nuncio resolve`.\n",
        plural(count, "notification")
    )
}
