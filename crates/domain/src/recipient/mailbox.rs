//! Parses and canonicalizes email addresses, with or without a display name.

use email_address::{EmailAddress, Options};
use idna::uts46::{AsciiDenyList, DnsLength, Hyphens, Uts46};

use crate::gate::consent::normalize_sender;
use crate::message::notification::Kind;
use crate::sanitize::is_invisible;

/// A display name with one of these must be in quotes.
const SPECIALS: [char; 12] = ['(', ')', '<', '>', '[', ']', ':', ';', '@', '\\', ',', '"'];

const MAX_DOMAIN_BYTES: usize = 254;

const NO_ADDRESS: &str = "is not a single email address, such as ann@example.org";
const NOT_ASCII: &str =
    "has non-ASCII letters before the @, which the provider does not support (smtputf8)";
const TWO: &str =
    "is not a single email address but several: give one only, such as ann@example.org";
const COLUMNS: &str =
    "contains \"|\", as between columns: give the address only, such as ann@example.org";
const LINK: &str =
    "has the rest of a link after it: give the address only, without \"?\" and what follows";
const NO_NAME: &str = "has several addresses, or a display name with @, <, >, a backslash or an unclosed parenthesis, which must be in quotes";

/// The canonical form of a bare address. The domain is lower-cased and converted to A-labels. The local part is
/// unchanged, since only its own server can interpret it.
///
/// # Errors
/// The problem, phrased to follow the field name and without the value. A non-ASCII local part requires `smtputf8`.
pub fn address(text: &str, smtputf8: bool) -> Result<String, &'static str> {
    let (local, domain) = text.rsplit_once('@').ok_or(NO_ADDRESS)?;
    let local = without_needless_quotes(local);
    let is_quoted = local.starts_with('"');
    // These would become part of the address, and so change the recipient.
    if local.contains('@') && !is_quoted {
        return Err(TWO);
    }
    if domain.contains('|') || (local.contains('|') && !is_quoted) {
        return Err(COLUMNS);
    }
    if domain.contains('?') {
        return Err(LINK);
    }
    if !local.is_ascii() && !smtputf8 {
        return Err(NOT_ASCII);
    }
    let is_no_letter = |c: char| !c.is_ascii() && (c.is_whitespace() || is_invisible(c));
    if local.chars().any(|c| is_line_break(c) || is_no_letter(c)) {
        return Err(NO_ADDRESS);
    }
    let domain = to_ascii_domain(domain)?;
    // With a display name, one recipient would have many spellings.
    let bare = Options::default().without_display_text();
    match EmailAddress::parse_with_options(&format!("{local}@{}", strict_domain(&domain)), bare) {
        Ok(_) => Ok(format!("{local}@{domain}")),
        Err(_) => Err(NO_ADDRESS),
    }
}

/// A stand-in for validating a domain. Releases accept underscores and any literal of RFC 5322, which `email_address`
/// refuses.
fn strict_domain(domain: &str) -> String {
    let is_text = |byte: u8| byte.is_ascii_graphic() && !b"[\\]".contains(&byte);
    match domain.strip_circumfix('[', ']') {
        Some(text) if domain.len() <= MAX_DOMAIN_BYTES && text.bytes().all(is_text) => {
            "example.org".to_owned()
        }
        Some(_) | None => domain.replace('_', "-"),
    }
}

/// `"ann"@example.org` is the same mailbox as ann@example.org, also for the suppression list.
fn without_needless_quotes(local: &str) -> &str {
    let inside = local.strip_circumfix('"', '"');
    let is_atom = |part: &str| {
        let mut bytes = part.bytes();
        !part.is_empty() && bytes.all(|byte| byte.is_ascii_alphanumeric() || b"+-_".contains(&byte))
    };
    inside
        .filter(|inside| inside.split('.').all(is_atom))
        .unwrap_or(local)
}

fn to_ascii_domain(domain: &str) -> Result<String, &'static str> {
    let lower = domain.to_ascii_lowercase();
    if lower.is_ascii() && !lower.contains("xn--") {
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let is_right = lower.starts_with('[') || lower.bytes().all(is_name_byte);
        return is_right.then_some(lower).ok_or(NO_ADDRESS);
    }
    let ascii = Uts46::new().to_ascii(
        domain.as_bytes(),
        AsciiDenyList::STD3,
        Hyphens::Allow,
        DnsLength::Verify,
    );
    ascii.map(Into::into).map_err(|_| NO_ADDRESS)
}

