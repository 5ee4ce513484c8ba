//! Mailgun's events, which its log and its webhooks have in the same format.

use chrono::{DateTime, Utc};
use serde_json::{Map, Value};

use crate::adapters::paging::{bare_address, status_record};
use crate::adapters::prelude::*;

/// One event. Several fields have no fixed type.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct MailgunEvent {
    recipient: Option<String>,
    pub(super) event: String,
    /// For a failure: `permanent` or `temporary`.
    severity: Option<String>,
    reason: Option<String>,
    /// Unix time, with a fraction.
    timestamp: Option<f64>,
    #[serde(default)]
    message: Value,
    #[serde(default)]
    delivery_status: Value,
    #[serde(default)]
    reject: Value,
    #[serde(default, deserialize_with = "variables")]
    user_variables: Map<String, Value>,
}

/// An object, or in some events an object encoded as a string. Anything else, such as `[]`, has no variables.
fn variables<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Map<String, Value>, D::Error> {
    let value = Value::deserialize(from)?;
    let variables = match value.as_str() {
        Some(encoded) => serde_json::from_str(encoded),
        None => serde_json::from_value(value),
    };
    Ok(variables.unwrap_or_default())
}

impl MailgunEvent {
    fn reference(&self) -> &str {
        let value = self.user_variables.get(REFERENCE);
        value.and_then(Value::as_str).unwrap_or_default()
    }

    /// Whether the event has our reference. `None` if it has no variables, although all our emails do.
    pub(super) fn is_ours(&self, reference: &str) -> Option<bool> {
        (!self.user_variables.is_empty()).then(|| self.reference() == reference)
    }

    /// Whether its time allows it to be our email's `accepted` event.
    pub(super) fn is_within(&self, lookup: &LookupQuery<'_>) -> bool {
        let (from, until) = lookup.time_range();
        self.at().is_none_or(|at| from <= at && at <= until)
    }

    fn at(&self) -> Option<DateTime<Utc>> {
        #[expect(clippy::cast_possible_truncation, reason = "whole seconds are wanted")]
        let seconds = self.timestamp? as i64;
        DateTime::from_timestamp(seconds, 0)
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.message["headers"][name].as_str()
    }

    /// The id of the send response, without its angle brackets.
    fn message_id(&self) -> Option<String> {
        clean_id(self.header("message-id")?.trim_matches(['<', '>']))
    }

    pub(super) fn record(&self) -> LogRecord {
        let (reference, rejected) = (self.reference().parse().ok(), self.event == "rejected");
        // The To header of a copy may name other people, but a rejection has nothing else.
        let shown = self
            .header("to")
            .filter(|_| rejected || reference.is_none());
        LogRecord {
            provider_id: self.message_id(),
            reference,
            to: self.recipient.as_deref().or(shown).map(bare_address),
            from: self.header("from").map(bare_address),
            text: self.header("subject").map(str::to_owned),
            rejected,
            ..status_record(self.at().unwrap_or(LogRecord::UNDATED), self.receipt())
        }
    }

    pub(super) fn receipt(&self) -> Option<Receipt> {
        let reason = self.reason.as_deref().unwrap_or_default();
        let reply = self.delivery_status["message"].as_str();
        let status = self.delivery_status["enhanced-code"].as_str();
        let status = status.filter(|_| !reason.starts_with("suppress-"));
        let whole_reply = [status, reply].map(Option::unwrap_or_default).join(" ");
        let delivery = match (&*self.event, self.severity.as_deref()) {
            ("accepted" | "unsubscribed", _) => Delivery::Accepted,
            ("failed", Some("temporary")) => Delivery::Forwarded,
            ("delivered", _) => Delivery::Delivered,
            ("failed", _) if reason == "bounce" => hard_bounce(&whole_reply),
            ("failed" | "rejected", _) => Delivery::Undelivered,
            ("complained", _) => Delivery::Complained,
            _ => return None,
        };
        let by_reply = smtp_reply::cause(&whole_reply);
        let reply = reply.filter(|_| delivery == Delivery::Forwarded);
        let rejection = self.reject["reason"].as_str();
        let receipt = Receipt {
            reference: self.reference().parse().ok(),
            provider_id: self.message_id(),
            opted_out: self.event == "unsubscribed" || reason == "suppress-unsubscribe",
            at: self.at(),
            text: sanitize(reply.or(rejection).unwrap_or(reason), 100),
            beyond: match rejection {
                Some(text) if text.contains("not allowed to send") => ReceiptScope::Account,
                _ => ReceiptScope::Nothing,
            },
            ..email_receipt(
                delivery,
                status.and_then(enhanced_code).or(reply).unwrap_or(reason),
            )
        };
        let cause = match reason {
            _ if receipt.beyond == ReceiptScope::Account => Some(FailureCause::Route),
            "espblock" | "blacklisted" => Some(FailureCause::Route),
            "suppress-bounce" => Some(FailureCause::Recipient),
            "suppress-complaint" | "suppress-unsubscribe" => Some(FailureCause::Refused),
            // Its retries have ended, as they also do at a full mailbox.
            "old" => by_reply.or(Some(FailureCause::Route)),
            _ => by_reply,
        };
        Some(receipt.caused_by(cause).sent_to(self.recipient.as_deref()))
    }
}
