//! What an incident did to a message.

use std::fmt;

use uuid::Uuid;

use crate::evidence::receipt::{Delivery, FailureCause};
use crate::phase::Phase;
use crate::send::outcome::codes;

codes! {
    /// A message has at most one of these, except that it may also be a `Duplicate`.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Effect {
        /// Not sent yet, in doubt, deferred, or waiting for its delivery resend.
        Waiting = "waiting",
        Late = "late",
        Expired = "expired",
        /// It certainly was not sent: it failed in a way that [allows a resend](crate::send::failure::allows_resend).
        Failed = "failed",
        /// Undelivered, with the cause *route* or *unclear*.
        Undelivered = "undelivered",
        Parked = "parked",
        Unconfirmed = "unconfirmed",
        /// Sent, and resent after a request that may have arrived. One that a complete listing lacks has not.
        Duplicate = "duplicate",
        /// Refused by the provider, or undelivered for any other cause.
        Refused = "refused",
        Cancelled = "cancelled",
        Overtaken = "overtaken",
    }
}

impl Effect {
    /// Whether resending such a message neither risks a duplicate nor bypasses a refusal.
    #[must_use]
    pub const fn is_resendable(self) -> bool {
        matches!(self, Self::Failed | Self::Undelivered)
    }
}

/// A message that was open during an incident.
#[derive(Clone, Debug)]
pub struct AffectedMessage {
    pub id: Uuid,
    pub channel: String,
    pub phase: Phase,
    pub delivery: Option<Delivery>,
    /// Why its requests were not delivered.
    pub causes: Vec<FailureCause>,
    /// If it has failed.
    pub is_curable: bool,
    pub is_late: bool,
    pub is_resend_waiting: bool,
    pub has_possible_duplicates: bool,
}

impl AffectedMessage {
    /// `None` if it came to no harm.
    #[must_use]
    pub fn effect(&self) -> Option<Effect> {
        let allows_resend =
            !self.causes.is_empty() && self.causes.iter().all(|cause| cause.allows_resend());
        Some(match (self.phase, self.delivery) {
            (Phase::Queued | Phase::Sending, _) => Effect::Waiting,
            (Phase::Sent, _) if self.is_resend_waiting => Effect::Waiting,
            (Phase::Sent, Some(Delivery::Undelivered)) if allows_resend => Effect::Undelivered,
            (Phase::Sent, Some(Delivery::Undelivered | Delivery::Bounced)) => Effect::Refused,
            (Phase::Sent, _) => self.is_late.then_some(Effect::Late)?,
            (Phase::Failed, _) if self.is_curable => Effect::Failed,
            (Phase::Failed, _) => Effect::Refused,
            (Phase::Expired, _) => Effect::Expired,
            (Phase::Parked, _) => Effect::Parked,
            (Phase::Unconfirmed, _) => Effect::Unconfirmed,
            (Phase::Cancelled, _) => Effect::Cancelled,
            (Phase::Superseded, _) => Effect::Overtaken,
            (Phase::Suppressed, _) => return None,
        })
    }

    /// Whether its first request and each of its `possible_duplicates` were reported as not delivered.
    #[must_use]
    pub fn has_only_failed_copies(&self, possible_duplicates: u32) -> bool {
        self.has(Effect::Undelivered) && self.causes.len() > possible_duplicates as usize
    }

    #[must_use]
    pub fn has(&self, effect: Effect) -> bool {
        if effect == Effect::Duplicate {
            self.phase == Phase::Sent && self.has_possible_duplicates
        } else {
            self.effect() == Some(effect)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use FailureCause::{Recipient, Route, Unclear};

    #[test]
    fn all_copies_have_failed_only_if_each_has_a_cause_that_allows_a_resend() {
        for (causes, possible_duplicates, expected) in [
            (&[Route][..], 0, true),
            (&[Route, Unclear], 1, true),
            (&[Route], 1, false),
            (&[Route, Unclear], 2, false),
            (&[Route, Recipient], 1, false),
        ] {
            let message = AffectedMessage {
                id: Uuid::nil(),
                channel: "sms".into(),
                phase: Phase::Sent,
                delivery: Some(Delivery::Undelivered),
                causes: causes.to_vec(),
                is_curable: false,
                is_late: false,
                is_resend_waiting: false,
                has_possible_duplicates: possible_duplicates > 0,
            };
            assert_eq!(
                message.has_only_failed_copies(possible_duplicates),
                expected,
                "{causes:?}"
            );
        }
    }
}
