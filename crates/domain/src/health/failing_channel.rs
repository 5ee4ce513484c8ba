//! Why a message of a failing channel was not sent.

use serde::{Deserialize, Serialize};

/// Why a message was not sent. It has only names and codes, so a post may show it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reason {
    pub stage: Stage,
    /// A stable code, such as `bad_recipient` or `throttled`.
    pub name: String,
    /// These two are known only after a request.
    pub provider: Option<String>,
    pub error_code: Option<String>,
}

/// How far a message got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    RefusedAtIntake,
    Quarantined,
    /// A limit or an opt-out stopped it, on a channel where that is a loss.
    Suppressed,
    /// No request was made yet.
    Waiting,
    /// It expired before any request.
    Expired,
    /// A request certainly had no effect, and could be repeated.
    RequestFailed,
    InDoubt,
    /// The provider refused it for good.
    Refused,
}

impl Reason {
    /// For a stage that involves no provider.
    #[must_use]
    pub fn without_request(stage: Stage, name: &str) -> Self {
        Self {
            stage,
            name: name.to_owned(),
            provider: None,
            error_code: None,
        }
    }
}

impl Stage {
    /// Every stage.
    pub const ALL: [Self; 8] = [
        Self::RefusedAtIntake,
        Self::Quarantined,
        Self::Suppressed,
        Self::Waiting,
        Self::Expired,
        Self::RequestFailed,
        Self::InDoubt,
        Self::Refused,
    ];
}
