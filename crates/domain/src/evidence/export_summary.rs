//! What became of each line of a provider's export.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use super::matching::Period;

/// The unreadable lines whose numbers are reported.
const MAX_LINE_NUMBERS: usize = 10;

/// Every line that is not blank is counted once: as read, skipped or unreadable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExportSummary {
    /// Lines about outbound messages, and inbound keywords.
    pub read: u64,
    pub skipped: SkippedLines,
    pub unreadable: u64,
    /// The numbers of the first lines that are unreadable, or have an unreadable cell.
    pub unreadable_lines: Vec<u64>,
    /// `None` if the file has no such column.
    pub prices: Option<CellCounts>,
    /// `None` if the file has no such column.
    pub segments: Option<CellCounts>,
    /// Some failures could be refused requests as well as failed deliveries.
    #[serde(skip)]
    pub has_unclassified_failures: bool,
    /// In a relay's log, the times of the earliest and the latest line of any program.
    #[serde(skip)]
    pub log_period: Option<Period>,
    /// In a relay's log, the addresses with a delivery after their last hard bounce.
    #[serde(skip)]
    pub recovered: HashSet<String>,
}

impl ExportSummary {
    pub fn count_unreadable(&mut self, line: u64) {
        self.unreadable += 1;
        self.add_line_number(line);
    }

    /// Records a line that is unreadable, or has an unreadable cell.
    pub fn add_line_number(&mut self, line: u64) {
        let numbers = &mut self.unreadable_lines;
        if numbers.len() < MAX_LINE_NUMBERS && !numbers.contains(&line) {
            numbers.push(line);
        }
    }
}

/// Skipped lines, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SkippedLines {
    /// Titles, headers and footers.
    pub headings: u64,
    /// Inbound messages without a keyword for us, and automatic replies to inbound messages.
    pub inbound: u64,
    /// Opens and clicks.
    pub engagement: u64,
    /// Beyond the period and its margins.
    pub outside_period: u64,
    /// Lines of a relay's log that are about no queued email.
    pub unrelated: u64,
}

/// The cells of one column, in the lines about outbound messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CellCounts {
    pub read: u64,
    pub empty: u64,
    pub unreadable: u64,
}
