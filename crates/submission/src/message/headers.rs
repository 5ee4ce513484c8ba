//! The header section of an email or a MIME part, and which of its fields are forwarded.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::encoding::{decode_words, guess_charset};
use super::invalid;
use super::part::{Budget, MAX_HEADERS};
use nuncio_domain::message::control_headers::OPTION_PREFIXES;
use nuncio_domain::message::email_headers;
use nuncio_domain::recipient::mailbox::to_header_line;
use nuncio_engine::intake::decode::Rejection;

/// Headers that are read into other fields.
const CONVERTED: [&str; 9] = [
    "cc",
    "date",
    "from",
    "idempotency-key",
    "message-id",
    "reply-to",
    "sender",
    "subject",
    "to",
];

/// Headers that describe the route so far or the MIME structure, which is rebuilt, or that reveal blind copies.
const STRIPPED: [&str; 20] = [
    "apparently-to",
    "arc-",
    "authentication-results",
    "bcc",
    "content-",
    "delivered-to",
    "dkim-",
    "domainkey-signature",
    "envelope-to",
    "mime-version",
    "received",
    "received-spf",
    "resent-",
    "return-path",
    "x-envelope-",
    "x-google-dkim-signature",
    "x-original-to",
    "x-received",
    "x-spam-",
    "x-virus-",
];

/// Headers whose repeats are joined, unless they are a vendor's options: it would take the joined values for one, such
/// as a single tag.
const LISTS: [&str; 3] = ["comments", "keywords", "x-"];

pub(super) struct Headers<'a> {
    /// Names, and values with their line ends.
    fields: Vec<(&'a str, Vec<u8>)>,
    /// No empty line precedes the body, so its start is a guess.
    pub(super) lacks_separator: bool,
}

impl<'a> Headers<'a> {
    /// Splits an email or a part into its headers and its body. A line that is no header begins the body, unless it
    /// evidently continues a header: the body must not reveal a Bcc, or swallow a key.
    pub(super) fn parse(
        data: &'a [u8],
        budget: &mut Budget,
    ) -> Result<(Self, &'a [u8]), Rejection> {
        let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
        let lines = data.split_inclusive(|&byte| byte == b'\n');
        let lines = lines.take_while(|line| !matches!(*line, b"\r\n" | b"\n"));
        let is_known = |(name, _)| is_among(name, &CONVERTED) || is_among(name, &STRIPPED);
        let mut fields: Vec<(&str, Vec<u8>)> = Vec::new();
        let (mut rest, mut lacks_separator) = (data, false);
        let known = lines.clone().filter_map(split_field).take(MAX_HEADERS + 1);
        let mut known_ahead = known.filter(|field| is_known(*field)).count();
        for line in lines {
            let field = split_field(line);
            match (field, fields.last_mut()) {
                (Some(field), _) => {
                    known_ahead -= usize::from(is_known(field));
                    fields.push((field.0, field.1.to_vec()));
                }
                (None, Some((_, value))) if matches!(line[0], b' ' | b'\t') => value.extend(line),
                (None, Some((_, value)))
                    if known_ahead > 0 || matches!(value.trim_ascii_end(), [.., b',' | b';']) =>
                {
                    value.extend(b" ".iter().chain(line));
                }
                // The separator of a mailbox file.
                (None, None) if known_ahead > 0 && line.starts_with(b"From ") => {}
                (None, None) if known_ahead > 0 => {
                    return Err(invalid("text precedes the headers: move it after them"));
                }
                (None, _) => {
                    lacks_separator = true;
                    break;
                }
            }
            budget.spend_header(usize::from(field.is_some()), line.len())?;
            rest = &rest[line.len()..];
        }
        let body = rest.strip_prefix(b"\r\n").or(rest.strip_prefix(b"\n"));
        let headers = Self {
            fields,
            lacks_separator,
        };
        Ok((headers, body.unwrap_or(rest)))
    }

    /// The values of a header as they were written.
    pub(super) fn raw(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let fields = self.fields.iter();
        let fields = fields.filter(move |field| field.0.eq_ignore_ascii_case(name));
        fields.map(|field| &field.1[..])
    }

    /// The values of a header that are not empty, unfolded but not decoded.
    pub(super) fn all(&self, name: &str) -> Vec<String> {
        self.unfolded(name, guess_charset)
    }

    /// Like [`Headers::all`], with U+FFFD for what is not UTF-8.
    pub(super) fn lossy(&self, name: &str) -> Vec<String> {
        self.unfolded(name, String::from_utf8_lossy)
    }

    fn unfolded(&self, name: &str, decode: fn(&[u8]) -> Cow<'_, str>) -> Vec<String> {
        let mut values = Vec::new();
        for value in self.raw(name).map(decode) {
            let lines = value.trim_end_matches(['\r', '\n']).lines();
            let value = lines.collect::<String>().replace('\t', " ");
            values.push(value.trim_matches(' ').to_owned());
        }
        values.retain(|value| !value.is_empty());
        values.dedup();
        values
    }

    /// The value of a header that should occur once. Mail programs use the first.
    pub(super) fn first(&self, name: &str) -> Option<String> {
        self.all(name).into_iter().next()
    }

    /// Like [`Headers::first`], with encoded words decoded.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        Some(decode_words(&self.first(name)?).value).filter(|text| !text.is_empty())
    }

    /// The headers that the recipient gets, and the further values of vendors' options.
    pub(super) fn forwarded(&self) -> (BTreeMap<String, String>, Vec<(String, String)>) {
        let (mut forwarded, mut repeated) = (BTreeMap::new(), Vec::new());
        for &(name, _) in &self.fields {
            if is_among(name, &CONVERTED)
                || is_among(name, &STRIPPED)
                || !email_headers::is_name(name)
                || email_headers::find(&forwarded, name).is_some()
            {
                continue;
            }
            let mut values = self.all(name);
            if is_among(name, &LISTS) && !is_among(name, &OPTION_PREFIXES) {
                values = vec![values.join(", ")];
            }
            let texts = values
                .iter()
                .map(|it| to_header_line(&decode_words(it).value));
            let texts = texts.filter(|text| !text.trim_matches(' ').is_empty());
            let mut fields = texts.map(|text| (name.to_owned(), text));
            forwarded.extend(fields.next());
            if is_among(&name.replace('_', "-"), &OPTION_PREFIXES) {
                repeated.extend(fields);
            }
        }
        (forwarded, repeated)
    }
}

/// Splits `Name: value`. Spaces before the colon are obsolete syntax.
fn split_field(line: &[u8]) -> Option<(&str, &[u8])> {
    let colon = line.iter().position(|&byte| byte == b':')?;
    let name = str::from_utf8(line[..colon].trim_ascii_end()).ok()?;
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    is_name.then_some((name, &line[colon + 1..]))
}

/// A trailing hyphen in the list marks a prefix.
fn is_among(name: &str, list: &[&str]) -> bool {
    let lower = name.to_ascii_lowercase();
    (list.iter()).any(|it| lower == *it || (it.ends_with('-') && lower.starts_with(it)))
}
