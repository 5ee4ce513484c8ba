//! Which of a channel's providers gets the next request.
//!
//! Invariant 11: another provider only when the earlier attempts certainly had no effect. Providers are identified by
//! their index in the channel.

use super::breaker::Availability;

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
    fn each_provider_is_tried_once_per_round() {
        let providers = [Available, Unavailable, Available];
        assert_eq!(after(&providers, 0), Some(2));
        assert_eq!(after(&providers, 2), None);
        assert_eq!(after(&[Available], 0), None);
    }
}
