//! Turns the evaluations of all processes into findings that begin, change level and end.
//!
//! Any evaluation can begin a finding or raise its level. Only one that has read its [sources](Source) can lower or end
//! it, and only if no other has contradicted that for `CLEAR_AFTER`.
//!
//! A finding that is no longer seen stays open in three cases:
//!
//! - The problem has spread or narrowed, as when `undelivered` for France becomes `undelivered` for the whole channel.
//!   It is downgraded if the new finding is only a warning.
//! - It reports a backlog, and a pause, an outage or an exhausted budget now stops the channel.
//! - It belongs to a provider's incident, and the provider has not recovered.
//!
//! To check a finding, a process must have the finding's channel, provider and outbox in its configuration. For a
//! finding about a queue, it must be a worker that can reach RabbitMQ. For a failure rate, the statistics must be
//! current.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::acknowledgement::Acknowledgement;
use super::failing_channel::Reason;
use super::gap::GapPeriod;
use super::incident::fault::FaultSign;
use super::incident::{ProviderState, QueueBacklog};
use super::{FindingCode, Level};
use crate::send::outcome::codes;

/// A finding is reported once it is seen again this much later. A restart or a reconnect takes less.
pub const CONFIRM_AFTER: TimeDelta = TimeDelta::seconds(30);

/// Several times the longest pause between evaluations, and between the probes of an unavailable provider.
pub(super) const CLEAR_AFTER: TimeDelta = TimeDelta::minutes(5);

/// If no process could check a finding for this long, its channel was removed and is not merely down.
pub(super) const EXPIRE_AFTER: TimeDelta = TimeDelta::days(1);

/// What a finding is derived from. Processes differ in their files and roles, and so in what they read.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    Channel(&'a str),
    Provider(&'a str),
    Outbox(&'a str),
    /// The dead-letter queue of this channel.
    DeadLetters(&'a str),
    /// This channel while nothing holds it. Otherwise its backlog is not judged.
    Sending(&'a str),
    Queues,
    Statistics,
    /// The configuration of events.
    Events,
}

/// The stored name.
impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Channel(name) => write!(f, "channel {name}"),
            Self::Provider(name) => write!(f, "provider {name}"),
            Self::Outbox(name) => write!(f, "outbox {name}"),
            Self::DeadLetters(name) => write!(f, "dead letters {name}"),
            Self::Sending(name) => write!(f, "sending {name}"),
            Self::Queues => f.write_str("queues"),
            Self::Statistics => f.write_str("statistics"),
            Self::Events => f.write_str("events"),
        }
    }
}

/// Identifies a finding over time. It has no domain, prefix or key, which could identify a person.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FindingKey {
    pub code: String,
    pub channel: Option<String>,
    pub provider: Option<String>,
    pub country: Option<String>,
    pub outbox: Option<String>,
}

impl FindingKey {
    /// Whether `other` may be the same trouble under another key, as when it spreads from one country to all.
    pub(super) fn is_continued_by(&self, other: &Self) -> bool {
        let overlaps =
            |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
        let has_lost_worker = self.code == FindingCode::Overdue.as_str()
            && other.code == FindingCode::NoWorker.as_str();
        (self.code == other.code || has_lost_worker)
            && (&self.provider, &self.outbox) == (&other.provider, &other.outbox)
            && overlaps(&self.channel, &other.channel)
            && overlaps(&self.country, &other.country)
    }
}

/// A finding in one evaluation.
#[derive(Clone, Debug)]
pub struct Observation {
    pub level: Level,
    pub count: u64,
    pub total: u64,
    /// The start of the period that the counts cover.
    pub since: Option<DateTime<Utc>>,
    pub sources: BTreeSet<String>,
}

/// The result of one successful evaluation.
#[derive(Clone, Debug, Default)]
pub struct Evaluation {
    /// The findings, most urgent first, each with its command if a post may have it.
    pub commands: Vec<(FindingKey, Option<String>)>,
    pub findings: BTreeMap<FindingKey, Observation>,
    /// The sources that it has read.
    pub sources: BTreeSet<String>,
    pub providers: BTreeMap<String, ProviderState>,
    /// Each provider, with the name of the first provider that has the same credentials.
    pub accounts: BTreeMap<String, String>,
    /// The routes, crashes, doubts and intakes that findings show, the most urgent first.
    pub signs: Vec<FaultSign>,
    /// The commonest reason of each finding `channel_failing` that counts people.
    pub failure_reasons: BTreeMap<FindingKey, Reason>,
    /// The warnings that are not worth a post yet.
    pub tolerated: BTreeSet<FindingKey>,
    pub acknowledgements: Vec<Acknowledgement>,
    /// The ledger's unacknowledged gaps, oldest first.
    pub gaps: Vec<GapPeriod>,
    /// The last gap, which an operator may have acknowledged before its post.
    pub latest_gap: Option<GapPeriod>,
    /// Each channel, with what its consumer last found in the queue after an interruption.
    pub backlogs: BTreeMap<String, Option<QueueBacklog>>,
    /// When the process lost the database, if this is its first evaluation since.
    pub database_failed_at: Option<DateTime<Utc>>,
    /// The requests whose messages the process could not store since its last evaluation.
    pub refused_requests: u64,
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
    /// The `since` of its first observation. That of `ledger_gap` [follows the latest gap](super::gap).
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

impl Evaluation {
    /// Adds a finding. Those that differ only in their cause, domain or prefix are merged.
    pub fn add(&mut self, key: FindingKey, mut seen: Observation) {
        if let Some(other) = self.findings.remove(&key) {
            seen.level = seen.level.min(other.level);
            seen.count += other.count;
            seen.total += other.total;
            seen.since = seen.since.into_iter().chain(other.since).min();
        }
        self.findings.insert(key, seen);
    }

