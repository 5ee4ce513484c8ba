//! Sanitizes a provider's text for storing and printing, and redacts recipient and content from it.
//!
//! NUL breaks a Postgres write, an escape sequence controls a terminal, and a bidi control disguises a line. Markup is
//! kept, since pages escape their output.

use std::borrow::Cow;
use std::cmp::Reverse;

use crate::message::notification::Content;
use crate::message::simplify::{Simplification, simplify};

/// Shorter runs of digits than this are codes, not telephone numbers.
const MIN_NUMBER_DIGITS: usize = 7;

/// Shorter content reveals nothing, and would match by chance.
const MIN_CONTENT_LENGTH: usize = 6;

/// One line of at most `max` characters. Replaces invalid UTF-8 and control characters, collapses whitespace, and
/// truncates with an ellipsis.
#[must_use]
pub fn sanitize(text: impl AsRef<[u8]>, max: usize) -> String {
    let text = text.as_ref();
    // Four bytes per character, plus whitespace to collapse: no need to scan a whole 64 KiB page.
    let head = text.get(..max.saturating_mul(16)).unwrap_or(text);
    let mut cleaned = String::new();
    let mut length = 0;
    let mut cut = head.len() < text.len();
    for c in String::from_utf8_lossy(head).chars().map(on_one_line) {
        if c == ' ' && (cleaned.is_empty() || cleaned.ends_with(' ')) {
            continue;
        }
        if length == max {
            cut = true;
            break;
        }
        cleaned.push(c);
        length += 1;
    }
    if cut {
        if length == max {
            cleaned.pop();
        }
        // no half of a joined emoji, no accent on the ellipsis
        let whole = cleaned
            .trim_end_matches(['\u{200D}', ' ', '\u{FFFD}'])
            .len();
        cleaned.truncate(whole);
        cleaned.push('…');
    }
    cleaned.truncate(cleaned.trim_end().len());
    cleaned
}

/// At most `max` bytes with line breaks preserved, for a response that rules will be applied to again.
#[must_use]
pub fn sanitize_lines(text: impl AsRef<[u8]>, max: usize) -> String {
    let text = text.as_ref();
    let head = text.get(..max).unwrap_or(text);
    let harmless_but_line_ends = |c: char| match c {
        '\n' | '\r' | '\t' | ' ' => c,
        _ => on_one_line(c),
    };
    let mut cleaned: String = String::from_utf8_lossy(head)
        .chars()
        .map(harmless_but_line_ends)
        .collect();
    // What was replaced takes up to three bytes.
    cleaned.truncate(cleaned.floor_char_boundary(max));
    cleaned
}

fn on_one_line(c: char) -> char {
    match c {
        _ if c.is_whitespace() => ' ', // line ends and U+2028 among them
        _ => printable(c),
    }
}

/// Removes a recipient from a provider's text. Providers often echo it in errors, and an address in another case.
#[must_use]
pub fn redact<'t>(text: &'t str, recipient: &str) -> Cow<'t, str> {
    let digits = recipient.trim_start_matches('+');
    let mut text = Cow::Borrowed(text);
    for form in [recipient, digits, &recipient.to_lowercase()] {
        if form.contains('@') || form.chars().count() >= MIN_NUMBER_DIGITS {
            text = replace_ignoring_ascii_case(text, form, "[recipient]");
        }
    }
    text
}

fn replace_ignoring_ascii_case<'t>(text: Cow<'t, str>, from: &str, to: &str) -> Cow<'t, str> {
    // This changes no offsets.
    let (lower, from) = (text.to_ascii_lowercase(), from.to_ascii_lowercase());
    let (mut replaced, mut end) = (String::new(), 0);
    for (start, found) in lower.match_indices(&from) {
        replaced.extend([&text[end..start], to]);
        end = start + found.len();
    }
    if end == 0 {
        return text;
    }
    Cow::Owned(replaced + &text[end..])
}

/// Removes recipient and content from a provider's sanitized text. Providers often echo them in errors.
#[must_use]
pub fn redact_message(message: &str, recipient: &str, content: &Content) -> String {
    let mut redacted = message.to_owned();
    if redacted.is_empty() {
        return redacted;
    }
    // Any provider may have needed ASCII names.
    let mut changes = content.simplifications().to_vec();
    changes.extend((!content.attachments.is_empty()).then_some(Simplification::AsciiFileNames));
    let sent = simplify(Cow::Borrowed(content), &changes);
    let parts = [&content.text, &content.subject, &content.html];
    let extended = content.extended.as_ref().map(|it| it.texts());
    let parts = parts.into_iter().flatten().chain(extended.iter().flatten());
    let renamed = sent
        .attachments
        .iter()
        .filter(|one| !content.attachments.contains(one));
    let filenames = content
        .attachments
        .iter()
        .chain(renamed)
        .map(|one| &one.filename);
    // An unsubscribe link identifies the recipient.
    let parts = parts.chain(content.headers.values()).chain(filenames);
    // Sanitized like the text, or they would not match.
    let mut parts: Vec<String> = parts.map(|part| sanitize(part, part.len())).collect();
    parts.extend(Vec::from_iter(parts.iter().flat_map(|part| links(part))));
    // A part no longer matches once a shorter one, or the recipient, was removed from it.
    parts.sort_by_key(|part| Reverse(part.len()));
    for part in &parts {
        if part.len() <= recipient.len() {
            redacted = redact(&redacted, recipient).into_owned();
        }
        redacted = without(redacted, part);
        if redacted.contains('\\') {
            let plain = sanitize(unescape_json(&redacted), redacted.len());
            let cleaned = without(plain.clone(), part);
            if cleaned != plain {
                redacted = cleaned;
            }
        }
    }
    redact(&redacted, recipient).into_owned()
}

