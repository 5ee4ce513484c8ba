//! Infobip's delivery reports and inbound texts.

use super::{DELIVERED, DUPLICATE_ID, EXPIRED, InfobipMessage, PENDING, REJECTED, UNDELIVERABLE};
use crate::provider::adapters::paging::Timestamp;
use crate::provider::adapters::prelude::*;

/// A rejection can follow an acceptance, or repeat the refusal of a request, such as one that now waits for credit. So
/// its receipt has no reference, and matches only a row whose acceptance has recorded the message id.
pub(super) fn parse(message: InfobipMessage<'_>) -> Option<Receipt> {
    let rejected = message.status.group_id == REJECTED;
    let at = message.done_at.as_deref().and_then(Timestamp::parse);
    Some(Receipt {
        reference: message.message_id.parse().ok().filter(|_| !rejected),
        provider_id: clean_id(&message.message_id),
        at: at.map(|at| at.0),
        ..parse_status(&message)?
    })
}

/// Interprets the status of a report or a log record.
pub(super) fn parse_status(message: &InfobipMessage<'_>) -> Option<Receipt> {
    let status = &message.status;
    let delivery = match (status.group_id, status.id) {
        // Delivered to the carrier, which may report nothing further.
        (PENDING, _) | (DELIVERED, 2) => Delivery::Forwarded,
        (DELIVERED, _) => Delivery::Delivered,
        // This concerns a replay, not the message that has the id.
        (REJECTED, DUPLICATE_ID) => return None,
        (UNDELIVERABLE | EXPIRED | REJECTED, _) => Delivery::Undelivered,
        _ => return None,
    };
    let error = message.error["name"].as_str();
    let code = error.filter(|name| *name != "NO_ERROR");
    Some(Receipt {
        text: sanitize(&*status.name, 100),
        beyond: match (status.group_id, status.id) {
            // No credit, or expired credit.
            (REJECTED, 12 | 17) => ReceiptScope::Account,
            // The network is not covered, the sender is not registered, or there is no route.
            (REJECTED, 6 | 11 | 19) => ReceiptScope::Route,
            _ => ReceiptScope::Nothing,
        },
        ..status_receipt(delivery, code.unwrap_or(&status.name))
            .caused_by(failure_cause(message, code))
    })
}

/// The carrier's error is more specific than the status.
fn failure_cause(message: &InfobipMessage<'_>, error: Option<&str>) -> Option<FailureCause> {
    let names =
        |words: &[&str]| error.is_some_and(|name| words.iter().any(|word| name.contains(word)));
    Some(match message.status.id {
        // Do-not-disturb, the account's blocklists, and the flooding filter. None tells an opt-out from another block.
        10 | 13 | 14 | 20 => FailureCause::Refused,
        _ if names(&["BLACKLISTED", "BLOCKED", "BARRED", "SPAM"]) => FailureCause::Refused,
        _ if names(&["SUBSCRIBER"]) => FailureCause::Recipient,
        _ if names(&["SYSTEM_FAILURE", "NETWORK_ERROR"]) => FailureCause::Route,
        6 | 11 | 12 | 17 | 18 | 19 | 21 | 31 => FailureCause::Route,
        8 | 9 | 52 => FailureCause::Recipient,
        // Rejected by the carrier, or expired. An error that we do not know may be a filter's.
        4 | 15 | 29 if error.is_none() || names(&["UNKNOWN_ERROR", "NO_RESPONSE", "TIME_OUT"]) => {
            FailureCause::Unclear
        }
        _ => return None,
    })
}

/// An inbound text. A report has no `receivedAt`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InfobipInbound {
    message_id: Option<String>,
    from: String,
    to: Option<String>,
    text: String,
    received_at: String,
}

impl InfobipInbound {
    pub(super) fn receipt(self) -> Receipt {
        let text = InboundText::new(
            self.message_id.as_deref(),
            &self.from,
            self.to.as_deref(),
            &self.text,
        );
        inbound(text, Timestamp::parse(&self.received_at).map(|at| at.0))
    }
}
