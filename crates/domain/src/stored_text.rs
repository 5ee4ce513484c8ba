//! Fixed values in text columns, and the framing of a provider's text, by which erasure and searches find it.
//!
//! Existing ledgers have both, so changing one needs a migration. Any other sentence is only for people: a fact that
//! nuncio acts on gets a column, or a [`HistoryCode`](crate::history::HistoryCode).

use uuid::Uuid;

use crate::evidence::receipt::{Receipt, ReceiptEffect};
use crate::phase::Phase;
use crate::send::error_code::clean;

/// The detail of a provider that a run of refusals made unavailable.
pub const RUN_DETAIL: &str = "repeated refusals";

/// The detail of a provider that accepted messages but refused the account in receipts.
pub const RECEIPT_DETAIL: &str = "told in receipts";

/// Replaces history details: providers echo recipients and content, and operators write names into reasons.
pub const ERASED_DETAIL: &str = "erased";

/// Starts the identity of an exported record that has only its line number. Erasure keeps it.
pub const LINE_IDENTITY: &str = "line ";

/// The log scope of a provider whose lookups prove no absence, and one that cannot be known. Processes compare theirs.
pub const NO_SCOPE: &str = "no reference";
pub const UNKNOWN_SCOPE: &str = "unknown";

/// The event of the history line that records a cancel. The claims and the gate read it in SQL.
pub const CANCEL_EVENT: &str = "cancel";

/// The event of the history line that counts a repeat as a possible duplicate. `replaced_texts()` reads it in SQL.
pub const REPLACE_EVENT: &str = "replace";

/// Appends a provider's message, if any. The SQL function `without_provider_text` erases what follows the first colon.
#[must_use]
pub fn with_provider_text(description: &str, text: &str) -> String {
    if text.is_empty() {
        description.to_owned()
    } else {
        format!("{description}: {text}")
    }
}

/// The line of a lookup that found nothing. `without_provider_text` keeps it whole.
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

/// A Postgres regular expression that finds a [clean] code as a whole word in a provider's message.
#[must_use]
pub fn code_pattern(code: &str) -> String {
    let code = code.replace('.', r"\.");
    format!(r"(^|[^[:alnum:]_.]){code}(?![[:alnum:]_]|\.[[:alnum:]])")
}

/// The status with which a response's text begins, such as `HTTP 401` or `SMTP 535`.
#[must_use]
pub fn response_status(text: &str) -> Option<&str> {
    let status = text.split(':').next()?;
    let (protocol, code) = status.split_once(' ')?;
    (matches!(protocol, "HTTP" | "SMTP") && code.parse::<u16>().is_ok()).then_some(status)
}

/// Precedes the status in a [`receipt`]. The filter by error searches what follows.
pub const REPORTS: &str = " reports: ";

/// A provider's text as a [`receipt`] quotes it, which is how a repeated receipt is recognized.
#[must_use]
pub fn receipt_quote(text: &str) -> String {
    if text.is_empty() {
        String::new()
    } else {
        format!(" ({text})")
    }
}

/// A receipt and its effect. `other` is the row's provider id if the receipt has a different one.
///
/// `without_provider_text` erases it from the parenthesis on.
#[must_use]
pub fn receipt(
    provider: &str,
    receipt: &Receipt,
    phase: Phase,
    effect: ReceiptEffect,
    other: Option<&str>,
) -> String {
    let quote = receipt_quote(&receipt.text);
    let mut text = format!("{provider}{REPORTS}{}{quote}", receipt.delivery);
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
    fn a_written_response_yields_its_status_and_code() {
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
