//! Stored sentences that are read back as data, by this or an earlier release. **Never reword them.**
//!
//! Readers in Rust are here too. Those in SQL are named, and `tests/it/ledger/stored_text.rs` runs the erasure on each
//! line. New features store a code instead.

use uuid::Uuid;

use crate::domain::evidence::receipt::{Receipt, ReceiptEffect};
use crate::domain::phase::Phase;
use crate::domain::send::error_code::clean;

/// The detail of a provider that a run of refusals made unavailable.
pub const RUN_DETAIL: &str = "repeated refusals";

/// The detail of a provider that accepted messages but refused the account in receipts.
pub const RECEIPT_DETAIL: &str = "told in receipts";

/// The detail of a provider that was available when an operator paused it.
pub const PAUSED_DETAIL: &str = "paused";

/// Replaces history details: providers echo recipients and content, and operators write names into reasons. The search
/// by delivery status matches it.
pub const ERASED_DETAIL: &str = "erased";

/// The only record of a resend after "not found". Reconciliation searches the history for it.
pub const RESENT_ON_ABSENCE: &str = "proved not sent, sent again";

/// Written with a pin. `Ledger::unpin_resends` reads it as a refusal.
pub const PINNED: &str = "refused, so no other provider may resend it";

/// Starts an operator's history line that is no decision. SQL writes it, and `resend.latest_only` skips it.
pub const CONTENT_SHOWN: &str = "content shown to ";

/// Why `send_window` delays a notification.
pub const WINDOW_CLOSED: &str = "`send_window` is closed";

/// Whether a row's `last_text` says [`WINDOW_CLOSED`].
#[must_use]
pub fn is_window_closed(text: &str) -> bool {
    text.contains(WINDOW_CLOSED)
}

/// Why `same_text_within` suppresses a repeat of the notification with this key.
#[must_use]
pub fn same_text(key: &str, is_in_doubt: bool) -> String {
    let was = if is_in_doubt { "may have been" } else { "was" };
    format!("the recipient {was} sent the same text under the key {key:?} (`same_text_within`)")
}

/// Whether a row's `last_text` is from [`same_text`].
#[must_use]
pub fn is_same_text(text: &str) -> bool {
    text.contains(" sent the same text")
}

/// Appends a provider's message, if any. The SQL function `without_provider_text` erases what follows the first colon.
#[must_use]
pub fn with_provider_text(description: &str, text: &str) -> String {
    if text.is_empty() {
        description.to_owned()
    } else {
        format!("{description}: {text}")
    }
}

/// The line of a lookup that found nothing. `without_provider_text` keeps it whole, with any [`RESENT_ON_ABSENCE`].
#[must_use]
pub fn empty_lookup(provider: &str, send_key: Uuid, circumstances: &str) -> String {
    format!("asked {provider} for {send_key}: 0 messages, {circumstances}")
}

/// A provider's response, as [`response_code`] and [`response_status`] read it.
#[must_use]
pub fn response(protocol: &str, status: u16, message: &str) -> String {
    with_provider_text(&format!("{protocol} {status}"), message)
}

/// The code in a response's text, such as `HTTP 400: 21606 Invalid sender`, or else its status, such as `http_400`. For
/// a refusal that was first attributed to the account, and so has only its text.
#[must_use]
pub fn response_code(text: &str) -> Option<String> {
    let mut words = text.split([' ', ':']).filter(|word| !word.is_empty());
    let (protocol, status) = (words.next()?, words.next()?.parse::<u16>().ok()?);
    let is_numeric = |word: &&str| word.split('.').all(|part| part.parse::<u32>().is_ok());
    let code = words.next().filter(is_numeric).and_then(clean);
    code.or_else(|| clean(&format!("{}_{status}", protocol.to_lowercase())))
}

/// The status with which a response's text begins, such as `HTTP 401` or `SMTP 535`.
#[must_use]
pub fn response_status(text: &str) -> Option<&str> {
    let status = text.split(':').next()?;
    let (protocol, code) = status.split_once(' ')?;
    (matches!(protocol, "HTTP" | "SMTP") && code.parse::<u16>().is_ok()).then_some(status)
}

/// A receipt and its effect. `other` is the row's provider id if the receipt has a different one.
///
/// `without_provider_text` erases it from the parenthesis on. The filters by error and delivery status, the search for
/// complaints in migration 0068, and the deduplication of receipts match its status and text.
#[must_use]
pub fn receipt(
    provider: &str,
    receipt: &Receipt,
    phase: Phase,
    effect: ReceiptEffect,
    other: Option<&str>,
) -> String {
    let mut text = format!("{provider} reports: {}", receipt.delivery);
    if !receipt.text.is_empty() {
        text += &format!(" ({})", receipt.text);
    }
    if receipt.opted_out {
        text += ", and the recipient has opted out";
    }
    if let Some(known) = other {
        let id = receipt.provider_id.as_deref().unwrap_or_default();
        text += &format!(". The provider has it under two ids, {id} and {known}: sent twice");
    }
    text += match effect {
        ReceiptEffect::None => "",
        ReceiptEffect::Settles => ". So it was sent",
        ReceiptEffect::Corrects => ". So it was sent, although it was recorded as not sent",
        ReceiptEffect::Contradicts => {
            return text + &format!(". So it was sent, although it is recorded as {phase}");
        }
    };
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_are_as_released() {
        assert_eq!(
            [
                RUN_DETAIL,
                RECEIPT_DETAIL,
                PAUSED_DETAIL,
                ERASED_DETAIL,
                RESENT_ON_ABSENCE
            ],
            [
                "repeated refusals",
                "told in receipts",
                "paused",
                "erased",
                "proved not sent, sent again"
            ]
        );
    }

    #[test]
    fn readers_accept_what_this_and_earlier_releases_write() {
        let released =
            "the recipient was sent the same text under the key \"k\" (`same_text_within`)";
        assert_eq!(same_text("k", false), released);
        assert!(is_same_text(released) && is_same_text(&same_text("k", true)));
        assert!(is_window_closed("`send_window` is closed"));
        assert!(!is_window_closed(released) && !is_same_text(WINDOW_CLOSED));
        let refusal = response("SMTP", 535, "5.7.8 Denied");
        assert_eq!(response_status(&refusal), Some("SMTP 535"));
        assert_eq!(response_code(&refusal).as_deref(), Some("5.7.8"));
    }

    #[test]
    fn a_response_text_yields_its_numeric_code_or_its_status() {
        for (text, code) in [
            ("HTTP 400: 21606 Invalid sender", Some("21606")),
            ("SMTP 550: 5.7.1 Denied", Some("5.7.1")),
            ("HTTP 401: bad key 17", Some("http_401")),
            ("HTTP 403: 491711110009 is barred", Some("http_403")),
            ("HTTP 403", Some("http_403")),
            ("no token", None),
        ] {
            assert_eq!(response_code(text).as_deref(), code, "{text}");
        }
    }
}
