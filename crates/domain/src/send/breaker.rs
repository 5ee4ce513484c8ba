//! Circuit breaker rules: which outcomes make a provider unavailable, and for how long.
//!
//! One account refusal or a series of failures makes the provider unavailable for all messages and workers, so that
//! they need not each fail first. `nuncio_engine::worker::breakers` holds the state.
//!
//! | the breaker trips when | the provider is unavailable for |
//! |---|---|
//! | it refuses the account | 1 s, doubling up to 60 s |
//! | 20 requests of one worker fail in a row | the same, or until a slow relay replies |
//! | a run of recipients gets the same unclear refusal | 1 s, doubling up to 4 s |
//! | receipts blame the account | 5 min; after an accepted probe, until its delivery or 2 min without a refusal |
//! | it throttles with `Retry-After` | as long as it asks, up to `retry.longest_asked` |
//! | it has throttled every request for 5 s | half as long as the throttling has lasted, up to 30 s |
//!
//! A recipient that an SMTP relay defers does not count as a failure. After the pause, one worker probes with the
//! waiting message that has the fewest attempts, and a failed probe doubles the pause. If errors or timeouts tripped
//! the breaker and a spare is healthy, traffic returns in the steps of `avoidance` instead of after one probe.
//!
//! An operator's pause does not change these times. `nuncio resume` makes the next probe due at once, but still obeys a
//! `Retry-After`.
//!
//! # Early probes
//!
//! If none of its providers is available, a channel with `latest_only` probes with its newest waiting message 5 s after
//! the previous probe. Two minutes into the outage, that interval starts to double, up to a minute, which makes 85
//! probes in the first hour. The channel keeps reading its queue meanwhile, so that it has the newest code.
//!
//! An accepted early probe makes the provider available for all channels. If receipts had blamed the account, a receipt
//! must also report the probe as delivered. There are no early probes during an operator's pause or throttling, and a
//! delivery resend is never used for one.
//!
//! # Probes that can end in doubt
//!
//! While the credentials test fails, nuncio uses an at-most-once message without an expiry as a probe only once every
//! 10 min.

use std::fmt;
use std::time::Duration;

use super::outcome::{Doubt, NotSent, Outcome, codes};
use super::schedule::Schedule;

/// Consecutive failures in one worker that trip the breaker. Fewer would trip on a provider that fails every other
/// request; more would leave more messages in doubt.
pub const FAILURE_THRESHOLD: u32 = 20;

/// Backoff between probes. Recovery is noticed within a minute, and after the first minute probes leave at most one
/// message per minute in doubt.
const PAUSES: Schedule = Schedule {
    first: Duration::from_secs(1),
    longest: Duration::from_mins(1),
    max_retry_after: Duration::ZERO,
    ..Schedule::DEFAULT
};

/// The pause before probing a provider whose receipts refuse the account. Each probe may lose a message.
pub const RECEIPT_TRIP_PAUSE: Duration = Duration::from_mins(5);

/// How long it stays unavailable after accepting the probe, which a receipt may still refuse. Such receipts arrive
/// within seconds. A delivery ends the wait.
pub const RECEIPT_WAIT: Duration = Duration::from_mins(2);

/// The time between *early probes*, which a channel with `latest_only` makes during a pause. A person is waiting, and
/// can ask again if a probe loses the code.
pub const EARLY_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// How long early probes keep that pace. A longer fault is unlikely to end within seconds.
const EARLY_PROBES_FOR: Duration = Duration::from_mins(2);

codes! {
    /// Why a provider is unavailable. Its name is used in the ledger and the metrics.
    TripCause {
        /// It refuses the account: credentials, suspension or a wrong URL. An operator must fix that.
        Account = "account_refused",
        /// Too many consecutive requests were not processed or have an unknown outcome.
        Failing = "failing",
        /// It is rate limiting.
        Throttled = "throttled",
    }
}

/// What an outcome indicates about the provider's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthSignal {
    /// It accepted or refused a message.
    Healthy,
    /// It failed this time.
    Failure,
    /// The breaker trips at once.
    Trips(TripCause),
    /// No request was made.
    NoSignal,
}

/// Whether a provider may be sent something at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// Any number of messages.
    Available,
    /// One message, as a probe: the pause is over.
    ProbeDue,
    /// Nothing.
    Unavailable,
}

impl TripCause {
    /// Whether recovery must be shown by a probe. A `Retry-After` is trusted.
    #[must_use]
    pub const fn needs_probe(self) -> bool {
        !matches!(self, Self::Throttled)
    }
}

