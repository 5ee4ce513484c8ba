//! Which findings show a fault, and which findings it explains.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::Evaluation;
use nuncio_domain::health::FindingCode::{self, *};
use nuncio_domain::health::Level;
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::health::history::FindingKey;
use nuncio_domain::health::incident::cause::{Cause, CauseKind};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{Incident, PendingDecisions};
use nuncio_domain::recipient::destination::OTHER;

const OF_PROVIDER: &[FindingCode] = &[
    ChannelFailing,
    InDoubt,
    Parked,
    Retrying,
    Overdue,
    BacklogExpiring,
    Unsent,
    Silent,
    ResendsWaiting,
    ProviderAvoided,
    Undelivered,
    LateDelivery,
    Refusals,
    LookupsFailing,
    CredentialsRejected,
    AccountRestricted,
    ReconcileStale,
    ReconcileIncomplete,
];

const OF_DATABASE: &[FindingCode] = &[
    ChannelFailing,
    NoWorker,
    Overdue,
    BacklogExpiring,
    InDoubt,
    Parked,
    ResolverStalled,
    Unsent,
    StatsStale,
    EventsLate,
    OutboxDelayed,
    OutboxUnreadable,
    ReconcileStale,
];

/// Says that a finding shows a fault. One finding can show several, such as two mail domains or two crashes.
#[derive(Clone, Debug)]
pub struct FaultSign {
    pub fault: Fault,
    /// The default key if the sign opens its incident without a finding, as that of a settled crash does.
    pub finding: FindingKey,
    /// The highest level that the finding gives this fault's incident.
    pub max_level: Level,
    pub cause: Option<Cause>,
    /// Why the latest message of a [`Fault::Intake`] failed.
    pub reason: Option<Reason>,
    /// The first and the latest failure, if they are known.
    pub since: Option<DateTime<Utc>>,
    pub failed_at: Option<DateTime<Utc>>,
    pub channels: BTreeSet<String>,
    /// The messages that a worker had in flight.
    pub count: u64,
    /// Its messages were settled while the status was read, so it opens no incident.
    pub is_pending: bool,
    /// `None` if this process cannot tell.
    pub decisions: Option<PendingDecisions>,
    /// It is posted even without pending decisions: its doubt has lasted long, or a message may have arrived twice.
    pub is_notable: bool,
    /// The latest messages of a [`Fault::Doubt`].
    pub messages: Vec<Uuid>,
}

impl FaultSign {
    #[must_use]
    pub fn new(fault: Fault, finding: FindingKey) -> Self {
        Self {
            fault,
            finding,
            max_level: Level::Critical,
            cause: None,
            reason: None,
            since: None,
            failed_at: None,
            channels: BTreeSet::new(),
            count: 0,
            is_pending: false,
            decisions: Some(PendingDecisions::default()),
            is_notable: false,
            messages: Vec::new(),
        }
    }

    /// The key of its incident.
    pub(super) fn incident_key(&self) -> FindingKey {
        let (code, country) = match &self.fault {
            Fault::Provider { .. } => (ProviderUnavailable.as_str(), None),
            Fault::Route { destination, .. } => (&*self.finding.code, destination.clone()),
            Fault::Crash { .. } => (InDoubt.as_str(), None),
            Fault::Doubt { channel } => {
                return FindingKey {
                    code: InDoubt.to_string(),
                    channel: Some(channel.clone()),
                    ..FindingKey::default()
                };
            }
            Fault::Intake { .. } | Fault::Database | Fault::Broker => return self.finding.clone(),
        };
        FindingKey {
            code: code.to_owned(),
            provider: self.fault.provider().map(str::to_owned),
            country: country.filter(|it| it != OTHER && !it.contains('.')),
            ..FindingKey::default()
        }
    }
}

/// The findings that a fault explains, besides those that show it.
const fn symptoms(fault: &Fault) -> &'static [FindingCode] {
    match fault {
        Fault::Provider { .. } => OF_PROVIDER,
        Fault::Route { .. } => &[LateDelivery, ProviderAvoided, Unsent],
        Fault::Crash { .. } | Fault::Doubt { .. } => &[],
        Fault::Intake { .. } => &[Quarantined, IntakeRefused],
        Fault::Database => OF_DATABASE,
        Fault::Broker => &[NoWorker, Silent, EventsLate, Unsent],
    }
}

