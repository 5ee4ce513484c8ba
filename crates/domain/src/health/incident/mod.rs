//! Groups findings by their cause. The incident of a [`Fault`] has the findings that show it or that it explains, counts
//! its messages, and ends with a recovery. Any other finding is an incident of its own. [`grouping`] has the rules.
//!
//! An incident opens when its first finding is recorded, and is dated from the first failure. The new incident for
//! findings that outlast another is posted only if it is critical, or if more messages need a decision.
//!
//! The incident of a crash appears about 30 seconds after nuncio finds that the process's leases have expired. It is a
//! warning, unless the finding `parked` is critical. Resends of undelivered messages do not count as messages in
//! flight.

pub mod attention;
pub mod cause;
pub mod effect;
pub mod fault;
pub mod grouping;
mod recovery;
mod shared_cause;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::attention::PendingDecisions;
use self::cause::{Cause, CauseKind};
use self::fault::{Fault, FaultSign};
use super::alert::plain_name;
use super::failing_channel::Reason;
use super::gap::GapPeriod;
use super::history::{FindingEvent, FindingKey, FindingRecord};
use super::{FindingCode, Level};

/// A consumer has subscribed again this long after the database or the broker is back.
const RESUBSCRIBED_WITHIN: TimeDelta = TimeDelta::minutes(1);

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
    /// See [`Evaluation::accounts`](super::history::Evaluation::accounts).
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
    /// The command of its leading finding, if a post may have it. The process that posts may not see that finding.
    pub command: Option<String>,
    /// The findings that outlasted it.
    pub remaining: Vec<FindingKey>,
    /// What is posted. Empty if another post has covered the incident, or if it needs no [`attention`].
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

/// What an evaluation knows about a provider.
#[derive(Clone, Debug, Default)]
pub struct ProviderState {
    /// The channels that use it first, or have no healthy provider.
    pub channels: BTreeMap<String, ChannelState>,
    /// The first failure, if it has not recovered since.
    pub failing_since: Option<DateTime<Utc>>,
    /// That of its latest failure.
    pub cause: Option<Cause>,
    pub is_intermittent: bool,
    pub accepted_at: Option<DateTime<Utc>>,
    /// When a receipt last blamed the account, if nothing sent later was delivered.
    pub refused_at: Option<DateTime<Utc>>,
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
            command: None,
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

    /// What has failed, as the subject of a sentence.
    #[must_use]
    pub fn subject(&self) -> String {
        match (&self.fault, &self.key.provider) {
            (Some(fault), _) => fault.subject(),
            (None, Some(provider)) => plain_name(provider),
            (None, None) => "a template".to_owned(),
        }
    }

