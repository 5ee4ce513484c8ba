//! Email attachments, and the rules for the producer's names and types, which become MIME headers.

use std::fmt;

use bytes::Bytes;
use mime_guess::Mime;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};

use super::email::calendar_method;
use super::notification::Body;
use crate::recipient::mailbox::breaks_header;

/// The highest `max_attachments`, in bytes. No supported service accepts a larger email.
pub const MAX_TOTAL_BYTES: usize = 40_000_000;

/// Attachments per email. Their list is stored in the notification's row.
pub const MAX_COUNT: usize = 50;

/// The limit of common file systems, and of SES.
pub const MAX_FILENAME_BYTES: usize = 255;

/// Room for the longest registered types, with a few parameters.
const MAX_CONTENT_TYPE_BYTES: usize = 255;

/// Ids are made like message ids, which end in a host name.
const MAX_CONTENT_ID_BYTES: usize = 250;

/// A longer name makes the content extended.
const MAX_PLAIN_FILENAME_BYTES: usize = 30;

/// The longest Content-ID that SES takes outside MIME.
const MAX_SIMPLE_ID_BYTES: usize = 78;

/// The longest content type that SES takes outside MIME.
pub const MAX_SIMPLE_TYPE_BYTES: usize = 78;

/// The type of an attached email.
const EMAIL: &str = "message/rfc822";

/// The type of a file that has no known extension.
pub const OCTET_STREAM: &str = "application/octet-stream";

/// The name of a file that has none, without its extension.
pub(super) const DEFAULT_STEM: &str = "attachment";

/// One attached file. Serializes without its bytes.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attachment {
    /// The name that the recipient sees. May be empty in extended content.
    pub filename: String,
    /// The MIME type as given or guessed, possibly with parameters. Requests use [`Attachment::sent_type`].
    pub content_type: String,
    /// The id as given. Requests use [`Attachment::inline_id`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_id: Option<String>,
    /// The file's size in bytes.
    pub size: usize,
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub sha256: [u8; 32],
    /// A more exact type than `content_type`. Only in extended content, and never compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exact_type: Option<String>,
    /// The HTML never refers to `content_id`. Only in extended content, and never compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_unreferenced: bool,
    /// It is shown in the body, although the HTML does not refer to it. Only in extended content, and never compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inline: bool,
    /// Makes it the rest of a large body instead of a file: see [`super::notification::Content::split_bodies`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rest_of: Option<Body>,
    /// The file. A notification from the ledger has it only while its request is built.
    #[serde(skip)]
    pub bytes: Option<Bytes>,
}

/// Why an attachment is rejected. Never quotes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidAttachment {
    pub field: &'static str,
    /// What is wrong with it.
    pub problem: &'static str,
}

