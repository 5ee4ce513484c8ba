//! One MIME part: its type, its name, and its content or subparts.

use std::borrow::Cow;
use std::collections::BTreeMap;

use mailparse::{ParsedContentType, parse_content_type};
use percent_encoding::percent_decode_str;

use super::encoding::{self, Decoded, decode_charset, decode_words, guess_charset};
use super::headers::Headers;
use super::invalid;
use nuncio_domain::message::attachment::content_type_problem;
use nuncio_engine::intake::decode::Rejection;

/// Parts in an email, including multiparts: twice the number of attachments.
const MAX_PARTS: usize = 100;

/// Header fields in an email, including those of its parts.
pub(super) const MAX_HEADERS: usize = 1000;

/// Their total size. A thousand recipients with names fit.
const MAX_HEADER_BYTES: usize = 128 * 1024;

/// The size of a header with parameters, whose parser takes quadratic time. The longest file name needs a third.
const MAX_PARAMETER_BYTES: usize = 4096;

/// What an email has used of its limits.
#[derive(Default)]
pub(super) struct Budget {
    parts: usize,
    headers: usize,
    header_bytes: usize,
}

impl Budget {
    pub(super) fn spend_header(&mut self, fields: usize, bytes: usize) -> Result<(), Rejection> {
        self.headers += fields;
        self.header_bytes += bytes;
        check_limit(self.headers, MAX_HEADERS, "headers")?;
        check_limit(self.header_bytes, MAX_HEADER_BYTES, "bytes of headers")
    }
}

pub(super) fn check_limit(count: usize, limit: usize, unit: &str) -> Result<(), Rejection> {
    let detail = || format!("the email has more than {limit} {unit}");
    match count > limit {
        true => Err(Rejection::new("too_large", detail())),
        false => Ok(()),
    }
}

pub(super) struct Part<'a> {
    pub(super) headers: Headers<'a>,
    /// In lower case, without parameters.
    pub(super) media_type: String,
    /// The parameters of the Content-Type, without the name.
    pub(super) parameters: BTreeMap<String, String>,
    pub(super) filename: Option<String>,
    /// Its disposition is not `inline`.
    pub(super) is_attachment: bool,
    body: &'a [u8],
}

impl<'a> Part<'a> {
    pub(super) fn parse(
        data: &'a [u8],
        default_type: &str,
        budget: &mut Budget,
    ) -> Result<Self, Rejection> {
        budget.parts += 1;
        check_limit(budget.parts, MAX_PARTS, "MIME parts")?;
        let (headers, body) = Headers::parse(data, budget)?;
        let with_parameters = |name: &str, default: &str| {
            let value = headers.first(name);
            let value = value.as_deref().unwrap_or(default);
            check_limit(value.len(), MAX_PARAMETER_BYTES, "bytes in a MIME header")?;
            Ok::<_, Rejection>(parse_content_type(value))
        };
        let mut content_type = with_parameters("Content-Type", default_type)?;
        let mut disposition = with_parameters("Content-Disposition", "inline")?;
        let names = [
            take_name(&mut disposition, "filename"),
            take_name(&mut content_type, "name"),
        ];
        let filename = names.into_iter().find(|name| !name.is_empty());
        Ok(Self {
            headers,
            media_type: media_type(&content_type, filename.is_some()),
            parameters: content_type.params,
            filename,
            is_attachment: disposition.mimetype != "inline",
            body,
        })
    }

    /// The value of a Content-Type parameter. Empty if it is absent.
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    /// The parts of a multipart. Mail programs show nothing before the first boundary or after the last.
    pub(super) fn subparts(&self, budget: &mut Budget) -> Result<Vec<Self>, Rejection> {
        let delimiter = format!("--{}", self.parameter("boundary"));
        let default_type = match self.media_type.as_str() {
            "multipart/digest" => "message/rfc822",
            _ => "text/plain",
        };
        let (mut parts, mut start, mut position) = (Vec::new(), None::<usize>, 0_usize);
        for line in self.body.split_inclusive(|&byte| byte == b'\n') {
            let rest = line.trim_ascii_end().strip_prefix(delimiter.as_bytes());
            if let Some(suffix @ (b"" | b"--")) = rest {
                if let Some(start) = start {
                    // The line break before a boundary belongs to the boundary.
                    let data = &self.body[start..position];
                    let data = data.strip_suffix(b"\n").unwrap_or(data);
                    let data = data.strip_suffix(b"\r").unwrap_or(data);
                    parts.push(Self::parse(data, default_type, budget)?);
                }
                if !suffix.is_empty() && !parts.is_empty() {
                    return Ok(parts);
                }
                start = Some(position + line.len());
            }
            position += line.len();
        }
        if self.body.trim_ascii() == (delimiter + "--").as_bytes() {
            return Ok(parts);
        }
        Err(invalid(
            "a multipart has no parts or no closing boundary: the email is truncated or malformed",
        ))
    }

