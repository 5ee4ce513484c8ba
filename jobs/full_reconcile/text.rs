//! The report for people.

use std::cmp::Reverse;
use std::fmt::Write as _;

use chrono::{DateTime, Utc};

use super::{FullReport, ProviderReport};
use nuncio_domain::evidence::reconciliation::{
    Finding, FindingKind, LimitationReason, Reconciliation, ReconciliationStatus,
    ReconciliationTotal,
};
use nuncio_output::format::{self, number};
use nuncio_output::table::{align_right, indented, table};

/// Findings shown of each kind. `--json` and the exports have the others.
const SHOWN: usize = 10;

/// Provider ids shown of each finding.
const SHOWN_IDS: usize = 3;

pub(super) fn render(full: &FullReport) -> String {
    let mut worst_first: Vec<&ProviderReport> = full.providers.iter().collect();
    worst_first.sort_by_key(|it| Reverse(it.report.status));
    let reports: Vec<String> = worst_first.into_iter().map(provider).collect();
    reports.join("\n")
}

/// The flags for a limitation's remedy. Its text has none, because it is stored and the console shows it too.
const fn flags(reason: LimitationReason, from_file: bool) -> Option<&'static str> {
    match (reason, from_file) {
        (LimitationReason::NoListing, _) => Some("--file"),
        (LimitationReason::NotCovered, true) => {
            Some("--since, --until, --proof-zone and --proof-complete")
        }
        (LimitationReason::Ambiguous, true) => {
            Some("--proof-column to=COLUMN or id=COLUMN, and --region")
        }
        _ => None,
    }
}

pub(super) fn utc(at: DateTime<Utc>) -> String {
    at.format("%Y-%m-%d %H:%M:%S").to_string()
}

fn provider(ProviderReport { report, findings }: &ProviderReport) -> String {
    let mut text = format!(
        "{}, {} to {} UTC{}: {}\n",
        report.provider,
        utc(report.since),
        utc(report.until),
        if report.resumed { " (resumed)" } else { "" },
        conclusion(report),
    );
    for of_kind in findings.chunk_by(|a, b| a.kind == b.kind) {
        let kind = of_kind[0].kind;
        let note = match kind == FindingKind::Contradicted {
            true => " (a broken guarantee)",
            false => "",
        };
        let _ = writeln!(text, "\n{kind}{note}: {}", number(report.counts.of(kind)));
        if let Some(step) = kind.next_step(&report.counts) {
            let _ = writeln!(text, "  Next step: {step}");
        }
        text += &list(of_kind);
        if let more @ 1.. = of_kind.len().saturating_sub(SHOWN) {
            let _ = writeln!(
                text,
                "  and {} more lines: use --csv, --xlsx or --json",
                number(more)
            );
        }
    }
    if let omitted @ 1.. = report.findings_omitted {
        let omitted = number(omitted);
        let _ = writeln!(
            text,
            "\nCounted but not listed: {omitted}. Use a shorter period to list them."
        );
    }
    if !report.not_compared.is_empty() {
        text += "\nNot compared:\n";
    }
    for limitation in &report.not_compared {
        let _ = match limitation.messages {
            0 => writeln!(text, "  - {}", limitation.detail),
            count => writeln!(text, "  - {} ({})", limitation.detail, number(count)),
        };
        if let Some(flags) = flags(limitation.reason, report.from_file) {
            let _ = writeln!(text, "    Related options: {flags}.");
        }
    }
    text += &segment_differences(&report.totals);
    if !report.totals.is_empty() {
        let _ = write!(text, "\n{}", totals(&report.totals));
    }
    text += &other_counts(report);
    if let Some(summary) = &report.export {
        let _ = write!(text, "\n{}", super::export_summary::render(summary));
    }
    if report.dry_run {
        text += "\nDry run: no notification was changed.\n";
    }
    text
}

/// The counts that are not findings.
fn other_counts(report: &Reconciliation) -> String {
    let counts = &report.counts;
    let lines = [
        ("In ledger and log", counts.matched),
        ("Closed after a logged refusal", counts.refused),
        ("Delivery states without a receipt", counts.deliveries),
        ("Recipients newly suppressed", counts.suppressions),
        ("STOP and START texts", counts.keywords),
        (
            "STOP and START texts to other numbers",
            counts.skipped_keywords,
        ),
        (
            "Duplicates, including deliberate resends",
            counts.extra_copies,
        ),
        ("Earlier sends and other attempts", counts.other_attempts),
        ("Still in doubt", counts.in_doubt),
        (
            "Sent by another provider on this account",
            counts.other_provider,
        ),
        ("Sent by `other_senders`", counts.other_senders),
        ("Test messages of `nuncio check`", counts.test_messages),
    ];
    let lines = lines.iter().filter(|(_, count)| *count > 0);
    let lines: Vec<String> = lines
        .map(|(label, count)| format!("{label}: {}\n", number(count)))
        .collect();
    match lines.is_empty() {
        true => String::new(),
        false => format!("\n{}", lines.concat()),
    }
}

