//! Parses `multipart/form-data`. The router's body limit bounds the size.

use std::error::Error;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use http_body_util::LengthLimitError;
use multer::Multipart;

use crate::render::page::ConsoleError;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct MultipartForm {
    pub fields: Vec<(String, String)>,
    pub file: Option<UploadedFile>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadedFile {
    /// As the browser reports it.
    pub name: String,
    pub content: Bytes,
}

/// Parses the body as it arrives, so that a file is in memory only once.
pub async fn read(content_type: &str, body: Body) -> multer::Result<MultipartForm> {
    let boundary = multer::parse_boundary(content_type)?;
    let stream = body.into_data_stream();
    let (mut parts, mut form) = (Multipart::new(stream, boundary), MultipartForm::default());
    while let Some(part) = parts.next_field().await? {
        // Browsers percent-encode quotes in names.
        let unescape = |name: &str| name.replace("%22", "\"");
        let (field, file) = (
            unescape(part.name().unwrap_or_default()),
            part.file_name().map(unescape),
        );
        let content = part.bytes().await?;
        match file {
            // No file was chosen.
            Some(name) if name.is_empty() && content.is_empty() => {}
            Some(name) => form.file = Some(UploadedFile { name, content }),
            None => form
                .fields
                .push((field, String::from_utf8_lossy(&content).into_owned())),
        }
    }
    Ok(form)
}

pub fn rejection(error: multer::Error) -> ConsoleError {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    if causes.any(|cause| cause.is::<LengthLimitError>()) {
        return ConsoleError::new(StatusCode::PAYLOAD_TOO_LARGE, "The upload is too large.");
    }
    ConsoleError::bad_request("The form did not arrive as a whole.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn fields_and_a_file_are_parsed_and_a_truncated_form_is_refused() {
        let kind = "multipart/form-data; boundary=x7";
        let whole = "--x7\r\nContent-Disposition: form-data; name=\"reason\"\r\n\r\nticket 7\r\n--x7\r\n\
                     Content-Disposition: form-data; name=\"file\"; filename=\"a%22b.csv\"\r\nContent-Type: text/csv\r\n\r\n\
                     id\r\n\r\n1\r\n--x7--\r\n";
        let form = read(kind, whole.into()).await.expect("a form");
        assert_eq!(form.fields, [("reason".to_owned(), "ticket 7".to_owned())]);
        let file = form.file.expect("a file");
        assert_eq!(
            (&*file.name, &*file.content),
            ("a\"b.csv", &b"id\r\n\r\n1"[..])
        );
        for end in [0, 5, 60, whole.len() - 6] {
            assert!(read(kind, whole[..end].into()).await.is_err(), "{end}");
        }
        assert!(read("multipart/form-data", whole.into()).await.is_err());
    }
}
