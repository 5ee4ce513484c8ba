//! SendGrid's webhook events.

use chrono::DateTime;
use serde_json::Value;

use super::base_id;
use crate::adapters::prelude::*;

/// The code of an email that is dropped because the account has used up its plan.
pub(super) const OVER_QUOTA: &str = "recipient_list_over_package_quota";

/// One event of a webhook batch. Custom arguments are top-level fields.
#[derive(Deserialize)]
pub(super) struct SendGridEvent {
    event: String,
    /// For a bounce: `bounce`, or `blocked` if it may be temporary.
    #[serde(rename = "type", default)]
    kind: String,
    email: Option<String>,
    sg_message_id: Option<String>,
    /// Unix time.
    timestamp: Option<i64>,
    #[serde(default)]
    reason: String,
    /// The SMTP reply of a deferral.
    response: Option<String>,
    bounce_classification: Option<String>,
    /// The SMTP status of a bounce.
    #[serde(default)]
    status: Value,
    #[serde(rename = "ref")]
    reference: Option<String>,
}

impl SendGridEvent {
    pub(super) fn receipt(self) -> Option<Receipt> {
        let reply = self.response.filter(|_| self.event == "deferred");
        let reason = reply.unwrap_or(self.reason);
        let status = parse_status(&self.event, &self.kind, &scalar(&self.status), &reason)?;
        // A hard bounce that blames the sender is often classified as an invalid address.
        let class = self.bounce_classification.filter(|_| self.kind != "bounce");
        let cause = classified_cause(class.as_deref(), status.cause);
        // An asynchronous bounce has neither our reference nor a message id.
        let id = self.sg_message_id.as_deref().unwrap_or_default();
        let beyond = match (status.delivery, self.email.clone()) {
            (Delivery::Bounced, Some(to)) if self.reference.is_none() && id.is_empty() => {
                ReceiptScope::Of(to)
            }
            _ if status.error_code.as_deref() == Some(OVER_QUOTA) => ReceiptScope::Account,
            _ => ReceiptScope::Nothing,
        };
        let receipt = Receipt {
            reference: self.reference.and_then(|text| text.parse().ok()),
            provider_id: clean_id(base_id(id)),
            at: self
                .timestamp
                .and_then(|at| DateTime::from_timestamp(at, 0)),
            beyond,
            ..status.caused_by(cause)
        };
        Some(receipt.sent_to(self.email.as_deref()))
    }
}

/// Interprets an event, or the status of a listed email. `reason` is an SMTP reply, or why SendGrid dropped the email.
pub(super) fn parse_status(event: &str, kind: &str, status: &str, reason: &str) -> Option<Receipt> {
    let reply = format!("{status} {reason}");
    let delivery = match (event, kind) {
        ("processed" | "unsubscribe" | "group_unsubscribe", _) => Delivery::Accepted,
        ("deferred", _) => Delivery::Forwarded,
        ("delivered", _) => Delivery::Delivered,
        ("bounce", "blocked" | "expired") | ("dropped", _) => Delivery::Undelivered,
        ("bounce", _) => hard_bounce(&reply),
        ("spamreport", _) => Delivery::Complained,
        _ => return None,
    };
    let code = match event {
        // Such as "Bounced Address".
        "dropped" => &reason.trim().to_lowercase().replace(' ', "_"),
        _ => enhanced_code(status)
            .or(enhanced_code(reason))
            .unwrap_or(kind),
    };
    let cause = match code {
        OVER_QUOTA => Some(FailureCause::Route),
        "bounced_address" | "invalid" => Some(FailureCause::Recipient),
        "unsubscribed_address" | "spam_reporting_address" | "spam_content" => {
            Some(FailureCause::Refused)
        }
        _ => smtp_reply::cause(&reply),
    };
    Some(Receipt {
        opted_out: event.ends_with("unsubscribe") || code == "unsubscribed_address",
        text: sanitize(reason, 100),
        ..email_receipt(delivery, code).caused_by(cause)
    })
}

/// SendGrid's specific classes take precedence over the reply.
fn classified_cause(
    classification: Option<&str>,
    by_reply: Option<FailureCause>,
) -> Option<FailureCause> {
    Some(match classification.unwrap_or_default() {
        "Reputation" | "Frequency or Volume Too High" => FailureCause::Route,
        // These include domains that do not exist.
        "Technical" | "Technical Failure" => by_reply.unwrap_or(FailureCause::Route),
        "Invalid Address" | "Mailbox Unavailable" => FailureCause::Recipient,
        "Content" => FailureCause::Refused,
        _ => return by_reply,
    })
}
