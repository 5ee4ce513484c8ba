//! One record of a provider's log.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::receipt::{Delivery, FailureCause};

/// What a provider's log says about one outbound message. A log of events has several records with the same
/// `provider_id`, possibly on different pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// See [`crate::domain::send::error_code`].
    pub error_code: Option<String>,
    pub cause: Option<FailureCause>,
    /// The recipient has opted out.
    pub opted_out: bool,
    /// The provider rejected the message, either in its response or after accepting it, and the log does not say
    /// which. Such a record proves nothing: it only applies to a row that is already sent under its `provider_id`.
    pub rejected: bool,
    /// The number of SMS segments.
    pub segments: Option<u32>,
    /// The price of the whole message. Providers add it late, or never.
    pub cost: Option<Cost>,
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
