//! The sender's decision: the phase transition of a claim after its attempt.

use std::fmt;
use std::time::Duration;

use super::outcome::{Doubt, NotSent, Outcome, codes};
use super::schedule::Schedule;
use crate::change::{Change, DoubtAfter};
use crate::evidence::gap::FENCE;
use crate::gate::final_phase;
use crate::limit::Feedback;
use crate::phase::Phase;

/// A refused sender is retried without a limit, but a notification has only 65,535 send keys.
pub const MAX_KEY_ROTATIONS: u32 = 10_000;

codes! {
    /// What proves that a notification was sent. Its name is stored in the ledger.
    Source {
        /// The provider's response to the request.
        Response = "answer",
        /// The provider's response to the same request under the same key.
        Replay = "replay",
        /// A record under our reference in the provider's log.
        LookUp = "look_up",
        /// The only record in the provider's log that matches recipient and time.
        Inferred = "inferred",
        /// The provider's delivery receipt.
        Receipt = "receipt",
        /// An operator who gave a reason.
        Operator = "person",
    }
}

/// The state of a claim that the sender's decision depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Its number, which is also the fence: the pauses grow with it.
    pub number: u32,
    /// Requests made for this notification, this attempt's included.
    pub sends: u32,
    /// The channel's attempt cap.
    pub max_sends: u32,
    /// An earlier attempt's outcome is unknown, and nothing has settled it since.
    pub in_doubt: bool,
    /// The provider that it was made to, by its index in the channel.
    pub provider: usize,
    /// The failover target; see [`super::route::after`]. In doubt: a spare, if the resend
    /// [fails over](super::route::Resend::fails_over).
    pub another: Option<usize>,
}

