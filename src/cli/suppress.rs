//! `nuncio suppress`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use encoding_rs::Encoding;
use rlibphonenumber::Region;
use serde::Serialize;

use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED, NOT_FOUND};
use crate::cli::terminal::Terminal;
use crate::config::ConfiguredNames;
use crate::import::recipients::consent::RowSelection;
use crate::import::recipients::reader::RecipientFile;
use crate::import::region::{Regions, region};
use crate::import::sheet::lines::encoding;
use crate::ledger::Ledger;
use crate::ledger::suppression::{SuppressionEntry, SuppressionGroup};
use crate::ops::suppress::{self, ListChange, ListUpdate, SuppressRequest, describe_reason};
use crate::ops::{OpsError, operator};
use crate::output::progress::Progress;
use crate::output::table::{indented, table};
use crate::output::{format, json, plural};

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

/// Arguments of `suppress add` and `suppress remove`.
#[derive(Clone, Debug, Args)]
struct ChangeArgs {
    /// Phone numbers and email addresses.
    #[arg(value_name = "TO", required_unless_present = "file")]
    to: Vec<String>,
    /// Change the opt-outs from this category only, instead of the list for all messages.
    #[arg(long, value_name = "NAME")]
    category: Option<String>,
    /// Read them from a file, one per line or in the columns of a table (CSV or xlsx); - reads standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "to")]
    file: Option<PathBuf>,
    /// Column of the file to read, by name or by number from 1, instead of the detected ones. May be
    /// repeated.
    #[arg(long, value_name = "NAME|NUMBER", requires = "file")]
    column: Vec<String>,
    /// Read only rows with this value, such as status=inactive. May be repeated; any one has to match.
    #[arg(long = "where", value_name = "COLUMN=VALUE", requires = "file", value_parser = condition)]
    conditions: Vec<(String, String)>,
    /// Read all rows, whatever their consent status.
    #[arg(long, requires = "file", conflicts_with = "conditions")]
    all_rows: bool,
    /// Encoding of the file, such as windows-1251. [default: UTF-8, UTF-16 or windows-1252]
    #[arg(long, value_name = "NAME", requires = "file", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// Show what would be done, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Region of phone numbers without a country code, such as GB. [default: the channels' default_region, if they agree]
    #[arg(long, value_name = "REGION", value_parser = region)]
    region: Option<Region>,
    /// The reason. It is stored as plain text, so leave the address out.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn condition(text: &str) -> Result<(String, String), &'static str> {
    let (column, value) = text.split_once('=').ok_or("expected COLUMN=VALUE")?;
    Ok((column.trim().to_owned(), value.trim().to_owned()))
}

/// Exits with [`NOT_CHANGED`] if some input is not an address (the rest is applied), and with [`NOT_FOUND`] if `show`
/// finds no current entry.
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
        names.categories.values().map(String::as_str),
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
            let of_category = in_category(category.as_deref());
            let is = if status.suppressed { "is" } else { "is not" };
            let entries: String = status.entries.iter().map(format_entry).collect();
            terminal.print(&match json {
                true => json::print(&status),
                false => format!(
                    "{} {is} on the suppression list for {}{of_category}.\n{entries}",
                    status.to, status.kind
                ),
            })?;
            Ok(if status.suppressed { DONE } else { NOT_FOUND })
        }
        SuppressCommand::List { json } => {
            let groups = ledger.suppressions().await?;
            terminal.print(&match json {
                true => json::print(&groups),
                false => format_groups(&groups),
            })?;
            Ok(DONE)
        }
    }
}

#[derive(Serialize)]
struct ChangeReport {
    /// `added` or `removed`; in a dry run also `would_add` or `would_remove`.
    #[serde(flatten)]
    counts: BTreeMap<&'static str, u64>,
    unchanged: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    remaining_categories: BTreeMap<String, u64>,
    skipped: u64,
    refused: Vec<RefusedInput>,
    columns: Vec<ColumnReport>,
    dry_run: bool,
}

#[derive(Serialize)]
struct RefusedInput {
    /// `line` or `address`, and its number.
    #[serde(flatten)]
    position: BTreeMap<&'static str, u64>,
    why: &'static str,
}

#[derive(Serialize)]
struct ColumnReport {
    column: usize,
    name: Option<String>,
    examples: Vec<String>,
}

