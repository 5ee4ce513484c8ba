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

use crate::cli::ViewerArg;
use crate::cli::exit::{DONE, NOT_FOUND};
use crate::cli::suppress::show::format_entry;
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_health::next_step;
use nuncio_import::region::region;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Moment;
use nuncio_ledger::query::recipient::Erasure;
use nuncio_ledger::query::row::{HistoryEntry, Row};
use nuncio_ops::find::{
    Ambiguity, FindRequest, FoundNotification, RecipientReport, describe_duplicates, find,
    identify_recipient,
};
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::unsearched::Unsearched;
use nuncio_ops::{OpsError, lookup, time};
use nuncio_output::table::{indented, table};
use nuncio_output::{format, plural, workbook};

/// The next step is shown for this many of the newest parked notifications. Each takes several queries.
const MAX_NEXT_STEPS: usize = 3;

/// Show what was sent to one phone number or email address, on all channels: outcomes, duplicates, replies and opt-outs.
#[derive(Clone, Debug, Args)]
pub struct FindArgs {
    /// The phone number or email address, in any spelling.
    #[arg(value_name = "TO", required = true)]
    to: Vec<String>,
    /// Region of a phone number without a country code, such as GB. [default: the channels' default_region, then their regions]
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
    /// Also show the subject of each email, or the text of each SMS and reply. nuncio records that you saw it.
    #[arg(long)]
    content: bool,
    #[command(flatten)]
    viewer: ViewerArg,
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
    config: BrokerConfigLoader<'_>,
    args: &FindArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    // The shell splits an unquoted phone number at its spaces.
    let (text, ambiguity) = (args.to.join(" "), Ambiguity::PreferDefaultRegion);
    let to = identify_recipient(ledger, names, &text, args.region, ambiguity, "--region").await?;
    let to = to.map_err(|why| OpsError::Usage(format!("the recipient {why}")))?;
    let request = FindRequest {
        // First, because messages move from the queues to the ledger.
        unsearched: Unsearched::fetch(names, config, &to).await,
        to,
        since: args.since,
        until: args.until,
        limit: args.limit,
        all_histories: args.xlsx.is_some(),
    };
    time::check_order(args.since, args.until)?;
    let mut report = find(ledger, names, request).await?;
    if args.content {
        let by = args.viewer.name("--content")?;
        report.reveal(ledger, &by).await?;
    }
    let mut text = format!(
        "{}{}{}\n{}\n",
        overview(&report, args.content),
        reply_table(&report),
        quarantine_table(&report),
        report.describe_consent()
    );
    text.extend(report.opt_outs.iter().flatten().map(format_entry));
    text += &describe_next_steps(ledger, names, &report.notifications).await?;
    if let Some(copies @ 1..) = report.shown_in {
        text += &format!("\nShown in To or Cc of copies for others: {copies}.\n");
    }
    for erasure in &report.erased {
        text += &format!("\n{}\n", format_erasure(erasure));
    }
    text.extend(
        report
            .describe_unsearched()
            .iter()
            .map(|line| format!("\n{line}\n")),
    );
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

async fn describe_next_steps(
    ledger: &Ledger,
    names: &ConfiguredNames,
    found: &[FoundNotification],
) -> Result<String, OpsError> {
    let parked: Vec<&Row> = found
        .iter()
        .map(|one| &one.row)
        .filter(|row| row.phase == Phase::Parked)
        .take(MAX_NEXT_STEPS)
        .collect();
    let mut text = String::new();
    for row in parked {
        if let Some(step) = next_step::of_message(ledger, names, row).await? {
            text += &format!("\n{} is parked. {}", format::key(&row.key), step.render());
        }
    }
    Ok(text)
}

fn overview(report: &RecipientReport, shows_content: bool) -> String {
    let (to, found) = (format::name(&report.to), &report.notifications);
    let is_quarantined = report.quarantined.iter().flatten().next().is_some();
    if found.is_empty() && (is_quarantined || !report.replies.is_empty()) {
        return format!("{to}: no notifications.\n");
    }
    if found.is_empty() {
        let replies = if shows_content && !report.to.contains('@') {
            "Replies are not kept at a number whose channel has `hide_content` or `keep_content`.\n"
        } else {
            ""
        };
        return format!(
            "Nothing for {to} in this period. Check for another number or address, or another sending system.\n{replies}"
        );
    }
    let more = if report.more {
        ", and older ones (--limit)"
    } else {
        ""
    };
    let mut text = format!("{to}: {}{more}.\n\n", plural(found.len(), "notification"));
    text += &indented(&notification_table(found, shows_content));
    for one in found {
        let lines = one.resend_lines();
        if !lines.is_empty() {
            let _ = writeln!(text, "\nRequests of {}:", format::key(&one.row.key));
            text.extend(lines.iter().map(|line| format!("  {line}\n")));
        }
    }
    text.push('\n');
    text.extend(
        describe_duplicates(found)
            .iter()
            .map(|line| format!("{line}\n")),
    );
    text
}

fn reply_table(report: &RecipientReport) -> String {
    if report.replies.is_empty() {
        return String::new();
    }
    let mut replies = table(["RECEIVED (UTC)", "AT NUMBER", "TEXT"]);
    for reply in &report.replies {
        replies.add_row([
            &*reply.received_at.format("%F %T").to_string(),
            reply.number.as_deref().unwrap_or_default(),
            reply.text.as_deref().unwrap_or("(--content shows it)"),
        ]);
    }
    let more = if report.more_replies {
        ", without older ones (--limit)"
    } else {
        ""
    };
    format!("\nReplies{more}:\n\n{}", indented(&replies))
}

fn quarantine_table(report: &RecipientReport) -> String {
    let mut held = table(["ID", "LAST ARRIVAL (UTC)", "QUEUE", "REASON"]);
    for one in report.quarantined.iter().flatten() {
        let at = one.last_at.format("%Y-%m-%d %H:%M:%S").to_string();
        held.add_row([
            one.id.to_string(),
            at,
            format::name(&one.queue),
            format::name(&one.reason),
        ]);
    }
    if held.is_empty() {
        return String::new();
    }
    format!(
        "\nIn quarantine (`nuncio quarantine show ID`):\n\n{}",
        indented(&held)
    )
}

fn notification_table(found: &[FoundNotification], shows_content: bool) -> Table {
    let mut table = if shows_content {
        table(["TIME (UTC)", "CHANNEL", "OUTCOME", "CONTENT", "KEY"])
    } else {
        table(["TIME (UTC)", "CHANNEL", "OUTCOME", "KEY"])
    };
    for one in found {
        let (row, outcome) = (&one.row, one.outcome());
        let separator = if outcome.reason.is_empty() { "" } else { ": " };
        let mut cells = vec![
            format::time(one.time(), row.now),
            format::name(&row.channel),
            format!("{}{separator}{}", outcome.label, outcome.reason),
        ];
        if shows_content {
            let missing = if row.content_erased {
                "(erased)"
            } else {
                "(none)"
            };
            cells.push(one.summary.as_deref().unwrap_or(missing).to_owned());
        }
        cells.push(lookup::label(row));
        table.add_row(cells);
    }
    table
}

fn format_history(line: &HistoryEntry, row: &Row) -> String {
    let at = line.at.format("%Y-%m-%d %H:%M:%S");
    let (actor, detail) = (
        format::name(&line.actor),
        format::text(&line.detail, &row.recipient),
    );
    format!("{at} {actor}: {detail}")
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
            utc(Some(one.time())),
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
        "TIME (UTC)",
    ];
    let bytes = workbook::render("nuncio", &header, &rows)?;
    // An existing file may be evidence, so it is never replaced. The new one holds personal data.
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    options.open(path)?.write_all(&bytes)
}