    /// Updates the open `records`, which are sorted oldest first, and adds new ones. Returns the changes to report.
    pub fn apply(
        &self,
        records: &mut Vec<FindingRecord>,
        now: DateTime<Utc>,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Vec<FindingChange> {
        // A restore under a running process can leave two records of one finding.
        let mut known = BTreeSet::new();
        records.retain(|record| known.insert(record.key.clone()));
        let mut changes = Vec::new();
        records.retain_mut(|record| {
            let event = record.advance(self, now);
            changes.extend(event.map(|event| FindingChange {
                event,
                at: now,
                finding: record.clone(),
            }));
            record.tracking.is_confirmed || record.ended_at.is_none()
        });
        let new = self.findings.iter().filter(|(key, _)| !known.contains(key));
        records.extend(new.map(|(key, seen)| FindingRecord {
            id: new_id(),
            key: key.clone(),
            level: seen.level,
            highest_level: seen.level,
            count: seen.count,
            total: seen.total,
            began_at: now,
            ended_at: None,
            tracking: Tracking {
                sources: seen.sources.clone(),
                counted_since: seen.since,
                checked_at: now,
                ..Tracking::default()
            },
        }));
        changes
    }
}

impl FindingRecord {
    fn advance(&mut self, evaluation: &Evaluation, now: DateTime<Utc>) -> Option<FindingEvent> {
        if let Some(event) = self.follow_gaps(&evaluation.gaps, now) {
            return self.tracking.is_confirmed.then_some(event);
        }
        let state = &mut self.tracking;
        let is_visible = state.sources.is_subset(&evaluation.sources);
        let seen = evaluation.findings.get(&self.key);
        // The most urgent level sorts first.
        if let Some(seen) = seen.filter(|seen| seen.level <= self.level) {
            state.sources.clone_from(&seen.sources);
            (state.checked_at, state.milder_since) = (now, None);
        } else if is_visible {
            state.checked_at = now;
            state.milder_since.get_or_insert(now);
        } else if now - state.checked_at >= EXPIRE_AFTER {
            self.ended_at = Some(state.checked_at);
            return state.is_confirmed.then_some(FindingEvent::Expired);
        }
        let successors = evaluation
            .findings
            .iter()
            .filter(|(key, _)| self.key.is_continued_by(key));
        match (
            seen,
            successors
                .map(|(_, seen)| seen)
                .min_by_key(|seen| seen.level),
        ) {
            (Some(seen), _) => self.observe(seen, is_visible, now),
            (None, Some(successor)) if self.tracking.is_confirmed => {
                let state = &mut self.tracking;
                state.absent_since = None;
                state
                    .milder_since
                    .take_if(|_| successor.level <= self.level);
                state
                    .milder_since
                    .take_if(|since| is_visible && now - *since >= CLEAR_AFTER)?;
                self.level = successor.level;
                Some(FindingEvent::Downgraded)
            }
            (None, _) if is_visible => self.miss(now),
            (None, _) => None,
        }
    }

    fn observe(
        &mut self,
        seen: &Observation,
        is_visible: bool,
        now: DateTime<Utc>,
    ) -> Option<FindingEvent> {
        let state = &mut self.tracking;
        state.absent_since = None;
        (self.count, self.total) = (self.count, self.total).max((seen.count, seen.total));
        let event = if !state.is_confirmed {
            let knows_level = is_visible || seen.level <= self.level;
            (knows_level && now - self.began_at >= CONFIRM_AFTER).then_some(FindingEvent::Began)?
        } else if seen.level < self.level {
            FindingEvent::Escalated
        } else {
            (is_visible && now - state.milder_since? >= CLEAR_AFTER)
                .then_some(FindingEvent::Downgraded)?
        };
        self.level = seen.level;
        if event != FindingEvent::Downgraded {
            self.highest_level = seen.level;
        }
        (state.is_confirmed, state.milder_since) = (true, None);
        Some(event)
    }

    fn miss(&mut self, now: DateTime<Utc>) -> Option<FindingEvent> {
        let state = &mut self.tracking;
        let since = *state.absent_since.get_or_insert(now);
        let wait = if state.is_confirmed {
            CLEAR_AFTER
        } else {
            CONFIRM_AFTER
        };
        self.ended_at = (now - since >= wait).then_some(since);
        (state.is_confirmed && self.ended_at.is_some()).then_some(FindingEvent::Ended)
    }
}
