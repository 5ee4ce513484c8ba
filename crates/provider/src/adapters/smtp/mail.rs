//! An email and its envelope as a request. `Date` is added when it is sent.

use reqwest::header::{HeaderName, HeaderValue};
use url::Url;

use crate::request::RETURN_PATH;
use crate::{Message, RenderError, Request, mime};
use nuncio_domain::recipient::mailbox;

/// Pseudo-headers that carry the envelope's sender and recipient.
pub(super) const FROM: HeaderName = HeaderName::from_static("mail-from");
pub(super) const TO: HeaderName = HeaderName::from_static("rcpt-to");

/// Where the relay returns bounces: the address in `MAIL FROM`.
#[derive(Default, PartialEq, Eq)]
pub(super) enum ReturnPath {
    #[default]
    From,
    /// The application's own `MAIL FROM`, or else From.
    Submitted,
    Fixed(String),
}

impl ReturnPath {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == "submitted" {
            return Ok(Self::Submitted);
        }
        let error = |_| "expected \"submitted\", or an address such as bounces@example.com".into();
        mailbox::address(text, false)
            .map(Self::Fixed)
            .map_err(error)
    }

    pub(super) fn fixed(&self) -> Option<&str> {
        match self {
            Self::Fixed(address) => Some(address),
            Self::From | Self::Submitted => None,
        }
    }
}

pub(super) fn request(
    relay: &Url,
    return_path: &ReturnPath,
    message: &Message<'_>,
) -> Result<Request, RenderError> {
    let email = mime::build(message)?.formatted();
    let mut request = Request::post(relay.clone(), "message/rfc822", email)
        .header(FROM, envelope(message.sender()?)?)
        .header(TO, envelope(message.to)?);
    let extended = message.content.extended.as_deref();
    let submitted = extended
        .and_then(|it| it.return_path.as_deref())
        .filter(|_| *return_path == ReturnPath::Submitted)
        .filter(|path| !mailbox::gives_way(Some(path), message.sender().ok()));
    // One application's refused address must not stop the provider for all.
    request.own_sender = mailbox::overrides(submitted, message.default_from);
    if let Some(address) = submitted.or(return_path.fixed()) {
        request.headers.insert(RETURN_PATH, envelope(address)?);
    }
    Ok(request)
}

/// The address of a mailbox. A non-ASCII one passes through as bytes.
fn envelope(mailbox: &str) -> Result<HeaderValue, RenderError> {
    let mailbox = mime::mailbox(mailbox);
    let mailbox = mailbox.map_err(|error| RenderError::Message(error.to_string()))?;
    HeaderValue::from_bytes(mailbox.email.to_string().as_bytes())
        .map_err(|_| RenderError::Message("an address has a control character".into()))
}
