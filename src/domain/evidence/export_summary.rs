//! What became of each line of a provider's export.

use serde::{Deserialize, Serialize};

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
}

/// Skipped lines, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SkippedLines {
    /// Titles, headers and footers.
    pub headings: u64,
    /// Inbound messages without a keyword for us.
    pub inbound: u64,
    /// Opens and clicks.
    pub engagement: u64,
    /// Beyond the period and its margins.
    pub outside_period: u64,
}

/// The cells of one column, in the lines about outbound messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CellCounts {
    pub read: u64,
    pub empty: u64,
    pub unreadable: u64,
}
