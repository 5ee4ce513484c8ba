//! The events that SES publishes to SNS.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};

use crate::adapters::prelude::*;
use nuncio_domain::recipient::mailbox::split;

/// A configuration-set event, or an identity notification, which has no tags and calls its type `notificationType`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SesEvent {
    #[serde(alias = "notificationType")]
    event_type: String,
    #[serde(default)]
    mail: SesEventMail,
    /// Keyed by the event type.
    #[serde(
        alias = "bounce",
        alias = "complaint",
        alias = "delivery",
        alias = "deliveryDelay",
        alias = "subscription",
        default
    )]
    details: SesEventDetails,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SesEventMail {
    #[serde(default)]
    destination: Vec<String>,
    message_id: Option<String>,
    /// The time of sending, not of the event.
    timestamp: Option<DateTime<Utc>>,
    #[serde(default)]
    tags: BTreeMap<String, Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SesEventDetails {
    timestamp: Option<DateTime<Utc>>,
    bounce_type: String,
    #[serde(rename = "bounceSubType", alias = "complaintSubType")]
    subtype: Option<String>,
    /// For a bounce, complaint or delay. Our emails have one recipient.
    #[serde(
        rename = "bouncedRecipients",
        alias = "complainedRecipients",
        alias = "delayedRecipients"
    )]
    recipients: Vec<SesRecipient>,
    /// For a complaint, if the mailbox provider reports it.
    complaint_feedback_type: Option<String>,
    new_topic_preferences: SesPreferences,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SesRecipient {
    email_address: String,
    /// The enhanced status code of a bounce or delay.
    status: Option<String>,
    /// The SMTP reply.
    diagnostic_code: Option<String>,
}

/// Subscription preferences. Leaving a single topic is not an opt-out.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SesPreferences {
    unsubscribe_all: bool,
}

impl SesEvent {
    pub(super) fn receipt(self) -> Option<Receipt> {
        let details = self.details;
        let feedback = details.complaint_feedback_type.unwrap_or_default();
        let subtype = details.subtype.unwrap_or_default();
        let is_dropped = subtype == SUPPRESSION_LIST;
        let first = details.recipients.first();
        let reply = first.and_then(|one| one.diagnostic_code.as_deref());
        let status = first.and_then(|one| one.status.as_deref());
        let whole_reply = [status, reply].map(Option::unwrap_or_default).join(" ");
        let delivery = match (&*self.event_type, &*details.bounce_type) {
            _ if is_dropped => Delivery::Undelivered,
            ("Send" | "Subscription", _) => Delivery::Accepted,
            ("DeliveryDelay", _) => Delivery::Forwarded,
            ("Delivery", _) => Delivery::Delivered,
            ("Bounce", "Permanent") => hard_bounce(&whole_reply),
            ("Bounce" | "Reject" | "Rendering Failure", _) => Delivery::Undelivered,
            // The recipient marked it as not spam.
            ("Complaint", _) if feedback == "not-spam" => Delivery::Delivered,
            // A report on the sender's authentication, not from the recipient.
            ("Complaint", _) if feedback == "auth-failure" => Delivery::Accepted,
            ("Complaint", _) => Delivery::Complained,
            _ => return None,
        };
        let kind = match &*details.bounce_type {
            "" => format!("{}/{subtype}", self.event_type.replace(' ', "")),
            kind => format!("{kind}/{subtype}"),
        };
        let cause = if self.event_type == "Reject" {
            Some(FailureCause::Refused)
        } else {
            smtp_reply::cause_at_ses(&subtype, &whole_reply)
        };
        let reply = reply.filter(|_| delivery == Delivery::Forwarded);
        let code = status
            .filter(|_| !is_dropped)
            .and_then(enhanced_code)
            .unwrap_or(kind.trim_end_matches('/'));
        let tags = self.mail.tags.get(REFERENCE);
        // An identity notification has no tags, and rows cannot be found by its id.
        let recipient = first.map(|one| split(&one.email_address).1);
        let beyond = match recipient.filter(|_| tags.is_none()) {
            Some(recipient) => ReceiptScope::Of(recipient.to_owned()),
            None => ReceiptScope::Nothing,
        };
        let receipt = Receipt {
            reference: tags.and_then(|tags| tags.first()?.parse().ok()),
            provider_id: self.mail.message_id.as_deref().and_then(clean_id),
            opted_out: details.new_topic_preferences.unsubscribe_all,
            at: details.timestamp.or(self.mail.timestamp),
            text: sanitize(reply.unwrap_or(&details.bounce_type), 100),
            beyond,
            ..email_receipt(delivery, code).caused_by(cause)
        };
        // The destination of a MIME email may also list its To and Cc, who did not get this copy.
        let destination = &self.mail.destination;
        let only = destination.first().filter(|_| destination.len() == 1);
        Some(receipt.sent_to(recipient.or(only.map(|one| split(one).1))))
    }
}
