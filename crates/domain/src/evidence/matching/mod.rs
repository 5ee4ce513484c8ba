//! Matches the records of a provider's log or export to notifications. Lookups, proof files and the reconciliation of
//! whole logs all use these rules.
//!
//! 1. A send key or a known provider id names a notification: [`identify`].
//! 2. Any other record can belong only to a notification that was claimed or due at its time: [`DueTimes::claimed`].
//! 3. Its time, sender and text must match too: [`MatchRules::compare`].
//! 4. Such records are grouped with every known request that could explain them, under any provider name and any send
//!    key: [`by_recipient`].
//! 5. A group proves its notifications only if it has a message for each request: [`Pairing`].

mod due;
mod likeness;
mod recipient;
mod rules;
mod text;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

pub use self::due::DueTimes;
pub use self::likeness::{Likeness, stable_recipient};
pub use self::recipient::{MatchCandidate, MatchGroup, RecipientMatches, by_recipient};
pub use self::rules::{MatchRules, Ownership, SenderMatch, Senders, UnnamedRecord};
pub use self::text::{exact_text, plain};
use crate::message::identity::notification_of;

/// How far a provider's clock may be from the database's.
pub const MAX_CLOCK_SKEW: TimeDelta = TimeDelta::seconds(60);

/// Start and end, both included.
pub type Period = (DateTime<Utc>, DateTime<Utc>);

/// The notification that a record names: by its send key if that row `exists`, or else by its provider id.
pub fn identify(
    reference: Option<Uuid>,
    exists: impl Fn(&Uuid) -> bool,
    by_provider_id: impl FnOnce() -> Option<Uuid>,
) -> Option<Uuid> {
    reference
        .map(notification_of)
        .filter(exists)
        .or_else(by_provider_id)
}

/// What a group of messages proves about the notifications that they could belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pairing {
    /// One message for one notification.
    Unique,
    /// One message for each of several notifications. All are present, but nothing says which is which.
    Interchangeable,
    /// More messages than notifications: there are copies, or somebody else sent some.
    Surplus,
    /// Too few messages, or only some of them failed. Any pairing would be a guess.
    Unclear,
}

impl Pairing {
    /// For this many notifications, and messages that were `sent` or `failed` and belong to no other notification.
    #[must_use]
    pub const fn of(notifications: usize, sent: usize, failed: usize) -> Self {
        let messages = sent + failed;
        if messages < notifications || (0 < sent && sent < notifications) {
            Self::Unclear
        } else if messages > notifications {
            Self::Surplus
        } else if notifications == 1 {
            Self::Unique
        } else {
            Self::Interchangeable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_prove_notifications_only_if_there_is_one_for_each() {
        for (notifications, sent, failed, expected) in [
            (1, 1, 0, Pairing::Unique),
            (1, 0, 1, Pairing::Unique),
            (1, 0, 0, Pairing::Unclear),
            (1, 2, 0, Pairing::Surplus),
            (2, 2, 0, Pairing::Interchangeable),
            (2, 1, 0, Pairing::Unclear),
            (2, 1, 1, Pairing::Unclear),
            (2, 2, 1, Pairing::Surplus),
        ] {
            let pairing = Pairing::of(notifications, sent, failed);
            assert_eq!(pairing, expected, "{notifications} {sent} {failed}");
        }
    }
}
