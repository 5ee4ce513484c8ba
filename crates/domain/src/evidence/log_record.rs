//! One record of a provider's log, and what it means.
//!
//! A record of a refused or failed request has the status `failed` at Twilio, and `rejected` at Infobip, Mailgun,
//! Vonage and `http` providers.

use std::cmp::Reverse;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::receipt::{Delivery, FailureCause};

/// What a provider's log says about one outbound message. A log of events has several records with the same
/// `provider_id`, possibly on different pages. Stored decisions contain its JSON, so its fields keep their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct LogRecord {
    /// The provider's message id, in the same format as in its response to the send request.
    pub provider_id: Option<String>,
    /// The send key, if the log has it.
    pub reference: Option<Uuid>,
    /// The id of one segment, in a log with a record for each. Segments with the same `reference` are one message.
    pub segment_id: Option<String>,
    /// The recipient: E.164 with a plus sign, or a bare email address.
    pub to: Option<String>,
    pub from: Option<String>,
    /// The text of an SMS or the subject of an email.
    pub text: Option<String>,
    /// When the provider accepted the message. In a log of events, the time of the event.
    pub at: DateTime<Utc>,
    /// The delivery status, as a receipt would report it. `None` if the log has none, or an unknown one.
    pub delivery: Option<Delivery>,
    /// See [`crate::send::error_code`].
    pub error_code: Option<String>,
    pub cause: Option<FailureCause>,
    /// The recipient has opted out.
    pub opted_out: bool,
    /// The message never left the provider, which either refused the request or failed after accepting it. Logs do not
    /// say which. See [`RecordMeaning`].
    pub rejected: bool,
    /// The number of SMS segments.
    pub segments: Option<u32>,
    /// The price of the whole message. Providers add it late, or never.
    #[serde(skip)]
    pub cost: Option<Cost>,
}

impl LogRecord {
    /// The time of a record that has no readable one. A lookup by reference can use such a record, and a listing cannot.
    pub const UNDATED: DateTime<Utc> = DateTime::UNIX_EPOCH;

    /// An accepted message of which only the id is known.
    #[must_use]
    pub fn accepted(provider_id: impl Into<String>) -> Self {
        Self {
            provider_id: Some(provider_id.into()),
            ..Self::default()
        }
    }

    /// The provider's id, or the send key if the id is unusable.
    #[must_use]
    pub fn id(&self) -> String {
        let key = || self.reference.map(|key| key.to_string());
        self.provider_id.clone().or_else(key).unwrap_or_default()
    }

    /// Whether it reports a failed delivery, a complaint or an opt-out.
    #[must_use]
    pub fn reports_problem(&self) -> bool {
        self.opted_out || self.delivery.is_some_and(Delivery::is_failure)
    }

    #[must_use]
    pub fn meaning(&self) -> RecordMeaning {
        let code = self.error_code.as_deref();
        RecordMeaning::of(self.rejected, code, self.cause, self.opted_out)
    }
}

/// What a record says about a request in doubt. Lookups, listings and exports all use this rule. If a request has several
/// records, the greatest meaning counts.
///
/// A rejected record with the id of an accepted request is only that request's receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RecordMeaning {
    /// Nothing was sent, and another request may succeed. The record may belong to an earlier request, so doubt remains.
    Retryable,
    /// Nothing was sent, for a reason that is permanent or unknown. Only an operator may resend the message.
    Failed,
    /// Nothing was sent, because of an opt-out or a filter, which no resend may bypass.
    Blocked,
    /// The provider accepted the message, whether or not it was then delivered.
    Sent,
}

impl RecordMeaning {
    /// The meaning of these fields of a [`LogRecord`]. A rejection that gives no reason forbids nothing.
    #[must_use]
    pub const fn of(
        rejected: bool,
        error_code: Option<&str>,
        cause: Option<FailureCause>,
        opted_out: bool,
    ) -> Self {
        match (cause, error_code) {
            _ if !rejected => Self::Sent,
            _ if opted_out => Self::Blocked,
            (Some(FailureCause::Refused), _) => Self::Blocked,
            (Some(FailureCause::Route | FailureCause::Unclear), _) | (None, None) => {
                Self::Retryable
            }
            (Some(FailureCause::Recipient), _) | (None, Some(_)) => Self::Failed,
        }
    }