    /// "twilio answered 502", or "a worker died with 32 messages in flight".
    #[must_use]
    pub fn describe_cause(&self) -> Option<String> {
        let Some(cause) = self
            .cause
            .clone()
            .or(self.failing_provider().map(|_| Cause::UNKNOWN))
        else {
            return self.failure_reason.as_ref().map(Reason::describe);
        };
        let text = format!(
            "{} {}",
            self.subject(),
            cause.describe().replacen("been ", "was ", 1)
        );
        Some(match (cause.kind, self.count) {
            (CauseKind::Crash, 1) => format!("{text} with 1 message in flight"),
            (CauseKind::Crash, count) => format!("{text} with {count} messages in flight"),
            (_, _) => text,
        })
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

    fn is_shown_by(&self, sign: &FaultSign) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|fault| fault.covers(&sign.fault))
    }

    /// Whether it makes the other incident unnecessary.
    fn covers(&self, other: &Self) -> bool {
        match (&self.fault, &other.fault) {
            (Some(fault), Some(other)) => fault.covers(other),
            (fault, other_fault) => fault == other_fault && self.key == other.key,
        }
    }

    /// Whether a finding that appeared at this time is one of its symptoms.
    fn explains(&self, key: &FindingKey, appeared_at: DateTime<Utc>) -> bool {
        let Some(fault) = &self.fault else {
            return false;
        };
        let overlaps =
            |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
        let is_in_scope = match (fault.provider(), &key.provider) {
            (Some(own), Some(named)) => own == named && overlaps(&self.key.country, &key.country),
            (Some(_), None) => key
                .channel
                .as_ref()
                .is_some_and(|name| self.channels.contains_key(name)),
            (None, _) => overlaps(&self.key.channel, &key.channel),
        };
        is_in_scope
            && appeared_at >= self.began_at
            && fault
                .symptoms()
                .iter()
                .any(|code| code.as_str() == key.code)
    }

    #[must_use]
    pub fn has_finding(&self, id: Uuid) -> bool {
        self.findings.iter().any(|finding| finding.id == id)
    }

    /// The first change from `start` on that is to be posted, with its index.
    #[must_use]
    pub fn next_alert(
        &self,
        start: usize,
        least: Level,
        after: DateTime<Utc>,
    ) -> Option<(usize, IncidentChange)> {
        let mut changes = self.changes.iter().copied().enumerate().skip(start);
        changes.find(|(_, change)| change.highest_level <= least && change.at > after)
    }

    /// Changes at one moment are one change.
    fn record(&mut self, event: FindingEvent, at: DateTime<Utc>) {
        let event = self
            .changes
            .pop_if(|last| last.at == at)
            .map_or(event, |last| last.event);
        self.changes.push(IncidentChange {
            event,
            at,
            level: self.level,
            highest_level: self.highest_level,
        });
    }

    /// A fault keeps its highest level: its backlog comes and goes, and must not page each time. A channel's doubt can
    /// last for weeks, so it falls back to a warning, from which it can page again.
    fn set_level(&mut self, level: Level, now: DateTime<Utc>) {
        // The most urgent level sorts first.
        let event = if level < self.level && self.changes.is_empty() {
            FindingEvent::Began
        } else if level < self.level {
            FindingEvent::Escalated
        } else if level > self.level && (!self.is_group() || self.is_channel_doubt()) {
            FindingEvent::Downgraded
        } else {
            return;
        };
        (self.level, self.highest_level) = (level, level.min(self.highest_level));
        self.record(event, now);
    }

    /// A later gap is posted, and a gap that has only grown is not.
    fn add_gap(&mut self, gap: GapPeriod, now: DateTime<Utc>) {
        if self.gap.is_some_and(|known| gap.since > known.until) {
            self.record(FindingEvent::Began, now);
        }
        // A process may have read the gaps before another process recorded a later one.
        self.gap = self
            .gap
            .filter(|known| known.until > gap.until)
            .or(Some(gap));
    }

    fn add_sign(&mut self, sign: &FaultSign) {
        self.cause = sign.cause.clone().or(self.cause.take());
        self.failure_reason = sign.reason.clone().or(self.failure_reason.take());
        self.count = self.count.max(sign.count);
        self.failed_at = self.failed_at.max(sign.failed_at);
        for id in &sign.messages {
            if self.messages.len() < MAX_NAMED_MESSAGES {
                self.messages.insert(*id);
            }
        }
        for name in &sign.channels {
            self.channels.entry(name.clone()).or_default();
        }
    }

    /// Keeps the longest queue that a consumer found after this outage.
    fn add_backlogs(&mut self, backlogs: &BTreeMap<String, Option<QueueBacklog>>) {
        // The claims that waited for the database are stored before the queue is measured, and are in it too.
        let start = (self.fault == Some(Fault::Database)).then_some(self.began_at);
        for (name, backlog) in backlogs {
            let backlog = backlog.filter(|(_, at)| {
                *at >= self.began_at
                    && self
                        .recovered_at
                        .is_none_or(|end| *at <= end + RESUBSCRIBED_WITHIN)
            });
            let known = &mut self.channels.entry(name.clone()).or_default().in_queue;
            if backlog.map(|(count, _)| count) > known.map(|(count, _)| count) {
                *known = backlog.map(|(count, at)| (count, start.unwrap_or(at)));
            }
        }
    }

    fn update(&mut self, provider: &ProviderState) {
        if provider.failing_since.is_some() && provider.cause.is_some() {
            self.cause.clone_from(&provider.cause);
            self.is_intermittent = provider.is_intermittent;
        }
        for (name, new) in &provider.channels {
            let old = self.channels.entry(name.clone()).or_default();
            (old.is_stopped, old.in_queue) = (new.is_stopped, new.in_queue.or(old.in_queue));
        }
    }
}
