//! Delivery health rules. `nuncio list --stuck`, the console and the metrics all report the findings of these rules,
//! so they cannot disagree. `docs/operations/health.md` lists the thresholds.

pub mod backlog;
pub mod outbox;
pub mod rates;
#[cfg(test)]
mod rates_tests;
pub mod runs;

use serde::{Serialize, Serializer};

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingCode {
    /// A provider's log has messages that the ledger says were certainly not sent.
    BrokenGuarantee,
    /// A provider's log does not show messages that it accepted, so it cannot settle doubt.
    LogUnreliable,
    /// An outbox cannot be read, wholly or in part.
    OutboxUnreadable,
    /// Rows have waited too long in an outbox.
    OutboxDelayed,
    /// A high share of sent messages is reported undelivered.
    Undelivered,
    /// A provider refuses most messages.
    Refusals,
    /// A channel has used most or all of its budget.
    Budget,
    /// Waiting messages will expire before they can be sent.
    BacklogExpiring,
    /// The hard bounce rate endangers the account.
    Bounces,
    /// The spam complaint rate endangers the account.
    Complaints,
    /// A provider that used to post receipts no longer does.
    ReceiptsStopped,
    /// A provider's log and the ledger differ in another way.
    LogDiscrepancies,
    /// Continuous reconciliation has not finished a run for too long.
    ReconcileStale,
    /// The last continuous reconciliation could not compare its whole period.
    ReconcileIncomplete,
    /// No process has collected statistics recently, so the rates are unknown.
    StatsStale,
}

impl FindingCode {
    /// Every code, in the order in which findings of one level are listed.
    pub const ALL: [Self; 15] = [
        Self::BrokenGuarantee,
        Self::LogUnreliable,
        Self::OutboxUnreadable,
        Self::OutboxDelayed,
        Self::Undelivered,
        Self::Refusals,
        Self::Budget,
        Self::BacklogExpiring,
        Self::Bounces,
        Self::Complaints,
        Self::ReceiptsStopped,
        Self::LogDiscrepancies,
        Self::ReconcileStale,
        Self::ReconcileIncomplete,
        Self::StatsStale,
    ];

    /// The name in JSON and in the metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::BrokenGuarantee => "broken_guarantee",
            Self::LogUnreliable => "log_unreliable",
            Self::OutboxUnreadable => "outbox_unreadable",
            Self::OutboxDelayed => "outbox_delayed",
            Self::Undelivered => "undelivered",
            Self::Refusals => "refusals",
            Self::Budget => "budget",
            Self::BacklogExpiring => "backlog_expiring",
            Self::Bounces => "bounces",
            Self::Complaints => "complaints",
            Self::ReceiptsStopped => "receipts_stopped",
            Self::LogDiscrepancies => "log_discrepancies",
            Self::ReconcileStale => "reconcile_stale",
            Self::ReconcileIncomplete => "reconcile_incomplete",
            Self::StatsStale => "stats_stale",
        }
    }
}

impl Serialize for FindingCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// How urgent a finding is. The most urgent sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// An operator must act now.
    Critical,
    /// It can wait until the next working day.
    Warning,
}

impl Level {
    /// The name in JSON and in the metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

impl Serialize for Level {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
