//! Validates the custom email headers of a message, and builds `List-Unsubscribe`.

use std::collections::BTreeMap;

use url::Url;

use crate::recipient::mailbox::breaks_header;

/// Several times what GitLab sends. Providers may accept fewer.
const MAX_HEADERS: usize = 100;

/// More headers make the content extended.
const MAX_PLAIN_HEADERS: usize = 12;

/// Enough for the `References` of a thread with 200 messages.
const MAX_VALUE_BYTES: usize = 16 << 10;

/// Name and value together, in characters. An email line has at most 998 (RFC 5322), which is also Amazon SES's limit.
pub const MAX_LINE: usize = 996;

/// The longest name, in characters.
const MAX_NAME: usize = 76;

/// The unsubscribe link (RFC 2369).
pub const UNSUBSCRIBE: &str = "List-Unsubscribe";
/// Its one-click marker (RFC 8058).
pub const ONE_CLICK: (&str, &str) = ("List-Unsubscribe-Post", "List-Unsubscribe=One-Click");

/// Headers that come from other fields or from mail servers. A duplicate could add unintended recipients. Brevo reads
/// its idempotency key from the last two.
const RESERVED: &[&str] = &[
    "bcc",
    "cc",
    "date",
    "dkim-signature",
    "from",
    "message-id",
    "mime-version",
    "received",
    "reply-to",
    "return-path",
    "sender",
    "subject",
    "to",
    "idempotency-key",
    "idempotencykey",
];
const RESERVED_PREFIXES: &[&str] = &["arc-", "content-", "resent-"];

/// Validates a message's headers and adds those for its unsubscribe link. Empty values are ignored.
///
/// # Errors
/// The problem, without the offending value.
pub fn read(
    input: BTreeMap<String, String>,
    unsubscribe: Option<&str>,
) -> Result<BTreeMap<String, String>, &'static str> {
    let mut headers: BTreeMap<String, String> = BTreeMap::new();
    for (name, value) in input {
        let value = value.trim_matches(' ');
        if value.is_empty() {
            continue;
        }
        let lower = name.to_ascii_lowercase();
        if !is_name(&name) {
            return Err("a header name is invalid: use letters, digits, hyphens and dots");
        }
        if RESERVED.contains(&&*lower)
            || RESERVED_PREFIXES
                .iter()
                .any(|begin| lower.starts_with(begin))
        {
            return Err("a header is reserved for nuncio or the mail server, such as To or Date");
        }
        if breaks_header(value) {
            return Err("a header contains a control character, a line break or an encoded word");
        }
        // ASCII is folded at spaces. Other text is encoded, and can then be folded anywhere.
        let is_too_long = |word: &str| word.is_ascii() && name.len() + word.len() > MAX_LINE;
        if value.len() > MAX_VALUE_BYTES || value.split(' ').any(is_too_long) {
            return Err("a header has more than 16 KiB, or a word that is too long for one line");
        }
        if find(&headers, &name).is_some() {
            return Err("a header is given twice");
        }
        headers.insert(name, value.to_owned());
        // Before the search for a repeated name becomes slow.
        check_count(&headers)?;
    }
    if let Some(link) = unsubscribe {
        if [UNSUBSCRIBE, ONE_CLICK.0]
            .iter()
            .any(|name| find(&headers, name).is_some())
        {
            return Err("\"unsubscribe\" and a List-Unsubscribe header are both given: remove one");
        }
        let link =
            self::link(link).ok_or("\"unsubscribe\" is not a link with https:// or mailto:")?;
        if link.starts_with("https:") {
            headers.insert(ONE_CLICK.0.into(), ONE_CLICK.1.into());
        }
        headers.insert(UNSUBSCRIBE.into(), format!("<{link}>"));
    }
    check_count(&headers).map(|()| headers)
}

fn check_count(headers: &BTreeMap<String, String>) -> Result<(), &'static str> {
    match headers.len() {
        0..=MAX_HEADERS => Ok(()),
        _ => Err("there are too many headers: at most 100, including those for \"unsubscribe\""),
    }
}

/// Whether only extended content may have these valid headers.
#[must_use]
pub fn need_extended(headers: &BTreeMap<String, String>) -> bool {
    let is_new = |(name, value): (&String, &String)| {
        name.contains('.') || !value.is_ascii() || name.len() + value.len() > MAX_LINE
    };
    headers.len() > MAX_PLAIN_HEADERS || headers.iter().any(is_new)
}

/// Removes a header that is not an extra one, and returns its value unless that is empty.
pub fn take(headers: &mut BTreeMap<String, String>, name: &str) -> Option<String> {
    let given = headers
        .keys()
        .find(|it| it.eq_ignore_ascii_case(name))?
        .clone();
    let value = headers.remove(&given)?;
    Some(value.trim_matches(' ').to_owned()).filter(|value| !value.is_empty())
}

/// A valid Message-ID with its angle brackets, which may be missing in `text`.
#[must_use]
pub fn message_id(text: &str) -> Option<String> {
    let inside = text.strip_circumfix('<', '>');
    let id = inside.unwrap_or(text);
    let is_allowed = |c: char| c.is_ascii_graphic() && !matches!(c, '<' | '>');
    let is_one_line = (1..=MAX_LINE - "Message-ID<>".len()).contains(&id.len());
    (is_one_line && id.chars().all(is_allowed) && !breaks_header(id)).then(|| format!("<{id}>"))
}