    /// Whether it ends a message in doubt as `unconfirmed`, under either policy.
    #[must_use]
    pub const fn forbids_resend(self) -> bool {
        matches!(self, Self::Failed | Self::Blocked)
    }
}

/// Merges the events of each accepted message into one record with the highest status. The result is sorted by id.
#[must_use]
pub fn merge_events(mut records: Vec<LogRecord>) -> Vec<LogRecord> {
    records.sort_by_key(|it| (it.id(), it.rejected, Reverse((it.delivery, it.at))));
    records.dedup_by(|event, message| {
        let is_same = event.id() == message.id() && !message.rejected;
        if is_same && event.opted_out && !message.opted_out {
            (message.opted_out, message.at) = (true, event.at);
        }
        is_same || event == message
    });
    records
}

/// An amount of money.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cost {
    /// Millionths of the currency unit. Positive for a charge.
    pub micros: i64,
    /// The ISO 4217 code, in upper case.
    pub currency: String,
}

impl Cost {
    /// The ISO 4217 code for "no currency".
    pub const UNKNOWN_CURRENCY: &str = "XXX";

    /// Parses a decimal amount. Its sign is ignored, because some providers report a charge as negative. `None` for an
    /// invalid currency, or an amount that is not a number below a million.
    #[must_use]
    pub fn parse(amount: &str, currency: &str) -> Option<Self> {
        let (amount, currency) = (amount.trim().parse::<f64>().ok()?.abs(), currency.trim());
        let is_currency = currency.len() == 3 && currency.bytes().all(|c| c.is_ascii_alphabetic());
        (is_currency && amount < 1e6).then(|| Self {
            micros: (amount * 1e6).round() as i64,
            currency: currency.to_ascii_uppercase(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejected_record_is_judged_by_its_code() {
        use FailureCause::{Recipient, Refused, Route, Unclear};
        use RecordMeaning::{Blocked, Failed, Retryable, Sent};

        for (code, cause, opted_out, expected) in [
            (None, None, false, Retryable),
            (Some("63038"), Some(Route), false, Retryable),
            (Some("30008"), Some(Unclear), false, Retryable),
            (Some("21211"), Some(Recipient), false, Failed),
            (Some("99999"), None, false, Failed),
            (Some("30450"), Some(Refused), false, Blocked),
            (None, None, true, Blocked),
        ] {
            let meaning = |rejected| RecordMeaning::of(rejected, code, cause, opted_out);
            assert_eq!(meaning(true), expected, "{code:?}");
            assert_eq!(meaning(false), Sent, "{code:?}");
        }
    }

    #[test]
    fn events_merge_into_the_highest_status_and_keep_the_time_of_an_opt_out() {
        let event = |delivery, second, opted_out| LogRecord {
            delivery: Some(delivery),
            at: DateTime::from_timestamp(second, 0).expect("valid"),
            opted_out,
            ..LogRecord::accepted("a")
        };
        let events = vec![
            LogRecord {
                rejected: true,
                ..event(Delivery::Undelivered, 1, false)
            },
            event(Delivery::Accepted, 2, false),
            event(Delivery::Forwarded, 3, false),
            event(Delivery::Accepted, 4, true),
        ];
        assert_eq!(merge_events(events), [event(Delivery::Forwarded, 4, true)]);
    }

    #[test]
    fn an_amount_is_parsed_exactly_or_not_at_all() {
        let micros = |amount| Cost::parse(amount, "usd").map(|cost| cost.micros);
        assert_eq!(micros("-0.00790"), Some(7900));
        assert_eq!(micros("1.005"), Some(1_005_000));
        assert_eq!(micros("5e-5"), Some(50));
        for invalid in ["", "0,05", "NaN", "inf", "1e9"] {
            assert_eq!(micros(invalid), None, "{invalid}");
        }
        assert_eq!(Cost::parse("1", "UNKNOWN"), None);
    }
}
