//! `nuncio demo`: runs the whole system on real Postgres and RabbitMQ with injected faults, and reports the result.
//!
//! Three channels get the same notifications through RabbitMQ. Their providers ([`sandbox`](nuncio_sandbox), in this
//! process) lose requests and responses, and workers are killed while sending. Once every notification is final or
//! parked, the providers' physical sends are compared with the ledger, row by row, and with the prediction of
//! [`plan`](crate::simulation::plan).
//!
//! | file | what |
//! |---|---|
//! | `args`, `channels` | the command line; the three channels and their providers |
//! | `setup`, `config_file` | the demo's own database, queues, configuration and folder |
//! | `run`, `workers`, `progress` | publish, send, kill, wait |
//! | `intakes` | one notification through each intake, and its status event |
//! | `reconciled` | nuncio's own comparison of each provider's log with the ledger |
//! | `observed`, `promise` | what was measured on a channel, and what must hold there |
//! | `report`, `render` | the result, as JSON and as text |

mod args;
mod channels;
mod config_file;
mod intakes;
mod observed;
mod progress;
mod promise;
mod reconciled;
mod render;
mod report;
mod run;
mod setup;
mod workers;

use std::process::ExitCode;

use tokio_util::sync::CancellationToken;

pub use args::DemoArgs;

use channels::DemoProviders;
use config_file::Folder;
use progress::DemoProgress;
use report::DemoReport;
use setup::Setup;

use nuncio_output::terminal::{print_result, print_stderr};
use nuncio_runtime::signals::StopSignals;

/// Some promise was broken.
const BROKEN: u8 = 1;

/// The demo could not run.
const COULD_NOT_RUN: u8 = 2;

/// The shell's exit code for SIGINT.
const INTERRUPTED: u8 = 130;

/// Runs the demo. Exit codes: 0 if every promise held, 1 if one was broken, 2 if it could not run, 130 if interrupted.
pub async fn run(args: &DemoArgs) -> ExitCode {
    match execute(args).await {
        Ok(Some(report)) => {
            let code = if report.held() { 0 } else { BROKEN };
            print_result(&report.print(args.json), code)
        }
        Ok(None) => {
            print_stderr(&"nuncio demo: interrupted; its workers are stopped");
            ExitCode::from(INTERRUPTED)
        }
        Err(error) => {
            print_stderr(&format_args!("nuncio demo: {}", describe(&error)));
            ExitCode::from(COULD_NOT_RUN)
        }
    }
}

/// Formats an error with its root cause, unless the message already includes it.
fn describe(error: &anyhow::Error) -> String {
    let (what, why) = (error.to_string(), error.root_cause().to_string());
    if what.contains(&why) {
        what
    } else {
        format!("{what}: {why}")
    }
}

/// `None` if interrupted. Always stops the workers, and removes everything else unless `--keep` or a failure needs it.
async fn execute(args: &DemoArgs) -> anyhow::Result<Option<DemoReport>> {
    let servers = setup::servers(&|name| std::env::var(name).ok())?;
    let stop = CancellationToken::new();
    tokio::spawn(cancel_on_signal(stop.clone()));
    let folder = Folder::create(&args.name)?;
    let providers = DemoProviders::start(args).await?;
    let preparing = Setup::prepare(args, &servers, &folder, &providers);
    let Some(setup) = stop.run_until_cancelled(preparing).await else {
        return Ok(None);
    };
    let setup = setup?;
    let progress = DemoProgress::start(args);
    let done = run::run(
        args, &servers, &setup, &folder, &providers, &progress, &stop,
    )
    .await;
    progress.end();
    let evidence = match &done {
        Ok(None) => false,
        Ok(Some(report)) => !report.held(),
        Err(_) => true,
    };
    if args.keep || evidence {
        let path = folder.keep();
        let (path, database) = (path.display(), setup.database);
        print_stderr(&format_args!("Kept: {path} and database {database}."));
    } else if let Err(error) = setup.clear().await {
        // The result is still valid, and the next demo cleans up first.
        let why = describe(&error);
        print_stderr(&format_args!("Cleanup failed: {why}"));
    }
    Ok(done?.map(|report| report.kept(args.keep || evidence)))
}

/// Cancels `stop` on the first signal. Further signals are ignored, so that cleanup completes.
async fn cancel_on_signal(stop: CancellationToken) {
    StopSignals::listen().next().await;
    stop.cancel();
}
