//! What can fail, and which findings that explains.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::attention::PendingDecisions;
use super::cause::Cause;
use crate::health::FindingCode::{self, *};
use crate::health::Level;
use crate::health::alert::{DATABASE_UNREACHABLE, plain_name};
use crate::health::failing_channel::Reason;
use crate::health::history::FindingKey;
use crate::recipient::destination::OTHER;

/// The findings that show a failing route.
pub const ROUTE_CODES: [FindingCode; 3] = [Undelivered, Refusals, Deferred];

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

/// What has failed. It decides which findings an incident absorbs, which messages it counts, and what ends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Fault {
    /// All or many of its requests fail.
    Provider {
        provider: String,
    },
    /// Messages to one [destination](crate::recipient::destination::of_route), or to all, do not arrive.
    Route {
        provider: String,
        destination: Option<String>,
    },
    /// The process with this id died while it was sending.
    Crash {
        process: String,
    },
    /// Messages of this channel are in doubt or parked, and no crash or outage explains that.
    Doubt {
        channel: String,
    },
    /// Most of a channel's messages fail before they become notifications.
    Intake {
        channel: String,
    },
    Database,
    Broker,
}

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

impl Fault {
    /// The fault that a finding shows by its key alone.
    pub(super) fn of_key(key: &FindingKey) -> Option<Self> {
        match (FindingCode::from_name(&key.code), &key.channel) {
            // `resends_waiting` names a provider only if receipts blame its account.
            (Some(ProviderUnavailable | ResendsWaiting), _) | (Some(ProviderAvoided), None) => {
                let provider = key.provider.clone()?;
                Some(Self::Provider { provider })
            }
            (Some(BrokerUnreachable | BrokerBlocked), _) => Some(Self::Broker),
            (Some(DatabaseReadOnly), _) => Some(Self::Database),
            (_, _) => (key.code == DATABASE_UNREACHABLE).then_some(Self::Database),
        }
    }

    #[must_use]
    pub fn provider(&self) -> Option<&str> {
        match self {
            Self::Provider { provider } | Self::Route { provider, .. } => Some(provider),
            Self::Crash { .. }
            | Self::Doubt { .. }
            | Self::Intake { .. }
            | Self::Database
            | Self::Broker => None,
        }
    }

    #[must_use]
    pub const fn is_crash(&self) -> bool {
        matches!(self, Self::Crash { .. })
    }

    /// Whether it consists of messages in doubt, and so is posted only if it needs [attention](super::attention).
    #[must_use]
    pub const fn is_doubt(&self) -> bool {
        matches!(self, Self::Crash { .. } | Self::Doubt { .. })
    }

    /// Whether it is the other fault, or a wider one.
    pub(super) fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Route {
                    destination: None, ..
                },
                Self::Route { .. },
            ) => self.provider() == other.provider(),
            (_, _) => self == other,
        }
    }

    /// The findings that it explains, besides those that show it.
    pub(super) const fn symptoms(&self) -> &'static [FindingCode] {
        match self {
            Self::Provider { .. } => OF_PROVIDER,
            Self::Route { .. } => &[LateDelivery, ProviderAvoided, Unsent],
            Self::Crash { .. } | Self::Doubt { .. } => &[],
            Self::Intake { .. } => &[Quarantined, IntakeRefused],
            Self::Database => OF_DATABASE,
            Self::Broker => &[NoWorker, Silent, EventsLate, Unsent],
        }
    }

    /// The subject of a sentence about it. A destination is a code span, because chats link what looks like a domain.
    #[must_use]
    pub fn subject(&self) -> String {
        match self {
            Self::Route {
                provider,
                destination: Some(to),
            } if to == OTHER => {
                format!("{}'s route to other destinations", plain_name(provider))
            }
            Self::Route {
                provider,
                destination: Some(to),
            } => format!("{}'s route to `{to}`", plain_name(provider)),
            Self::Provider { provider } | Self::Route { provider, .. } => plain_name(provider),
            Self::Crash { .. } => "a worker".to_owned(),
            Self::Doubt { channel } => plain_name(channel),
            Self::Intake { .. } => "a template".to_owned(),
            Self::Database => "the database".to_owned(),
            Self::Broker => "RabbitMQ".to_owned(),
        }
    }
}
