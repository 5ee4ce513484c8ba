//! Converts SMTP replies to responses for the adapter.

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::connection::Reply;
use super::refusal::{RejectionScope, scope_of};
use crate::Response;
use crate::adapters::smtp_reply::enhanced_code;
use crate::response::clean_id;
use nuncio_domain::send::error_code::TOO_LARGE;

/// The pseudo-header that holds [`RejectionScope::as_str`].
const ABOUT: HeaderName = HeaderName::from_static("smtp-about");

impl RejectionScope {
    /// Reads a response's attribution.
    pub(super) fn of(response: &Response) -> Self {
        let about = response.headers.get(ABOUT);
        let about = about.and_then(|about| Self::from_name(about.to_str().ok()?));
        about.unwrap_or(Self::Account)
    }

    /// Sets a response's attribution.
    pub(super) fn attach_to(self, response: &mut Response) {
        let name = HeaderValue::from_static(self.as_str());
        response.headers.insert(ABOUT, name);
    }
}

pub(super) fn smtp_response(about: RejectionScope, code: u16, text: String) -> Response {
    let mut response = Response::new(code, HeaderMap::new(), text);
    response.protocol = "SMTP";
    about.attach_to(&mut response);
    response
}

/// Converts a rejection at `stage`.
pub(super) fn refused(stage: RejectionScope, reply: &Reply) -> Response {
    let mut text = reply.text();
    // RFC 1870 has only this code for an excessive SIZE. The reply to MAIL would otherwise count against the sender.
    if stage == RejectionScope::Sender && reply.code == 552 && enhanced_code(&text).is_none() {
        text = format!("{TOO_LARGE} {text}");
    }
    smtp_response(scope_of(stage, reply.code, &text), reply.code, text)
}

/// The local rejection of an email that exceeds the relay's SIZE.
pub(super) fn too_large(size: usize, limit: usize) -> Response {
    let text = format!(
        "{TOO_LARGE} nuncio did not try: the email has {size} bytes after encoding, and the relay's SIZE limit is {limit}"
    );
    smtp_response(RejectionScope::Email, 552, text)
}

/// The relay's queue id, as in `2.0.0 Ok: queued as 4F3A2`.
pub(super) fn queue_id(text: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(text).ok()?;
    let (_, id) = text.split_once("queued as ")?;
    clean_id(id.split(' ').next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_code_is_labelled_smtp() {
        let text = smtp_response(RejectionScope::Email, 554, "5.7.1 no".to_owned());
        assert_eq!(text.text(""), "SMTP 554: 5.7.1 no");
    }
}
