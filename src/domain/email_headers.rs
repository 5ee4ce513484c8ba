//! Validates the custom email headers of a message, and builds `List-Unsubscribe`.

use std::collections::BTreeMap;

use url::Url;

use super::mailbox::breaks_header;

/// Amazon SES accepts 15, and nuncio adds one itself.
const MAX_HEADERS: usize = 12;

/// Name and value together, in characters. An email line has at most 998 (RFC 5322), which is also Amazon SES's limit.
const MAX_LINE: usize = 996;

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
            return Err("a header name is invalid: use letters, digits and hyphens");
        }
        if RESERVED.contains(&&*lower)
            || RESERVED_PREFIXES
                .iter()
                .any(|begin| lower.starts_with(begin))
        {
            return Err("a header is reserved for nuncio or the mail server, such as To or Date");
        }
        if !value.bytes().all(|byte| (b' '..=b'~').contains(&byte)) || breaks_header(value) {
            return Err("a header contains a line break, a non-ASCII character or an encoded word");
        }
        if name.len() + value.len() > MAX_LINE {
            return Err("a header is too long for one line");
        }
        if find(&headers, &name).is_some() {
            return Err("a header is given twice");
        }
        headers.insert(name, value.to_owned());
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
    match headers.len() {
        0..=MAX_HEADERS => Ok(headers),
        _ => Err("there are too many headers: at most 12, including those for \"unsubscribe\""),
    }
}

/// A header's value. Names are case-insensitive.
#[must_use]
pub fn find<'l>(headers: &'l BTreeMap<String, String>, name: &str) -> Option<&'l str> {
    let mut headers = headers.iter();
    let (_, value) = headers.find(|(input, _)| input.eq_ignore_ascii_case(name))?;
    Some(value)
}

fn is_name(name: &str) -> bool {
    let mut bytes = name.bytes();
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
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
            ("X", "ü"),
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
}
