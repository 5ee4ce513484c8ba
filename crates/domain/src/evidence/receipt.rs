//! Delivery receipts, and their effect on a notification's phase.
//!
//! Suppose that a request in doubt was resent through a spare. If the first provider reports a bounce or an opt-out,
//! nuncio applies that as usual. If it reports `undelivered`, nuncio neither stops the spare's copy nor marks that copy
//! as undelivered.

use std::fmt;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::gate::consent::{InboundText, SuppressionReason};
use crate::phase::Phase;
use crate::send::outcome::codes;

codes! {
    /// The delivery status of an accepted message. A later variant replaces an earlier one, never the reverse, whatever the
    /// order of arrival. It is not a phase: an undelivered notification stays `sent`.
    /// Its name is used in the ledger, the metrics and on the command line.
    #[cfg_attr(feature = "sqlx", derive(sqlx::Type))]
    #[cfg_attr(feature = "sqlx", sqlx(type_name = "delivery", rename_all = "lowercase"))]
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Delivery {
        /// The provider has it.
        Accepted = "accepted",
        /// Handed on to a carrier or another mail server, which has not said what became of it.
        Forwarded = "forwarded",
        /// It did not arrive, and the provider has given up.
        Undelivered = "undelivered",
        /// It arrived. After `Undelivered`, since a message of several parts can have both.
        Delivered = "delivered",
        /// A hard bounce. After `Delivered`, since a mail server may accept an email and return it later.
        Bounced = "bounced",
        /// The recipient called it spam.
        Complained = "complained",
    }
}

impl Delivery {
    /// Whether it reports a problem, for which there may be an error code.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Undelivered | Self::Bounced | Self::Complained)
    }
}

codes! {
    /// Why a delivery finally failed, by the published meaning of the provider's code. Deferrals, automatic replies and
    /// unknown codes have no cause.
    #[cfg_attr(feature = "sqlx", derive(sqlx::Type))]
    #[cfg_attr(feature = "sqlx", sqlx(type_name = "text", rename_all = "lowercase"))]
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    FailureCause {
        /// The network, the account, the sender, or a blocklist of the provider's servers.
        Route = "route",
        /// The number or mailbox does not exist, or cannot receive.
        Recipient = "recipient",
        /// An opt-out, a complaint, or a spam or fraud filter.
        Refused = "refused",
        /// The provider itself says that it does not know.
        Unclear = "unclear",
    }
}

impl FailureCause {
    /// The cause of a status, given what its code means. A status that suppresses the recipient overrides the code.
    #[must_use]
    pub const fn of(delivery: Delivery, by_code: Option<Self>) -> Option<Self> {
        match delivery {
            Delivery::Undelivered => by_code,
            Delivery::Bounced => Some(Self::Recipient),
            Delivery::Complained => Some(Self::Refused),
            Delivery::Accepted | Delivery::Forwarded | Delivery::Delivered => None,
        }
    }

    /// Whether another provider could deliver the message, and may try.
    #[must_use]
    pub const fn allows_resend(self) -> bool {
        matches!(self, Self::Route | Self::Unclear)
    }

    /// The cause in words, to show beside the provider's code.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Route => "a fault of the network, account or sender",
            Self::Recipient => "the recipient cannot be reached",
            Self::Refused => "refused by the recipient, a filter or the account's limits",
            Self::Unclear => "the provider does not know the cause",
        }
    }
}

/// One event about one message, as an adapter read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// Our reference (a send key), where the provider gives it back.
    pub reference: Option<Uuid>,
    /// The provider's message id, as in its response. `None` if the two are not comparable, as with ids of SMS parts: a
    /// different id under one reference means that the provider accepted the message twice.
    pub provider_id: Option<String>,
    pub delivery: Delivery,
    /// The recipient has opted out, by STOP or by unsubscribing.
    pub opted_out: bool,
    /// When, by the provider's clock.
    pub at: Option<DateTime<Utc>>,
    /// The provider's message or code, sanitized and truncated; without the recipient.
    pub text: String,
    /// Why the delivery failed: see [`crate::send::error_code`].
    pub error_code: Option<String>,
    pub cause: Option<FailureCause>,
    /// What it reports beyond this message.
    pub beyond: ReceiptScope,
}

impl Receipt {
    /// Adds what the provider's code means: see [`FailureCause::of`].
    #[must_use]
    pub const fn caused_by(mut self, by_code: Option<FailureCause>) -> Self {
        self.cause = FailureCause::of(self.delivery, by_code);
        self
    }

