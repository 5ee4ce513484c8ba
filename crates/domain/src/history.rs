//! The codes of history lines. Decisions read the code, so a line's text is free to change.

use std::fmt;

use crate::send::outcome::{NotSent, Outcome, codes};

codes! {
    /// What a history line records, if nuncio later acts on it. Its name is stored in the ledger.
    HistoryCode {
        /// An operator has resent the notification. No delivery resend follows that.
        ResentByOperator = "resent_by_operator",
        /// An operator has marked the notification as sent.
        MarkedSent = "marked_sent",
        /// An operator has closed it while it was in doubt.
        ClosedByOperator = "closed_by_operator",
        /// An operator's cancel has ended it.
        CancelledByOperator = "cancelled_by_operator",
        /// The only record of a resend after "not found", which reconciliation looks for.
        ResentOnAbsence = "resent_on_absence",
        /// A refusal keeps the resends with the current provider.
        Pinned = "pinned",
        /// The outcome of a worker's request is unknown, so the line explains no refusal in a log.
        InDoubt = "in_doubt",
        /// The send window has postponed the notification, which is no failure.
        WindowClosed = "window_closed",
        /// Likewise for `per_stream`.
        OverStreamLimit = "over_stream_limit",
    }
}

impl HistoryCode {
    /// The code of a worker's line about this outcome.
    #[must_use]
    pub fn of_outcome(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Unknown { .. } => Some(Self::InDoubt),
            Outcome::NotSent {
                cause: NotSent::OverStreamLimit,
                ..
            } => Some(Self::OverStreamLimit),
            Outcome::NotSent { cause, .. } => {
                (*cause == NotSent::OutsideWindow).then_some(Self::WindowClosed)
            }
            Outcome::Accepted { .. } | Outcome::Refused { .. } => None,
        }
    }
}
