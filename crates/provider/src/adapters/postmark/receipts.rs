//! Postmark's webhooks.
//!
//! Source: <https://postmarkapp.com/developer/api/bounce-api> (bounce types).

use chrono::{DateTime, Utc};

use crate::adapters::prelude::*;

/// A webhook body: one event.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct PostmarkEvent {
    record_type: String,
    #[serde(rename = "MessageID")]
    message_id: Option<String>,
    metadata: Option<serde_json::Value>,
    /// For a bounce: `HardBounce`, `SoftBounce`, `Transient`, …
    #[serde(rename = "Type")]
    bounce: Option<String>,
    /// The recipient of a bounce or a complaint.
    email: Option<String>,
    /// For a subscription change.
    suppress_sending: Option<bool>,
    recipient: Option<String>,
    /// `ManualSuppression` is an unsubscription if `origin` is `Recipient`.
    suppression_reason: Option<String>,
    /// Any origin other than `Recipient` means that the account's owner blocked the address.
    origin: Option<String>,
    /// The SMTP reply.
    details: Option<String>,
    delivered_at: Option<DateTime<Utc>>,
    bounced_at: Option<DateTime<Utc>>,
    changed_at: Option<DateTime<Utc>>,
}

impl PostmarkEvent {
    pub(super) fn receipt(self) -> Option<Receipt> {
        if self.record_type == "SubscriptionChange" && self.suppress_sending == Some(false) {
            return Some(Receipt {
                at: self.changed_at,
                beyond: ReceiptScope::Unsuppressed(self.recipient?),
                ..email_receipt(Delivery::Accepted, "")
            });
        }
        let bounce = self.bounce.as_deref().unwrap_or_default();
        let details = self.details.as_deref().unwrap_or_default();
        let delivery = match (&*self.record_type, bounce) {
            ("Delivery", _) => Delivery::Delivered,
            ("Bounce", "HardBounce" | "BadEmailAddress") => hard_bounce(details),
            ("Bounce", "SpamComplaint") | ("SpamComplaint", _) => Delivery::Complained,
            // Postmark retries these, or only warns of a delay.
            ("Bounce", "Transient" | "DnsError" | "OpenRelayTest") => Delivery::Forwarded,
            // Replies and requests from the recipient, which are not failures.
            (
                "Bounce",
                "AutoResponder"
                | "AddressChange"
                | "ChallengeVerification"
                | "Subscribe"
                | "Unsubscribe",
            ) => Delivery::Accepted,
            ("Bounce", "InboundError") => return None,
            // Including `SoftBounce`, after which Postmark does not try again.
            ("Bounce", _) => Delivery::Undelivered,
            ("SubscriptionChange", _) if self.suppress_sending == Some(true) => Delivery::Accepted,
            _ => return None,
        };
        let change = (self.suppression_reason.as_deref(), self.origin.as_deref());
        let unsubscribed = change == (Some("ManualSuppression"), Some("Recipient"));
        let cause = failure_cause(bounce, details);
        let reply = self.details.filter(|_| delivery == Delivery::Forwarded);
        let reason = reply.as_deref().unwrap_or(bounce);
        let mut receipt = Receipt {
            reference: Reference::parse(self.metadata),
            provider_id: self
                .message_id
                .as_deref()
                .filter(|id| id.parse() != Ok(Uuid::nil()))
                .and_then(clean_id),
            opted_out: bounce == "Unsubscribe"
                || unsubscribed && self.record_type == "SubscriptionChange",
            at: self.delivered_at.or(self.bounced_at).or(self.changed_at),
            text: sanitize(reason, 100),
            ..email_receipt(delivery, reason).caused_by(cause)
        };
        let address = self.email.or(self.recipient);
        // An unsubscription from a broadcast stream may name no message.
        if receipt.opted_out && receipt.reference.is_none() && receipt.provider_id.is_none() {
            receipt.beyond = address
                .clone()
                .map_or(ReceiptScope::Nothing, ReceiptScope::Of);
        }
        Some(receipt.sent_to(address.as_deref()))
    }
}

fn failure_cause(bounce: &str, reply: &str) -> Option<FailureCause> {
    Some(match bounce {
        "Blocked" | "DMARCPolicy" => FailureCause::Route,
        "SoftBounce" => FailureCause::Recipient,
        "SpamNotification" | "VirusNotification" | "ManuallyDeactivated" => FailureCause::Refused,
        _ => return smtp_reply::cause(reply),
    })
}