    /// Why the recipient must be suppressed, if at all.
    ///
    /// An email that a provider drops after an earlier bounce or complaint is only undelivered, so that no rate counts
    /// that event again. Its code tells, since unmatched receipts and log records store nothing else.
    #[must_use]
    pub fn suppression_reason(&self) -> Option<SuppressionReason> {
        match (
            self.delivery,
            self.error_code.as_deref().unwrap_or_default(),
        ) {
            _ if self.opted_out => Some(SuppressionReason::OptedOut),
            (Delivery::Complained, _)
            | (
                Delivery::Undelivered,
                "spam_reporting_address"
                | "suppress-complaint"
                | "Complaint/OnAccountSuppressionList",
            ) => Some(SuppressionReason::Complained),
            (Delivery::Bounced, _)
            | (
                Delivery::Undelivered,
                "bounced_address" | "suppress-bounce" | "Permanent/OnAccountSuppressionList",
            ) => Some(SuppressionReason::Bounced),
            (_, _) => None,
        }
    }

    /// Adds the address that the provider reports, if this receipt names our message and suppresses its recipient.
    #[must_use]
    pub fn sent_to(mut self, address: Option<&str>) -> Self {
        if let Some(address) = address
            && self.suppression_reason().is_some()
            && self.reference.is_some()
            && self.beyond == ReceiptScope::Nothing
        {
            self.beyond =
                ReceiptScope::SentTo(crate::recipient::mailbox::split(address).1.to_owned());
        }
        self
    }
}

/// What a receipt reports about the account, or about a recipient without naming a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReceiptScope {
    Nothing,
    /// The provider accepted the message but drops it because of the account, and will drop the next ones too.
    Account,
    /// As above, because of the message's sender.
    Sender,
    /// The provider cannot deliver from this sender to the recipient's country: see [`crate::send::route::prefer`].
    Route,
    /// The configured `validity` ran out, so the message is no longer wanted from any provider.
    Expired,
    /// The status concerns an unidentified message to this address.
    Of(String),
    /// The message went to this address. Used only if a restore has lost its row.
    SentTo(String),
    /// The provider has lifted its suppression of this address.
    Unsuppressed(String),
    /// Not a delivery report: someone has sent us a text.
    Inbound(Box<InboundText>),
}

/// A receipt's effect on its notification's phase. Any receipt, even a bounce, proves that the provider accepted the
/// message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReceiptEffect {
    /// None: it is known to be sent, or a worker awaits the response. If that worker dies, the resolver finds the
    /// receipt on the row.
    None,
    /// It ends doubt: sent.
    Settles,
    /// It was considered not sent and queued for a retry; it becomes sent.
    Corrects,
    /// It is final as not sent, but was sent. The phase stays, since others have acted on it; an operator must review
    /// it.
    Contradicts,
}

impl ReceiptEffect {
    /// The effect in this phase. `in_doubt`: an attempt's outcome is unknown. `held`: a worker holds the claim.
    #[must_use]
    pub const fn on(phase: Phase, in_doubt: bool, held: bool) -> Self {
        match phase {
            Phase::Sent => Self::None,
            Phase::Sending if held => Self::None,
            Phase::Sending | Phase::Parked | Phase::Unconfirmed => Self::Settles,
            Phase::Queued if in_doubt => Self::Settles,
            Phase::Queued => Self::Corrects,
            Phase::Failed
            | Phase::Expired
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled => Self::Contradicts,
        }
    }

    /// Whether the notification becomes `sent`.
    #[must_use]
    pub const fn proves_sent(self) -> bool {
        matches!(self, Self::Settles | Self::Corrects)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_causes_only_legal_transitions_to_sent() {
        for phase in Phase::ALL {
            for (in_doubt, held) in [(false, false), (true, false), (true, true), (false, true)] {
                let effect = ReceiptEffect::on(phase, in_doubt, held);
                let legal = phase.check_transition(Phase::Sent).is_ok();
                assert!(!effect.proves_sent() || legal, "{phase}: {effect:?}");
                let contradicts = matches!(effect, ReceiptEffect::Contradicts);
                assert_eq!(
                    contradicts,
                    phase.certainly_not_sent(),
                    "{phase}: {effect:?}"
                );
            }
        }
    }

    #[test]
    fn a_receipt_does_not_disturb_a_worker_that_awaits_its_response() {
        for in_doubt in [false, true] {
            assert_eq!(
                ReceiptEffect::on(Phase::Sending, in_doubt, true),
                ReceiptEffect::None
            );
            assert_eq!(
                ReceiptEffect::on(Phase::Sending, in_doubt, false),
                ReceiptEffect::Settles
            );
        }
    }

    #[test]
    fn a_receipt_contradicts_a_row_queued_without_doubt() {
        assert_eq!(
            ReceiptEffect::on(Phase::Queued, true, false),
            ReceiptEffect::Settles
        );
        assert_eq!(
            ReceiptEffect::on(Phase::Queued, false, false),
            ReceiptEffect::Corrects
        );
    }

    #[test]
    fn a_failure_of_one_part_does_not_hide_that_it_arrived_and_a_late_bounce_does() {
        assert!(Delivery::Delivered > Delivery::Undelivered);
        assert!(Delivery::Bounced > Delivery::Delivered);
        assert!(Delivery::ALL.is_sorted());
    }
}
