//! Why `resend_absent` has examined a notification and not resent it. The ledger keeps this for operators.
//!
//! A notification that waits only for the provider's queue or for the send window causes no chat alert, and does not
//! make the finding `parked` critical, until about 15 minutes after the wait ends.

use std::fmt;
use std::time::Duration;

use crate::send::outcome::codes;

/// `resend_absent` lists the log every minute for this long after it has settled, or after a wait has ended. Then an
/// operator should look, and it lists once in each such period: about a hundred times if the log never decides.
pub const RETRY_PERIOD: Duration = Duration::from_mins(15);

codes! {
    /// The condition that is not met. Its name is stored in the ledger.
    HoldReason {
        ClosedWindow = "closed_window",
        SenderQueue = "sender_queue",
        Replaced = "replaced",
        IncompleteListing = "incomplete_listing",
        MissingControl = "missing_control",
        NoLaterControl = "no_later_control",
        SimilarRecord = "similar_record",
        Refused = "refused",
        LookupFailed = "lookup_failed",
        Unsendable = "unsendable",
        Unlisted = "unlisted",
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbsenceHold {
    pub reason: HoldReason,
    /// The provider's id of the record at fault, or the id of the newer notification.
    pub record: Option<String>,
}

impl HoldReason {
    #[must_use]
    pub fn naming(self, record: Option<&str>) -> AbsenceHold {
        AbsenceHold {
            reason: self,
            record: record.map(str::to_owned),
        }
    }

    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::ClosedWindow => "the send window was closed",
            Self::SenderQueue => "the sender's queue at the provider has not passed the message",
            Self::Replaced => "the recipient has a newer message on this channel",
            Self::IncompleteListing => "the log of that time could not be read completely",
            Self::MissingControl => "the log lacks a message that the provider accepted",
            Self::NoLaterControl => "the log shows no later message",
            Self::SimilarRecord => "the log has a record that could be the message",
            Self::Refused => "the log has a refusal for the recipient",
            Self::LookupFailed => "the final lookup failed",
            Self::Unsendable => "the content is erased, or cannot be decoded",
            Self::Unlisted => "no complete listing covers the gap",
        }
    }

    /// Whether listing the log up to the present may end it.
    #[must_use]
    pub const fn needs_later_control(self) -> bool {
        matches!(self, Self::NoLaterControl | Self::SenderQueue)
    }
}

impl From<HoldReason> for AbsenceHold {
    fn from(reason: HoldReason) -> Self {
        reason.naming(None)
    }
}