impl Attachment {
    /// Validates and hashes a file. Without a content type, the extension decides.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn new(
        filename: String,
        content_type: Option<String>,
        content_id: Option<String>,
        bytes: Bytes,
    ) -> Result<Self, InvalidAttachment> {
        // Vendors put the name into quotes, and do not say whether they escape it.
        let filename = filename.replace('"', "'").replace('\\', "_");
        let content_type = content_type.unwrap_or_else(|| guess_content_type(&filename).to_owned());
        let problems = [
            ("filename", filename_problem(&filename)),
            ("content_type", content_type_problem(&content_type)),
            (
                "content_id",
                content_id.as_deref().and_then(content_id_problem),
            ),
        ];
        for (field, problem) in problems {
            if let Some(problem) = problem {
                return Err(InvalidAttachment { field, problem });
            }
        }
        Ok(Self {
            content_id,
            ..Self::unchecked(filename, content_type, bytes)
        })
    }

    pub(crate) fn unchecked(filename: String, content_type: String, bytes: Bytes) -> Self {
        Self {
            filename,
            content_type,
            content_id: None,
            size: bytes.len(),
            sha256: Sha256::digest(&bytes).into(),
            exact_type: None,
            is_unreferenced: false,
            is_inline: false,
            rest_of: None,
            bytes: Some(bytes),
        }
    }

    /// Derives what requests need besides the given fields. `is_referenced`: whether the HTML refers to an id.
    pub fn refine(&mut self, is_type_guessed: bool, is_referenced: impl Fn(&str) -> bool) {
        self.is_unreferenced = (self.content_id.as_deref()).is_some_and(|id| !is_referenced(id));
        self.exact_type = match is_type_guessed && self.extension() == "eml" {
            true => Some(EMAIL.to_owned()),
            false => {
                with_text_parameters(&self.content_type, &self.bytes.clone().unwrap_or_default())
            }
        };
    }

    /// Whether only extended content may have it.
    pub(crate) fn needs_extended(&self) -> bool {
        let is_plain = self.filename.len() <= MAX_PLAIN_FILENAME_BYTES && self.filename.is_ascii();
        let is_refined = self.exact_type.is_some() || self.is_unreferenced || self.is_inline;
        self.needs_mime() || !is_plain || is_refined || self.rest_of.is_some()
    }

    /// Whether it does not fit the attachment fields of SES and Mailgun.
    #[must_use]
    pub fn needs_mime(&self) -> bool {
        let is_simple_id = |id: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_@".contains(c);
            id.len() <= MAX_SIMPLE_ID_BYTES && id.chars().all(is_allowed)
        };
        self.filename.is_empty()
            || self.filename.contains('/')
            || !self.inline_id().is_none_or(is_simple_id)
            || self.content_type.to_ascii_lowercase().starts_with(EMAIL)
            || self.size == 0
    }

    /// The attachment as it was given, which is what stored hashes cover.
    pub(crate) fn as_given(&self) -> Self {
        Self {
            exact_type: None,
            is_unreferenced: false,
            is_inline: false,
            ..self.clone()
        }
    }

    /// The content type for requests: with the charset of a text and the method of an invitation.
    #[must_use]
    pub fn sent_type(&self) -> &str {
        self.exact_type.as_deref().unwrap_or(&self.content_type)
    }

    /// [`Attachment::sent_type`] for those fields, if they can take it: their base64 is not allowed for an email.
    #[must_use]
    pub fn simple_type(&self) -> &str {
        let exact = self.exact_type.as_deref();
        let exact = exact.filter(|it| *it != EMAIL && it.len() <= MAX_SIMPLE_TYPE_BYTES);
        exact.unwrap_or(&self.content_type)
    }

    /// The id of an inline part, which the HTML refers to as `cid:` and this id.
    #[must_use]
    pub fn inline_id(&self) -> Option<&str> {
        self.content_id.as_deref().filter(|_| !self.is_unreferenced)
    }

    /// [`Attachment::sent_type`] without its parameters.
    #[must_use]
    pub fn media_type(&self) -> &str {
        self.sent_type()
            .split(';')
            .next()
            .unwrap_or_default()
            .trim()
    }

    /// What follows the last dot of the name, in lower case. Empty without a dot.
    #[must_use]
    pub fn extension(&self) -> String {
        let (_, extension) = self.filename.rsplit_once('.').unwrap_or_default();
        extension.to_ascii_lowercase()
    }

    /// A name whose extension matches the file's type.
    #[must_use]
    pub fn default_name(&self) -> String {
        format!("{DEFAULT_STEM}.{}", self.default_extension())
    }

    /// The result is part of requests that may be replayed, so it must not change.
    pub(super) fn default_extension(&self) -> String {
        self.find_extension("txt ics eml svg docx xlsx")
    }

    /// Like [`Attachment::default_extension`], but knows more types.
    pub(super) fn usual_extension(&self) -> String {
        match &*self.media_type().to_ascii_lowercase() {
            // Unregistered, but common.
            "application/x-zip-compressed" => "zip".into(),
            "image/jpg" => "jpg".into(),
            _ => self.find_extension(
                "txt ics eml svg docx xlsx pptx doc xls ppt odt ods mp3 mov tar pkpass",
            ),
        }
    }

    /// The subtype, which most extensions are, or else the first of `others` that has the file's type.
    fn find_extension(&self, others: &str) -> String {
        let media_type = self.media_type().to_ascii_lowercase();
        let subtype = media_type.rsplit('/').take(1);
        let mut extensions = subtype.chain(others.split(' '));
        let found = extensions.find(|extension| {
            let types = mime_guess::from_ext(extension);
            types.iter_raw().any(|known| known == media_type)
        });
        found.unwrap_or("bin").to_owned()
    }

    /// Replaces the type of requests. A text keeps its parameters, such as its charset.
    pub(super) fn set_media_type(&mut self, media_type: &str) {
        let parameters = self.sent_type().split_once(';');
        self.content_type = match parameters.filter(|_| media_type.starts_with("text/")) {
            Some((_, parameters)) => format!("{media_type};{parameters}"),
            None => media_type.to_owned(),
        };
        self.exact_type = None;
    }

    /// Whether it is this invitation, whatever its line ends.
    #[must_use]
    pub fn is_copy_of(&self, calendar: &str) -> bool {
        let text = str::from_utf8(self.bytes.as_deref().unwrap_or_default());
        self.extension() == "ics"
            && text.is_ok_and(|text| text.trim().lines().eq(calendar.trim().lines()))
    }
}

