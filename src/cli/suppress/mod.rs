//! `nuncio suppress`.

mod change;
pub(super) mod show;

use clap::{Args, Subcommand};
use rlibphonenumber::Region;

use self::change::{ChangeArgs, change};
use self::show::{format_groups, format_status};
use crate::cli::exit::{DONE, NOT_FOUND};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_import::region::{Regions, region};
use nuncio_ledger::Ledger;
use nuncio_ops::OpsError;
use nuncio_ops::suppress::{self, ListChange};
use nuncio_output::format;

/// Manage the suppression list: recipients who get no more messages.
#[derive(Clone, Debug, Args)]
pub struct SuppressArgs {
    #[command(subcommand)]
    command: SuppressCommand,
}

impl SuppressArgs {
    /// The value of `--category`.
    fn category(&self) -> Option<&str> {
        match &self.command {
            SuppressCommand::Add(args) | SuppressCommand::Remove(args) => args.category.as_deref(),
            SuppressCommand::Show { category, .. } => category.as_deref(),
            SuppressCommand::List { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Subcommand)]
enum SuppressCommand {
    /// Add recipients to the list: phone numbers for all SMS channels, email addresses for all email
    /// channels. Safe to repeat: existing entries do not change.
    Add(ChangeArgs),
    /// Remove recipients from the list. They get new notifications again; suppressed ones are not sent.
    Remove(ChangeArgs),
    /// Show whether a recipient is on the list, since when and why, and any earlier entries. The exit code
    /// is 1 if they are not on it.
    #[command(visible_alias = "check")]
    Show {
        /// The phone number or email address, in any spelling.
        #[arg(value_name = "TO")]
        to: String,
        /// Also count an opt-out from this category.
        #[arg(long, value_name = "NAME")]
        category: Option<String>,
        /// Region of a phone number without a country code, such as GB. [default: the channels' default_region, if they agree]
        #[arg(long, value_name = "REGION", value_parser = region)]
        region: Option<Region>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Count the entries by reason and source. The list stores no addresses, so it cannot show them.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Exits with [`NOT_CHANGED`](crate::cli::exit::NOT_CHANGED) if some input is not an address (the rest is applied), and
/// with [`NOT_FOUND`] if `show` finds no current entry.
///
/// # Errors
/// When the ledger, the terminal or the file fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &SuppressArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    suppress::check_category(
        args.category(),
        names.channels.keys().filter_map(|it| names.category_of(it)),
    )?;
    match &args.command {
        SuppressCommand::Add(args) => change(ledger, names, ListChange::Add, args, terminal).await,
        SuppressCommand::Remove(args) => {
            change(ledger, names, ListChange::Remove, args, terminal).await
        }
        SuppressCommand::Show {
            to,
            category,
            region,
            json,
        } => {
            let region = Regions::select(*region, None, names).agreed();
            let status = suppress::status(ledger, to, region, category.as_deref()).await?;
            let text = format_status(&status, category.as_deref());
            terminal.report(*json, &status, &text)?;
            Ok(if status.suppressed { DONE } else { NOT_FOUND })
        }
        SuppressCommand::List { json } => {
            let groups = ledger.suppressions().await?;
            let text = format_groups(&groups);
            terminal.report(*json, &groups, &text)?;
            Ok(DONE)
        }
    }
}

fn in_category(category: Option<&str>) -> String {
    category.map_or_else(String::new, |name| {
        format!(" (category {})", format::name(name))
    })
}
