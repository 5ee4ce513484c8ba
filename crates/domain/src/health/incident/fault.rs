//! What can fail.

use serde::{Deserialize, Serialize};

use crate::health::FindingCode::{self, *};
use crate::health::alert::DATABASE_UNREACHABLE;
use crate::health::history::FindingKey;

/// The findings that show a failing route.
pub const ROUTE_CODES: [FindingCode; 3] = [Undelivered, Refusals, Deferred];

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

impl Fault {
    /// The fault that a finding shows by its key alone.
    #[must_use]
    pub fn of_key(key: &FindingKey) -> Option<Self> {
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

    /// Whether it consists of messages in doubt, and so is posted only if it needs attention.
    #[must_use]
    pub const fn is_doubt(&self) -> bool {
        matches!(self, Self::Crash { .. } | Self::Doubt { .. })
    }

    /// Whether it is the other fault, or a wider one.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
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
}
