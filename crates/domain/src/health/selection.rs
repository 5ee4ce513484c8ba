//! The values that select notifications in a step. Incidents store them, and none can hold personal data.

use std::fmt;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use crate::send::outcome::codes;

codes! {
    /// A value of the filter `phase`.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    PhaseFilter {
        Queued = "queued",
        Due = "due",
        Retrying = "retrying",
        Resolving = "resolving",
        Parked = "parked",
        SendingOrParked = "sending,parked",
        ResendWaiting = "resend_waiting",
        Resent = "resent",
        Refused = "refused",
        Suppressed = "suppressed",
        Lost = "lost",
    }
}

/// The start of a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Since {
    Minutes(i64),
    Hours(i64),
    /// The start of this time's minute.
    At(DateTime<Utc>),
}

impl Since {
    /// An age that includes `since`, with a margin for the time it takes to run the command.
    #[must_use]
    pub fn covering(since: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        match (now - since).num_minutes().max(0) + 5 {
            minutes @ ..120 => Self::Minutes(minutes),
            minutes => Self::Hours(minutes / 60 + 1),
        }
    }
}

/// As commands and the console's filters take it.
impl fmt::Display for Since {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Minutes(minutes) => write!(f, "{minutes}m"),
            Self::Hours(hours) => write!(f, "{hours}h"),
            Self::At(at) => write!(f, "{}", at.format("%FT%RZ")),
        }
    }
}
