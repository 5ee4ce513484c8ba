//! Parses `multipart/form-data`. The router's body limit bounds the size.

use std::convert::Infallible;

use bytes::Bytes;
use multer::Multipart;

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

/// Returns `None` if the body is malformed or incomplete.
pub async fn read(content_type: &str, body: &Bytes) -> Option<MultipartForm> {
    let boundary = multer::parse_boundary(content_type).ok()?;
    let stream = futures_util::stream::iter([Ok::<_, Infallible>(body.clone())]);
    let (mut parts, mut form) = (Multipart::new(stream, boundary), MultipartForm::default());
    while let Some(part) = parts.next_field().await.ok()? {
        // Browsers percent-encode quotes in names.
        let unescape = |name: &str| name.replace("%22", "\"");
        let (field, file) = (unescape(part.name()?), part.file_name().map(unescape));
        let content = part.bytes().await.ok()?;
        match file {
            // No file was chosen.
            Some(name) if name.is_empty() && content.is_empty() => {}
            Some(name) => form.file = Some(UploadedFile { name, content }),
            None => form
                .fields
                .push((field, String::from_utf8_lossy(&content).into_owned())),
        }
    }
    Some(form)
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
        let form = read(kind, &Bytes::from(whole)).await.expect("a form");
        assert_eq!(form.fields, [("reason".to_owned(), "ticket 7".to_owned())]);
        let file = form.file.expect("a file");
        assert_eq!(
            (&*file.name, &*file.content),
            ("a\"b.csv", &b"id\r\n\r\n1"[..])
        );
        for end in [0, 5, 60, whole.len() - 6] {
            let half = Bytes::from(whole[..end].to_owned());
            assert_eq!(read(kind, &half).await, None, "{end}");
        }
        assert_eq!(read("multipart/form-data", &Bytes::from(whole)).await, None);
    }
}
