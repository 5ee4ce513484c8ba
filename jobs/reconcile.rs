//! The resolver as a job for cron or Kubernetes: one pass, or one at a fixed interval.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use super::full_reconcile::{self, FullArgs};
use crate::cli::exit::COULD_NOT_RUN;
use nuncio_config::Config;
use nuncio_domain::duration;
use nuncio_engine::worker::breakers::Breakers;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_engine::worker::poll::{Wakeups, keep_polling};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::terminal::{print_result, print_stderr};
use nuncio_provider::client::Client;
use nuncio_resolver::{Resolver, ResolverReport, Scheduler};
use nuncio_runtime::signals::stop_on_signal;
use nuncio_telemetry as telemetry;
use nuncio_telemetry::metrics::Metrics;

/// Find out what happened to notifications in doubt, once. `nuncio run` does this continuously.
///
/// It repeats a request under the same key where that is safe, and searches the provider's log. Anything still
/// unresolved is resent or parked, according to the channel's policy. It obeys the providers' rate limits
/// and `resolver.max_resends`, so a large backlog takes time; progress goes to stderr.
///
/// With --full it never sends. It compares the providers' whole logs with the ledger, settles what they prove, applies
/// delivery states, and reports discrepancies.
///
/// Exit codes: 0 no action needed; 1 notifications were parked for an operator, or --full found discrepancies; 2 the
/// work could not be done or was interrupted, or the comparison is incomplete; 64 the configuration is invalid.
#[derive(clap::Args)]
pub struct ReconcileArgs {
    /// Keep running, and repeat after this time, such as 30s. Without it, run once.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    every: Option<Duration>,
    /// Search the providers' logs and print what would be decided, but send and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
    /// Compare a period of the providers' logs with the ledger, in both directions. An interrupted run resumes when the
    /// same command is repeated.
    #[arg(long, conflicts_with = "every")]
    full: bool,
    #[command(flatten)]
    comparison: FullArgs,
}

/// How often a long run reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

const INTERRUPTED: &str =
    "interrupted before all notifications were checked. Run the same command again";

/// Runs one pass, or with `--every` repeats until a signal arrives.
pub async fn run(config: &Config, args: &ReconcileArgs) -> ExitCode {
    telemetry::start_for_command(config.log.format);
    let _traces = telemetry::traces::start_export();
    let resolver = match resolver(config) {
        Ok(resolver) => Arc::new(resolver),
        Err(error) => return fail(&error),
    };
    if args.every.is_none()
        && let Err(error) = resolver.ledger.check_reachable().await
    {
        return fail(&error);
    }
    if args.full {
        let (comparison, dry_run) = (&args.comparison, args.dry_run);
        return full_reconcile::run(config, &resolver, comparison, dry_run, args.json).await;
    }
    let stop = stop_on_signal();
    // A pause must also reach a run that is in progress.
    let breakers = resolver.breakers.clone();
    tokio::spawn(breakers.clone().keep_recording(stop.clone()));
    tokio::spawn(keep_polling(
        breakers,
        Vec::new(),
        Wakeups::default(),
        stop.clone(),
    ));
    let mut scheduler = Scheduler::new(resolver.clone(), &stop);
    let Some(every) = args.every else {
        let work = Box::pin(pass(&resolver, &mut scheduler, args));
        // A real pass stops by itself, once it has recorded the outcomes of its requests.
        let code = if args.dry_run {
            stop.run_until_cancelled(work).await
        } else {
            Some(work.await)
        };
        let code = code.filter(|_| !stop.is_cancelled());
        return code.unwrap_or_else(|| fail(&INTERRUPTED));
    };
    loop {
        let code = pass(&resolver, &mut scheduler, args).await;
        if code == ExitCode::from(COULD_NOT_RUN) {
            resolver.wait_for_recovery(&stop).await;
        }
        if args.dry_run {
            stop.run_until_cancelled(tokio::time::sleep(every)).await;
        }
        if !scheduler.wait().await {
            return code;
        }
    }
}

fn resolver(config: &Config) -> anyhow::Result<Resolver> {
    let ledger = Ledger::open(config)?;
    let metrics = Arc::new(Metrics::new());
    let breakers = Arc::new(Breakers::new(ledger.clone(), metrics.clone()));
    let limiters = Limiters::new(config, &ledger, &metrics);
    Ok(Resolver::new(
        ledger,
        Client::new()?,
        breakers,
        limiters,
        metrics,
        config,
    ))
}

async fn pass(resolver: &Resolver, scheduler: &mut Scheduler, args: &ReconcileArgs) -> ExitCode {
    match reconcile(resolver, scheduler, args).await {
        Ok(report) => {
            let code = u8::from(report.count("parked") > 0);
            match serde_json::to_string(&report) {
                Ok(json) if args.json => print_result(&json, code),
                _ => print_result(&report, code),
            }
        }
        Err(error) => fail(&error),
    }
}

fn fail(error: &dyn std::fmt::Display) -> ExitCode {
    print_stderr(&format_args!("reconcile: {error}"));
    ExitCode::from(COULD_NOT_RUN)
}

async fn reconcile(
    resolver: &Resolver,
    scheduler: &mut Scheduler,
    args: &ReconcileArgs,
) -> Result<ResolverReport, LedgerError> {
    resolver.ledger.migrate().await?;
    resolver.breakers.poll().await?;
    let mut report = match args.every {
        _ if args.dry_run => resolver.dry_pass().await?,
        Some(every) => scheduler.pass(every).await?,
        None => tokio::select! {
            report = scheduler.run_once() => report?,
            never = print_progress(resolver) => match never {},
        },
    };
    report.backlog = resolver.backlog().await?;
    report.orphaned = resolver.orphans().await?;
    let channels = Vec::from_iter(resolver.channels.keys().map(ToString::to_string));
    for counts in resolver.ledger.channel_counts(&channels).await? {
        report.remaining.claimed += counts.in_flight;
        report.remaining.in_doubt += counts.in_doubt;
        report.remaining.parked += counts.parked;
    }
    Ok(report)
}

async fn print_progress(resolver: &Resolver) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        // The run itself reports an unreachable database.
        for provider in resolver.backlog().await.iter().flatten() {
            print_stderr(provider);
        }
    }
}
