//! The MIME structure of an email. Boundaries are derived from the send key, so the bytes are deterministic.

use lettre::message::header::{
    ContentDisposition, ContentId, ContentTransferEncoding, ContentType, Header, HeaderName,
    HeaderValue,
};
use lettre::message::{Body, MultiPart, MultiPartBuilder, SinglePart};

use super::{MAX_LINE_BYTES, encoded_words};
use crate::{Message, RenderError};
use nuncio_domain::message::attachment::{Attachment, OCTET_STREAM};

pub(super) enum Part {
    Single(SinglePart),
    Multi(MultiPart),
}

/// Builds `mixed(alternative(text, related(html, inline images), calendar), attachments)`, without the levels that
/// would have only one part.
pub(super) fn body(message: &Message<'_>) -> Result<Part, RenderError> {
    let (mut inline, mut attached) = (Vec::new(), Vec::new());
    for (attachment, bytes) in message.attachments(|attachment, bytes| (attachment, bytes))? {
        let parts = match attachment.inline_id() {
            Some(_) => &mut inline,
            None => &mut attached,
        };
        parts.push(Part::Single(file(message, attachment, bytes)?));
    }
    // Content cannot contain a boundary, because the send key is not known in advance.
    let nest = |builder: fn() -> MultiPartBuilder, level: &str, mut parts: Vec<Part>| {
        if parts.len() <= 1 {
            return parts.pop();
        }
        let empty = builder()
            .boundary(format!("={level}{}=", message.send_key))
            .build();
        Some(Part::Multi(parts.into_iter().fold(empty, append)))
    };
    let content = message.content;
    let text = content.text.as_deref().map(to_crlf);
    let html = content.html.as_deref().map(to_crlf);
    let text = text.map(SinglePart::plain).map(Part::Single);
    let html = html.map(SinglePart::html).map(Part::Single);
    let html = nest(
        MultiPart::related,
        "related.",
        html.into_iter().chain(inline).collect(),
    );
    let body = nest(
        MultiPart::alternative,
        "",
        text.into_iter()
            .chain(html)
            .chain(calendar(message)?)
            .collect(),
    );
    // A file that is the whole email would be shown as its body.
    let empty = || Part::Single(SinglePart::plain(String::new()));
    let body = body.unwrap_or_else(empty);
    let whole = nest(
        MultiPart::mixed,
        "mixed.",
        [body].into_iter().chain(attached).collect(),
    );
    Ok(whole.unwrap_or_else(empty))
}

fn append(parent: MultiPart, part: Part) -> MultiPart {
    match part {
        Part::Single(part) => parent.singlepart(part),
        Part::Multi(parts) => parent.multipart(parts),
    }
}

fn calendar(message: &Message<'_>) -> Result<Option<Part>, RenderError> {
    let extended = message.content.extended.as_deref();
    let calendar = extended.and_then(|more| more.calendar.as_deref().zip(more.calendar_type()));
    let Some((text, content_type)) = calendar else {
        return Ok(None);
    };
    let part = SinglePart::builder().header(parse_type(&content_type)?);
    Ok(Some(Part::Single(part.body(to_crlf(text)))))
}

/// A file is base64, because any other encoding may change its line ends. An attached email must not be (RFC 2046,
/// 5.2.1), so one that cannot travel as it is becomes a binary file, which mail programs open by its extension.
fn file(
    message: &Message<'_>,
    attachment: &Attachment,
    bytes: &[u8],
) -> Result<SinglePart, RenderError> {
    let mut name = attachment.filename.clone();
    let mut content_type = attachment.sent_type().to_owned();
    let is_email = content_type.to_ascii_lowercase().starts_with("message/");
    let is_verbatim = is_email && is_safe_verbatim(bytes, &message.send_key.to_string());
    if is_email && !is_verbatim {
        content_type = OCTET_STREAM.to_owned();
        if name.is_empty() {
            name = attachment.default_name();
        }
    }
    // Older mail programs do not read the `filename*` of a long or non-ASCII name. An encoded `name` is customary, but
    // RFC 2047 forbids it, so an ordinary email has none.
    let has_name = content_type.to_ascii_lowercase().contains("name=");
    let is_plain = name.is_ascii() && !name.contains(['"', '\\']);
    if !name.is_empty() && !has_name && (is_plain || message.content.extended.is_some()) {
        let value = if is_plain {
            name.clone()
        } else {
            encoded_words(&name)
        };
        let rest = content_type.trim_end_matches([';', ' ']);
        content_type = format!("{rest}; name=\"{value}\"");
    }
    let encoding = match is_verbatim {
        true => ContentTransferEncoding::SevenBit,
        false => ContentTransferEncoding::Base64,
    };
    let part = SinglePart::builder()
        .header(parse_type(&content_type)?)
        .header(encoding);
    let is_inline = attachment.is_inline || attachment.inline_id().is_some();
    let mut part = match (is_inline, &*name) {
        (false, "") => part.header(UnnamedAttachment),
        (false, name) => part.header(ContentDisposition::attachment(name)),
        (true, "") => part.header(ContentDisposition::inline()),
        (true, name) => part.header(ContentDisposition::inline_with_name(name)),
    };
    if let Some(id) = attachment.inline_id() {
        part = part.header(ContentId::from(format!("<{id}>")));
    }
    Ok(match is_verbatim {
        true => part.body(Body::dangerous_pre_encoded(bytes.to_vec(), encoding)),
        false => part.body(bytes.to_vec()),
    })
}

/// Whether the bytes are 7bit data (RFC 2045, 2.7) without the send key, which is in every boundary.
fn is_safe_verbatim(bytes: &[u8], send_key: &str) -> bool {
    let is_line = |line: &str| line.len() <= MAX_LINE_BYTES && !line.contains(['\r', '\n', '\0']);
    std::str::from_utf8(bytes).is_ok_and(|text| {
        text.is_ascii() && text.split("\r\n").all(is_line) && !text.contains(send_key)
    })
}

fn parse_type(content_type: &str) -> Result<ContentType, RenderError> {
    ContentType::parse(content_type)
        .map_err(|_| RenderError::Message("an attachment has an invalid content type".into()))
}

/// `Content-Disposition: attachment`, which lettre only writes with a file name.
#[derive(Clone)]
struct UnnamedAttachment;

impl Header for UnnamedAttachment {
    fn name() -> HeaderName {
        ContentDisposition::name()
    }

    fn parse(_: &str) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Self)
    }

    fn display(&self) -> HeaderValue {
        HeaderValue::new(Self::name(), "attachment".into())
    }
}

/// Converts every line end to CRLF. Some servers treat a bare CR as a line end, which allows SMTP smuggling.
fn to_crlf(text: &str) -> String {
    text.replace("\r\n", "\n")
        .replace('\r', "\n")
        .replace('\n', "\r\n")
}