/// Decides what becomes of a claim in `sending`, from the outcome of its attempt.
///
/// A claim in doubt leaves doubt by acceptance only: a refusal or a failure to connect says
/// nothing about the attempt before it. `chance` is a random number from 0 up to 1.
#[must_use]
pub fn settle(attempt: Attempt, outcome: &Outcome, schedule: &Schedule, chance: f64) -> Change {
    let schedule = match Feedback::of(outcome) {
        Feedback::Throttled { .. } | Feedback::TooManyConnections => &schedule.when_throttled(),
        Feedback::Served | Feedback::Inconclusive => schedule,
    };
    let is_refused = matches!(outcome, Outcome::NotSent { cause, .. } if cause.reached_provider() && !cause.uses_attempt());
    let schedule = if is_refused {
        &schedule.when_refused()
    } else {
        schedule
    };
    // The numbers that a gap skipped were not attempts.
    let tries = attempt.number % FENCE.unsigned_abs();
    let pause = |retry_after| Some(schedule.pause(tries, retry_after, chance));
    let wait_for = |cause: NotSent, retry_after: Option<Duration>| {
        if cause.blocks_all_claims() {
            // It stays due, since nothing is claimed while the cause lasts.
            Some(Duration::ZERO)
        } else if matches!(
            cause,
            NotSent::OutsideWindow
                | NotSent::OverStreamLimit
                | NotSent::LeaseTooShort
                | NotSent::LedgerError
                | NotSent::NoCapacity
        ) {
            // No request was made, so the wait is exact: until a window opens, or none if another worker can send it.
            retry_after.or(pause(None))
        } else {
            pause(retry_after)
        }
    };
    // The resolver takes over after that.
    let stays_in_doubt = |retry_after| Change {
        wait: pause(retry_after),
        doubt: DoubtAfter::Kept,
        ..Change::to(Phase::Sending)
    };
    match outcome {
        Outcome::Accepted { .. } => Change {
            source: Some(Source::Response),
            ..Change::to(Phase::Sent)
        },
        Outcome::Unknown {
            cause, check_after, ..
        } => Change {
            doubt: DoubtAfter::Because(*cause),
            requested: true,
            // A mismatch stays one: no evidence is to be had.
            ..if *cause == Doubt::KeyMismatch {
                Change::to(Phase::Parked)
            } else if *cause == Doubt::Timeout && check_after.is_some() {
                // The wait for a late response is our own, so the cap on `Retry-After` does not apply.
                Change {
                    wait: *check_after,
                    ..stays_in_doubt(None)
                }
            } else {
                stays_in_doubt(*check_after)
            }
        },
        Outcome::Refused { .. } if attempt.in_doubt => stays_in_doubt(None),
        Outcome::Refused { opted_out, .. } => Change::to(match opted_out {
            true => Phase::Suppressed,
            false => Phase::Failed,
        }),
        Outcome::NotSent {
            cause, retry_after, ..
        } if attempt.in_doubt => {
            let has_sends_left = !cause.uses_attempt() || attempt.sends < attempt.max_sends;
            let spare = attempt.another.filter(|_| cause.is_provider_specific());
            if *cause == NotSent::Replaced {
                // Only an operator knows whether the newer message is a correction of this one.
                Change {
                    uncounted: true,
                    doubt: DoubtAfter::Kept,
                    ..Change::to(Phase::Parked)
                }
            } else if !has_sends_left {
                stays_in_doubt(*retry_after)
            } else if *cause == NotSent::ProviderLeft || final_phase(*cause).is_some() {
                // It must not be sent again after all: the resolver decides.
                Change {
                    uncounted: true,
                    ..stays_in_doubt(*retry_after)
                }
            } else {
                // The decision to send it again stands. The resolver would count another possible duplicate.
                Change {
                    wait: match spare {
                        Some(spare) if spare > attempt.provider => Some(Duration::ZERO),
                        // It cannot come back, so there is no round to slow down.
                        Some(_) if *cause == NotSent::AccountLimit => Some(Duration::ZERO),
                        Some(_) => pause(None),
                        None => wait_for(*cause, *retry_after),
                    },
                    uncounted: !cause.uses_attempt(),
                    new_key: spare.is_some(),
                    next_provider: spare,
                    routed: true,
                    key_unused: !cause.reached_provider(),
                    doubt: DoubtAfter::Kept,
                    ..Change::to(Phase::Queued)
                }
            }
        }
        Outcome::NotSent { cause, .. }
            if cause.uses_attempt() && attempt.sends >= attempt.max_sends =>
        {
            Change::to(Phase::Failed)
        }
        Outcome::NotSent {
            cause, retry_after, ..
        } => {
            if let Some(phase) = final_phase(*cause) {
                return Change {
                    uncounted: true,
                    ..Change::to(phase)
                };
            }
            let (wait, provider) = match attempt.another {
                _ if !cause.is_provider_specific() => {
                    (wait_for(*cause, *retry_after), attempt.provider)
                }
                Some(another) => (Some(Duration::ZERO), another),
                None => (wait_for(*cause, *retry_after), 0),
            };
            let next_provider = (provider != attempt.provider).then_some(provider);
            Change {
                wait,
                uncounted: !cause.uses_attempt(),
                key_unused: !cause.reached_provider(),
                // A provider that deduplicates would repeat its refusal under the same key.
                new_key: next_provider.is_some()
                    || *cause == NotSent::Unattributed && attempt.number <= MAX_KEY_ROTATIONS,
                next_provider,
                ..Change::to(Phase::Queued)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::outcome::Blame;

    fn attempt(sends: u32, in_doubt: bool) -> Attempt {
        Attempt {
            number: sends,
            sends,
            max_sends: 3,
            in_doubt,
            provider: 0,
            another: None,
        }
    }

    fn decide(attempt: Attempt, outcome: &Outcome) -> Change {
        settle(attempt, outcome, &Schedule::DEFAULT, 1.0)
    }

    fn accepted() -> Outcome {
        Outcome::Accepted {
            provider_id: Some("id".into()),
            already: false,
        }
    }

    fn refused(opted_out: bool) -> Outcome {
        Outcome::Refused {
            opted_out,
            blames: Blame::Message,
            error_code: None,
            text: String::new(),
        }
    }

    fn not_sent(cause: NotSent, seconds: Option<u64>) -> Outcome {
        Outcome::NotSent {
            cause,
            retry_after: seconds.map(Duration::from_secs),
            text: String::new(),
        }
    }

    fn unknown(cause: Doubt) -> Outcome {
        Outcome::Unknown {
            cause,
            check_after: None,
            text: String::new(),
        }
    }

    #[test]
    fn acceptance_is_sent_with_or_without_doubt() {
        for in_doubt in [false, true] {
            let change = decide(attempt(1, in_doubt), &accepted());
            assert_eq!((change.to, change.doubt), (Phase::Sent, DoubtAfter::Ended));
        }
    }

    #[test]
    fn a_refusal_without_doubt_is_final_at_the_first_try() {
        let first = attempt(1, false);
        assert_eq!(decide(first, &refused(false)), Change::to(Phase::Failed));
        assert_eq!(decide(first, &refused(true)), Change::to(Phase::Suppressed));
    }

    #[test]
    fn doubt_outlives_a_refused_or_unsent_second_attempt() {
        for outcome in [
            refused(false),
            refused(true),
            not_sent(NotSent::NotProcessed, None),
        ] {
            let change = decide(attempt(3, true), &outcome);
            assert_eq!(
                (change.to, change.doubt),
                (Phase::Sending, DoubtAfter::Kept)
            );
            assert!(!change.uncounted);
        }
    }

    #[test]
    fn an_unsent_second_attempt_keeps_the_resend_decision() {
        for cause in [
            NotSent::Unreachable,
            NotSent::Throttled,
            NotSent::Account,
            NotSent::LeaseTooShort,
            NotSent::ShuttingDown,
        ] {
            let change = decide(attempt(2, true), &not_sent(cause, Some(7)));
            assert_eq!((change.to, change.doubt), (Phase::Queued, DoubtAfter::Kept));
            assert_eq!(change.wait, Some(Duration::from_secs(7)), "{cause:?}");
            assert!(change.uncounted && !change.possible_duplicate);
        }
        for cause in [NotSent::Unavailable, NotSent::Paused] {
            for in_doubt in [true, false] {
                let waits = decide(attempt(3, in_doubt), &not_sent(cause, Some(7)));
                assert_eq!(
                    (waits.to, waits.wait, waits.uncounted),
                    (Phase::Queued, Some(Duration::ZERO), true)
                );
            }
        }
    }

    #[test]
    fn a_resend_that_is_not_processed_uses_an_attempt_and_keeps_its_key_and_count() {
        let change = decide(attempt(2, true), &not_sent(NotSent::NotProcessed, Some(7)));
        let retry = Change {
            wait: Some(Duration::from_secs(7)),
            doubt: DoubtAfter::Kept,
            routed: true,
            ..Change::to(Phase::Queued)
        };
        assert_eq!(change, retry);
    }

    #[test]
    fn an_unsent_notification_is_retried_up_to_the_attempt_cap() {
        let throttled = not_sent(NotSent::NotProcessed, Some(7));
        let again = Change {
            wait: Some(Duration::from_secs(7)),
            ..Change::to(Phase::Queued)
        };
        assert_eq!(decide(attempt(2, false), &throttled), again);
        assert_eq!(
            decide(attempt(3, false), &throttled),
            Change::to(Phase::Failed)
        );
    }

    #[test]
    fn a_claim_returned_for_other_workers_is_due_at_once() {
        let returned = not_sent(NotSent::LeaseTooShort, Some(0));
        let change = decide(attempt(9, false), &returned);
        assert_eq!(
            (change.wait, change.uncounted),
            (Some(Duration::ZERO), true)
        );
    }

    #[test]
    fn a_fault_that_affects_all_messages_uses_no_attempt() {
        for cause in [NotSent::Account, NotSent::Throttled] {
            let change = decide(attempt(99, false), &not_sent(cause, None));
            assert!(change.to == Phase::Queued && change.uncounted);
        }
    }

    #[test]
    fn an_unreachable_provider_uses_no_attempt_but_increases_the_backoff() {
        let unreachable = not_sent(NotSent::Unreachable, None);
        let ninth = Attempt {
            number: 9,
            ..attempt(1, false)
        };
        let change = decide(ninth, &unreachable);
        assert_eq!(change.wait, Some(Duration::from_secs(256)));
        assert!(change.to == Phase::Queued && change.uncounted);
    }

    #[test]
    fn only_a_refusal_that_uses_no_attempt_has_the_shorter_backoff() {
        let schedule = Schedule {
            longest_refused: Schedule::LONGEST_REFUSED,
            ..Schedule::DEFAULT
        };
        let late = Attempt {
            number: 30,
            ..attempt(1, false)
        };
        for (cause, retry_after, seconds) in [
            (NotSent::Unattributed, None, 60),
            (NotSent::Account, None, 60),
            (NotSent::Throttled, None, 60),
            (NotSent::Throttled, Some(900), 900),
            (NotSent::NotProcessed, None, 300),
            (NotSent::Unreachable, None, 300),
        ] {
            let change = settle(late, &not_sent(cause, retry_after), &schedule, 1.0);
            assert_eq!(change.wait, Some(Duration::from_secs(seconds)), "{cause:?}");
        }
    }

    #[test]
    fn failover_is_immediate_and_wraps_to_the_first_provider_after_a_pause() {
        let unreachable = not_sent(NotSent::NotProcessed, None);
        let at = |provider, another| Attempt {
            provider,
            another,
            ..attempt(1, false)
        };
        let queued = |after, next_provider: Option<usize>| Change {
            wait: Some(Duration::from_secs(after)),
            new_key: next_provider.is_some(),
            next_provider,
            ..Change::to(Phase::Queued)
        };
        assert_eq!(decide(at(0, Some(1)), &unreachable), queued(0, Some(1)));
        assert_eq!(decide(at(1, None), &unreachable), queued(1, Some(0)));
        assert_eq!(decide(at(0, None), &unreachable), queued(1, None));
    }

    #[test]
    fn doubt_refusals_and_local_errors_never_cause_failover() {
        let could = |in_doubt| Attempt {
            another: Some(1),
            ..attempt(1, in_doubt)
        };
        let unsure = unknown(Doubt::Timeout);
        let late = not_sent(NotSent::LeaseTooShort, None);
        for (in_doubt, outcome, phase) in [
            (false, unsure, Phase::Sending),
            (true, refused(false), Phase::Sending),
            (true, refused(true), Phase::Sending),
            (true, late.clone(), Phase::Queued),
            (false, refused(false), Phase::Failed),
            (false, late, Phase::Queued),
        ] {
            let change = decide(could(in_doubt), &outcome);
            assert_eq!(
                (change.to, change.next_provider),
                (phase, None),
                "{outcome:?}"
            );
        }
    }

    #[test]
    fn a_resend_fails_over_under_a_new_key_and_stays_in_doubt() {
        for cause in [
            NotSent::Unreachable,
            NotSent::Unattributed,
            NotSent::NotProcessed,
        ] {
            for (provider, spare, seconds) in [(0, 1, 0), (1, 0, 2)] {
                let resend = Attempt {
                    provider,
                    another: Some(spare),
                    ..attempt(2, true)
                };
                let change = decide(resend, &not_sent(cause, None));
                assert_eq!((change.to, change.doubt), (Phase::Queued, DoubtAfter::Kept));
                assert_eq!((change.next_provider, change.new_key), (Some(spare), true));
                assert_eq!(change.wait, Some(Duration::from_secs(seconds)));
            }
        }
    }

    #[test]
    fn a_notification_that_expires_before_its_request_is_final_unless_in_doubt() {
        let too_old = not_sent(NotSent::TooOld, None);
        let expired = Change {
            uncounted: true,
            ..Change::to(Phase::Expired)
        };
        assert_eq!(decide(attempt(1, false), &too_old), expired);
    }

    #[test]
    fn a_withheld_resend_goes_to_the_resolver_and_counts_no_request() {
        for cause in [NotSent::TooOld, NotSent::ProviderLeft, NotSent::NotInOnlyTo] {
            let change = decide(attempt(2, true), &not_sent(cause, None));
            assert_eq!(
                (change.to, change.doubt),
                (Phase::Sending, DoubtAfter::Kept)
            );
            assert!(change.uncounted, "{cause}");
        }
    }

    #[test]
    fn every_unknown_outcome_stays_in_doubt_and_a_mismatch_is_parked() {
        for cause in Doubt::ALL {
            let change = decide(attempt(9, false), &unknown(cause));
            let is_parked = cause == Doubt::KeyMismatch;
            let phase = if is_parked {
                Phase::Parked
            } else {
                Phase::Sending
            };
            assert_eq!(
                (change.to, change.doubt),
                (phase, DoubtAfter::Because(cause))
            );
            assert!(change.requested && !change.uncounted);
        }
    }
}
