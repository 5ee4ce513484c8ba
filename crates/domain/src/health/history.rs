//! The stored history of findings. `nuncio-health` has the rules that write it.

use std::collections::BTreeSet;
use std::fmt;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Level;
use crate::send::outcome::codes;

/// A finding is reported once it is seen again this much later. A restart or a reconnect takes less.
pub const CONFIRM_AFTER: TimeDelta = TimeDelta::seconds(30);

/// Identifies a finding over time. It has no domain, prefix or key, which could identify a person.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FindingKey {
    pub code: String,
    pub channel: Option<String>,
    pub provider: Option<String>,
    pub country: Option<String>,
    pub outbox: Option<String>,
}

codes! {
    /// A change in the history of a finding or an incident.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    FindingEvent {
        Began = "began",
        /// A warning became critical.
        Escalated = "escalated",
        /// A critical finding became a warning.
        Downgraded = "downgraded",
        Ended = "ended",
        /// No process can check it any more.
        Expired = "expired",
    }
}

/// A finding from its beginning to its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FindingRecord {
    pub id: Uuid,
    #[serde(flatten)]
    pub key: FindingKey,
    pub level: Level,
    pub highest_level: Level,
    /// The highest count, out of `total`.
    pub count: u64,
    pub total: u64,
    pub began_at: DateTime<Utc>,
    pub ended_at: Option<DateTime<Utc>>,
    #[serde(skip)]
    pub tracking: Tracking,
}

/// The part of a record that is not reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tracking {
    pub sources: BTreeSet<String>,
    /// The `since` of its first observation. That of `ledger_gap` is the start of the last gap that it has reported.
    pub counted_since: Option<DateTime<Utc>>,
    /// Its beginning has been reported. A record that ends before that is discarded.
    pub is_confirmed: bool,
    pub checked_at: DateTime<Utc>,
    /// Since when no evaluation has seen it at its level.
    pub milder_since: Option<DateTime<Utc>>,
    /// Since when none has seen it at all.
    pub absent_since: Option<DateTime<Utc>>,
}

/// An event, with the finding as it was afterwards.
#[derive(Clone, Debug)]
pub struct FindingChange {
    pub event: FindingEvent,
    pub at: DateTime<Utc>,
    pub finding: FindingRecord,
}