async fn change(
    ledger: &Ledger,
    names: &ConfiguredNames,
    change: ListChange,
    args: &ChangeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let region = Regions::select(args.region, None, names).agreed();
    let request = SuppressRequest {
        change,
        category: args.category.as_deref(),
        dry_run: args.dry_run,
        region,
        list_refused: args.json,
        by: &args.operator.by,
        reason: &args.reason,
    };
    let mut update = ListUpdate::new(ledger, request);
    update.ensure_schema().await?;
    let (input, (columns, mut text)) = match &args.file {
        Some(path) => (
            "line",
            import(&mut update, path, (change, region), args, terminal).await?,
        ),
        None => {
            update.addresses(&args.to).await?;
            ("address", Default::default())
        }
    };
    let ListUpdate {
        parser,
        changed,
        remaining_categories,
        ..
    } = update;
    let unchanged = parser.recipients() - changed;
    if args.json {
        let (done, would) = match change {
            ListChange::Add => ("added", "would_add"),
            ListChange::Remove => ("removed", "would_remove"),
        };
        let refused = parser
            .refused
            .iter()
            .flatten()
            .map(|&(number, why)| RefusedInput {
                position: [(input, number)].into(),
                why,
            });
        text = json::print(&ChangeReport {
            counts: match args.dry_run {
                true => [(done, 0), (would, changed)].into(),
                false => [(done, changed)].into(),
            },
            unchanged,
            remaining_categories,
            skipped: parser.skipped,
            refused: refused.collect(),
            columns,
            dry_run: args.dry_run,
        });
    } else {
        text.extend(parser.errors.iter().map(|error| error.format(input)));
        let (verb, state) = match (change, args.dry_run) {
            (ListChange::Add, false) => ("Added", "already"),
            (ListChange::Add, true) => ("Would add", "already"),
            (ListChange::Remove, false) => ("Removed", "not"),
            (ListChange::Remove, true) => ("Would remove", "not"),
        };
        let changed = plural(changed, "recipient");
        let of_category = in_category(args.category.as_deref());
        text += &format!("{verb} {changed}; {unchanged} {state} on the list{of_category}.\n");
        for (category, count) in remaining_categories {
            let (category, count) = (format::name(&category), plural(count, "recipient"));
            text += &format!(
                "Still opted out of {category}: {count}. To lift that, add --category {category}.\n"
            );
        }
    }
    terminal.print(&text)?;
    let skipped_all = parser.skipped > 0 && parser.recipients() == 0;
    Ok(if parser.errors.is_empty() && !skipped_all {
        DONE
    } else {
        NOT_CHANGED
    })
}

/// Applies a file. Returns the columns that were read, and notes on how it was read.
async fn import(
    update: &mut ListUpdate<'_>,
    path: &Path,
    (change, region): (ListChange, Option<Region>),
    args: &ChangeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<(Vec<ColumnReport>, String), OpsError> {
    let (selection, why_skipped) = match change {
        _ if args.all_rows => (RowSelection::All, ""),
        _ if !args.conditions.is_empty() => (
            RowSelection::Where(&args.conditions),
            "not matching --where",
        ),
        ListChange::Add => (
            RowSelection::OptOuts,
            "marked as opt-in (--all-rows includes them)",
        ),
        ListChange::Remove => (
            RowSelection::OptIns,
            "marked as opt-out (--all-rows includes them)",
        ),
    };
    let name = path.display().to_string();
    let open = |file| RecipientFile::open(file, args.encoding, &args.column, selection, region);
    let file = terminal.file(path).and_then(open);
    let mut file = file.map_err(|error| OpsError::Usage(format!("{name}: {error}")))?;
    let progress = Progress::spinner();
    let report =
        |line, count| progress.set_message(format!("line {line}, {}", plural(count, "recipient")));
    update.file(&name, &mut file, report).await?;
    progress.finish();

    let (mut columns, mut notes) = (Vec::new(), String::new());
    for (column, examples) in &file.columns {
        let examples: Vec<String> = examples.iter().map(|to| format::mask(to)).collect();
        if !examples.is_empty() {
            notes += &format!("Read {column}: {}.\n", examples.join(", "));
        }
        columns.push(ColumnReport {
            column: column.index + 1,
            name: column.name.clone(),
            examples,
        });
    }
    for column in &file.ignored {
        notes += &format!(
            "Did not read {column}, though it may have phone numbers: name all columns to read with --column.\n"
        );
    }
    if update.parser.skipped > 0 {
        let skipped = plural(update.parser.skipped, "recipient");
        notes += &format!("Skipped {skipped} {why_skipped}.\n");
    }
    if file.is_legacy() && args.encoding.is_none() {
        notes += "Lines that are not UTF-8 were read as Windows-1252; use --encoding for another encoding.\n";
    }
    Ok((columns, notes))
}

fn in_category(category: Option<&str>) -> String {
    category.map_or_else(String::new, |name| {
        format!(" (category {})", format::name(name))
    })
}

fn format_entry(entry: &SuppressionEntry) -> String {
    let since = format::ago(entry.since, entry.now);
    let (by, detail) = (
        format::name(&entry.told_by),
        format::text(&entry.detail, ""),
    );
    let added = format!(
        "{}{}, according to {by}: {detail}.",
        describe_reason(&entry.reason),
        in_category(entry.category.as_deref())
    );
    match entry.until {
        None => format!("  since {since}: {added}\n"),
        Some(until) => format!(
            "  from {since}: {added}\n  until {}: removed by {}: {}.\n",
            format::ago(until, entry.now),
            format::name(entry.removed_by.as_deref().unwrap_or_default()),
            format::text(entry.why_removed.as_deref().unwrap_or_default(), ""),
        ),
    }
}

fn format_groups(groups: &[SuppressionGroup]) -> String {
    if groups.is_empty() {
        return "The suppression list is empty.\n".to_owned();
    }
    let mut table = table([
        "KIND",
        "REASON",
        "SOURCE",
        "RECIPIENTS",
        "FIRST (UTC)",
        "LAST (UTC)",
    ]);
    for group in groups {
        table.add_row([
            group.kind.clone() + &in_category(group.category.as_deref()),
            describe_reason(&group.reason).to_owned(),
            format::name(&group.told_by),
            group.people.to_string(),
            format::time(group.first, group.now),
            format::since(group.last, group.now),
        ]);
    }
    indented(&table) + "\nFor one recipient: nuncio suppress show TO\n"
}
