//! Which of a channel's providers gets the next request.
//!
//! Invariant 11: another provider only when the earlier attempts certainly had no effect, or the copy is counted.
//! Providers are identified by their index in the channel.
//!
//! A resend in doubt goes to a healthy spare, with a new send key, in the following cases. That holds whether the
//! policy or an operator asked for the resend. Otherwise, the resend normally goes to the original provider.
//!
//! - The original provider is unavailable, paused or avoided.
//! - The original provider's error or timeout caused the doubt, and that provider would not deduplicate the resend.
//! - The original provider does not process the resend, or refuses it in a way that allows a failover. A resend never
//!   moves after an opt-out or a fraud filter's refusal.

use std::time::Duration;

use super::breaker::Availability;
use super::outcome::NotSent;
use super::schedule::RelapseWait;

/// How long a route is avoided after receipts for a [run](super::attribution::RUN_LENGTH) of recipients have blamed it.
/// Each return to it may lose messages, until their receipts arrive. A sender's registration takes days, and
/// `nuncio providers try` ends the wait.
///
/// An avoided route gets no probes. If it fails in the same way before it has delivered anything, the wait grows from 5
/// min to 20 min, then 80 min, and so on. If it was avoided because a spare did better, channels that cannot resend an
/// undelivered message return 5 min after the others.
pub const ROUTE_WAIT: RelapseWait = RelapseWait {
    first: Duration::from_mins(5),
    max: Duration::from_hours(6),
};

/// A channel's messages to one country or mailbox domain through one provider.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CountryRoute {
    pub channel: String,
    pub provider: String,
    /// See [`crate::recipient::destination::of_route`].
    pub country: String,
}

/// Treats the providers to avoid as unavailable, except for the best if that would leave none. The `penalty` of a provider
/// that is not avoided is 0.
#[must_use]
pub fn prefer(providers: &[Availability], penalty: impl Fn(usize) -> u32) -> Vec<Availability> {
    let penalties: Vec<u32> = (0..providers.len()).map(penalty).collect();
    let each = || providers.iter().copied().zip(&penalties);
    let usable = each().filter(|(availability, _)| *availability != Availability::Unavailable);
    let lowest = usable.map(|(_, penalty)| penalty).min();
    each()
        .map(|(availability, penalty)| {
            if Some(penalty) == lowest {
                availability
            } else {
                Availability::Unavailable
            }
        })
        .collect()
}

/// What decides whether a resend in doubt leaves its provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resend {
    /// The policy or an operator has counted it as a possible duplicate.
    pub is_counted: bool,
    /// Its provider has refused it for a reason that no other may bypass, such as an opt-out or fraud.
    pub is_pinned: bool,
    /// Its provider left the last request in doubt.
    pub follows_failure: bool,
    /// Its provider still knows the send key, so this request would make no copy there.
    pub is_deduplicated: bool,
}

impl Resend {
    /// Whether it starts at a healthy spare, if there is one.
    #[must_use]
    pub const fn starts_at_spare(self, is_own_healthy: bool) -> bool {
        self.may_move() && (!is_own_healthy || (self.follows_failure && !self.is_deduplicated))
    }

    /// Whether it goes on to a spare after an attempt that sent nothing.
    #[must_use]
    pub fn fails_over(self, cause: NotSent) -> bool {
        // A provider that refuses it does not deduplicate it, and one that does not process it uses up its attempts.
        self.may_move()
            && (!self.is_deduplicated
                || matches!(
                    cause,
                    NotSent::Unattributed | NotSent::AccountLimit | NotSent::NotProcessed
                ))
    }

    /// Whether any other provider may get it.
    #[must_use]
    pub const fn may_move(self) -> bool {
        self.is_counted && !self.is_pinned
    }
}

/// The provider for a notification's next request; `None` while none may be used.
///
/// `turn` is its current provider: that of its last request, or the one it failed over to. In doubt it stays with that
/// one, available or not, unless [`Resend`] moves it. Otherwise unavailable providers are skipped. Without a current
/// provider it starts with the first.
#[must_use]
pub fn next(providers: &[Availability], turn: Option<usize>, in_doubt: bool) -> Option<usize> {
    let takes = |index: &usize| {
        providers
            .get(*index)
            .is_some_and(|availability| *availability != Availability::Unavailable)
    };
    match turn {
        Some(own) if in_doubt => Some(own).filter(takes),
        Some(own) => (own..providers.len()).chain(0..own).find(takes),
        None => (0..providers.len()).find(takes),
    }
}

