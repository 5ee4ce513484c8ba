//! An email's HTML, for a sandboxed frame.

use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use regex::{Captures, Regex};

use super::InboxContent;

/// No scripts, forms or remote loads, and an origin of its own, also outside a frame. A link opens in a new tab.
pub(super) const POLICY: &str = "sandbox allow-popups allow-popups-to-escape-sandbox; default-src 'none'; \
    style-src 'unsafe-inline'; img-src data:; font-src data:; form-action 'none'; frame-ancestors 'self'";

/// Further references to images stay broken, because one file may be referred to any number of times.
const MAX_EMBEDDED_BYTES: usize = 64 << 20;

/// A reference to an attachment, or a tag for which browsers may connect to a host in spite of the policy.
#[expect(clippy::expect_used, reason = "the pattern is a constant")]
static REWRITTEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?i)\bcid:([^\s"'<>)]+)|<(?:link|i?frame)\b"#).expect("a valid pattern")
});

/// Returns the HTML with its inline images. It is not sanitized: only [`POLICY`] makes it safe.
pub(super) fn document(content: &InboxContent) -> Option<String> {
    let mut embedded = 0;
    let html = REWRITTEN.replace_all(content.html.as_deref()?, |found: &Captures<'_>| {
        let Some(id) = found.get(1) else {
            return "<wbr".to_owned();
        };
        let id = percent_decode_str(id.as_str()).decode_utf8_lossy();
        match content
            .attachments
            .iter()
            .find(|it| it.content_id.as_deref() == Some(&id))
        {
            Some(file) if embedded < MAX_EMBEDDED_BYTES => {
                embedded += file.content.len();
                let media_type = file.content_type.split(';').next().unwrap_or_default();
                format!("data:{media_type};base64,{}", file.content)
            }
            Some(_) | None => found[0].to_owned(),
        }
    });
    // At the end, because a tag before the doctype would change the layout.
    Some(format!("{html}<base target=\"_blank\">"))
}

#[test]
fn inline_images_are_embedded_by_their_whole_id() {
    let content = InboxContent {
        html: Some(r#"<LINK rel=preconnect><img src="cid:a%40b"><img src='cid:a@bc'>"#.into()),
        attachments: vec![super::InboxAttachment {
            content_id: Some("a@b".into()),
            content_type: "image/png; name=\"a\"".into(),
            content: "AAAA".into(),
            ..Default::default()
        }],
        ..InboxContent::default()
    };
    let expected = r#"<wbr rel=preconnect><img src="data:image/png;base64,AAAA"><img src='cid:a@bc'><base target="_blank">"#;
    assert_eq!(document(&content).as_deref(), Some(expected));
}
