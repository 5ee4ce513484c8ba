//! A MIME part as an attachment. Its name and type are repaired only if intake would refuse them.

use std::borrow::Cow;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::{Serialize, Serializer};

use super::part::Part;
use nuncio_domain::message::attachment::{
    MAX_FILENAME_BYTES, content_type_problem, is_direction_override,
};
use nuncio_domain::recipient::mailbox::to_header_line;
use nuncio_engine::intake::decode::Rejection;

/// How much of its end a shortened name keeps, for the extension.
const NAME_END_BYTES: usize = 20;

#[derive(Serialize)]
pub(super) struct File<'a> {
    /// Empty if the part has no name.
    pub(super) filename: String,
    /// Empty if the extension decides.
    pub(super) content_type: String,
    pub(super) content_id: Option<String>,
    #[serde(serialize_with = "to_base64")]
    pub(super) content: Cow<'a, [u8]>,
    /// Mail programs show it in the body.
    #[serde(skip)]
    pub(super) is_inline: bool,
}

impl<'a> File<'a> {
    pub(super) fn read(
        part: &Part<'a>,
        content_id: Option<String>,
        is_section: bool,
    ) -> Result<Self, Rejection> {
        let is_inline = match part.headers.first("Content-Disposition") {
            Some(_) => !part.is_attachment,
            None => is_section && (part.filename.is_none() || part.media_type == "text/calendar"),
        };
        Ok(Self {
            filename: filename(part.filename.as_deref().unwrap_or_default()),
            content_type: content_type(part),
            content_id,
            content: part.bytes()?,
            is_inline,
        })
    }
}

fn filename(given: &str) -> String {
    let mut name = to_header_line(&given.replace(is_direction_override, ""));
    if name.len() > MAX_FILENAME_BYTES {
        let start = name.floor_char_boundary(MAX_FILENAME_BYTES - NAME_END_BYTES);
        let end = name.ceil_char_boundary(name.len() - NAME_END_BYTES);
        name.replace_range(start..end, "");
    }
    if name.trim().is_empty() {
        String::new()
    } else {
        name
    }
}

/// The type with its valid parameters, such as its charset. Rails repeats the name there, in any encoding.
fn content_type(part: &Part<'_>) -> String {
    let is_token = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_valid = |text: &str| content_type_problem(text).is_none();
    let parameters = part.parameters.iter().filter(|it| !it.1.is_empty());
    let parameters = parameters.map(|(name, value)| match value.chars().all(is_token) {
        true => format!("; {name}={value}"),
        false => format!("; {name}=\"{value}\""),
    });
    let mut content_type = part.media_type.clone();
    if !is_valid(&content_type) {
        return String::new();
    }
    for parameter in parameters {
        if is_valid(&format!("{content_type}{parameter}")) {
            content_type += &parameter;
        }
    }
    content_type
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&Base64Display::new(bytes, &STANDARD))
}