/// A header's value. Names are case-insensitive.
#[must_use]
pub fn find<'l>(headers: &'l BTreeMap<String, String>, name: &str) -> Option<&'l str> {
    let mut headers = headers.iter();
    let (_, value) = headers.find(|(input, _)| input.eq_ignore_ascii_case(name))?;
    Some(value)
}

/// Whether a header lets the recipient unsubscribe, so that no request may omit it.
#[must_use]
pub fn is_for_unsubscribing(name: &str) -> bool {
    name.eq_ignore_ascii_case(UNSUBSCRIBE) || name.eq_ignore_ascii_case(ONE_CLICK.0)
}

pub fn is_name(name: &str) -> bool {
    let mut bytes = name.bytes();
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=MAX_NAME).contains(&name.len()) && bytes.all(is_name_byte)
}

/// Accepts https, which one-click requires, and mailto. The link must not close its angle brackets.
fn link(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    let link = url.as_str();
    let is_whole = link.bytes().all(|byte| byte.is_ascii_graphic()) && !link.contains(['<', '>']);
    let is_within_limit = UNSUBSCRIBE.len() + link.len() + 2 <= MAX_LINE;
    (["https", "mailto"].contains(&url.scheme()) && is_whole && is_within_limit)
        .then(|| link.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(input: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pairs = input.iter();
        pairs
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn an_https_unsubscribe_link_is_marked_one_click() {
        let link = "https://example.com/u?t=a,b";
        let https = [
            ("List-Unsubscribe", "<https://example.com/u?t=a,b>"),
            ("List-Unsubscribe-Post", "List-Unsubscribe=One-Click"),
        ];
        assert_eq!(read(headers(&[]), Some(link)), Ok(headers(&https)));
        let mail = [(
            "List-Unsubscribe",
            "<mailto:stop@example.com?subject=a%20b>",
        )];
        let link = "mailto:stop@example.com?subject=a%20b";
        assert_eq!(read(headers(&[]), Some(link)), Ok(headers(&mail)));
        let too_long = format!("https://example.com/{}", "u".repeat(MAX_LINE));
        for invalid in [
            "example.com/u",
            "http://example.com/u",
            "javascript:x",
            "mailto:a>,<b",
            &too_long,
        ] {
            assert!(read(headers(&[]), Some(invalid)).is_err(), "{invalid}");
        }
        for name in ["list-unsubscribe", "List-Unsubscribe-Post"] {
            let both = read(headers(&[(name, "x")]), Some("https://example.com/u"));
            assert!(both.is_err(), "{name}");
        }
    }

    #[test]
    fn a_header_cannot_inject_a_recipient_or_another_header() {
        let good = [
            ("List-Id", "<news.example.com>"),
            ("X-Campaign", "spring 27"),
        ];
        assert_eq!(read(headers(&good), None), Ok(headers(&good)));
        assert_eq!(
            read(headers(&[("X-Unset", ""), ("To", " ")]), None),
            Ok(headers(&[]))
        );
        let long = "x".repeat(MAX_LINE);
        for (name, value) in [
            ("Bcc", "x@example.com"),
            ("TO", "x@example.com"),
            ("Resent-To", "x@example.com"),
            ("Content-Type", "text/html"),
            ("X", "a\r\nBcc: x@example.com"),
            ("X", "a\nb"),
            ("X", "ü\u{85}Bcc: x@example.com"),
            ("Sender", "x@example.com"),
            ("X", &"ü ".repeat(MAX_VALUE_BYTES)),
            ("X", "=?utf-8?b?DQpCY2M6IHhAZXhhbXBsZS5jb20=?="),
            ("X: y\r\nBcc", "x@example.com"),
            ("X Y", "z"),
            ("", "z"),
            ("X", &long),
        ] {
            assert!(
                read(headers(&[(name, value)]), None).is_err(),
                "{name}: {value}"
            );
        }
        assert!(read(headers(&[("X-A", "1"), ("x-a", "2")]), None).is_err());
        let many = (0..=MAX_HEADERS).map(|number| (format!("X-{number}"), "x".to_owned()));
        assert!(read(many.collect(), None).is_err());
    }

    #[test]
    fn no_accepted_name_value_or_message_id_can_inject_a_header() {
        let pieces = [
            "a",
            "é",
            ".",
            ":",
            " ",
            "<",
            ">",
            "\r",
            "\n",
            "\0",
            "\t",
            "\u{85}",
            "\u{2028}",
            "=?utf-8?q?=0A?=",
        ];
        let mut random = fastrand::Rng::with_seed(37);
        let mut accepted = [0, 0, 0];
        for _ in 0..20_000 {
            let text: String = (0..random.u8(1..5))
                .map(|_| pieces[random.usize(..pieces.len())])
                .collect();
            if read(headers(&[(&text, "v")]), None).is_ok() {
                accepted[0] += 1;
                assert!(text.chars().all(|c| "a.".contains(c)), "{text:?}");
            }
            if read(headers(&[("X", &text)]), None).is_ok() {
                accepted[1] += 1;
                assert!(text.chars().all(|c| "aé.: <>".contains(c)), "{text:?}");
            }
            if let Some(id) = message_id(&text) {
                accepted[2] += 1;
                let inside = &id[1..id.len() - 1];
                assert!(inside.chars().all(|c| "a.:".contains(c)), "{text:?}");
            }
        }
        assert!(accepted.iter().all(|count| *count > 100), "{accepted:?}");
    }
}