fn segment_differences(totals: &[ReconciliationTotal]) -> String {
    let differs = |total: &&ReconciliationTotal| total.segments_over + total.segments_under > 0;
    if !totals.iter().any(|total| differs(&total)) {
        return String::new();
    }
    let mut table = table(["CHANNEL", "COUNTRY", "MORE IN LOG", "FEWER IN LOG"]);
    for total in totals.iter().filter(differs) {
        table.add_row([
            total.channel.clone().unwrap_or_default(),
            total.country.clone().unwrap_or_default(),
            number(total.segments_over),
            number(total.segments_under),
        ]);
    }
    align_right(&mut table, 2);
    format!("\nSegments that differ:\n{}", indented(&table))
}

fn conclusion(report: &Reconciliation) -> String {
    let incomplete = match report.not_compared.is_empty() {
        true => "",
        false => ", and the comparison is incomplete",
    };
    match (report.status, report.counts.discrepancies()) {
        (ReconciliationStatus::Matches, _) => "all matches.".to_owned(),
        (ReconciliationStatus::Incomplete, _) => "the comparison is incomplete.".to_owned(),
        (ReconciliationStatus::Discrepancies, 1) => format!("1 discrepancy{incomplete}."),
        (ReconciliationStatus::Discrepancies, count) => {
            format!("{} discrepancies{incomplete}.", number(count))
        }
    }
}

fn totals(totals: &[ReconciliationTotal]) -> String {
    let mut table = table([
        "CHANNEL",
        "COUNTRY",
        "IN LEDGER",
        "IN LOG",
        "SEGMENTS IN LEDGER",
        "SEGMENTS IN LOG",
        "COST",
    ]);
    let mut all = ReconciliationTotal {
        channel: Some("total".to_owned()),
        ..ReconciliationTotal::default()
    };
    for total in totals {
        all.ledger_messages += total.ledger_messages;
        all.ledger_segments += total.ledger_segments;
        all.log_messages += total.log_messages;
        all.priced_messages += total.priced_messages;
        if let Some(segments) = total.log_segments {
            *all.log_segments.get_or_insert(0) += segments;
        }
        for (currency, micros) in &total.cost_micros {
            let sum = all.cost_micros.entry(currency.clone()).or_default();
            *sum = sum.saturating_add(*micros);
        }
    }
    for total in totals.iter().chain((totals.len() > 1).then_some(&all)) {
        table.add_row([
            total.channel.as_deref().unwrap_or("(none)").to_owned(),
            total.country.clone().unwrap_or_default(),
            number(total.ledger_messages),
            number(total.log_messages),
            number(total.ledger_segments),
            total.log_segments.map(number).unwrap_or_default(),
            cost(total),
        ]);
    }
    align_right(&mut table, 2);
    indented(&table)
}

fn cost(total: &ReconciliationTotal) -> String {
    let amounts = total.cost_micros.iter().map(|(currency, micros)| {
        let amount = format!("{:.4}", *micros as f64 / 1e6);
        format!("{} {currency}", number(amount))
    });
    let text = amounts.collect::<Vec<_>>().join(" + ");
    match total.log_messages - total.priced_messages {
        unpriced @ 1.. if !text.is_empty() => format!("{text} ({} unpriced)", number(unpriced)),
        _ => text,
    }
}

/// The first findings of one kind, or the largest groups.
fn list(findings: &[Finding]) -> String {
    let ids = |finding: &Finding| {
        let ids = finding.provider_ids.iter().take(SHOWN_IDS);
        let more = if finding.provider_ids.len() > SHOWN_IDS {
            ", ..."
        } else {
            ""
        };
        ids.map(|id| format::name(id))
            .collect::<Vec<_>>()
            .join(", ")
            + more
    };
    if findings[0].kind == FindingKind::OnlyInLog {
        let mut largest: Vec<&Finding> = findings.iter().collect();
        largest.sort_by_key(|group| Reverse(group.messages));
        let mut table = table([
            "HOUR (UTC)",
            "SENDER",
            "COUNTRY",
            "MESSAGES",
            "PROVIDER'S IDS",
        ]);
        for group in largest.into_iter().take(SHOWN) {
            table.add_row([
                utc(group.at),
                format::name(group.sender.as_deref().unwrap_or_default()),
                group.country.clone().unwrap_or_default(),
                number(group.messages),
                ids(group),
            ]);
        }
        return indented(&table);
    }
    let mut table = table([
        "REQUEST (UTC)",
        "CHANNEL",
        "PHASE",
        "COUNTED",
        "FOUND",
        "KEY",
        "PROVIDER'S IDS",
    ]);
    for finding in findings.iter().take(SHOWN) {
        table.add_row([
            utc(finding.at),
            finding.channel.clone().unwrap_or_default(),
            finding.phase.clone().unwrap_or_default(),
            number(finding.expected),
            number(finding.messages),
            format::key(finding.key.as_deref().unwrap_or_default()),
            ids(finding),
        ]);
    }
    indented(&table)
}
