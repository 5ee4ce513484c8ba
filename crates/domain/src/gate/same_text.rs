//! `same_text_within`: what becomes of a *repeat*, whose text an *original* has reserved for the same recipient.
//!
//! A repeat is suppressed only by an original that needs no further request, so the two never stop each other.
//!
//! A repeat normally waits while its original may still be retried or resent. An [outdated](Original::is_outdated)
//! original gets no further request, so the repeat does not wait for one. If that original is in doubt, a channel that
//! allows duplicates replaces it. Under at-most-once, or with `max_possible_duplicates = 0`, the repeat still waits for
//! its result. A channel that allows duplicates also replaces an outdated original whose receipt is late, if
//! `resend.undelivered_after` has not resent it. If a worker crashed during the original's request, the repeat first
//! waits for that worker's lease to end.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::evidence::matching::Period;
use crate::evidence::receipt::{Delivery, FailureCause};
use crate::phase::Phase;
use crate::request::{ProviderRequest, RequestOutcome, ResendReason};

/// What a repeat does about one original. Among several originals, the greatest decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RepeatAction {
    /// The original has not brought the text, and loses its reservation.
    Send,
    /// Send, as a counted possible duplicate.
    Replace,
    /// Wait for the original's request, at most until its reservation ends.
    AwaitRequest,
    /// Wait for the original's doubt or delivery resend, even beyond its reservation.
    AwaitResult,
    /// The original may have been sent, and nothing will settle that.
    SuppressInDoubt,
    Suppress,
}

/// A notification that has reserved a text.
#[derive(Clone, Copy, Debug)]
pub struct Original<'a> {
    pub phase: Phase,
    pub in_doubt: bool,
    /// It is overtaken, has expired or was replaced, so no further request of it is worth waiting for.
    pub is_outdated: bool,
    /// Needed only if it is sent, and has had a failed receipt or a delivery resend.
    pub requests: &'a [ProviderRequest],
}

impl Original<'_> {
    /// `allows_duplicates`: the channel prefers a counted possible duplicate to a possible loss.
    #[must_use]
    pub fn action(&self, allows_duplicates: bool) -> RepeatAction {
        if self.phase.certainly_not_sent() {
            RepeatAction::Send
        } else if self.phase == Phase::Sent {
            self.after_acceptance(allows_duplicates)
        } else if self.in_doubt {
            let is_open = matches!(self.phase, Phase::Queued | Phase::Sending);
            self.during_doubt(is_open, allows_duplicates)
        } else if self.phase == Phase::Queued && self.is_outdated {
            RepeatAction::Send
        } else {
            RepeatAction::AwaitRequest
        }
    }

    const fn during_doubt(&self, is_open: bool, allows_duplicates: bool) -> RepeatAction {
        if allows_duplicates && (self.is_outdated || !is_open) {
            RepeatAction::Replace
        } else if is_open {
            RepeatAction::AwaitResult
        } else {
            RepeatAction::SuppressInDoubt
        }
    }

    fn after_acceptance(&self, allows_duplicates: bool) -> RepeatAction {
        let all = || self.requests.iter();
        let with = |outcome| all().filter(move |it| it.outcome == outcome);
        let is_resendable = |it: &ProviderRequest| {
            it.delivery == Some(Delivery::Undelivered)
                && it.cause.is_some_and(FailureCause::allows_resend)
        };
        if all().any(|it| (it.has_final_receipt() || it.cause.is_some()) && !is_resendable(it)) {
            return RepeatAction::Suppress;
        }
        if !(all().any(is_resendable) && with(RequestOutcome::Accepted).all(is_resendable)) {
            // The repeat itself may have stopped the timer's resend, and then takes its place.
            let lacks_resend = all().any(|it| {
                it.resend_reason == Some(ResendReason::Late)
                    && it.outcome <= RequestOutcome::Pending
            });
            return if lacks_resend && self.is_outdated && allows_duplicates {
                RepeatAction::Replace
            } else {
                RepeatAction::Suppress
            };
        }
        let is_open = all().any(|it| it.due_at.is_some());
        if with(RequestOutcome::Unknown).next().is_some() {
            self.during_doubt(is_open, allows_duplicates)
        } else if is_open && !self.is_outdated {
            RepeatAction::AwaitResult
        } else {
            RepeatAction::Send
        }
    }
}

/// Whether a reservation applies to another message with its text. If both due times are known, they decide, however long
/// a backlog has delayed either message. Otherwise it applies until it expires.
#[must_use]
pub fn reservation_applies(
    due_times: [Option<DateTime<Utc>>; 2],
    window: Duration,
    has_expired: bool,
) -> bool {
    let [Some(one), Some(other)] = due_times else {
        return !has_expired;
    };
    (one - other).abs().to_std().is_ok_and(|gap| gap <= window)
}

/// [`reservation_applies`] for an original that may have been sent in a `gap`, and a repeat that was `ready_at` this time.
/// `due_times` has the original's first. The original counts as sent when it was due, or if that is unknown, at the gap's end.
#[must_use]
pub fn repeats_across_gap(
    due_times: [Option<DateTime<Utc>>; 2],
    ready_at: DateTime<Utc>,
    (since, end): Period,
    window: Duration,
) -> bool {
    let sent_at = due_times[0].map_or(end, |due| due.max(since).min(end));
    let age = due_times[1].unwrap_or(ready_at) - sent_at;
    reservation_applies(
        due_times,
        window,
        age.to_std().is_ok_and(|age| age > window),
    )
}