/// The URLs in a text or in HTML. A provider may quote only the link that it objects to.
fn links(text: &str) -> impl Iterator<Item = String> {
    let words = text.split([' ', '"', '\'', '<', '>']);
    let links =
        words.filter_map(|word| Some(&word[word.find("https://").or(word.find("http://"))?..]));
    links
        .map(|link| link.trim_end_matches(['.', ',', ';', '!', '?', ')', ']']))
        .flat_map(|link| [link.to_owned(), link.replace("&amp;", "&")])
}

/// Removes `part` from a text, even if the text is truncated in the middle of it.
fn without(message: String, part: &str) -> String {
    if part.len() < MIN_CONTENT_LENGTH {
        return message;
    }
    // Such as an address in Cc.
    let message = if part.contains('@') {
        replace_ignoring_ascii_case(message.into(), part, "[content]").into_owned()
    } else {
        message.replace(part, "[content]")
    };
    let cut = message.trim_end_matches('…');
    let prefix_ends = part.char_indices().rev().map(|(end, _)| end);
    let longest = prefix_ends
        .filter(|end| (MIN_CONTENT_LENGTH..=cut.len()).contains(end))
        .find(|end| cut.ends_with(&part[..*end]));
    match longest {
        Some(length) => format!("{}[content]…", &cut[..cut.len() - length]),
        None => message,
    }
}

/// Decodes JSON's escapes, because encoders differ in what they escape: PHP writes `\/`, and Go `\u0026`.
fn unescape_json(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some(start) = text.find('\\') {
        plain += &text[..start];
        text = &text[start..];
        // `\n`, `\u00fc`, or a surrogate pair.
        let decoded = [2, 6, 12].into_iter().find_map(|length| {
            let quoted = format!("\"{}\"", text.get(..length)?);
            Some((serde_json::from_str::<String>(&quoted).ok()?, length))
        });
        let (character, length) = match decoded {
            Some(decoded) => decoded,
            // Truncated in the middle of an escape.
            None if text.trim_end_matches('…').len() < 12 => return plain + "…",
            None => ("\\".to_owned(), 1),
        };
        plain += &character;
        text = &text[length..];
    }
    plain + text
}

/// Replaces characters that are unsafe in a terminal: control characters and bidi marks.
#[must_use]
pub fn printable(c: char) -> char {
    match c {
        _ if c.is_control() || is_invisible(c) => char::REPLACEMENT_CHARACTER,
        _ => c,
    }
}

