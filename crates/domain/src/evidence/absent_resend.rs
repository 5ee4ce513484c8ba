//! `resend_absent`: which notifications in doubt the resolver may resend because a listing lacks them, and when.
//!
//! These are the conditions on the notification. `resolver::reconcile::absence` has the conditions on the listing.
//!
//! If the provider has idempotency keys, or a log that can be searched by nuncio's own id, `resend_absent` lets that
//! better evidence go first, and acts only once the message is parked.
//!
//! [`AbsenceObstacle`] lists what prevents the resend. On a channel with `resend.again_at`, `max_possible_duplicates`
//! does so only if the configuration file sets it.

use std::time::Duration;

use thiserror::Error;

use super::capability::{Capability, Dedupe};
use super::controls::AbsenceTrust;
use crate::change::{Change, DoubtAfter};
use crate::phase::Phase;
use crate::policy::Policy;
use crate::send::outcome::Doubt;

/// After this long in doubt, only an operator knows whether a message is still wanted. The closed hours of a send window
/// do not count.
pub const MAX_DOUBT_AGE: Duration = Duration::from_hours(24);

/// A notification in doubt at a provider with `resend_absent`.
#[derive(Clone, Copy, Debug)]
pub struct AbsenceCase {
    pub history: DoubtHistory,
    pub policy: Policy,
    pub max_sends: u32,
    pub max_possible_duplicates: u32,
    pub capability: Capability,
    pub trust_absence: AbsenceTrust,
    /// How long a message may take to appear in the listing.
    pub listing_settle: Duration,
    /// Every request in doubt is known to have gone to the provider, account and stream that are listed.
    pub is_in_scope: bool,
}

/// What the ledger knows about the doubt.
#[derive(Clone, Copy, Debug, Default)]
pub struct DoubtHistory {
    /// Otherwise it is `sending`.
    pub is_parked: bool,
    /// `None` if the stored value is unknown.
    pub cause: Option<Doubt>,
    pub doubt_age: Duration,
    /// Since the last moment at which a request can have been in flight.
    pub last_request_age: Duration,
    pub sends: u32,
    pub possible_duplicates: u32,
    /// A restore may have lost some of its requests, or the record of this very resend.
    pub was_restored: bool,
    /// Any of its requests got a response that no rule matches.
    pub was_unclassified: bool,
    /// It has had its resend on absence.
    pub was_resent: bool,
    /// It has expired, or its stream has a newer notification.
    pub is_outdated: bool,
}

/// Why the listing does not decide a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AbsenceObstacle {
    #[error("the provider has `trust_absence = \"never\"`")]
    Distrusted,
    #[error("the ledger has a gap, which may have lost a cancellation")]
    Restored,
    #[error("the provider responded, and a resend would get the same response")]
    UnusableResponse,
    #[error("it resends a message only once")]
    AlreadyResent,
    #[error("a request may have gone to another provider or account")]
    OutOfScope,
    #[error("`max_sends` or `max_possible_duplicates` is reached")]
    LimitReached,
    #[error("the message has expired, or its stream has a newer one")]
    Outdated,
    /// See [`MAX_DOUBT_AGE`].
    #[error("the doubt is more than a day old")]
    TooOld,
    #[error("a replay or a lookup may still settle the doubt without a possible duplicate")]
    HasBetterEvidence,
}

/// How long after a request a provider's listing, a lookup or a receipt may first show it.
#[must_use]
pub fn settle_time(capability: &Capability, listing_settle: Duration) -> Duration {
    let (lookup, _) = capability.look_up.times().unwrap_or_default();
    let receipt = capability.receipts.settle_within().unwrap_or_default();
    listing_settle.max(lookup).max(receipt)
}

impl AbsenceCase {
    /// The time until a listing can decide it, which is zero once the log has settled.
    pub fn decides_in(&self) -> Result<Duration, AbsenceObstacle> {
        use AbsenceObstacle as Obstacle;
        let (history, capability) = (&self.history, &self.capability);
        let wait = self.settle_time().saturating_sub(history.last_request_age);
        let is_distrusted = self.trust_absence == AbsenceTrust::Never;
        let was_restored = history.was_restored || history.cause == Some(Doubt::LedgerRestored);
        let is_unusable = history.was_unclassified
            || matches!(
                history.cause,
                None | Some(Doubt::Unclassified | Doubt::KeyMismatch)
            );
        let is_at_limit = history.sends >= self.max_sends
            || self.policy == Policy::AtLeastOnce
                && history.possible_duplicates >= self.max_possible_duplicates;
        let is_too_old = history.doubt_age.saturating_add(wait) >= MAX_DOUBT_AGE;
        let has_better_evidence = !history.is_parked
            && (capability.dedupe != Dedupe::None || capability.look_up.proves_absence());
        [
            (is_distrusted, Obstacle::Distrusted),
            (was_restored, Obstacle::Restored),
            (is_unusable, Obstacle::UnusableResponse),
            (history.was_resent, Obstacle::AlreadyResent),
            (!self.is_in_scope, Obstacle::OutOfScope),
            (is_at_limit, Obstacle::LimitReached),
            (history.is_outdated, Obstacle::Outdated),
            (is_too_old, Obstacle::TooOld),
            (has_better_evidence, Obstacle::HasBetterEvidence),
        ]
        .into_iter()
        .find(|(applies, _)| *applies)
        .map_or(Ok(wait), |(_, obstacle)| Err(obstacle))
    }

    /// Whether a listing that lacks it leads to a resend now.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.decides_in() == Ok(Duration::ZERO)
    }

    /// See [`settle_time`].
    #[must_use]
    pub fn settle_time(&self) -> Duration {
        settle_time(&self.capability, self.listing_settle)
    }

    /// The resend. A log may delay a single record, so the doubt remains and the resend is counted.
    #[must_use]
    pub fn resend(&self) -> Change {
        Change {
            wait: Some(Duration::ZERO),
            doubt: DoubtAfter::Kept,
            // Under the old key, the provider would only repeat its failure.
            new_key: self.history.cause == Some(Doubt::ReplayedFailure),
            possible_duplicate: true,
            ..Change::to(Phase::Queued)
        }
    }
}

#[cfg(test)]
#[path = "absent_resend_tests.rs"]
mod tests;
