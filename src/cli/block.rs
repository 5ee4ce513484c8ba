//! `nuncio block`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_domain::recipient::{country, destination};
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ops::{OpsError, operator};
use nuncio_output::format;
use nuncio_output::table::{indented, table};

/// The preview stops counting here, because counting reads every match.
const MAX_COUNT: u32 = 10_000;

/// No index serves the count, and it must not delay a block during an attack.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Block a range of phone numbers, such as one used for SMS pumping.
///
/// A block applies to every channel within 2 seconds, or one database statement if that takes longer, even with
/// `ignores_suppression`. Notifications to the range end
/// as suppressed when they are due, including those that are already waiting. For one number, use `nuncio suppress`.
#[derive(Clone, Debug, Args)]
pub struct BlockArgs {
    #[command(subcommand)]
    command: BlockCommand,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    /// Do not ask for confirmation. Only `add` asks.
    #[arg(long, global = true)]
    yes: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum BlockCommand {
    /// Block a range.
    Add(RangeArgs),
    /// Unblock a range. What it has suppressed is not resent.
    Remove(RangeArgs),
    /// List the blocked ranges.
    List,
}

#[derive(Clone, Debug, Args)]
struct RangeArgs {
    /// The first digits of the numbers, such as +4917112.
    #[arg(value_parser = destination::parse_prefix)]
    prefix: String,
    /// Show what the range covers, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// The reason, for the audit log.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
}

/// Exits with [`NOT_CHANGED`] if the operator declines, or there is no such block to remove.
pub(super) async fn run(
    ledger: &Ledger,
    args: &BlockArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let mut covers = None;
    let (code, message) = match &args.command {
        BlockCommand::Add(range) | BlockCommand::Remove(range) if range.dry_run => {
            let preview = covers.insert(RangePreview::read(ledger, &range.prefix).await?);
            (
                DONE,
                preview.render(&range.prefix) + "Nothing was changed.\n",
            )
        }
        BlockCommand::Add(range) => {
            let (prefix, by) = (&range.prefix, &range.operator.by);
            let preview = covers.insert(RangePreview::read(ledger, prefix).await?);
            if !args.json {
                terminal.print(&preview.render(prefix))?;
            }
            let confirmed = terminal.confirm(&Confirmation {
                yes: args.yes,
                json: args.json,
                question: &format!(
                    "Suppress every new and waiting SMS to numbers that start with {prefix}?"
                ),
                remedy: "use --yes",
            })?;
            if !confirmed {
                terminal.print("Nothing was changed.\n")?;
                return Ok(NOT_CHANGED);
            }
            ledger.block_range(prefix, by, &range.reason).await?;
            let message = format!(
                "Workers stop sending to {prefix} within 2 seconds, or one database statement if that takes longer.\n"
            );
            (DONE, message)
        }
        BlockCommand::Remove(range) => {
            let (prefix, by) = (&range.prefix, &range.operator.by);
            match ledger.unblock_range(prefix, by, &range.reason).await? {
                true => (DONE, format!("The block of {prefix} was removed.\n")),
                false => (NOT_CHANGED, format!("No block has the prefix {prefix}.\n")),
            }
        }
        BlockCommand::List => (DONE, String::new()),
    };
    // Every command lists the blocks, because a wider one may still cover a range that was unblocked.
    let blocks = ledger.blocked_ranges().await?;
    if args.json {
        // `warnings` is always empty. It remains for programs that read it.
        terminal.print_json(&json!({ "blocks": blocks, "covers": covers, "warnings": [] }))?;
        return Ok(code);
    }
    let mut table = table(["BLOCKED PREFIX", "SINCE (UTC)", "BY", "REASON"]);
    for block in &blocks {
        let since = block.since.format("%F %T").to_string();
        table.add_row([&block.prefix, &since, &block.by, &block.reason].map(|it| format::name(it)));
    }
    let list = match blocks.is_empty() {
        true => "No range is blocked.".to_owned(),
        false => indented(&table),
    };
    terminal.print(&format!("{message}{list}\n"))?;
    Ok(code)
}

/// What a new block covers.
#[derive(Serialize)]
struct RangePreview {
    countries: BTreeSet<&'static str>,
    /// Notifications to the range in the last 24 hours, up to [`MAX_COUNT`]. `None` if they could not be counted.
    recent_notifications: Option<usize>,
}

impl RangePreview {
    async fn read(ledger: &Ledger, prefix: &str) -> Result<Self, OpsError> {
        let countries = country::in_range(prefix).ok_or_else(|| {
            OpsError::Usage(format!(
                "{prefix} is shorter than a calling code, so it would block unrelated countries: give at least a \
                 whole code, such as +49"
            ))
        })?;
        let filter = Filter {
            prefix: Some(prefix.to_owned()),
            since: Some(Moment::Ago(Duration::from_hours(24))),
            ..Filter::default()
        };
        // The count is only advice, so its failure must not prevent a block.
        let count =
            tokio::time::timeout(COUNT_TIMEOUT, ledger.count_rows(&filter, MAX_COUNT)).await;
        Ok(Self {
            countries,
            recent_notifications: count.ok().and_then(Result::ok),
        })
    }

    fn render(&self, prefix: &str) -> String {
        let countries = match self.countries.is_empty() {
            true => "no country".to_owned(),
            false => Vec::from_iter(self.countries.iter().copied()).join(", "),
        };
        let recent = match self.recent_notifications {
            Some(count) if count < MAX_COUNT as usize => format::number(count),
            Some(count) => format!("at least {}", format::number(count)),
            None => "unknown, because counting failed or took too long".to_owned(),
        };
        format!(
            "{prefix} covers numbers in {countries}. Notifications to them in the last 24 hours: {recent}.\n"
        )
    }
}
