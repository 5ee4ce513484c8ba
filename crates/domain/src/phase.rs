//! The phases of a notification and the table of legal transitions.

use std::fmt;

use thiserror::Error;

use crate::send::outcome::codes;

codes! {
    /// The state of a notification: the `phase` enum in the migrations.
    /// In lifecycle order. The names are used in the ledger, the metrics and on the command line.
    #[cfg_attr(feature = "sqlx", derive(sqlx::Type))]
    #[cfg_attr(feature = "sqlx", sqlx(type_name = "phase", rename_all = "lowercase"))]
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Phase {
        /// Waiting in the ledger until it is due.
        Queued = "queued",
        /// Claimed by one worker until its lease ends; past the lease it is in doubt.
        Sending = "sending",
        /// In doubt, and waiting for an operator.
        Parked = "parked",
        /// Accepted by the provider, with evidence.
        Sent = "sent",
        /// Certainly not sent: permanently refused, or out of attempts.
        Failed = "failed",
        /// Certainly not sent: too old.
        Expired = "expired",
        /// Certainly not sent: a newer notification of its stream was claimed first.
        Superseded = "superseded",
        /// Certainly not sent: stopped by the suppression list or another guard.
        Suppressed = "suppressed",
        /// Certainly not sent: cancelled by an operator or the producer.
        Cancelled = "cancelled",
        /// In doubt and closed: will not be sent again, may have been sent.
        Unconfirmed = "unconfirmed",
    }
}

/// A transition that is not in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("illegal phase transition from {from} to {to}")]
pub struct IllegalTransition {
    pub from: Phase,
    pub to: Phase,
}

/// The target phase of a transition, as a statement parameter: `transition!(Queued | Sending => Sending)`.
/// Does not compile unless the transition is legal from every source phase.
#[macro_export]
macro_rules! transition {
    ($($from:ident)|+ => $to:ident) => {{
        use $crate::phase::Phase;
        $(const _: () = assert!(
            Phase::$from.check_transition(Phase::$to).is_ok(),
            concat!("illegal transition from ", stringify!($from), " to ", stringify!($to)),
        );)+
        Phase::$to
    }};
}
pub use transition;

impl Phase {
    /// Checks a transition at run time. For constants, use `transition!`.
    pub const fn check_transition(self, to: Self) -> Result<(), IllegalTransition> {
        let mut rest = self.successors();
        while let [phase, tail @ ..] = rest {
            if *phase as u8 == to as u8 {
                return Ok(());
            }
            rest = tail;
        }
        Err(IllegalTransition { from: self, to })
    }

    /// The table of legal transitions.
    const fn successors(self) -> &'static [Self] {
        match self {
            Self::Queued => &[
                Self::Sending,
                // a receipt arrived
                Self::Sent,
                Self::Expired,
                Self::Superseded,
                Self::Suppressed,
                Self::Cancelled,
                // only for a row that was requeued while in doubt
                Self::Unconfirmed,
            ],
            Self::Sending => &[
                Self::Sent,
                Self::Queued,
                Self::Failed,
                Self::Sending,
                Self::Parked,
                Self::Expired,
                Self::Superseded,
                Self::Suppressed,
                // it was cancelled during a claim that sent nothing
                Self::Cancelled,
                Self::Unconfirmed,
            ],
            Self::Parked => &[
                Self::Sent,
                Self::Queued,
                Self::Unconfirmed,
                // an unclassified response now matches a rule, and is a refusal
                Self::Failed,
                Self::Suppressed,
            ],
            // a late receipt
            Self::Unconfirmed => &[Self::Sent],
            // an operator resends an undelivered, failed or suppressed notification
            Self::Sent | Self::Failed | Self::Suppressed => &[Self::Queued],
            Self::Expired | Self::Superseded | Self::Cancelled => &[],
        }
    }

    /// Whether the phase is final: no automatic work remains.
    #[must_use]
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Queued | Self::Sending | Self::Parked)
    }

    /// Whether the phase is final, but an operator's resend can queue the notification again.
    #[must_use]
    pub fn can_reopen(self) -> bool {
        self.is_final() && self.successors().contains(&Self::Queued)
    }

    /// Whether the phase guarantees that nothing was sent.
    #[must_use]
    pub const fn certainly_not_sent(self) -> bool {
        matches!(
            self,
            Self::Failed | Self::Expired | Self::Superseded | Self::Suppressed | Self::Cancelled
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_final_phase_is_left_only_by_late_proof_or_a_resend() {
        for from in Phase::ALL.into_iter().filter(|p| p.is_final()) {
            for to in Phase::ALL {
                let known_later = [
                    (Phase::Unconfirmed, Phase::Sent),
                    (Phase::Sent, Phase::Queued),
                    (Phase::Failed, Phase::Queued),
                    (Phase::Suppressed, Phase::Queued),
                ];
                if known_later.contains(&(from, to)) {
                    assert_eq!(from.check_transition(to), Ok(()));
                    continue;
                }
                assert_eq!(
                    from.check_transition(to),
                    Err(IllegalTransition { from, to })
                );
            }
        }
    }

    #[test]
    fn an_illegal_transition_names_both_phases() {
        let error = Phase::Expired.check_transition(Phase::Queued).unwrap_err();
        assert_eq!(
            error.to_string(),
            "illegal phase transition from expired to queued"
        );
    }

    #[test]
    fn a_parked_row_becomes_certainly_not_sent_by_a_refusal_only() {
        for to in Phase::ALL.into_iter().filter(|p| p.certainly_not_sent()) {
            let refused = matches!(to, Phase::Failed | Phase::Suppressed);
            assert_eq!(Phase::Parked.check_transition(to).is_ok(), refused, "{to}");
        }
    }
}