/// The failover target after `tried` certainly sent nothing: the next provider that is not unavailable. `None` at the
/// end of the list: the notification waits and starts again with the first.
#[must_use]
pub fn after(providers: &[Availability], tried: usize) -> Option<usize> {
    let behind = providers.iter().enumerate().skip(tried.saturating_add(1));
    behind
        .filter(|(_, availability)| **availability != Availability::Unavailable)
        .map(|(index, _)| index)
        .next()
}

#[cfg(test)]
mod tests {
    use super::Availability::{Available, ProbeDue, Unavailable};
    use super::*;

    #[test]
    fn a_new_notification_goes_to_the_first_provider_that_is_not_unavailable() {
        assert_eq!(next(&[Available, Available], None, false), Some(0));
        assert_eq!(next(&[Unavailable, Available], None, false), Some(1));
        assert_eq!(next(&[ProbeDue, Available], None, false), Some(0));
        assert_eq!(next(&[Unavailable, Unavailable], None, false), None);
    }

    #[test]
    fn a_notification_in_doubt_waits_for_its_own_provider() {
        assert_eq!(next(&[Unavailable, Available], Some(0), true), None);
        assert_eq!(next(&[Available, Available], Some(1), true), Some(1));
    }

    #[test]
    fn without_doubt_an_unavailable_provider_is_skipped() {
        assert_eq!(
            next(&[Unavailable, Available, Available], Some(0), false),
            Some(1)
        );
        assert_eq!(
            next(&[Available, Available, Unavailable], Some(2), false),
            Some(0)
        );
    }

    #[test]
    fn an_avoided_provider_is_used_only_without_a_spare_or_in_doubt() {
        let first_avoided =
            |providers: &[Availability]| prefer(providers, |index| u32::from(index == 0));
        for (providers, expected) in [
            (&[Available, Available][..], Some(1)),
            (&[Available, ProbeDue], Some(1)),
            (&[Available, Unavailable], Some(0)),
            (&[Available], Some(0)),
            (&[Unavailable, Unavailable], None),
        ] {
            assert_eq!(next(&first_avoided(providers), None, false), expected);
            assert_ne!(next(&first_avoided(providers), Some(0), true), Some(1));
        }
        assert_eq!(prefer(&[Available; 2], |_| 2), [Available; 2]);
        assert_eq!(
            prefer(&[Available; 2], |index| [60, 2][index]),
            [Unavailable, Available]
        );
    }

    #[test]
    fn only_a_counted_resend_moves_and_only_from_a_provider_that_has_failed() {
        let crashed = Resend {
            is_counted: true,
            ..Resend::default()
        };
        let failed = Resend {
            follows_failure: true,
            ..crashed
        };
        // From a healthy provider, from another, after throttling, and after a refusal.
        for (resend, expected) in [
            (failed, [true; 4]),
            (crashed, [false, true, true, true]),
            (
                Resend {
                    is_deduplicated: true,
                    ..failed
                },
                [false, true, false, true],
            ),
            (
                Resend {
                    is_pinned: true,
                    ..failed
                },
                [false; 4],
            ),
            (
                Resend {
                    is_counted: false,
                    ..failed
                },
                [false; 4],
            ),
        ] {
            let moves = [
                resend.starts_at_spare(true),
                resend.starts_at_spare(false),
                resend.fails_over(NotSent::Throttled),
                resend.fails_over(NotSent::Unattributed),
            ];
            assert_eq!(moves, expected, "{resend:?}");
        }
    }

    #[test]
    fn each_provider_is_tried_once_per_round() {
        let providers = [Available, Unavailable, Available];
        assert_eq!(after(&providers, 0), Some(2));
        assert_eq!(after(&providers, 2), None);
        assert_eq!(after(&[Available], 0), None);
    }
}