/// The hash stands for the bytes, which may not be loaded.
impl PartialEq for Attachment {
    fn eq(&self, other: &Self) -> bool {
        self.sha256 == other.sha256
            && self.filename == other.filename
            && self.content_type == other.content_type
            && self.content_id == other.content_id
            && self.rest_of == other.rest_of
    }
}

impl Eq for Attachment {}

/// Omits the name and the bytes.
impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attachment")
            .field("content_type", &self.content_type)
            .field("size", &self.size)
            .finish_non_exhaustive()
    }
}

fn to_hex<S: Serializer>(hash: &[u8; 32], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex::encode(hash))
}

fn from_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 32], D::Error> {
    hex::FromHex::from_hex(String::deserialize(deserializer)?).map_err(de::Error::custom)
}

/// The sum of the files' sizes, in bytes.
#[must_use]
pub fn total_size(attachments: &[Attachment]) -> usize {
    attachments.iter().map(|attachment| attachment.size).sum()
}

/// The maximum size of a published message with this many bytes of attachments. Base64 adds a third, and line breaks
/// and JSON escapes up to a ninth of that. The rest of a message has 256 KiB.
#[must_use]
pub const fn max_body_bytes(attachments: usize) -> usize {
    256 * 1024 + attachments + attachments / 2
}

/// The result is stored and compared, so another guess would make a repeat a key conflict.
fn guess_content_type(filename: &str) -> &'static str {
    let guess = mime_guess::from_path(filename).first_raw();
    let guess = guess.filter(|guess| *guess != EMAIL && content_type_problem(guess).is_none());
    guess.unwrap_or(OCTET_STREAM)
}

/// Adds the charset and the calendar method that a text's type lacks, as far as its bytes show them. ASCII is the
/// default, and other encodings cannot be told apart.
fn with_text_parameters(content_type: &str, bytes: &[u8]) -> Option<String> {
    let mime = content_type.parse::<Mime>().ok();
    let mime = mime.filter(|mime| mime.type_() == "text")?;
    let charset = match bytes {
        // UTF-32 begins like UTF-16.
        [0xff, 0xfe, 0, 0, ..] => None,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some("utf-16"),
        _ => (!bytes.is_ascii() && str::from_utf8(bytes).is_ok()).then_some("utf-8"),
    };
    let method = (mime.subtype() == "calendar").then(|| calendar_method(bytes));
    let method = method.flatten();
    let added: String = [("charset", charset), ("method", method.as_deref())]
        .into_iter()
        .filter(|(name, _)| mime.get_param(*name).is_none())
        .filter_map(|(name, value)| Some(format!("; {name}={}", value?)))
        .collect();
    (!added.is_empty()).then(|| content_type.trim_end_matches([';', ' ']).to_owned() + &added)
}

/// With U+202E before "fdp.exe", a program looks like a PDF.
pub const fn is_direction_override(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn filename_problem(name: &str) -> Option<&'static str> {
    if name.len() > MAX_FILENAME_BYTES || (!name.is_empty() && name.trim().is_empty()) {
        Some("must have at most 255 bytes, and not only spaces")
    } else if breaks_header(name) || name.contains(is_direction_override) {
        Some("has a control character, a line break or an encoded word (=?...?=)")
    } else {
        None
    }
}

pub fn content_type_problem(text: &str) -> Option<&'static str> {
    let is_plain = text.len() <= MAX_CONTENT_TYPE_BYTES && text.is_ascii() && !breaks_header(text);
    let mime = text.parse::<Mime>().ok();
    let mime = mime.filter(|mime| is_plain && !mime.subtype().as_str().is_empty());
    match mime.as_ref().map(|mime| mime.type_().as_str()) {
        None => Some("must be a MIME type, such as application/pdf"),
        // RFC 2045 (6.4) forbids base64 for these.
        Some("multipart" | "message")
            if mime.as_ref().is_some_and(|it| it.essence_str() != EMAIL) =>
        {
            Some("cannot be multipart/*, or message/* except rfc822: use application/octet-stream")
        }
        Some(_) => None,
    }
}

