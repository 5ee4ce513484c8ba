//! Stored sentences that are read back as data. Existing ledgers have them, so **never reword them.**
//!
//! Their readers are here too: functions for Rust, and patterns that queries take as parameters. Only the functions of
//! released migrations have their own. `tests/it/release/stored_text.rs` holds all of them. New facts get a code instead.

use uuid::Uuid;

use crate::evidence::receipt::{Delivery, Receipt, ReceiptEffect};
use crate::phase::Phase;
use crate::send::error_code::clean;

/// The detail of a provider that a run of refusals made unavailable.
pub const RUN_DETAIL: &str = "repeated refusals";

/// The detail of a provider that accepted messages but refused the account in receipts.
pub const RECEIPT_DETAIL: &str = "told in receipts";

/// Replaces history details: providers echo recipients and content, and operators write names into reasons.
pub const ERASED_DETAIL: &str = "erased";

/// In a key conflict's detail, precedes the id and the hashes, which events omit.
pub const CONFLICT_HASHES: &str = ". Id ";

/// A quarantined message's detail up to [`CONFLICT_HASHES`].
#[must_use]
pub fn without_conflict_hashes(detail: &str) -> &str {
    detail.split(CONFLICT_HASHES).next().unwrap_or(detail)
}

/// The only record of a resend after "not found". Reconciliation searches the history for it.
pub const RESENT_ON_ABSENCE: &str = "proved not sent, sent again";

/// Whether a history line says [`RESENT_ON_ABSENCE`].
#[must_use]
pub fn is_resent_on_absence(line: &str) -> bool {
    line.contains(RESENT_ON_ABSENCE)
}

/// Finds the lines of an operator's resends, which follow. No delivery resend comes after one.
pub const OPERATOR_RESEND_PATTERN: &str = "^(sent again|resent) ";
pub const RESENT_FAILED: &str = "resent under a new send key after it had failed";
pub const RESENT_SUPPRESSED: &str = "resent under a new send key after it had been suppressed";
pub const RESENT_IN_DOUBT: &str = "sent again while in doubt: a possible duplicate";
pub const RESENT_IN_DOUBT_NEW_KEY: &str =
    "sent again while in doubt, under a new send key: a possible duplicate";
pub const RESENT_UNDELIVERED: &str = "sent again under a new send key, since it was not delivered";

/// The lines of refusals.
pub const REFUSED: &str = "refused";
pub const REFUSED_OPTED_OUT: &str = "refused, the recipient opted out";
pub const PINNED: &str = "refused, so no other provider may resend it";

/// Starts an operator's history line that is no decision.
pub const CONTENT_SHOWN: &str = "content shown to ";

/// Ends every line of a bulk decision. It is all that marks those which the first releases wrote.
#[must_use]
pub fn decision_tag(reason: &str, id: i64) -> String {
    format!("{reason} (decision {id})")
}

/// [`decision_tag`] for Postgres's `format`, and a pattern that finds its id.
pub const DECISION_TAG_FORMAT: &str = "%s (decision %s)";
pub const DECISION_ID_PATTERN: &str = r"([0-9]+)\)$";

/// Starts the identity of an exported record that has only its line number. Erasure keeps it.
pub const LINE_IDENTITY: &str = "line ";

/// The log scope of a provider whose lookups prove no absence, and one that cannot be known. Processes compare theirs.
pub const NO_SCOPE: &str = "no reference";
pub const UNKNOWN_SCOPE: &str = "unknown";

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

/// The event of the history line that records a cancel. The claims and the gate read it in SQL.
pub const CANCEL_EVENT: &str = "cancel";

/// The event of the history line that counts a repeat as a possible duplicate. `replaced_texts()` reads it in SQL.
pub const REPLACE_EVENT: &str = "replace";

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

/// Begins a worker's line about a request whose outcome is unknown, which therefore explains no refusal in a log.
pub const IN_DOUBT: &str = "in doubt, ";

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

/// `like` patterns for every [`receipt`] that may have one of these statuses.
#[must_use]
pub fn receipt_patterns(statuses: &[Delivery]) -> Vec<String> {
    let patterns = statuses.iter().map(|status| format!("%{status}%"));
    patterns.chain([ERASED_DETAIL.into()]).collect()
}

/// A receipt and its effect. `other` is the row's provider id if the receipt has a different one.
///
/// `without_provider_text` erases it from the parenthesis on. Migration 0068 searches it for complaints.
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
    fn readers_accept_what_this_and_earlier_releases_write() {
        let released = &same_text("k", false);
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
