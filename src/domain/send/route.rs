//! Which of a channel's providers gets the next request.
//!
//! Invariant 11: another provider only when the earlier attempts certainly had no effect. Providers are identified by
//! their index in the channel.

use std::time::Duration;

use super::breaker::Availability;

/// How long a route is avoided after receipts for a [run](super::attribution::RUN_LENGTH) of recipients have blamed it.
/// Each return to it may lose messages, until their receipts arrive.
pub const AVOIDED_FOR: Duration = Duration::from_secs(5 * 60);

/// A channel's SMS to one country through one provider.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CountryRoute {
    pub channel: String,
    pub provider: String,
    /// See [`crate::domain::country`].
    pub country: String,
}

/// Treats the providers to avoid as unavailable, unless that would leave none.
#[must_use]
pub fn prefer(
    providers: Vec<Availability>,
    is_avoided: impl Fn(usize) -> bool,
) -> Vec<Availability> {
    let mut preferred = providers.clone();
    for index in (0..providers.len()).filter(|index| is_avoided(*index)) {
        preferred[index] = Availability::Unavailable;
    }
    match next(&preferred, None, false) {
        Some(_) => preferred,
        None => providers,
    }
}

/// The provider for a notification's next request; `None` while none may be used.
///
/// `turn` is its current provider: that of its last request, or the one it failed over to. In doubt it stays with that
/// one, available or not. Otherwise unavailable providers are skipped. Without a current provider it starts with the
/// first.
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
    fn a_notification_in_doubt_never_changes_provider() {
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
            |providers: &[Availability]| prefer(providers.to_vec(), |index| index == 0);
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
        assert_eq!(prefer(vec![Available; 2], |_| true), [Available; 2]);
    }

    #[test]
    fn each_provider_is_tried_once_per_round() {
        let providers = [Available, Unavailable, Available];
        assert_eq!(after(&providers, 0), Some(2));
        assert_eq!(after(&providers, 2), None);
        assert_eq!(after(&[Available], 0), None);
    }
}
