//! Deterministic `multipart/form-data` requests (RFC 7578). Libraries choose a random boundary.

use reqwest::header::{CONTENT_TYPE, HeaderValue};
use sha2::{Digest, Sha256};
use url::Url;

use super::Request;

/// A file in a form.
pub struct FilePart<'a> {
    pub field: &'static str,
    /// The file name, without quotes or line breaks.
    pub filename: &'a str,
    pub content_type: &'a str,
    pub sha256: [u8; 32],
    pub bytes: &'a [u8],
}

impl Request {
    /// Like [`Request::form`], with files. The boundary is a hash of all parts, so none can contain it.
    #[must_use]
    pub fn multipart<'f>(
        url: Url,
        fields: impl IntoIterator<Item = (&'f str, Option<&'f str>)>,
        files: &[FilePart<'_>],
    ) -> Self {
        let mut hash = Sha256::new();
        let mut parts = Vec::new();
        for (name, value) in fields {
            let Some(value) = value else { continue };
            hash.update(value);
            let name = name.replace('"', "%22");
            parts.push((format!("name=\"{name}\""), value.as_bytes()));
        }
        for file in files {
            hash.update(file.sha256);
            let head = format!(
                "name=\"{}\"; filename=\"{}\"\r\nContent-Type: {}",
                file.field, file.filename, file.content_type
            );
            parts.push((head, file.bytes));
        }
        let boundary = hex::encode(&hash.finalize()[..24]);
        let sizes = parts
            .iter()
            .map(|(head, bytes)| head.len() + bytes.len() + 200);
        let mut body = Vec::with_capacity(sizes.sum());
        for (head, bytes) in parts {
            let head = format!("--{boundary}\r\nContent-Disposition: form-data; {head}\r\n\r\n");
            for piece in [head.as_bytes(), bytes, b"\r\n"] {
                body.extend_from_slice(piece);
            }
        }
        body.extend_from_slice(format!("--{boundary}--\r\n").as_bytes());
        let content_type = format!("multipart/form-data; boundary={boundary}");
        // Hexadecimal digits are always a valid header value.
        let content_type = HeaderValue::try_from(content_type).unwrap_or(HeaderValue::from(0));
        Self::post(url, "multipart/form-data", body).header(CONTENT_TYPE, content_type)
    }
}