#[must_use]
pub fn health_signal(outcome: &Outcome) -> HealthSignal {
    match outcome {
        Outcome::Accepted { .. } | Outcome::Refused { .. } => HealthSignal::Healthy,
        Outcome::NotSent { cause, .. } => match cause {
            NotSent::Unattributed | NotSent::AccountLimit | NotSent::Deferred => {
                HealthSignal::Healthy
            }
            NotSent::Account | NotSent::RefusalRun => HealthSignal::Trips(TripCause::Account),
            NotSent::Throttled => HealthSignal::Trips(TripCause::Throttled),
            NotSent::Unreachable | NotSent::NotProcessed => HealthSignal::Failure,
            NotSent::Unrenderable
            | NotSent::Unavailable
            | NotSent::Paused
            | NotSent::ProviderLeft
            | NotSent::NotInOnlyTo
            | NotSent::OutsideRegions
            | NotSent::RangeBlocked
            | NotSent::OverRecipientLimit
            | NotSent::RecipientLimitPending
            | NotSent::OverBudget
            | NotSent::OverStreamLimit
            | NotSent::OutsideWindow
            | NotSent::NoRoute
            | NotSent::SameText
            | NotSent::SameTextInFlight
            | NotSent::Suppressed
            | NotSent::Superseded
            | NotSent::Replaced
            | NotSent::Cancelled
            | NotSent::Undecodable
            | NotSent::TooOld
            | NotSent::LeaseTooShort
            | NotSent::LedgerError
            | NotSent::NoCapacity
            | NotSent::ShuttingDown => HealthSignal::NoSignal,
        },
        Outcome::Unknown { cause, .. } => match cause {
            Doubt::Timeout | Doubt::ConnectionLost | Doubt::ServerError | Doubt::Unclassified => {
                HealthSignal::Failure
            }
            // It recognizes the key, so it is working.
            Doubt::InProgress | Doubt::KeyMismatch | Doubt::ReplayedFailure => {
                HealthSignal::Healthy
            }
            Doubt::WorkerLost | Doubt::LedgerRestored => HealthSignal::NoSignal,
        },
    }
}

/// The pause after the `times`th consecutive trip (1 or more). `retry_after` is the provider's `Retry-After`, capped by
/// `schedule`. Without one the pause doubles each time.
#[must_use]
pub fn pause(times: u32, retry_after: Option<Duration>, schedule: &Schedule) -> Duration {
    let retry_after = retry_after.map(|retry_after| retry_after.min(schedule.max_retry_after));
    retry_after
        .filter(|retry_after| *retry_after > Duration::ZERO)
        .unwrap_or_else(|| PAUSES.pause(times, None, 1.0))
}

/// The time from a probe to the next early one. `outage`: how long the provider had been unavailable at that probe.
#[must_use]
pub fn early_probe_pause(outage: Duration) -> Duration {
    outage
        .saturating_sub(EARLY_PROBES_FOR)
        .clamp(EARLY_PROBE_INTERVAL, PAUSES.longest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::outcome::Blame;

    fn not_sent(cause: NotSent) -> HealthSignal {
        health_signal(&Outcome::NotSent {
            cause,
            retry_after: None,
            text: String::new(),
        })
    }

    #[test]
    fn a_refused_message_is_healthy_and_a_refused_account_trips_the_breaker() {
        let refused = Outcome::Refused {
            opted_out: false,
            blames: Blame::Message,
            error_code: None,
            text: String::new(),
        };
        assert_eq!(health_signal(&refused), HealthSignal::Healthy);
        assert_eq!(
            not_sent(NotSent::Account),
            HealthSignal::Trips(TripCause::Account)
        );
        assert_eq!(not_sent(NotSent::NotProcessed), HealthSignal::Failure);
        assert_eq!(not_sent(NotSent::Deferred), HealthSignal::Healthy);
    }

    #[test]
    fn an_attempt_without_a_request_gives_no_signal() {
        for cause in [
            NotSent::Unavailable,
            NotSent::Unrenderable,
            NotSent::ShuttingDown,
        ] {
            assert_eq!(not_sent(cause), HealthSignal::NoSignal, "{cause}");
        }
    }

    #[test]
    fn early_probes_come_every_five_seconds_for_two_minutes_and_then_back_off_to_a_minute() {
        let next = |at: &u64| Some(at + early_probe_pause(Duration::from_secs(*at)).as_secs());
        let hour: Vec<u64> = std::iter::successors(next(&0), next)
            .take_while(|at| *at < 3600)
            .collect();
        assert_eq!(hour[22..31], [115, 120, 125, 130, 140, 160, 200, 260, 320]);
        assert_eq!(hour.len(), 85);
    }

    #[test]
    fn the_pause_doubles_to_a_minute_unless_the_provider_asked_for_another() {
        let schedule = Schedule::DEFAULT;
        let pauses = [1, 2, 3, 7, 100].map(|times| pause(times, None, &schedule).as_secs());
        assert_eq!(pauses, [1, 2, 4, 60, 60]);
        let retry_after =
            |seconds| pause(9, Some(Duration::from_secs(seconds)), &schedule).as_secs();
        assert_eq!(
            [retry_after(2), retry_after(90), retry_after(1_000_000)],
            [2, 90, 3600]
        );
        assert_eq!(retry_after(0), 60);
    }
}
