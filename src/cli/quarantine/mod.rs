//! `nuncio quarantine` and its subcommands.

mod change;
mod list;
mod show;
mod take;

use clap::{Args, Subcommand};
use tokio_util::sync::CancellationToken;

use super::filter::{FilterArgs, warn_if_json};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::quarantine::review::QuarantinedRow;
use nuncio_ops::filter::{QUARANTINE, inspects_messages};
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::{OpsError, names, quarantine};
use nuncio_output::progress::Progress;
use nuncio_toml::values::unknown_name;

const NOT_CONFIRMED: &str = "Nothing was changed. Not confirmed.\n";

/// List, release or drop messages that nuncio could not accept, such as invalid JSON, or take messages out of a queue.
#[derive(Clone, Debug, Args)]
pub struct QuarantineArgs {
    #[command(subcommand)]
    command: QuarantineCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum QuarantineCommand {
    /// List quarantined messages without their content, by last arrival, newest first.
    List(list::QuarantineListArgs),
    /// Show one message with its reason and history.
    Show(show::QuarantineShowArgs),
    /// Move messages from a channel's queue or dead letters to the quarantine, such as a wrong campaign that blocks other messages. They
    /// can be released later.
    Take(take::TakeArgs),
    /// Return messages to their queue, or without a broker to the ledger, after the cause is fixed. Safe to repeat and
    /// to interrupt.
    Release(change::ReleaseArgs),
    /// Delete the bodies of messages. The reason and the history are kept.
    Drop(change::DropArgs),
}

/// What the subcommands need besides their arguments.
pub(super) struct QuarantineContext<'a> {
    pub ledger: &'a Ledger,
    pub names: &'a ConfiguredNames,
    pub config: BrokerConfigLoader<'a>,
    /// Installs the signal handler. Called only after the prompt, where a signal must still end the process.
    pub stop: &'a dyn Fn() -> CancellationToken,
}

pub(super) async fn run(
    context: &QuarantineContext<'_>,
    args: &QuarantineArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    match &args.command {
        QuarantineCommand::List(args) => list::run(context, args, terminal).await,
        QuarantineCommand::Show(args) => show::run(context.ledger, args, terminal).await,
        QuarantineCommand::Take(args) => take::run(context, args, terminal).await,
        QuarantineCommand::Release(args) => change::release(context, args, terminal).await,
        QuarantineCommand::Drop(args) => change::drop(context, args, terminal).await,
    }
}

impl QuarantineContext<'_> {
    /// Up to `limit` matching messages, newest first, and the warnings for `--json`.
    async fn find(
        &self,
        args: &FilterArgs<QUARANTINE>,
        held: bool,
        limit: Option<u32>,
        json: bool,
        terminal: &mut Terminal<'_>,
    ) -> Result<(Vec<QuarantinedRow>, Vec<String>), OpsError> {
        let (ledger, names) = (self.ledger, self.names);
        let mut queue = args.queue.clone();
        if let Some(channel) = &args.channel {
            let known = names.channels.keys().map(String::as_str);
            let unknown = || OpsError::Usage(unknown_name("channel", channel, known));
            queue = Some(names.queue_of(channel).ok_or_else(unknown)?.clone());
        }
        let checked =
            names::require_exist_in_quarantine(ledger, names, queue.as_deref(), &args.reasons);
        let warnings = warn_if_json(checked.await, json)?;
        let mut filter = args.for_messages(args.channel.as_deref(), names, terminal)?;
        (filter.queue, filter.held) = (queue, held);
        if !inspects_messages(&filter) {
            return Ok((ledger.quarantined(&filter, None, limit).await?, warnings));
        }
        let (config, progress) = ((self.config)()?, Progress::counter("inspected"));
        let show = |done, all| progress.set_position(done, all);
        let found =
            quarantine::find_by_content(ledger, &config.channels, &filter, limit, show).await;
        progress.finish();
        Ok((found?.into_iter().map(|(row, _)| row).collect(), warnings))
    }
}
