//! `nuncio find`.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use chrono::{DateTime, Utc};
use clap::Args;
use comfy_table::Table;
use rlibphonenumber::Region;

use crate::cli::exit::{DONE, NOT_FOUND};
use crate::cli::terminal::Terminal;
use crate::config::ConfiguredNames;
use crate::import::region::{Regions, region};
use crate::ledger::Ledger;
use crate::ledger::query::filter::Moment;
use crate::ledger::query::recipient::Erasure;
use crate::ledger::query::row::{HistoryEntry, Row};
use crate::ops::find::{FindRequest, FoundNotification, RecipientReport, find};
use crate::ops::suppress::SUPPRESSED;
use crate::ops::{OpsError, lookup, time};
use crate::output::table::{indented, table};
use crate::output::{format, plural, workbook};

/// Show what was sent to one phone number or email address, on all channels, and which texts were the same.
#[derive(Clone, Debug, Args)]
pub struct FindArgs {
    /// The phone number or email address, in any spelling.
    #[arg(value_name = "TO", required = true)]
    to: Vec<String>,
    /// Region of a phone number without a country code, such as GB. [default: the channels' default_region]
    #[arg(long, value_name = "REGION", value_parser = region)]
    region: Option<Region>,
    /// Only notifications accepted since this time: an age (7d), or a time in UTC.
    #[arg(long, value_name = "WHEN", value_parser = time::parse_past)]
    since: Option<Moment>,
    /// Only notifications accepted before this time.
    #[arg(long, value_name = "WHEN", value_parser = time::parse_past)]
    until: Option<Moment>,
    /// Show at most this many, newest first.
    #[arg(long, value_name = "ROWS", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Also write them and their histories to a new .xlsx file. All cells are text, so no digits are lost.
    #[arg(long, value_name = "FILE")]
    xlsx: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Exits with [`NOT_FOUND`] if there are no notifications.
///
/// # Errors
/// When the recipient is invalid, or the ledger, the terminal or the file fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &FindArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    // The shell splits an unquoted phone number at its spaces.
    let to = Regions::select(args.region, None, names).search(&args.to.join(" "), "--region");
    let request = FindRequest {
        to: to.map_err(|why| OpsError::Usage(format!("the recipient {why}")))?,
        since: args.since,
        until: args.until,
        limit: args.limit,
        all_histories: args.xlsx.is_some(),
    };
    time::check_order(args.since, args.until)?;
    let report = find(ledger, request).await?;
    let mut text = overview(&report);
    if report.suppressed == Some(true) {
        text += &format!("\n{SUPPRESSED}\n");
    }
    if let Some(copies @ 1..) = report.shown_in {
        text += &format!("\nShown in To or Cc of copies for others: {copies}.\n");
    }
    for erasure in &report.erased {
        text += &format!("\n{}\n", format_erasure(erasure));
    }
    if let Some(path) = &args.xlsx {
        let name = format::name(&path.display().to_string());
        export(path, &report).map_err(|error| {
            OpsError::Usage(match error.kind() == ErrorKind::AlreadyExists {
                true => format!("{name} already exists: choose another file name"),
                false => format!("cannot write {name}: {error}"),
            })
        })?;
        let count = plural(report.notifications.len(), "notification");
        text += &format!("\nWrote {count} to {name}.\n");
    }
    terminal.report(args.json, &report, &text)?;
    Ok(if report.notifications.is_empty() {
        NOT_FOUND
    } else {
        DONE
    })
}

fn overview(report: &RecipientReport) -> String {
    let (to, found) = (format::name(&report.to), &report.notifications);
    if found.is_empty() {
        return format!(
            "Nothing for {to} in this period. Check for another number or address, or another sending system.\n"
        );
    }
    let more = if report.more {
        ", and older ones (--limit)"
    } else {
        ""
    };
    let mut text = format!("{to}: {}{more}.\n\n", plural(found.len(), "notification"));
    text += &indented(&notification_table(found));
    for one in found.iter().filter(|one| one.requests.is_notable()) {
        let _ = writeln!(text, "\nRequests of {}:", format::key(&one.row.key));
        text.extend(
            one.notable_requests()
                .iter()
                .map(|line| format!("  {line}\n")),
        );
    }
    for one in found.iter().filter(|one| one.row.sends > 1) {
        let (key, times) = (format::key(&one.row.key), one.row.sends);
        let _ = writeln!(text, "\n{key} was requested {times} times:");
        for line in &one.history {
            let _ = writeln!(text, "  {}", format_history(line, &one.row));
        }
    }
    format!("{text}\n{}\n", report.conclusion().join("\n"))
}

