//! The stored record of an incident: findings with one cause. `nuncio-health` has the rules that write it.

pub mod cause;
pub mod effect;
pub mod fault;
pub mod ownership;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::cause::Cause;
use self::fault::Fault;
use super::failing_channel::Reason;
use super::gap::GapPeriod;
use super::history::{FindingEvent, FindingKey, FindingRecord};
use super::posted_step::PostedStep;
use super::{FindingCode, Level};

/// The record of a channel's doubt names at most this many messages, because each evaluation rewrites it.
pub const MAX_NAMED_MESSAGES: usize = 1000;

/// How many messages a queue held, and when.
pub type QueueBacklog = (u64, DateTime<Utc>);

/// Findings with one cause, from the first failure to the recovery. It is stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub id: Uuid,
    /// The finding that stands for its cause. For a provider that is `provider_unavailable`, whichever showed it.
    pub key: FindingKey,
    /// `None` if it only follows one finding.
    pub fault: Option<Fault>,
    pub cause: Option<Cause>,
    /// The commonest reason of its finding `channel_failing`, or the latest of its failing intake.
    pub failure_reason: Option<Reason>,
    /// The first provider that has the same credentials as its own.
    pub account: Option<String>,
    /// Its post is withheld, because that of another incident has the same cause.
    #[serde(default)]
    pub is_withheld: bool,
    /// The providers or channels of the incidents that its posts stand for.
    #[serde(default)]
    pub also_affects: BTreeSet<String>,
    /// Its warning is recorded, but not worth a post yet.
    #[serde(default)]
    pub is_tolerated: bool,
    /// Its provider also accepts requests.
    #[serde(default)]
    pub is_intermittent: bool,
    /// Its provider or route now fails for another cause, which has its own incident.
    #[serde(default)]
    pub is_superseded: bool,
    /// It has the failures of its [cause](Self::owns). An incident of 0.10.0 has all those of its period.
    #[serde(default)]
    pub selects_by_cause: bool,
    pub level: Level,
    pub highest_level: Level,
    /// Those of the finding with its key. A crash counts the messages that were in flight.
    pub count: u64,
    pub total: u64,
    pub began_at: DateTime<Utc>,
    pub ended_at: Option<DateTime<Utc>>,
    /// A route's latest failure.
    pub failed_at: Option<DateTime<Utc>>,
    /// For a fault: since when no finding has shown it, and since when it is known to be over.
    pub absent_since: Option<DateTime<Utc>>,
    pub recovered_at: Option<DateTime<Utc>>,
    /// The channels whose messages it affects. Empty if it does not count messages.
    pub channels: BTreeMap<String, ChannelState>,
    pub findings: Vec<IncidentFinding>,
    /// The step of its leading finding, if a post may have it. The process that posts may not see that finding.
    pub step: Option<PostedStep>,
    /// The findings that outlasted it.
    pub remaining: Vec<FindingKey>,
    /// What is posted. Empty if another post has covered the incident, or if it needs no attention.
    /// They are stored in the log of changes, and not in its JSON.
    #[serde(default, skip_serializing)]
    pub changes: Vec<IncidentChange>,
    /// The decisions that were pending at the last post about its messages.
    pub reported: Option<PendingDecisions>,
    /// The messages of a [`Fault::Doubt`]. Once they are settled, their rows no longer show that they were in doubt.
    #[serde(default)]
    pub messages: BTreeSet<Uuid>,
    /// The HTTP and SMTP requests that a database outage refused. Their messages have no row.
    #[serde(default)]
    pub refused_requests: u64,
    /// The latest gap that `ledger_gap` has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<GapPeriod>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentFinding {
    pub id: Uuid,
    pub key: FindingKey,
}

impl From<&FindingRecord> for IncidentFinding {
    fn from(record: &FindingRecord) -> Self {
        Self {
            id: record.id,
            key: record.key.clone(),
        }
    }
}

/// An event, with the levels that followed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentChange {
    pub event: FindingEvent,
    pub at: DateTime<Utc>,
    pub level: Level,
    pub highest_level: Level,
}

/// How a provider's failure affects a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelState {
    /// It has no healthy provider.
    pub is_stopped: bool,
    /// How many messages RabbitMQ last held while it was stopped, and when. They reach the ledger only afterwards.
    pub in_queue: Option<QueueBacklog>,
}

/// The messages that only an operator can settle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingDecisions {
    pub count: u64,
    /// Their latest request. This reveals new messages even if an operator has settled as many old ones.
    pub requested_at: Option<DateTime<Utc>>,
}

impl std::iter::Sum for PendingDecisions {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            count: sum.count + part.count,
            requested_at: sum.requested_at.max(part.requested_at),
        })
    }
}

impl Incident {
    /// Without findings, and with the fault that its key shows.
    #[must_use]
    pub fn new(id: Uuid, key: FindingKey, level: Level, began_at: DateTime<Utc>) -> Self {
        Self {
            id,
            fault: Fault::of_key(&key),
            key,
            cause: None,
            failure_reason: None,
            account: None,
            is_withheld: false,
            also_affects: BTreeSet::new(),
            is_tolerated: false,
            is_intermittent: false,
            is_superseded: false,
            selects_by_cause: true,
            level,
            highest_level: level,
            count: 0,
            total: 0,
            began_at,
            ended_at: None,
            failed_at: None,
            absent_since: None,
            recovered_at: None,
            channels: BTreeMap::new(),
            findings: Vec::new(),
            step: None,
            remaining: Vec::new(),
            changes: Vec::new(),
            reported: None,
            messages: BTreeSet::new(),
            refused_requests: 0,
            gap: None,
        }
    }

    /// The provider and the destination to which its messages are limited. Without a fault, its key names them.
    #[must_use]
    pub fn route(&self) -> Option<(&str, Option<&str>)> {
        match &self.fault {
            Some(Fault::Route {
                provider,
                destination,
            }) => Some((provider, destination.as_deref())),
            Some(_) => None,
            None => Some((self.key.provider.as_deref()?, self.key.country.as_deref())),
        }
    }

    /// The provider, if this is its outage.
    #[must_use]
    pub fn failing_provider(&self) -> Option<&str> {
        self.key
            .provider
            .as_deref()
            .filter(|_| self.key.code == FindingCode::ProviderUnavailable.as_str())
    }

    /// Whether a finding with this code does not stand for its cause. The *leading* finding is the one that does, or
    /// else the most urgent symptom.
    #[must_use]
    pub fn is_symptom(&self, code: &str) -> bool {
        code != self.key.code
    }

    /// Whether the last recorded evaluation still showed its cause.
    #[must_use]
    pub fn is_ongoing(&self) -> bool {
        self.ended_at
            .or(self.recovered_at)
            .or(self.absent_since)
            .is_none()
    }

    /// Whether it has ended, or is about to. A provider must first prove its recovery.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.ended_at.or(self.recovered_at).is_some()
            || self.is_superseded
            || self.absent_since.is_some() && self.failing_provider().is_none()
    }

    /// Whether it can absorb other findings.
    #[must_use]
    pub const fn is_group(&self) -> bool {
        self.fault.is_some()
    }

    #[must_use]
    pub const fn is_channel_doubt(&self) -> bool {
        matches!(self.fault, Some(Fault::Doubt { .. }))
    }

    #[must_use]
    pub fn has_finding(&self, id: Uuid) -> bool {
        self.findings.iter().any(|finding| finding.id == id)
    }
}
