//! What the relays of an outbox report.

use std::time::Duration;

use chrono::{DateTime, Utc};

/// The rows that wait in an outbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingRows {
    /// Their number, up to a limit.
    pub count: u64,
    /// The age of the oldest; zero if there is none.
    pub oldest: Duration,
}

/// What one process reports about an outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RelayReport {
    /// The configured `every`.
    pub poll_interval: Duration,
    /// `None` if the table cannot be inspected.
    pub waiting: Option<WaitingRows>,
    /// Row-level security may hide some rows.
    pub is_restricted: bool,
    pub error: Option<String>,
}

/// The current reports about one outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboxStatus {
    /// Its name in the configuration.
    pub name: String,
    /// One per running relay.
    pub reports: Vec<RelayReport>,
    /// When the earliest of their errors began.
    pub failing_since: Option<DateTime<Utc>>,
}

impl OutboxStatus {
    /// The largest backlog that a relay sees. `None` if none can inspect the table.
    #[must_use]
    pub fn waiting(&self) -> Option<WaitingRows> {
        let seen = self.reports.iter().filter_map(|report| report.waiting);
        seen.reduce(|one, other| WaitingRows {
            count: one.count.max(other.count),
            oldest: one.oldest.max(other.oldest),
        })
    }
}
