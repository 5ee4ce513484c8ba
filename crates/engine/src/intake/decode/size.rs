//! Applies the size limits to a large message before it is parsed, which takes up to twenty times its size.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::json::parse;
use super::{MAX_BODY_BYTES, Rejection, attachments, reject};

/// The fields that may exceed [`MAX_BODY_BYTES`]. Reading them copies nothing.
#[derive(Deserialize)]
struct LargeFields<'a> {
    #[serde(borrow)]
    attachments: Option<&'a RawValue>,
    #[serde(borrow)]
    text: Option<&'a RawValue>,
    #[serde(borrow)]
    html: Option<&'a RawValue>,
}

/// Checks a message that has `body_bytes` with its CloudEvent, if it is in one.
pub(super) fn check(message: &[u8], body_bytes: usize) -> Result<(), Rejection> {
    if body_bytes <= MAX_BODY_BYTES {
        return Ok(());
    }
    let fields: LargeFields<'_> = parse(message)?;
    let large = [fields.attachments, fields.text, fields.html].into_iter();
    let rest = body_bytes - large.flatten().map(|it| it.get().len()).sum::<usize>();
    if rest > MAX_BODY_BYTES {
        let detail = format!(
            "{rest} bytes besides text, html and attachments; the limit is {MAX_BODY_BYTES}"
        );
        return reject("too_large", detail);
    }
    // Its elements take no memory.
    let list = fields
        .attachments
        .map(|it| serde_json::from_str::<Vec<IgnoredAny>>(it.get()));
    attachments::check_count(list.and_then(Result::ok).map_or(0, |list| list.len()))
}
