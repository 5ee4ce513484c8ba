//! Formats times, numbers and untrusted strings for display, without control characters.

use std::fmt::Display;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::rich_text::RichText;
use crate::terminal::{printable, shell_quote};
pub use nuncio_domain::duration::{approximate as duration, latency, span};
use nuncio_domain::sanitize::{redact, sanitize};

/// Longer texts, such as a provider's error page, are truncated.
const MAX_TEXT_CHARS: usize = 1000;

/// Longer keys and names are truncated.
const MAX_KEY_CHARS: usize = 80;

/// Untrusted text, sanitized to one line, with the recipient redacted.
pub fn text(text: &str, recipient: &str) -> String {
    sanitize(&*redact(text, recipient), MAX_TEXT_CHARS)
}

/// An untrusted name or id, sanitized.
pub fn name(name: &str) -> String {
    sanitize(name, MAX_KEY_CHARS)
}

/// A producer's key: unchanged if it is safe to print, otherwise quoted and escaped, because whitespace and
/// control characters are significant in a key.
pub fn key(key: &str) -> String {
    let short: String = key.chars().take(MAX_KEY_CHARS).collect();
    let more = if short.len() < key.len() { "…" } else { "" };
    if sanitize(&short, MAX_KEY_CHARS) == short {
        format!("{short}{more}")
    } else {
        format!("{short:?}{more}")
    }
}

/// A command-line argument that identifies a row and is safe to paste: the shell-quoted key, or the id if the key is
/// long, has invisible characters, or looks like a flag or an id.
pub fn handle(key: &str, id: Uuid) -> String {
    let usable = key.chars().count() <= MAX_KEY_CHARS
        && key.chars().all(|c| printable(c) == c)
        && !key.starts_with('-')
        && Uuid::try_parse(key).is_err();
    match usable {
        true => shell_quote(key),
        false => id.to_string(),
    }
}

/// Masks a recipient so that only someone who already knows it can recognise it.
pub fn mask(recipient: &str) -> String {
    if let Some((local, domain)) = recipient.rsplit_once('@') {
        let first: String = local.chars().take(1).collect();
        let first = if first == local { "" } else { &*first };
        return sanitize(format!("{first}***@{domain}"), MAX_TEXT_CHARS);
    }
    let digits: Vec<char> = recipient.chars().collect();
    let (head, tail) = match digits.len() {
        10.. => (5, 2),
        5..10 => (2, 1),
        _ => (0, 0),
    };
    let masked = (digits.iter().enumerate()).map(|(i, &digit)| {
        let shown = i < head || i >= digits.len() - tail;
        if shown { digit } else { '*' }
    });
    sanitize(masked.collect::<String>(), MAX_TEXT_CHARS)
}

/// A time in UTC, with its date unless it is today's.
pub fn time(at: DateTime<Utc>, now: DateTime<Utc>) -> String {
    if at.date_naive() == now.date_naive() {
        at.format("%H:%M:%S").to_string()
    } else {
        at.format("%Y-%m-%d %H:%M:%S").to_string()
    }
}

/// [`RichText::since`] as a string.
pub fn since(at: DateTime<Utc>, now: DateTime<Utc>) -> String {
    RichText::since(at, now).to_string()
}

/// [`RichText::ago`] as a string.
pub fn ago(at: DateTime<Utc>, now: DateTime<Utc>) -> String {
    RichText::ago(at, now).to_string()
}

/// A number with thousands separators: `1234567.5` as `1,234,567.5`.
pub fn number(number: impl Display) -> String {
    let mut text = number.to_string();
    let sign = usize::from(text.starts_with('-'));
    let end = text.find('.').unwrap_or(text.len());
    for index in (sign + 1..=end).rev().step_by(3).skip(1) {
        text.insert(index, ',');
    }
    text
}

/// Describes a stored `settled_by` code.
pub fn proof(settled_by: &str) -> &'static str {
    match settled_by {
        "answer" => "the provider's response to the request",
        "replay" => "the provider's response to the same request, repeated under the same key",
        "look_up" => "a record under our reference in the provider's log",
        "inferred" => "the only record in the provider's log that matches recipient and time",
        "receipt" => "the provider's delivery receipt",
        "person" => "an operator's decision; see the history",
        _ => "a kind of proof that this version does not know",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_shows_neither_the_number_nor_the_mailbox() {
        let table = [
            ("+49171234567", "+4917*****67"),
            ("+15550001234", "+1555*****34"),
            ("+4915112345678", "+4915*******78"),
            ("+12345", "+1***5"),
            ("112", "***"),
            ("", ""),
            ("anna@example.org", "a***@example.org"),
            ("a@example.org", "***@example.org"),
            ("\"a@b\"@example.org", "\"***@example.org"),
            ("\u{1b}[2J@example.org", "\u{FFFD}***@example.org"),
        ];
        for (recipient, masked) in table {
            assert_eq!(mask(recipient), masked);
        }
    }

    #[test]
    fn a_key_is_shown_with_control_characters_escaped_and_whitespace_intact() {
        assert_eq!(key("order/42:shipped"), "order/42:shipped");
        assert_eq!(key("clé-☃"), "clé-☃");
        assert_eq!(key(" a "), "\" a \"");
        assert_eq!(key("a\r\nX: \u{1b}[2J"), "\"a\\r\\nX: \\u{1b}[2J\"");
        assert_eq!(key("a\u{202e}b"), "\"a\\u{202e}b\"");
        assert_eq!(key(&"x".repeat(1024)), format!("{}…", "x".repeat(80)));
    }
}
