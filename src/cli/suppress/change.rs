//! `nuncio suppress add` and `remove`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use encoding_rs::Encoding;
use rlibphonenumber::Region;
use serde::Serialize;

use super::in_category;
use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_import::recipients::consent::RowSelection;
use nuncio_import::recipients::reader::RecipientFile;
use nuncio_import::region::{Regions, region};
use nuncio_import::sheet::lines::encoding;
use nuncio_ledger::Ledger;
use nuncio_ops::suppress::{ListChange, ListUpdate, SuppressRequest};
use nuncio_ops::{OpsError, operator};
use nuncio_output::progress::Progress;
use nuncio_output::{format, json, plural};

/// Arguments of `suppress add` and `suppress remove`.
#[derive(Clone, Debug, Args)]
pub(super) struct ChangeArgs {
    /// Phone numbers and email addresses.
    #[arg(value_name = "TO", required_unless_present = "file")]
    to: Vec<String>,
    /// Change the opt-outs from this category only, instead of the list for all messages.
    #[arg(long, value_name = "NAME")]
    pub(super) category: Option<String>,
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
    /// Do not ask for confirmation. Only `remove --file` asks, and only on a terminal.
    #[arg(long)]
    yes: bool,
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

/// How a file was read.
#[derive(Default)]
struct ImportReport {
    columns: Vec<ColumnReport>,
    notes: String,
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

pub(super) async fn change(
    ledger: &Ledger,
    names: &ConfiguredNames,
    change: ListChange,
    args: &ChangeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let asks = change == ListChange::Remove
        && !args.yes
        && !args.dry_run
        && terminal.is_interactive(args.json);
    if let Some(path) = args.file.as_ref().filter(|_| asks) {
        // A pipe can be read only once.
        if path.is_file() {
            let preview = ChangeArgs {
                dry_run: true,
                ..args.clone()
            };
            apply(ledger, names, change, &preview, terminal).await?;
        }
        if !terminal.confirm(&Confirmation {
            yes: false,
            json: false,
            question: "Remove the file's recipients from the list, so that they get messages again?",
            remedy: "use --yes",
        })? {
            terminal.print("Nothing was changed.\n")?;
            return Ok(NOT_CHANGED);
        }
    }
    apply(ledger, names, change, args, terminal).await
}

async fn apply(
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
    let (input, report) = match &args.file {
        Some(path) => (
            "line",
            import(&mut update, path, (change, region), args, terminal).await?,
        ),
        None => {
            update.addresses(&args.to).await?;
            ("address", ImportReport::default())
        }
    };
    let mut text = report.notes;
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
            columns: report.columns,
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

/// Applies a file, unless it is ambiguous.
async fn import(
    update: &mut ListUpdate<'_>,
    path: &Path,
    (change, region): (ListChange, Option<Region>),
    args: &ChangeArgs,
    terminal: &mut Terminal<'_>,
) -> Result<ImportReport, OpsError> {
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
    let unreadable = |error: io::Error| OpsError::Usage(format!("{name}: {error}"));
    // The file is read several times, so a pipe is kept in memory.
    let mut piped = None;
    if name == "-" || !path.is_file() {
        let mut pipe = terminal.file(path).map_err(unreadable)?;
        pipe.read_to_end(piped.insert(Vec::new()))
            .map_err(unreadable)?;
    }
    let source = || reopen(path, piped.as_deref());
    let file = RecipientFile::open(source, args.encoding, &args.column, selection, region);
    let mut file = file.map_err(unreadable)?;
    if let Some(why) = &file.ambiguity {
        let refusal = format!("{name}: {why}. Nothing was changed");
        return Err(OpsError::Usage(refusal));
    }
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
    let other_kind =
        "because a column about SMS selects only phone numbers, and one about email only addresses";
    for (count, why) in [
        (update.parser.skipped - file.other_kind, why_skipped),
        (file.other_kind, other_kind),
    ] {
        if count > 0 {
            notes += &format!("Skipped {} {why}.\n", plural(count, "recipient"));
        }
    }
    if file.is_legacy() && args.encoding.is_none() {
        notes += "Lines that are not UTF-8 were read as Windows-1252; use --encoding for another encoding.\n";
    }
    Ok(ImportReport { columns, notes })
}

fn reopen<'a>(path: &Path, piped: Option<&'a [u8]>) -> io::Result<Box<dyn BufRead + 'a>> {
    match piped {
        Some(bytes) => Ok(Box::new(bytes)),
        None => Ok(Box::new(BufReader::new(File::open(path)?))),
    }
}
