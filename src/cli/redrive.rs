//! `nuncio redrive`.

use clap::Args;
use tokio_util::sync::CancellationToken;

use super::filter::FilterArgs;
use crate::cli::OptionalOperatorArg;
use crate::cli::exit::{COULD_NOT_RUN, DONE};
use crate::cli::terminal::Terminal;
use nuncio_config::Config;
use nuncio_ledger::Ledger;
use nuncio_ops::filter::QUEUE;
use nuncio_ops::redrive::{self, RedriveReport, RedriveRequest};
use nuncio_ops::{OpsError, names, require_broker};
use nuncio_output::progress::Progress;
use nuncio_output::terminal::print_stderr;

/// Move a channel's dead letters back to its queue. Safe to repeat and to interrupt.
#[derive(Clone, Debug, Args)]
pub struct RedriveArgs {
    /// The channel.
    #[arg(long, value_name = "NAME")]
    channel: String,
    #[command(flatten)]
    filter: FilterArgs<QUEUE>,
    /// Move at most this many. [default: all that are in the queue at the start]
    #[arg(long, value_name = "MESSAGES", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Count the messages without moving them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    operator: OptionalOperatorArg,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Exits with [`DONE`], or with [`COULD_NOT_RUN`] after a failure or a `stop`.
pub(super) async fn run(
    ledger: &Ledger,
    config: &Config,
    args: &RedriveArgs,
    terminal: &mut Terminal<'_>,
    stop: &CancellationToken,
) -> Result<u8, OpsError> {
    require_broker(
        &config.broker,
        "there are no dead letters; `nuncio quarantine list` shows rejected messages",
    )?;
    let request = RedriveRequest {
        channel: names::channel(config, &args.channel)?,
        filter: (args.filter).for_messages(Some(&args.channel), &config.names, terminal)?,
        limit: args.limit,
        dry_run: args.dry_run,
    };
    let progress = Progress::counter("processed");
    let report = redrive::apply(
        &config.broker,
        &request,
        |done, all| progress.set_position(done, all),
        stop,
    )
    .await;
    progress.finish();
    let report = report?;
    terminal.report(args.json, &report, &render(&report))?;
    let by = args.operator.name();
    if let Err(error) = redrive::audit(ledger, &report, &by).await {
        print_stderr(&format_args!(
            "nuncio: the redrive is not in the audit log: {error}"
        ));
    }
    let is_complete = report.failed.is_none() && !report.stopped;
    Ok(if is_complete { DONE } else { COULD_NOT_RUN })
}

fn render(report: &RedriveReport<'_>) -> String {
    let (from, to, there) = (&report.from, report.to, report.there);
    let (selected, others) = (report.selected, report.others);
    let reasons = report.reasons.iter();
    let reasons = Vec::from_iter(reasons.map(|(reason, count)| format!("{count} {reason}")));
    let mut text = String::new();
    if !reasons.is_empty() {
        text += &format!("Dead-letter reasons: {}.\n", reasons.join(", "));
    }
    if report.dry_run {
        text += &format!("{there} in {from}; would move {selected} to {to}.\n");
        return match (report.failed.as_deref()).or(report.stopped.then_some("interrupted")) {
            Some(why) => format!("{text}Not all were inspected: {why}\n"),
            None => text,
        };
    }
    text += &format!("Moved {selected} of {there} from {from} to {to}.\n");
    if others > 0 {
        text += &format!("{others} do not match the filters and stay in {from}.\n");
    }
    if let Some(error) = &report.failed {
        text += &format!("The rest is still in {from}: {error}\n");
    } else if report.stopped {
        text += &format!("Interrupted. The rest is still in {from}.\n");
    }
    text
}
