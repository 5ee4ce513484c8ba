//! What one process has observed at one moment: the input of the lifecycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chrono::{DateTime, Utc};

use super::FaultSign;
use nuncio_domain::health::Level;
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::health::failing_channel::Reason;
use nuncio_domain::health::gap::GapPeriod;
use nuncio_domain::health::history::FindingKey;
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::health::incident::{ChannelState, QueueBacklog};
use nuncio_domain::health::posted_step::PostedStep;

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
    pub commands: Vec<(FindingKey, Option<PostedStep>)>,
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
    /// The refusal behind each finding `unsent` whose commonest loss is one.
    pub loss_causes: BTreeMap<FindingKey, Cause>,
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

    /// The codes of the findings that need action now.
    #[must_use]
    pub fn urgent_codes(&self) -> BTreeSet<String> {
        let urgent = self
            .findings
            .iter()
            .filter(|(_, seen)| seen.level == Level::Critical);
        urgent.map(|(key, _)| key.code.clone()).collect()
    }
}
