//! Renders an email (RFC 5322, MIME). The bytes are deterministic; `Date` is added when it is sent.

use email_encoding::headers::rfc2047;
use email_encoding::headers::writer::EmailWriter;
use lettre::address::{Address, AddressError, Envelope};
use lettre::message::header::{
    self, Date, Header, HeaderName as Name, HeaderValue as Line, MessageId, Subject,
};
use lettre::message::{Mailbox, Mailboxes};
use reqwest::header::{HeaderName, HeaderValue};
use thiserror::Error;
use url::Url;

use super::mime::{self, Part};
use crate::domain::mailbox::split;
use crate::provider::{Message, RenderError, Request};

/// Pseudo-headers that carry the envelope's sender and recipient.
pub(super) const FROM: HeaderName = HeaderName::from_static("mail-from");
pub(super) const TO: HeaderName = HeaderName::from_static("rcpt-to");

/// In bytes, without the CRLF (RFC 5322, 2.1.1).
const MAX_LINE_BYTES: usize = 998;

/// The longest word that fits on a line after the header's name, in bytes.
const MAX_WORD_BYTES: usize = 900;

/// Why an email cannot be built.
#[derive(Debug, Error)]
pub(super) enum EmailBuildError {
    #[error("{0}")]
    Unrenderable(#[from] RenderError),
    #[error("invalid email address")]
    Address(#[from] AddressError),
    #[error("the email cannot be built: {0}")]
    Mail(#[from] lettre::error::Error),
    #[error("a name or an address is too long for an email header")]
    TooLong,
}

pub(super) fn request(relay: &Url, message: &Message<'_>) -> Result<Request, EmailBuildError> {
    let content = message.content;
    let from = mailbox(message.sender()?)?;
    let to = mailbox(message.to)?;
    let (sender, recipient) = (from.email.to_string(), to.email.to_string());
    // The same in every resend, so that the recipient can detect duplicates.
    let id = format!("<{}@{}>", message.send_key, from.email.domain());
    // The builder parses From again, and To unless it has an envelope. The real sender is therefore set afterwards.
    let mut email = lettre::Message::builder()
        .envelope(Envelope::new(None, vec![to.email.clone()])?)
        .from(Address::new("nobody", "example.com")?.into())
        .to(to)
        .header(MessageId::from(id))
        .subject(content.subject.clone().unwrap_or_default());
    if let Some(reply_to) = &content.reply_to {
        email = email.reply_to(mailbox(reply_to)?);
    }
    let mut email = match mime::body(message)? {
        Part::Single(part) => email.singlepart(part)?,
        Part::Multi(parts) => email.multipart(parts)?,
    };
    let headers = email.headers_mut();
    headers.set(header::From::from(Mailboxes::from(from)));
    headers.remove::<Date>();
    if let Some(subject) = content.subject.as_deref().and_then(encode_long_subject) {
        headers.insert_raw(subject);
    }
    for (name, value) in message.headers() {
        let name = Name::new_from_ascii(name.to_owned()).map_err(|_| EmailBuildError::TooLong)?;
        headers.insert_raw(Line::new(name, value.to_owned()));
    }
    let lines = headers.to_string();
    if lines.lines().any(|line| line.len() > MAX_LINE_BYTES) {
        return Err(EmailBuildError::TooLong);
    }
    let request = Request::post(relay.clone(), "message/rfc822", email.formatted());
    Ok(request
        .header(FROM, envelope(&sender)?)
        .header(TO, envelope(&recipient)?))
}

/// Parses a canonical mailbox. lettre's parser alone rejects local parts that need their quotes, and address literals.
fn mailbox(text: &str) -> Result<Mailbox, AddressError> {
    text.parse().or_else(|_| {
        let (name, address) = split(text);
        Ok(Mailbox::new(name, address.parse()?))
    })
}

/// Encodes a subject that has a word too long to fold. `None` for any other.
fn encode_long_subject(subject: &str) -> Option<Line> {
    if subject.split(' ').all(|word| word.len() <= MAX_WORD_BYTES) {
        return None;
    }
    let name = Subject::name();
    let mut encoded = String::new();
    {
        let mut writer = EmailWriter::new(&mut encoded, name.len() + 2, 0, false);
        // Writing to a `String` cannot fail.
        let _ = rfc2047::encode(subject, &mut writer);
    }
    let subject = subject.to_owned();
    Some(Line::dangerous_new_pre_encoded(name, subject, encoded))
}

/// Non-ASCII addresses pass through as bytes.
fn envelope(address: &str) -> Result<HeaderValue, EmailBuildError> {
    HeaderValue::from_bytes(address.as_bytes())
        .map_err(|_| RenderError::Message("an address has a control character".into()).into())
}
