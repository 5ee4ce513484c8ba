//! Renders what became of an export's lines.

use nuncio_domain::evidence::export_summary::{CellCounts, ExportSummary};
use nuncio_output::format::number;

pub(super) fn render(summary: &ExportSummary) -> String {
    let skipped = summary.skipped;
    let lines = list(&[
        (summary.read, "read"),
        (summary.unreadable, "unreadable"),
        (skipped.headings, "skipped as title, header or footer"),
        (skipped.inbound, "skipped as inbound"),
        (skipped.engagement, "skipped as open or click"),
        (skipped.outside_period, "skipped as outside the period"),
        (skipped.unrelated, "skipped as not about a queued email"),
    ]);
    let cells = |it: Option<CellCounts>| match it {
        Some(it) => list(&[
            (it.read, "read"),
            (it.empty, "empty"),
            (it.unreadable, "unreadable"),
        ]),
        None => "none found".to_owned(),
    };
    let (prices, segments) = (cells(summary.prices), cells(summary.segments));
    let mut text = format!("Lines of the file: {lines}\n");
    if summary.log_period.is_none() {
        text += &format!("Prices: {prices}\nSegment counts: {segments}\n");
    }
    if !summary.unreadable_lines.is_empty() {
        let numbers: Vec<String> = summary
            .unreadable_lines
            .iter()
            .map(u64::to_string)
            .collect();
        text += &format!("First lines with unreadable data: {}\n", numbers.join(", "));
    }
    text
}

/// The counts that are not zero.
fn list(counts: &[(u64, &str)]) -> String {
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let parts = counts.map(|(count, label)| format!("{} {label}", number(count)));
    parts.collect::<Vec<_>>().join(", ")
}
