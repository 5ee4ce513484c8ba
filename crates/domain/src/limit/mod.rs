//! The control laws that learn a provider's limits from its responses.
//!
//! A 429 does not say which limit was exceeded, so two controllers share the work. The [`Window`] of each process limits
//! concurrency and reacts at once. Rejections that concurrency does not explain go to the [`RateControl`], which all
//! processes share. Both are pure: `nuncio_engine::worker::limiter` supplies the clock and the storage.
//!
//! The [`Uplink`] paces large requests, by how long they take.
//!
//! When a backlog first meets a limit, each worker can have up to `concurrency` requests throttled per channel. A
//! throttled message that cannot fail over is retried after an eighth of its usual `retry` delay.
//!
//! With several workers and no configured `rate`, a quarter of the requests may be throttled if the limit allows about
//! one request per response time, such as 5/s with responses that take 200 ms.
//!
//! Workers do not share a limit on concurrent requests evenly. Each worker keeps roughly the share that it got first.
//! With a limit of 10, one worker may hold all 10 requests, while a second worker leaves its messages to the first.

pub mod rate;
mod rate_control;
#[cfg(test)]
mod rate_control_tests;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod simulator;
mod uplink;
#[cfg(test)]
mod uplink_tests;
mod upload_window;
mod window;

use std::time::Duration;

pub use self::rate_control::{RateControl, Sample};
pub use self::uplink::{MIN_UPLOAD_BYTES, Uplink};
pub use self::window::{Window, WindowTicket};
use crate::send::outcome::{NotSent, Outcome};

/// A learned limit is dropped after this long without a rejection. Learning it again costs one burst of rejections.
pub const FORGET_AFTER: Duration = Duration::from_mins(5);

/// How often a process that is being limited exchanges its [`Sample`] for the shared rate.
pub const SYNC_EVERY: Duration = Duration::from_millis(200);

/// Throttling of every request counts as an outage after this long: several windows of a per-second limit.
const OUTAGE_AFTER: Duration = Duration::from_secs(5);

/// Which channel goes first when a provider's limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Priority {
    /// Takes turns with the other channels.
    #[default]
    Normal,
    /// Goes before all normal channels.
    High,
}

/// What a response says about the provider's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feedback {
    /// The request was within the limits, whatever its result.
    Served,
    /// The request exceeded a limit.
    Throttled {
        /// The response's `Retry-After`.
        retry_after: Option<Duration>,
    },
    /// The provider says that it has too many connections. That never lowers the rate.
    TooManyConnections,
    /// Nothing: the request failed, or was not made.
    Inconclusive,
}

impl Feedback {
    /// The feedback in the outcome of a send.
    #[must_use]
    pub fn of(outcome: &Outcome) -> Self {
        match *outcome {
            Outcome::Accepted { .. } | Outcome::Refused { .. } => Self::Served,
            Outcome::NotSent {
                cause: NotSent::Throttled,
                retry_after,
                ..
            } => Self::Throttled { retry_after },
            Outcome::NotSent { .. } | Outcome::Unknown { .. } => Self::Inconclusive,
        }
    }
}

/// For how long a provider is unavailable that has throttled every request for `starved_for`. That is an exhausted quota
/// rather than a rate limit, so messages should fail over. The pause grows with the outage, up to 30 s.
#[must_use]
pub fn outage_pause(starved_for: Duration) -> Option<Duration> {
    (starved_for >= OUTAGE_AFTER).then(|| (starved_for / 2).min(Duration::from_secs(30)))
}
