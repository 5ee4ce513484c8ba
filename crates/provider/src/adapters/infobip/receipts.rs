//! Infobip's delivery reports and inbound texts.
//!
//! If the reason of a "rejected" report is a lack of credit, nuncio treats the provider as unavailable.

use super::{DELIVERED, EXPIRED, InfobipMessage, PENDING, REJECTED, UNDELIVERABLE};
use crate::adapters::paging::Timestamp;
use crate::adapters::prelude::*;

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
        _ if message.is_duplicate() => return None,
        (UNDELIVERABLE | EXPIRED | REJECTED, _) => Delivery::Undelivered,
        _ => return None,
    };
    let meaning = super::errors::meaning(message);
    // An account's limit is recognized by its status, as in a response.
    let is_limit = meaning.as_ref().is_some_and(|it| it.is_account_limit);
    let error = message.error["name"].as_str();
    let code = error.filter(|name| *name != "NO_ERROR" && !is_limit);
    let receipt = Receipt {
        text: sanitize(&*status.name, 100),
        ..status_receipt(delivery, code.unwrap_or(&status.name))
    };
    Some(explained(receipt, meaning))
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