/// The canonical form of a header value such as From: an address, or a name and an address in angle brackets. A second
/// address would be an unintended recipient. A name such as `Acme, Inc.` gets the quotes that it lacks.
///
/// # Errors
/// As [`address`].
pub fn mailbox(text: &str, smtputf8: bool) -> Result<String, &'static str> {
    let Some(before) = text.strip_suffix('>') else {
        return address(text, smtputf8);
    };
    let (name, bare) = before.rsplit_once('<').ok_or(NO_ADDRESS)?;
    let bare = address(bare, smtputf8)?;
    match name.trim() {
        "" => Ok(bare),
        name if is_name(name) => Ok(format!("{name} <{bare}>")),
        name if name.contains(['@', '<', '>', '\\']) => Err(NO_NAME),
        // The address would be inside a comment.
        name if name.matches('(').count() > name.matches(')').count() => Err(NO_NAME),
        name => Ok(join(Some(name), &bare)),
    }
}

/// A canonical mailbox in its parts: the name, without quotes and escapes, and the bare address.
#[must_use]
pub fn split(mailbox: &str) -> (Option<String>, &str) {
    let before = mailbox.strip_suffix('>');
    let Some((name, bare)) = before.and_then(|before| before.rsplit_once('<')) else {
        return (None, mailbox);
    };
    let name = name.trim();
    let quoted = name.strip_circumfix('"', '"');
    let Some(inside) = quoted else {
        return (Some(name.to_owned()), bare);
    };
    let mut chars = inside.chars();
    let mut plain = String::new();
    while let Some(c) = chars.next() {
        plain.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    (Some(plain), bare)
}

/// The inverse of [`split`]. The name is quoted if it has to be.
#[must_use]
pub fn join(name: Option<&str>, address: &str) -> String {
    match name.unwrap_or_default().trim() {
        "" => address.to_owned(),
        name if name.contains(SPECIALS) => {
            let escaped = name.replace('\\', r"\\").replace('"', "\\\"");
            format!("\"{escaped}\" <{address}>")
        }
        name => format!("{name} <{address}>"),
    }
}

/// The form in which senders are compared. Logs differ in case, display names, separators and the plus sign.
#[must_use]
pub fn sender_key(sender: &str) -> String {
    let address = split(sender.trim()).1.to_lowercase();
    match address.contains('@') {
        true => address,
        false => normalize_sender(&address),
    }
}

/// Whether the default replaces a message's `from` whose domain has no dot, such as cron's `root@web1`. No vendor sends
/// from such a domain. The default is an email address with a dot, which the sender of an SMS never is.
#[must_use]
pub fn gives_way(from: Option<&str>, default: Option<&str>) -> bool {
    let has_dot = |mailbox: Option<&str>| Some(mailbox?.rsplit_once('@')?.1.contains('.'));
    has_dot(from) == Some(false) && has_dot(default) == Some(true)
}

/// The sender of a request: the message's `from`, unless it has none or that [`gives_way`].
#[must_use]
pub fn effective_sender<'a>(from: Option<&'a str>, default: Option<&'a str>) -> Option<&'a str> {
    from.filter(|_| !gives_way(from, default)).or(default)
}

/// Whether a message is sent from another sender than the default. A display name does not make it one.
#[must_use]
pub fn overrides(from: Option<&str>, default: Option<&str>) -> bool {
    from.is_some() && effective_sender(from, default).map(sender_key) != default.map(sender_key)
}

/// Whether a list has this sender, however it is written.
#[must_use]
pub fn has_sender(senders: &[String], sender: &str) -> bool {
    let key = sender_key(sender);
    senders.iter().any(|it| sender_key(it) == key)
}

/// Whether a display name is a quoted string, or has no characters that are special in an address list.
fn is_name(name: &str) -> bool {
    let quoted = name.strip_circumfix('"', '"');
    let Some(inside) = quoted else {
        return !name.contains(SPECIALS);
    };
    let mut chars = inside.chars();
    while let Some(c) = chars.next() {
        // A quote ends it, and an escape needs something to escape.
        if c == '"' || (c == '\\' && chars.next().is_none()) {
            return false;
        }
    }
    true
}

/// Whether a text would break out of its header line, directly or through an encoded word (RFC 2047), which may decode
/// to line breaks.
#[must_use]
pub fn breaks_header(text: &str) -> bool {
    text.chars().any(is_line_break) || has_encoded_word(text)
}

/// Changes a text only if it [`breaks_header`]: line breaks become spaces, and a space disarms encoded words.
#[must_use]
pub fn to_header_line(text: &str) -> String {
    if !breaks_header(text) {
        return text.to_owned();
    }
    let line = text.replace("\r\n", " ").replace(is_line_break, " ");
    match has_encoded_word(&line) {
        true => line.trim().replace("=?", "= ?"),
        false => line.trim().to_owned(),
    }
}

fn is_line_break(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')
}

/// Whether a text has an encoded word (RFC 2047).
pub fn has_encoded_word(text: &str) -> bool {
    text.match_indices("=?").any(|(at, begin)| {
        let mut parts = text[at + begin.len()..].splitn(4, '?');
        let charset = parts.next().unwrap_or_default();
        let encoding = parts.next().unwrap_or_default();
        let ended = parts.nth(1).is_some_and(|rest| rest.starts_with('='));
        let encoded = ["b", "q"]
            .into_iter()
            .any(|e| encoding.eq_ignore_ascii_case(e));
        !charset.is_empty() && encoded && ended
    })
}

/// The canonical form of a configured sender, without the invisible characters that come with one copied from a contact
/// or a web page. For email it becomes a header, so the rules for a message's `from` apply.
///
/// # Errors
/// The problem, phrased to follow the key.
pub fn sender(kind: Kind, from: &str, smtputf8: bool) -> Result<String, String> {
    let is_mark = |c: &char| is_invisible(*c) || *c == '\u{ad}';
    let visible: String = from.chars().filter(|c| !is_mark(c)).collect();
    match (kind, visible.trim()) {
        (_, "") => Err("has no visible character".into()),
        (Kind::Sms, from) => Ok(from.to_owned()),
        (Kind::Email, from) if breaks_header(from) => {
            Err("has a line break or an encoded word (=?...?=)".into())
        }
        (Kind::Email, from) => mailbox(from, smtputf8).map_err(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redundant_quotes_are_removed_from_the_local_part() {
        for (input, canonical) in [
            ("\"ann\"@example.org", "ann@example.org"),
            ("\"ann.b\"@example.org", "ann.b@example.org"),
            ("\"ann b\"@example.org", "\"ann b\"@example.org"),
            ("\".ann\"@example.org", "\".ann\"@example.org"),
        ] {
            assert_eq!(address(input, false).as_deref(), Ok(canonical), "{input}");
        }
    }

    #[test]
    fn only_an_email_sender_without_a_dot_gives_way_to_a_default_with_one() {
        let shop = Some("Shop <shop@example.com>");
        for (from, default, expected) in [
            ("root@web1", shop, true),
            ("\"J. Doe @ a.b\" <j.doe@localhost>", shop, true),
            ("root@web1.example.com", shop, false),
            ("root@web1", None, false),
            ("root@web1", Some("A.B <shop@localhost>"), false),
            ("Shop@Home", Some("Shop.com"), false),
        ] {
            let sender = if expected { default } else { Some(from) };
            assert_eq!(effective_sender(Some(from), default), sender, "{from}");
            assert_eq!(overrides(Some(from), default), !expected, "{from}");
        }
    }

    #[test]
    fn a_mailbox_is_split_into_name_and_address() {
        let table = [
            ("ann@example.org", None, "ann@example.org"),
            ("Ann <ann@example.org>", Some("Ann"), "ann@example.org"),
            (
                r#""Smith, \"Ann\"" <ann@example.org>"#,
                Some(r#"Smith, "Ann""#),
                "ann@example.org",
            ),
        ];
        for (mailbox, name, bare) in table {
            assert_eq!(split(mailbox), (name.map(str::to_owned), bare));
        }
    }

    #[test]
    fn the_domain_is_normalized_and_the_local_part_is_unchanged() {
        let table = [
            ("Ann.B@EXAMPLE.org", "Ann.B@example.org"),
            ("info@bücher.example", "info@xn--bcher-kva.example"),
            ("info@BÜCHER.example", "info@xn--bcher-kva.example"),
            ("info@bu\u{308}cher.example", "info@xn--bcher-kva.example"),
            ("info@XN--bcher-kva.example", "info@xn--bcher-kva.example"),
            ("xn--gr-zia@example.org", "xn--gr-zia@example.org"),
            ("a@ＥＸＡＭＰＬＥ.org", "a@example.org"),
            ("a@example。org", "a@example.org"),
            ("a@mail_1.example.org", "a@mail_1.example.org"),
            ("a@[X400:gateway]", "a@[x400:gateway]"),
            ("\"a b\"@example.org", "\"a b\"@example.org"),
            ("a@pаypal.example", "a@xn--pypal-4ve.example"),
        ];
        for (input, canonical) in table {
            assert_eq!(address(input, false), Ok(canonical.to_owned()));
        }
    }

    #[test]
    fn a_non_ascii_local_part_requires_smtputf8() {
        assert_eq!(address("jörg@example.org", false), Err(NOT_ASCII));
        assert_eq!(
            address("jörg@bücher.example", true),
            Ok("jörg@xn--bcher-kva.example".to_owned())
        );
        assert_eq!(address("jörg\u{2028}x@example.org", true), Err(NO_ADDRESS));
    }

    #[test]
    fn anything_but_a_single_address_is_refused() {
        for invalid in [
            "",
            "ann",
            "ann@",
            "@example.org",
            "a@b@c",
            "Ann <ann@example.org>",
            "<ann@example.org>",
            "ann@example.org, bob@example.org",
            " ann@example.org",
            "ann@example.org ",
            "a\r\nb@example.org",
            "\"a\r\nBcc: x\"@example.org",
            "ann@example.org\r\nBcc: x@example.org",
            "ann@b\u{fc}cher.example\u{2028}",
            "ann@xn--a.example",
            "ann@_mail.example.org",
            "ann@[a b]",
            "ann@[a]b]",
            "ann@b\u{fc}cher..example",
            &format!("ann@{}.example", "ü".repeat(64)),
        ] {
            assert!(address(invalid, true).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_display_name_cannot_inject_a_second_address() {
        let table = [
            (
                "Billing <billing@example.com>",
                "Billing <billing@example.com>",
            ),
            (
                "J. Dœ  <j@BÜCHER.example>",
                "J. Dœ <j@xn--bcher-kva.example>",
            ),
            ("<j@example.com>", "j@example.com"),
            (
                "Acme, Inc. <j@example.com>",
                "\"Acme, Inc.\" <j@example.com>",
            ),
            (
                "Bo (Sales) <j@example.com>",
                "\"Bo (Sales)\" <j@example.com>",
            ),
            (
                "\"Smith, Bob\" <b@example.com>",
                "\"Smith, Bob\" <b@example.com>",
            ),
            (
                "\"a \\\" b\" <b@example.com>",
                "\"a \\\" b\" <b@example.com>",
            ),
        ];
        for (input, canonical) in table {
            assert_eq!(mailbox(input, false), Ok(canonical.to_owned()));
        }
        for invalid in [
            "Billing",
            "a@example.com, b@example.com",
            "a@example.com, B <b@example.com>",
            "A <a@example.com>, B <b@example.com>",
            "friends: a@example.com;",
            "\"a\" x@example.com, \"b\" <b@example.com>",
            "\"a\\\" <b@example.com>",
            "Bob (<a@example.com>",
            "Bob <b@example.com> x",
            "Bob <b@example.com>>",
            "Bob <<b@example.com>",
        ] {
            assert!(mailbox(invalid, false).is_err(), "{invalid}");
        }
    }

    #[test]
    fn encoded_words_are_detected_without_false_positives() {
        for bad in [
            "=?utf-8?b?DQpCY2M6IHhAZXhhbXBsZS5jb20=?=",
            "Re: =?ISO-8859-1?Q?a=0D=0Ab?= there",
            "=?=?utf-8*en?B?YQ==?=",
            "a\nb",
            "a\u{2029}b",
        ] {
            assert!(breaks_header(bad), "{bad:?}");
        }
        for good in [
            "",
            "1 =? 2",
            "=?utf-8?x?y?=",
            "=??b?y?=",
            "what=?b?why?",
            "🔥 ü",
        ] {
            assert!(!breaks_header(good), "{good:?}");
        }
    }
}
