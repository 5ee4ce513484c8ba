//! Brevo's webhooks.

use chrono::DateTime;
use serde_json::Value;

use super::concerns_sender;
use crate::adapters::prelude::*;

/// One event. A batched webhook posts an array of them.
#[derive(Deserialize)]
pub(super) struct BrevoEvent {
    email: Option<String>,
    event: String,
    #[serde(rename = "message-id")]
    message_id: Option<String>,
    #[serde(default)]
    tags: Value,
    /// Replaces `tags` in some events, such as an unsubscription. May be a list encoded as a string.
    #[serde(default)]
    tag: Value,
    /// Unix time.
    ts_event: Option<i64>,
    reason: Option<String>,
}

impl BrevoEvent {
    pub(super) fn receipt(self) -> Option<Receipt> {
        let receipt = Receipt {
            reference: find_reference(&self.tags).or_else(|| find_reference(&self.tag)),
            provider_id: self.message_id.as_deref().and_then(clean_id),
            at: self.ts_event.and_then(|at| DateTime::from_timestamp(at, 0)),
            ..parse_status(&self.event, &self.reason.unwrap_or_default())?
        };
        Some(receipt.sent_to(self.email.as_deref()))
    }
}

/// Finds the send key among one or several tags.
pub(super) fn find_reference(tags: &Value) -> Option<Uuid> {
    let tags = tags.to_string();
    let mut tags = tags.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    tags.find_map(|tag| tag.parse().ok())
}

/// Interprets an event of a webhook or of the log.
pub(super) fn parse_status(event: &str, reason: &str) -> Option<Receipt> {
    let delivery = match event {
        "request" | "unsubscribed" => Delivery::Accepted,
        "deferred" => Delivery::Forwarded,
        "delivered" => Delivery::Delivered,
        "hard_bounce" | "invalid_email" => hard_bounce(reason),
        // A soft bounce ends Brevo's retries.
        "soft_bounce" | "blocked" | "error" => Delivery::Undelivered,
        "spam" | "complaint" => Delivery::Complained,
        _ => return None,
    };
    // An email from an unverified sender is accepted first, and rejected by a later event.
    let beyond = match event {
        "error" if concerns_sender(reason) => ReceiptScope::Sender,
        "error" if reason.contains("insufficient credits") => ReceiptScope::Account,
        _ => ReceiptScope::Nothing,
    };
    let cause = match event {
        _ if beyond != ReceiptScope::Nothing => Some(FailureCause::Route),
        "blocked" => Some(FailureCause::Refused),
        _ => smtp_reply::cause(reason),
    };
    Some(Receipt {
        // Its other blocks say "blacklist user", which does not tell a bounce from a complaint or an operator's block.
        opted_out: event == "unsubscribed"
            || event == "blocked" && reason.contains("unsubscribed user"),
        text: sanitize(reason, 100),
        beyond,
        ..email_receipt(delivery, enhanced_code(reason).unwrap_or(event)).caused_by(cause)
    })
}
