//! Decodes and validates the `attachments` of a message.

use std::borrow::Cow;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::json::parse;
use super::references::References;
use super::{Rejection, reject_field};
use nuncio_config::Channel;
use nuncio_domain::message::attachment::{Attachment, InvalidAttachment, MAX_COUNT, total_size};
use nuncio_domain::message::notification::{Content, Kind};

const FIELD: &str = "attachments";

/// Some libraries omit the padding.
pub const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WireAttachment<'a> {
    filename: Option<String>,
    content_type: Option<String>,
    content_id: Option<String>,
    #[serde(borrow)]
    content: Cow<'a, str>,
}

/// Decodes the attachments of a message that otherwise has this content.
pub(super) fn read(
    channel: &Channel,
    content: &Content,
    input: &[Box<RawValue>],
) -> Result<Vec<Attachment>, Rejection> {
    let bodies = content.large_body_bytes();
    if input.is_empty() && bodies == 0 {
        return Ok(Vec::new());
    }
    let invalid = |detail: String| reject_field("bad_content", FIELD, detail);
    let Some(limit) = channel.max_attachments else {
        return invalid(match channel.kind {
            Kind::Sms => "an SMS has no attachments".into(),
            Kind::Email => format!(
                "channel {} does not accept attachments: set `max_attachments`",
                channel.name
            ),
        });
    };
    check_count(input.len())?;
    let references = References::new(content.html.as_deref().unwrap_or_default());
    let mut attachments = Vec::with_capacity(input.len());
    for (index, one) in input.iter().enumerate() {
        let attachment = read_one(one, &references, &attachments).map_err(|rejection| {
            let field = rejection.field.as_ref().map(|field| format!(".{field}"));
            Rejection {
                field: Some(format!("{FIELD}[{index}]{}", field.unwrap_or_default())),
                detail: format!("{FIELD}[{index}]: {}", rejection.detail),
                ..rejection
            }
        })?;
        attachments.push(attachment);
    }
    let total = total_size(&attachments);
    if total > limit {
        let detail = format!("the attachments have {total} bytes; `max_attachments` is {limit}");
        return reject_field("too_large", FIELD, detail);
    }
    if total + bodies > limit {
        let field = if content.html.is_some() {
            "html"
        } else {
            "text"
        };
        let detail = format!(
            "text, html and attachments have {} bytes; `max_attachments` is {limit}",
            total + bodies
        );
        return reject_field("too_large", field, detail);
    }
    Ok(attachments)
}

pub(super) fn check_count(count: usize) -> Result<(), Rejection> {
    if count > MAX_COUNT {
        let detail = format!("{count} attachments; at most {MAX_COUNT}");
        return reject_field("bad_content", FIELD, detail);
    }
    Ok(())
}

fn read_one(
    input: &RawValue,
    references: &References<'_>,
    earlier: &[Attachment],
) -> Result<Attachment, Rejection> {
    let invalid = |field: &str, problem: &str| {
        reject_field("bad_content", field, format!("{field} {problem}"))
    };
    let wire: WireAttachment<'_> = parse(input.get().as_bytes())?;
    let Some(bytes) = decode_base64(&wire.content) else {
        let problem = "is not base64: use the standard alphabet, without a data: prefix";
        return invalid("content", problem);
    };
    let [content_type, content_id] =
        [wire.content_type, wire.content_id].map(|text| text.filter(|text| !text.is_empty()));
    if content_id.is_some() && earlier.iter().any(|other| other.content_id == content_id) {
        return invalid("content_id", "is used twice");
    }
    let (filename, is_type_guessed) = (wire.filename.unwrap_or_default(), content_type.is_none());
    let mut attachment = Attachment::new(filename, content_type, content_id, bytes.into())
        .or_else(|InvalidAttachment { field, problem }| invalid(field, problem))?;
    attachment.refine(is_type_guessed, |id| references.contains(id));
    Ok(attachment)
}

/// Postgres, Ruby and `base64(1)` break lines.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let text = match text.contains('\n') {
        true => Cow::Owned(text.lines().collect()),
        false => Cow::Borrowed(text),
    };
    BASE64.decode(&*text).ok()
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose;

    use super::*;

    #[test]
    fn base64_is_decoded_with_any_line_length_and_without_padding() {
        let mut random = fastrand::Rng::with_seed(47);
        for _ in 0..500 {
            let bytes: Vec<u8> = (0..random.u8(..)).map(|_| random.u8(..)).collect();
            let engine = [general_purpose::STANDARD, general_purpose::STANDARD_NO_PAD];
            let encoded = engine[random.usize(..2)].encode(&bytes);
            let line_end: &[u8] = [&b""[..], b"\n", b"\r\n"][random.usize(..3)];
            let lines = encoded.as_bytes().chunks(random.usize(1..100));
            let text: Vec<u8> = lines.flat_map(|line| [line, line_end].concat()).collect();
            let text = String::from_utf8(text).expect("ASCII");
            assert_eq!(decode_base64(&text), Some(bytes), "{text:?}");
        }
        for wrong in [
            "data:text/plain;base64,YQ==",
            "YQ==YQ==",
            "-_-_",
            "YWJj ZGVm",
        ] {
            assert_eq!(decode_base64(wrong), None, "{wrong}");
        }
    }
}
