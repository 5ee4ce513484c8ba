//! Retention as a job for cron or Kubernetes: one pass, or one at a fixed interval.

use std::process::ExitCode;
use std::time::Duration;

use crate::cli::exit::{COULD_NOT_RUN, DONE};
use nuncio_config::Outline;
use nuncio_domain::duration;
use nuncio_ledger::Ledger;
use nuncio_ops::prune::{self, PruneRequest};
use nuncio_ops::{events, time};
use nuncio_output::terminal::{print_result, print_stderr};
use nuncio_runtime::signals::stop_on_signal;
use nuncio_telemetry as telemetry;

/// Delete notifications that ended longer ago than `retention.keep`.
///
/// Open and parked notifications are kept. Receipts that belong to no notification are deleted after a week, and
/// quarantined messages only with --quarantine-older-than. If a deleted message arrives again with its original
/// timestamp, it is quarantined and not sent again.
///
/// Exit codes: 0 done; 2 the work could not be done, or an option is invalid; 64 the configuration is invalid.
#[derive(clap::Args)]
pub struct PruneArgs {
    /// Keep running, and repeat after this time, such as 24h. Without it, run once.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    every: Option<Duration>,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
    /// Also delete quarantined messages that last arrived longer ago than this, such as 90d.
    /// The default is `retention.quarantine`.
    #[arg(long, value_name = "AGE", value_parser = time::parse_duration)]
    quarantine_older_than: Option<Duration>,
    /// Count what would be deleted, and delete nothing.
    #[arg(long)]
    dry_run: bool,
    /// Rows deleted per SQL statement.
    #[arg(long, value_name = "ROWS", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    batch: u32,
}

impl PruneArgs {
    /// The options of each pass.
    #[must_use]
    pub fn request(&self) -> PruneRequest {
        PruneRequest {
            quarantine_older_than: self.quarantine_older_than,
            dry_run: self.dry_run,
            batch: self.batch,
        }
    }
}

/// Runs one pass, or with `--every` repeats until a signal arrives.
pub async fn run(outline: &Outline, args: &PruneArgs) -> ExitCode {
    telemetry::start_for_command(outline.log.format);
    let ledger = match Ledger::open(outline) {
        Ok(ledger) => ledger,
        Err(error) => return fail(&error, COULD_NOT_RUN),
    };
    if args.every.is_none()
        && let Err(error) = ledger.check_reachable().await
    {
        return fail(&error, COULD_NOT_RUN);
    }
    let stop = stop_on_signal();
    let pass = async || {
        ledger.migrate().await?;
        if !args.dry_run {
            events::expire_unconfigured(&ledger, &outline.names.events, outline.retention.keep)
                .await?;
        }
        prune::run(&ledger, outline.retention, &args.request()).await
    };
    loop {
        // A pass is safe to interrupt: each statement commits on its own.
        let code = tokio::select! {
            () = stop.cancelled() => return ExitCode::from(DONE),
            done = pass() => match done {
                Ok(report) if args.json => print_result(&serde_json::json!(report), DONE),
                Ok(report) => print_result(&report, DONE),
                Err(error) => fail(&error, COULD_NOT_RUN),
            },
        };
        let Some(every) = args.every else {
            return code;
        };
        tokio::select! {
            () = stop.cancelled() => return code,
            () = tokio::time::sleep(every) => {}
        }
    }
}

fn fail(error: &dyn std::fmt::Display, code: u8) -> ExitCode {
    print_stderr(&format_args!("prune: {error}"));
    ExitCode::from(code)
}