pub(super) fn is_shown_by(incident: &Incident, sign: &FaultSign) -> bool {
    incident
        .fault
        .as_ref()
        .is_some_and(|fault| fault.covers(&sign.fault))
        && !incident.has_other_cause(sign.cause.as_ref())
}

/// Whether an incident makes the other incident unnecessary.
pub(super) fn covers(incident: &Incident, other: &Incident) -> bool {
    match (&incident.fault, &other.fault) {
        (Some(fault), Some(other_fault)) => {
            fault.covers(other_fault) && !incident.has_other_cause(other.cause.as_ref())
        }
        (fault, other_fault) => fault == other_fault && incident.key == other.key,
    }
}

/// Whether a finding that appeared at this time is one of its symptoms.
pub(super) fn explains(incident: &Incident, key: &FindingKey, appeared_at: DateTime<Utc>) -> bool {
    let Some(fault) = &incident.fault else {
        return false;
    };
    let overlaps = |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
    let is_in_scope = match (fault.provider(), &key.provider) {
        (Some(own), Some(named)) => own == named && overlaps(&incident.key.country, &key.country),
        (Some(_), None) => key
            .channel
            .as_ref()
            .is_some_and(|name| incident.channels.contains_key(name)),
        (None, _) => overlaps(&incident.key.channel, &key.channel),
    };
    is_in_scope
        && appeared_at >= incident.began_at
        && symptoms(fault).iter().any(|code| code.as_str() == key.code)
}

impl Evaluation {
    /// The faults that a finding shows.
    pub(super) fn signs_of(&self, key: &FindingKey) -> Vec<FaultSign> {
        let failing = self.providers.iter().find(|(_, it)| {
            key.code == ChannelFailing.as_str()
                && it.failing_since.is_some()
                && key
                    .channel
                    .as_ref()
                    .is_some_and(|name| it.channels.contains_key(name))
        });
        let failing = failing.map(|(name, _)| Fault::Provider {
            provider: name.clone(),
        });
        self.signs
            .iter()
            .filter(|sign| sign.finding == *key)
            .cloned()
            .chain(Fault::of_key(key).or(failing).map(|fault| {
                let provider = fault.provider().and_then(|name| self.providers.get(name));
                FaultSign {
                    cause: provider.and_then(|it| it.cause.clone()),
                    ..FaultSign::new(fault, key.clone())
                }
            }))
            .collect()
    }

    /// Whether a finding now reports another cause than the incident's. A channel's commonest reason or loss may be
    /// older than the incident, so it counts only once that is over.
    pub(super) fn is_of_other_cause(&self, incident: &Incident, key: &FindingKey) -> bool {
        let is_other = |cause: Option<&Cause>| incident.has_other_cause(cause);
        let signs = self.signs_of(key);
        if incident.is_superseded {
            return true;
        }
        if !signs.is_empty() {
            return signs.iter().all(|sign| {
                let cause = sign.cause.as_ref();
                // The receipts of an outage stay in the rates after its recovery.
                let is_aftermath = cause.is_some_and(|it| it.kind != CauseKind::Refused)
                    && sign
                        .failed_at
                        .is_some_and(|at| Some(at) <= incident.absent_since);
                is_other(cause) && !is_aftermath
            });
        }
        let has_other_reason = self
            .failure_reasons
            .get(key)
            .is_some_and(|it| match it.stage {
                Stage::Refused => {
                    is_other(Some(&Cause::of_route(Refusals, it.error_code.as_deref())))
                }
                Stage::RefusedAtIntake | Stage::Quarantined | Stage::Suppressed => {
                    incident.fault.as_ref().and_then(Fault::provider).is_some()
                }
                Stage::Waiting | Stage::Expired | Stage::RequestFailed | Stage::InDoubt => false,
            });
        incident.is_over() && (has_other_reason || is_other(self.loss_causes.get(key)))
    }
}
