//! Strips what other programs wrap around a recipient.

use std::borrow::Cow;

use crate::message::notification::Kind;
use crate::sanitize::is_invisible;

/// Of German, English, French and typewritten texts.
const QUOTES: [(char, char); 7] = [
    ('"', '"'),
    ('\'', '\''),
    ('“', '”'),
    ('„', '“'),
    ('‘', '’'),
    ('‚', '‘'),
    ('«', '»'),
];

/// The schemes that are stripped, and the kind of channel that each names.
const SCHEMES: [(&str, Option<Kind>); 4] = [
    ("mailto:", Some(Kind::Email)),
    ("tel:", Some(Kind::Sms)),
    ("sms:", Some(Kind::Sms)),
    ("whatsapp:", None),
];

const OTHER_MEDIUM: &str = "has a scheme that names another medium: use a channel for that medium, or remove the scheme if this channel's is meant";
const TWO: &str = "is not a single recipient but several: give one only, such as ann@example.org or +442079460018";
const BACKWARDS: &str =
    "contains a character that shows it backwards (U+202E): type it again instead of copying it";
const APOSTROPHE: &str = "has an apostrophe around a part of it: write it without";
const LINK: &str = "is a link with more than an address: give the address only, without ? and %";

/// Removes whitespace, invisible and bidi marks, a pair of quotes, a spreadsheet's leading apostrophe, `mailto:`,
/// `tel:`, and angle brackets with their display name.
///
/// # Errors
/// If stripping could change the recipient. The error says what to write instead.
pub(super) fn bare(text: &str) -> Result<Cow<'_, str>, &'static str> {
    bare_for(None, text)
}

/// Like [`bare`]. With a `kind`, the scheme of any other medium is an error.
pub(super) fn bare_for(kind: Option<Kind>, text: &str) -> Result<Cow<'_, str>, &'static str> {
    // Nearly all messages have nothing to leave out.
    if (text.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"+@.-_".contains(&byte)) {
        return Ok(Cow::Borrowed(text));
    }
    if text.contains('\u{202e}') {
        return Err(BACKWARDS);
    }
    if text.contains(is_mark) {
        let visible: String = text.chars().filter(|c| !is_mark(*c)).collect();
        return without_wrapping(kind, &visible).map(|bare| Cow::Owned(bare.to_owned()));
    }
    without_wrapping(kind, text).map(Cow::Borrowed)
}

/// Soft hyphens are copied from web pages. Joiners are kept, since some scripts need them.
fn is_mark(c: char) -> bool {
    c == '\u{ad}' || is_invisible(c)
}

fn without_wrapping(kind: Option<Kind>, text: &str) -> Result<&str, &'static str> {
    let mut bare = trimmed(text);
    let mut had_apostrophe = false;
    loop {
        let inner = if let Some(inner) = in_quotes(bare) {
            inner
        } else if let Some((inner, medium)) = SCHEMES
            .iter()
            .find_map(|(scheme, medium)| Some((without_scheme(bare, scheme)?, *medium)))
        {
            if kind.is_some() && kind != medium {
                return Err(OTHER_MEDIUM);
            }
            if medium == Some(Kind::Email) && inner.contains(['?', '%']) {
                return Err(LINK);
            }
            inner
        } else if let Some(inner) = bare.strip_prefix('=').filter(|rest| rest.starts_with('"')) {
            // ="+442079460018", by which spreadsheets keep a number as text
            inner
        } else if let Some((name, inner)) = in_angle_brackets(bare) {
            if names_another(name, inner) {
                return Err(TWO);
            }
            inner
        } else if let Some(inner) = bare.strip_prefix('\'').filter(|_| !had_apostrophe) {
            had_apostrophe = true;
            inner
        } else {
            break;
        };
        bare = trimmed(inner);
    }
    // One that is left would be a part of the address.
    if bare.starts_with('\'') || (had_apostrophe && bare.contains("'@")) {
        return Err(APOSTROPHE);
    }
    Ok(bare)
}

fn trimmed(text: &str) -> &str {
    let is_blank = |c: char| c.is_whitespace() || matches!(c, '\u{200c}' | '\u{200d}');
    // From the end of a list or of a sentence.
    text.trim_matches(is_blank)
        .trim_end_matches([';', ','])
        .trim_end_matches(is_blank)
}

fn in_quotes(text: &str) -> Option<&str> {
    let pair = |(open, close): &(char, char)| text.strip_circumfix(*open, *close);
    QUOTES.iter().find_map(pair)
}

fn without_scheme<'t>(text: &'t str, scheme: &str) -> Option<&'t str> {
    let (before, after) = text.split_at_checked(scheme.len())?;
    before.eq_ignore_ascii_case(scheme).then_some(after)
}

fn in_angle_brackets(text: &str) -> Option<(&str, &str)> {
    text.strip_suffix('>')?.rsplit_once('<')
}

/// Email clients use the address itself as the display name if they have no other.
fn names_another(name: &str, inner: &str) -> bool {
    let name = trimmed(name);
    let name = in_quotes(name).unwrap_or(name);
    // as many as the shortest phone numbers have
    let is_number = name.chars().filter(char::is_ascii_digit).count() >= 7;
    let inner = trimmed(inner);
    let inner = without_scheme(inner, "mailto:").unwrap_or(inner);
    (is_number || name.contains(['@', '<', '>'])) && !name.eq_ignore_ascii_case(inner)
}
