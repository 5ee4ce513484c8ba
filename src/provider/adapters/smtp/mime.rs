//! The MIME structure of an email. Boundaries are derived from the send key, so the bytes are deterministic.

use lettre::message::header::{
    ContentDisposition, ContentId, ContentTransferEncoding, ContentType,
};
use lettre::message::{MultiPart, MultiPartBuilder, SinglePart};

use crate::domain::attachment::Attachment;
use crate::provider::{Message, RenderError};

pub(super) enum Part {
    Single(SinglePart),
    Multi(MultiPart),
}

/// Builds `mixed(alternative(text, related(html, inline images)), attachments)`, without the levels that would have
/// only one part.
pub(super) fn body(message: &Message<'_>) -> Result<Part, RenderError> {
    let (mut inline, mut attached) = (Vec::new(), Vec::new());
    for (attachment, bytes) in message.attachments(|attachment, bytes| (attachment, bytes))? {
        let parts = match attachment.content_id {
            Some(_) => &mut inline,
            None => &mut attached,
        };
        parts.push(Part::Single(file(attachment, bytes)?));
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
    let text = content.text.as_deref().map(normalize_line_ends);
    let html = content.html.as_deref().map(normalize_line_ends);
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
        text.into_iter().chain(html).collect(),
    );
    let whole = nest(
        MultiPart::mixed,
        "mixed.",
        body.into_iter().chain(attached).collect(),
    );
    Ok(whole.unwrap_or_else(|| Part::Single(SinglePart::plain(String::new()))))
}

fn append(parent: MultiPart, part: Part) -> MultiPart {
    match part {
        Part::Single(part) => parent.singlepart(part),
        Part::Multi(parts) => parent.multipart(parts),
    }
}

/// Always base64, because any other encoding may change the line ends of a text file.
fn file(attachment: &Attachment, bytes: &[u8]) -> Result<SinglePart, RenderError> {
    let content_type = ContentType::parse(&attachment.content_type)
        .map_err(|_| RenderError::Message("an attachment has an invalid content type".into()))?;
    let part = SinglePart::builder()
        .header(content_type)
        .header(ContentTransferEncoding::Base64);
    let part = match &attachment.content_id {
        None => part.header(ContentDisposition::attachment(&attachment.filename)),
        Some(id) => part
            .header(ContentDisposition::inline_with_name(&attachment.filename))
            .header(ContentId::from(format!("<{id}>"))),
    };
    Ok(part.body(bytes.to_vec()))
}

/// Converts bare CRs to CRLF. Some servers treat a bare CR as a line end, which allows SMTP smuggling.
fn normalize_line_ends(text: &str) -> String {
    let parts = text.split("\r\n").map(|part| part.replace('\r', "\r\n"));
    parts.collect::<Vec<_>>().join("\r\n")
}