    /// The content without its transfer encoding. An unknown one is ignored.
    fn decoded(&self) -> Decoded<Cow<'a, [u8]>> {
        let names = self.headers.all("Content-Transfer-Encoding");
        let mut names = names
            .iter()
            .map(|name| first_token(name).to_ascii_lowercase());
        let name = names.next().unwrap_or_default();
        let owned = |it: Decoded<Vec<u8>>| (Cow::Owned(it.value), it.is_exact);
        let (value, is_valid) = match name.as_str() {
            "base64" => owned(encoding::decode_base64(self.body)),
            "quoted-printable" => owned(encoding::decode_quoted_printable(self.body)),
            name => (
                Cow::Borrowed(self.body),
                ["", "7bit", "8bit", "binary"].contains(&name),
            ),
        };
        let is_exact =
            is_valid && names.all(|other| other == name) && !self.headers.lacks_separator;
        Decoded { value, is_exact }
    }

    /// The content of a file, which is never repaired.
    pub(super) fn bytes(&self) -> Result<Cow<'a, [u8]>, Rejection> {
        self.decoded().exact().ok_or_else(|| {
            invalid("a file cannot be decoded: send it as valid base64, after its headers and an empty line")
        })
    }

    /// The content as text, with LF line ends, and without U+0000, which the content key does not cover.
    pub(super) fn text(&self) -> String {
        let bytes = self.decoded().value;
        let text = decode_charset(self.parameter("charset"), &bytes).value;
        let mut text = text.replace("\r\n", "\n");
        text.retain(|c| c != '\0');
        let is_set = |name: &str, value: &str| self.parameter(name).eq_ignore_ascii_case(value);
        match self.media_type == "text/plain" && is_set("format", "flowed") {
            true => encoding::unflow(&text, is_set("delsp", "yes")),
            false => text,
        }
    }
}

/// A malformed type is cut to its first word. Without a subtype, it is plain text (RFC 2045, 5.2) or a named file.
fn media_type(header: &ParsedContentType, is_named: bool) -> String {
    let given = header.mimetype.as_str();
    let is_omitted = given.is_empty() && header.params.values().all(String::is_empty);
    let is_usable =
        is_omitted || given.starts_with("multipart/") || content_type_problem(given).is_none();
    match first_token(given) {
        _ if is_usable => given.to_owned(),
        token if token.contains('/') || is_named => token.to_owned(),
        _ => "text/plain".to_owned(),
    }
}

fn first_token(value: &str) -> &str {
    let mut tokens = value.split([' ', '"', '(', ',', ';']);
    tokens.find(|token| !token.is_empty()).unwrap_or_default()
}

/// Removes a file name from a header's parameters and decodes it. Empty if there is none.
fn take_name(header: &mut ParsedContentType, key: &str) -> String {
    let prefix = format!("{key}*");
    let plain = header.params.remove(key).unwrap_or_default();
    // The parser leaves the RFC 2231 form alone if it is invalid, or if there is also a plain one, which is a fallback.
    let mut extended = String::new();
    for (key, value) in (header.params).extract_if(.., |key, _| key.starts_with(&prefix)) {
        let escaped = value.replace('\\', r"\\").replace('"', "\\\"");
        extended += &format!(";{key}=\"{escaped}\"");
    }
    let mut remaining = parse_content_type(&extended).params;
    let mut name = remaining.remove(key).unwrap_or(plain);
    if name.is_empty() {
        // Its charset is unknown, or a segment is missing.
        let encoded: String = remaining.into_values().collect();
        let encoded = encoded.splitn(3, '\'').last().unwrap_or_default();
        name = guess_charset(&Cow::from(percent_decode_str(encoded))).into_owned();
    }
    decode_words(&name).value
}