/// Bidi marks and invisible formatting, except ZWJ and ZWNJ, which words and emoji need.
#[must_use]
pub fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{061C}' | '\u{200B}' | '\u{200E}' | '\u{200F}' | '\u{202A}'..='\u{202E}'
            | '\u{2060}'..='\u{206F}' | '\u{FEFF}' | '\u{E0000}'..='\u{E007F}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_break_a_write_or_a_terminal_are_removed() {
        let table: [(&[u8], &str); 8] = [
            (b"plain", "plain"),
            (b"a\0b", "a\u{FFFD}b"),
            (b"\x1b[31mred\x1b[0m", "\u{FFFD}[31mred\u{FFFD}[0m"),
            (b"  two\r\n\t lines ", "two lines"),
            (b"\xff\xfeabc", "\u{FFFD}\u{FFFD}abc"),
            (
                "pay \u{202E}001\u{2066}".as_bytes(),
                "pay \u{FFFD}001\u{FFFD}",
            ),
            ("a\u{2028}b\u{85}c\u{9b}d".as_bytes(), "a b c\u{FFFD}d"),
            (b"", ""),
        ];
        for (bytes, expected) in table {
            assert_eq!(sanitize(bytes, 100), expected, "{bytes:?}");
        }
    }

    #[test]
    fn long_text_is_truncated_between_characters() {
        assert_eq!(sanitize("überlang", 8), "überlang");
        assert_eq!(sanitize("überlang", 4), "übe…");
        assert_eq!(sanitize("👩\u{200D}🚀 x", 3), "👩…");
        assert_eq!(sanitize("ü".repeat(100_000), 5).chars().count(), 5);
        assert_eq!(sanitize(" ".repeat(100_000), 5), "…");
        assert_eq!(sanitize("abc", 0), "…");
    }

    #[test]
    fn line_breaks_are_preserved_and_control_characters_replaced() {
        assert_eq!(
            sanitize_lines("OK: 1,2\r\n\tdone", 100),
            "OK: 1,2\r\n\tdone"
        );
        assert_eq!(
            sanitize_lines("a\0b\x1b[31m", 100),
            "a\u{FFFD}b\u{FFFD}[31m"
        );
        assert_eq!(sanitize_lines("ü".repeat(5), 5), "üü");
        assert_eq!(sanitize_lines([0xff; 4], 4), "\u{FFFD}");
    }

    #[test]
    fn the_recipient_is_redacted_with_and_without_its_plus() {
        let message = "The 'To' number +4915112345678 (4915112345678) is not valid";
        assert_eq!(
            redact(message, "+4915112345678"),
            "The 'To' number [recipient] ([recipient]) is not valid"
        );
        assert_eq!(redact("code 12345", "+12345"), "code 12345");
        assert_eq!(
            redact("no such box a@b.de", "a@b.de"),
            "no such box [recipient]"
        );
    }

    #[test]
    fn an_address_is_redacted_in_any_case() {
        for (echo, recipient) in [
            ("ann.lee@example.org", "Ann.Lee@example.org"),
            ("ANN.LEE@EXAMPLE.ORG", "Ann.Lee@example.org"),
            ("Ann.Lee@example.org", "ann.lee@example.org"),
            ("özlem@example.org", "Özlem@example.org"),
        ] {
            assert_eq!(
                redact(&format!("Grüße: <{echo}> or {echo} Failed"), recipient),
                "Grüße: <[recipient]> or [recipient] Failed"
            );
        }
    }

    #[test]
    fn a_link_is_redacted_however_it_is_escaped_or_truncated() {
        let link = "https://a.example/reset/SECRET?to=ann@example.org&x=1";
        let text = format!("Grüße 🔑 from https://a.example\nSECRET, or open {link}.");
        let content = Content {
            text: Some(text.clone()),
            ..Content::default()
        };
        let redacted = |message: &str| redact_message(message, "ann@example.org", &content);
        let mut rng = fastrand::Rng::with_seed(1);
        for quoted in [link, &text].repeat(200) {
            let mut message = "bad: ".to_owned();
            for c in quoted.chars() {
                match (c, rng.u8(..8)) {
                    (_, 0) => message.extend(
                        c.encode_utf16(&mut [0; 2])
                            .iter()
                            .map(|unit| format!("\\u{unit:04X}")),
                    ),
                    ('/', 1..6) => message += "\\/",
                    ('\n', _) => message += "\\n",
                    _ => message.push(c),
                }
            }
            assert_eq!(redacted(&message), "bad: [content]", "{message}");
            let cut = redacted(&sanitize(&message, rng.usize(..message.len())));
            assert!(!cut.contains("SEC"), "{message}: {cut}");
        }
        assert_eq!(redacted(r"see \/docs in C:\x"), r"see \/docs in C:\x");
    }

    #[test]
    fn content_that_is_part_of_the_recipient_does_not_expose_the_rest() {
        let content = Content {
            subject: Some("acme.example".into()),
            ..Content::default()
        };
        let redacted = redact_message(
            "jane@acme.example is inactive",
            "jane@acme.example",
            &content,
        );
        assert_eq!(redacted, "[recipient] is inactive");
    }

    #[test]
    fn recipient_and_content_are_redacted_from_a_providers_text() {
        let content = Content {
            text: Some("Grüße: \"7319\" ist Ihr Code".into()),
            html: Some("<b>7319</b> ist es".into()),
            headers: [(
                "List-Unsubscribe".into(),
                "<https://a.example/u?t=7319>".into(),
            )]
            .into(),
            ..Content::default()
        };
        let table = [
            ("", ""),
            ("bad number +491701234567", "bad number [recipient]"),
            (
                "cannot send Grüße: \"7319\" ist Ihr Code.",
                "cannot send [content].",
            ),
            (
                r#"{"text":"Grüße: \"7319\" ist Ihr Code"}"#,
                r#"{"text":"[content]"}"#,
            ),
            (
                r#"{"text":"Gr\u00fc\u00dfe: \"7319\" ist Ihr Code"}"#,
                r#"{"text":"[content]"}"#,
            ),
            ("in: <b>7319</b> ist es", "in: [content]"),
            (
                "bad header <https://a.example/u?t=7319>",
                "bad header [content]",
            ),
            // Cut in the middle of it.
            ("cannot send Grüße: \"7319\" is…", "cannot send [content]…"),
            (
                r#"{"text":"Gr\u00fc\u00dfe: \"73"#,
                r#"{"text":"[content]…"#,
            ),
            ("Grün", "Grün"),
        ];
        for (message, expected) in table {
            let redacted = redact_message(message, "+491701234567", &content);
            assert_eq!(redacted, expected, "{message}");
        }
    }
}