fn notification_table(found: &[FoundNotification]) -> Table {
    let mut table = table([
        "REQUEST (UTC)",
        "TEXT",
        "CHANNEL",
        "PHASE",
        "PROVIDER",
        "PROVIDER'S ID",
        "KEY",
    ]);
    for one in found {
        let row = &one.row;
        table.add_row([
            one.requested_at()
                .map_or_else(|| "none".to_owned(), |at| format::time(at, row.now)),
            one.same_text.clone().unwrap_or_default(),
            format::name(&row.channel),
            match row.delivery {
                Some(delivery) => format!("{}, {delivery}", row.phase),
                None => row.phase.to_string(),
            },
            format::name(&row.provider),
            format::name(row.provider_id.as_deref().unwrap_or_default()),
            lookup::label(row),
        ]);
    }
    table
}

fn format_history(line: &HistoryEntry, row: &Row) -> String {
    let at = line.at.format("%Y-%m-%d %H:%M:%S");
    let (actor, detail) = (
        format::name(&line.actor),
        format::text(&line.detail, &row.recipient),
    );
    format!("{at} attempt {}, {actor}: {detail}", line.attempt)
}

pub(super) fn format_erasure(erasure: &Erasure) -> String {
    format!(
        "Data up to {} UTC was erased by {} ({}): {}.",
        erasure.at.format("%Y-%m-%d %H:%M"),
        format::name(&erasure.actor),
        plural(erasure.notifications, "notification"),
        format::text(&erasure.reason, ""),
    )
}

fn export(path: &Path, report: &RecipientReport) -> io::Result<()> {
    let utc = |at: Option<DateTime<Utc>>| {
        at.map_or_else(String::new, |at| {
            at.format("%Y-%m-%d %H:%M:%S%.3f").to_string()
        })
    };
    let columns = |one: &FoundNotification| {
        let row = &one.row;
        let history: Vec<String> = one
            .history
            .iter()
            .map(|line| format_history(line, row))
            .collect();
        let proof = row.settled_by.as_deref().map(format::proof);
        vec![
            report.to.clone(),
            row.channel.clone(),
            row.key.clone(),
            one.same_text.clone().unwrap_or_default(),
            utc(Some(row.accepted_at)),
            utc(one.requested_at()),
            row.sends.to_string(),
            row.possible_duplicates.to_string(),
            row.provider.clone(),
            row.provider_id.clone().unwrap_or_default(),
            row.send_key(row.generation).to_string(),
            row.phase.to_string(),
            utc(row.settled_at),
            proof.unwrap_or_default().to_owned(),
            row.delivery.map_or_else(String::new, |it| it.to_string()),
            utc(row.delivery_at),
            history.join("\n"),
            row.reason.clone().unwrap_or_default(),
            row.error_code.clone().unwrap_or_default(),
            Vec::from_iter(one.notable_requests().iter().map(ToString::to_string)).join("\n"),
        ]
    };
    let rows: Vec<Vec<String>> = report.notifications.iter().map(columns).collect();
    let header = [
        "TO",
        "CHANNEL",
        "KEY",
        "TEXT (SAME LETTER: SAME TEXT)",
        "ACCEPTED (UTC)",
        "REQUEST (UTC)",
        "REQUESTS",
        "POSSIBLE DUPLICATES",
        "PROVIDER",
        "PROVIDER'S ID",
        "SEND KEY",
        "PHASE",
        "ENDED (UTC)",
        "PROOF",
        "DELIVERY",
        "DELIVERY REPORTED (UTC)",
        "HISTORY (UTC)",
        "REASON",
        "ERROR CODE",
        "RESENDS AND FAILURES (UTC)",
    ];
    let bytes = workbook::render("nuncio", &header, &rows)?;
    // An existing file may be evidence, so it is never replaced. The new one holds personal data.
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    options.open(path)?.write_all(&bytes)
}
