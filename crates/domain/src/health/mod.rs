//! The codes and levels of findings, and what is stored about them. The rules are in `nuncio-health`.

pub mod acknowledgement;
pub mod alert;
pub mod balance;
mod code;
pub mod cohort;
pub mod failing_channel;
pub mod gap;
pub mod history;
pub mod incident;
pub mod outbox;
pub mod paced;
pub mod posted_step;
pub mod route;
pub mod selection;
pub mod uptime;

use serde::{Deserialize, Serialize, Serializer};

pub use self::code::FindingCode;

/// A crash leaves at most a channel's concurrency in doubt, which is this by default. So few parked, dead or
/// unrenderable messages can wait for days, and would mask the next outage if they were critical.
pub const MAX_SET_ASIDE: u64 = 64;

/// How urgent a finding is. The most urgent sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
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