pub fn content_id_problem(id: &str) -> Option<&'static str> {
    let is_allowed = |c: char| c.is_ascii_graphic() && !"\"(),:;<>[\\]".contains(c);
    let is_valid = (1..=MAX_CONTENT_ID_BYTES).contains(&id.len()) && id.chars().all(is_allowed);
    (!is_valid || breaks_header(id))
        .then_some("must have 1 to 250 characters as in an email address, without cid: or <>")
}

/// Parses a size such as `7MB`, `1.5 MB` or `512KiB`. A megabyte has 1,000,000 bytes.
///
/// # Errors
/// What was expected.
pub fn parse_size(text: &str) -> Result<usize, String> {
    const UNITS: [(&str, u32); 4] = [
        ("kb", 1000),
        ("mb", 1_000_000),
        ("kib", 1 << 10),
        ("mib", 1 << 20),
    ];
    let lower = text.trim().to_ascii_lowercase();
    let bytes = UNITS.into_iter().find_map(|(unit, factor)| {
        let number: f64 = lower.strip_suffix(unit)?.trim_end().parse().ok()?;
        Some((number * f64::from(factor)).round())
    });
    let bytes = bytes.filter(|bytes| (1.0..=1e9).contains(bytes));
    let bytes = bytes.map(|bytes| bytes as usize);
    bytes.ok_or_else(|| format!("expected a size such as \"7MB\" or \"500KB\", found {text:?}"))
}

/// Parses a value for `max_attachments`.
///
/// # Errors
/// What was expected.
pub fn parse_max_total(text: &str) -> Result<usize, String> {
    match parse_size(text)? {
        bytes @ ..=MAX_TOTAL_BYTES => Ok(bytes),
        _ => Err(format!("expected at most 40MB, found {text:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(filename: &str, content_type: Option<&str>) -> Result<Attachment, InvalidAttachment> {
        let content_type = content_type.map(str::to_owned);
        Attachment::new(
            filename.into(),
            content_type,
            None,
            Bytes::from_static(b"x"),
        )
    }

    #[test]
    fn the_extension_decides_a_missing_content_type() {
        for (name, expected) in [
            ("Invoice.PDF", "application/pdf"),
            ("README", OCTET_STREAM),
            ("forwarded.eml", OCTET_STREAM),
        ] {
            assert_eq!(named(name, None).expect("valid").content_type, expected);
        }
    }

    #[test]
    fn no_accepted_name_type_or_id_can_inject_a_header() {
        let pieces = [
            "a",
            "é",
            "/",
            "\\",
            "\"",
            "\r",
            "\n",
            "\0",
            "\t",
            "\u{85}",
            "\u{2028}",
            "\u{202e}",
            " ",
            ">",
            "; x=",
            "text/plain",
            "=?utf-8?q?=0A?=",
        ];
        let mut random = fastrand::Rng::with_seed(47);
        let mut accepted = [0, 0, 0];
        for _ in 0..20_000 {
            let text: String = (0..random.u8(1..4))
                .map(|_| pieces[random.usize(..pieces.len())])
                .collect();
            let is_safe = !text
                .contains(['\r', '\n', '\0', '\t', '\u{85}', '\u{2028}', '\u{202e}'])
                && !text.contains("=?");
            if let Ok(file) = named(&text, None) {
                accepted[0] += 1;
                assert!(is_safe && !file.filename.contains(['"', '\\']), "{text:?}");
            }
            if named("a", Some(&text)).is_ok() {
                accepted[1] += 1;
                assert!(is_safe && text.is_ascii(), "{text:?}");
            }
            if content_id_problem(&text).is_none() {
                accepted[2] += 1;
                assert!(is_safe && text.is_ascii(), "{text:?}");
                assert!(!text.contains(['"', '\\', ' ', '>', ';']), "{text:?}");
            }
        }
        assert!(accepted.iter().all(|count| *count > 100), "{accepted:?}");
    }

    #[test]
    fn sizes_need_a_unit() {
        assert_eq!(parse_size("7MB"), Ok(7_000_000));
        assert_eq!(parse_size("1.5 mb"), Ok(1_500_000));
        assert_eq!(parse_size("512KiB"), Ok(524_288));
        for wrong in ["7", "MB", "0MB", "-1MB", "NaNMB", "infMB", "7GB"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
        assert!(parse_max_total("40MB").is_ok() && parse_max_total("41MB").is_err());
    }
}
