//! Whether an outbox is being relayed, judging by what its relays report.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::{FindingCode, Level};

/// A row that has waited this much longer than the poll interval is delayed. A restart or a failover takes less.
const DELAYED_AFTER: Duration = Duration::from_mins(5);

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

/// What is wrong with an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutboxProblem<'a> {
    /// No process relays it.
    NoRelay,
    /// Every relay fails; this is one of the errors.
    Failing(&'a str),
    /// Rows have waited too long.
    Delayed(WaitingRows),
    /// Some relays fail, and others work.
    PartlyFailing(&'a str),
    /// Row-level security may hide some rows.
    Restricted,
}

impl OutboxStatus {
    #[must_use]
    pub fn problem(&self) -> Option<OutboxProblem<'_>> {
        let reports = || self.reports.iter();
        if self.reports.is_empty() {
            return Some(OutboxProblem::NoRelay);
        }
        let error = reports().find_map(|report| report.error.as_deref());
        if reports().all(|report| report.error.is_some()) {
            return error.map(OutboxProblem::Failing);
        }
        let delayed = reports().find_map(|report| {
            let limit = DELAYED_AFTER.saturating_add(report.poll_interval);
            report.waiting.filter(|rows| rows.oldest > limit)
        });
        let is_restricted = reports().any(|report| report.is_restricted);
        (delayed.map(OutboxProblem::Delayed))
            .or(error.map(OutboxProblem::PartlyFailing))
            .or(is_restricted.then_some(OutboxProblem::Restricted))
    }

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

impl OutboxProblem<'_> {
    /// The code and level of its finding.
    #[must_use]
    pub const fn classify(self) -> (FindingCode, Level) {
        match self {
            Self::NoRelay | Self::Failing(_) => (FindingCode::OutboxUnreadable, Level::Critical),
            Self::Delayed(_) => (FindingCode::OutboxDelayed, Level::Critical),
            Self::PartlyFailing(_) | Self::Restricted => {
                (FindingCode::OutboxUnreadable, Level::Warning)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(reports: &[&RelayReport]) -> OutboxStatus {
        OutboxStatus {
            reports: reports.iter().copied().cloned().collect(),
            ..OutboxStatus::default()
        }
    }

    #[test]
    fn an_outbox_is_unreadable_only_if_no_relay_works() {
        let working = RelayReport::default();
        let failing = RelayReport {
            error: Some("refused".into()),
            ..RelayReport::default()
        };
        assert_eq!(status(&[&working]).problem(), None);
        assert_eq!(
            status(&[&working, &failing]).problem(),
            Some(OutboxProblem::PartlyFailing("refused"))
        );
        assert_eq!(
            status(&[&failing, &failing]).problem(),
            Some(OutboxProblem::Failing("refused"))
        );
    }

    #[test]
    fn an_outbox_without_reports_is_unread() {
        assert_eq!(status(&[]).problem(), Some(OutboxProblem::NoRelay));
    }

    #[test]
    fn waiting_for_the_next_poll_is_not_a_delay() {
        let rows = WaitingRows {
            count: 1,
            oldest: Duration::from_secs(400),
        };
        let mut report = RelayReport {
            waiting: Some(rows),
            ..RelayReport::default()
        };
        assert_eq!(
            status(&[&report]).problem(),
            Some(OutboxProblem::Delayed(rows))
        );
        report.poll_interval = Duration::from_mins(10);
        assert_eq!(status(&[&report]).problem(), None);
    }
}