#[cfg(test)]
mod tests {
    use super::Delivery::{Bounced, Delivered, Undelivered};
    use super::FailureCause::{Recipient, Refused, Route, Unclear};
    use super::RepeatAction::*;
    use super::RequestOutcome::{Accepted, NotSent, Pending, Unknown};
    use super::*;

    /// Under at-most-once, under at-least-once, and under at-least-once with an outdated original.
    fn actions(phase: Phase, in_doubt: bool, requests: &[ProviderRequest]) -> [RepeatAction; 3] {
        [(false, false), (true, false), (true, true)].map(|(allows_duplicates, is_outdated)| {
            let original = Original {
                phase,
                in_doubt,
                is_outdated,
                requests,
            };
            original.action(allows_duplicates)
        })
    }

    #[test]
    fn a_repeat_waits_for_an_open_original_and_replaces_one_that_stays_in_doubt() {
        for (phase, in_doubt, expected) in [
            (Phase::Failed, false, [Send; 3]),
            (Phase::Superseded, false, [Send; 3]),
            (Phase::Sent, false, [Suppress; 3]),
            (Phase::Sending, false, [AwaitRequest; 3]),
            (Phase::Queued, false, [AwaitRequest, AwaitRequest, Send]),
            (Phase::Sending, true, [AwaitResult, AwaitResult, Replace]),
            (Phase::Queued, true, [AwaitResult, AwaitResult, Replace]),
            (Phase::Parked, true, [SuppressInDoubt, Replace, Replace]),
            (
                Phase::Unconfirmed,
                true,
                [SuppressInDoubt, Replace, Replace],
            ),
        ] {
            assert_eq!(
                actions(phase, in_doubt, &[]),
                expected,
                "{phase} {in_doubt}"
            );
        }
    }

    #[test]
    fn a_repeat_follows_a_failed_delivery_only_if_a_resend_could_and_none_will() {
        let request = |outcome| ProviderRequest {
            outcome,
            ..ProviderRequest::PENDING
        };
        let reported = |delivery, cause| ProviderRequest {
            delivery: Some(delivery),
            cause,
            ..request(Accepted)
        };
        let resend = |outcome| ProviderRequest {
            resend_reason: Some(ResendReason::Late),
            due_at: (outcome != NotSent).then_some(DateTime::UNIX_EPOCH),
            ..request(outcome)
        };
        let failed = || reported(Undelivered, Some(Route));
        for (requests, expected) in [
            (vec![failed()], [Send; 3]),
            (vec![reported(Undelivered, Some(Unclear))], [Send; 3]),
            (vec![reported(Undelivered, None)], [Suppress; 3]),
            (vec![reported(Undelivered, Some(Refused))], [Suppress; 3]),
            (vec![reported(Bounced, Some(Recipient))], [Suppress; 3]),
            (vec![failed(), resend(NotSent)], [Send; 3]),
            (
                vec![failed(), resend(Pending)],
                [AwaitResult, AwaitResult, Send],
            ),
            (
                vec![failed(), resend(Unknown)],
                [AwaitResult, AwaitResult, Replace],
            ),
            (vec![failed(), resend(Accepted)], [Suppress; 3]),
            (
                vec![request(Unknown), failed()],
                [SuppressInDoubt, Replace, Replace],
            ),
            (
                vec![request(Accepted), resend(NotSent)],
                [Suppress, Suppress, Replace],
            ),
            (
                vec![reported(Delivered, None), resend(NotSent)],
                [Suppress; 3],
            ),
        ] {
            assert_eq!(
                actions(Phase::Sent, false, &requests),
                expected,
                "{requests:?}"
            );
        }
    }

    #[test]
    fn due_times_decide_if_both_are_known_and_otherwise_the_expiry_does() {
        for (seconds, before_and_after_expiry) in [
            ([Some(0), Some(5)], [true, true]),
            ([Some(0), Some(6)], [false, false]),
            ([Some(6), Some(0)], [false, false]),
            ([None, Some(60)], [true, false]),
            ([Some(60), None], [true, false]),
        ] {
            let times = seconds.map(|it| DateTime::from_timestamp(it?, 0));
            let applies = [false, true]
                .map(|has_expired| reservation_applies(times, Duration::from_secs(5), has_expired));
            assert_eq!(applies, before_and_after_expiry, "{seconds:?}");
        }
    }

    #[test]
    fn an_original_from_a_gap_counts_as_sent_when_it_was_due_or_else_at_the_gaps_end() {
        let at = |seconds| DateTime::from_timestamp(seconds, 0).unwrap();
        // The due times, when the repeat was ready, and the result. The gap is from 100 to 200.
        for (due_times, ready_at, expected) in [
            ([Some(190), Some(210)], 900, true),
            ([Some(150), Some(210)], 210, false),
            ([Some(190), None], 210, true),
            ([Some(150), None], 210, false),
            ([Some(0), None], 120, true),
            ([None, None], 220, true),
            ([None, None], 221, false),
            ([None, Some(210)], 900, true),
        ] {
            let (gap, window) = ((at(100), at(200)), Duration::from_secs(20));
            let found =
                repeats_across_gap(due_times.map(|it| it.map(at)), at(ready_at), gap, window);
            assert_eq!(found, expected, "{due_times:?} {ready_at}");
        }
    }
}
