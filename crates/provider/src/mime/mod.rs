//! Renders an email (RFC 5322, MIME) for SMTP, SES and Mailgun. The bytes are deterministic, so there is no `Date`.
//!
//! Everything but an address is encoded as ASCII.

mod parts;

use email_encoding::headers::writer::EmailWriter;
use email_encoding::headers::{quoted_string, rfc2047};
use lettre::address::{Address, AddressError, Envelope};
use lettre::message::header::{self, Date, HeaderName, HeaderValue, Headers, MessageId};
use lettre::message::{Mailbox, Mailboxes};
use thiserror::Error;

use super::{Message, RenderError};
use nuncio_domain::message::email::ExtendedEmail;
use nuncio_domain::recipient::{self, mailbox::split};
use parts::Part;

/// In bytes, without the CRLF (RFC 5322, 2.1.1).
const MAX_LINE_BYTES: usize = 998;

/// The longest word of a subject that is not encoded, in bytes.
pub(super) const MAX_WORD_BYTES: usize = 900;

/// Why an email cannot be built.
#[derive(Debug, Error)]
enum EmailBuildError {
    #[error("{0}")]
    Unrenderable(#[from] RenderError),
    #[error("invalid email address")]
    Address(#[from] AddressError),
    #[error("the email cannot be built: {0}")]
    Mail(#[from] lettre::error::Error),
    #[error("a name or an address is too long for an email header")]
    TooLong,
}

pub(super) fn build(message: &Message<'_>) -> Result<lettre::Message, RenderError> {
    compose(message).map_err(|error| RenderError::Message(error.to_string()))
}

fn compose(message: &Message<'_>) -> Result<lettre::Message, EmailBuildError> {
    let content = message.content;
    let from = mailbox(message.sender()?)?;
    let to = mailbox(message.to)?;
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
    let mut email = match parts::body(message)? {
        Part::Single(part) => email.singlepart(part)?,
        Part::Multi(parts) => email.multipart(parts)?,
    };
    let headers = email.headers_mut();
    headers.set(header::From::from(Mailboxes::from(from)));
    headers.remove::<Date>();
    if let Some(subject) = &content.subject {
        let name = HeaderName::new_from_ascii_str("Subject");
        headers.insert_raw(text_header(name, subject, MAX_WORD_BYTES));
    } else {
        headers.remove_raw("Subject");
    }
    let plain = ExtendedEmail::default();
    let extended = content.extended.as_deref().unwrap_or(&plain);
    set_identity_headers(headers, message, extended);
    for (name, value) in message.headers() {
        let repeated = extended.repeated_headers.iter();
        let further = repeated.filter(|it| it.0 == name).map(|it| it.1.as_str());
        headers.insert_raw(custom_header(name, [value].into_iter().chain(further))?);
    }
    let lines = headers.to_string();
    if lines.lines().any(|line| line.len() > MAX_LINE_BYTES) {
        return Err(EmailBuildError::TooLong);
    }
    Ok(email)
}

/// Sets the mailboxes other than From, and the application's Message-ID.
fn set_identity_headers(headers: &mut Headers, message: &Message<'_>, extended: &ExtendedEmail) {
    let recipient = [message.recipient()];
    let (to, cc) = match &extended.shown {
        Some(shown) => (&shown.to[..], &shown.cc[..]),
        None => (&recipient[..], &[][..]),
    };
    for (name, mailboxes) in [
        ("To", to),
        ("Cc", cc),
        ("Reply-To", &message.reply_to()[..]),
        ("Sender", extended.sender.as_slice()),
    ] {
        if mailboxes.is_empty() {
            headers.remove_raw(name);
            continue;
        }
        // One per line, because lettre does not fold between addresses.
        let encoded: Vec<_> = mailboxes.iter().map(|one| encode_mailbox(one)).collect();
        headers.insert_raw(HeaderValue::dangerous_new_pre_encoded(
            HeaderName::new_from_ascii_str(name),
            mailboxes.join(", "),
            encoded.join(",\r\n "),
        ));
    }
    if let Some(id) = &extended.message_id {
        headers.set(MessageId::from(id.clone()));
    }
}

/// Parses a canonical mailbox. lettre's parser alone rejects local parts that need their quotes, and address literals.
pub(super) fn mailbox(text: &str) -> Result<Mailbox, AddressError> {
    text.parse().or_else(|_| {
        let (name, bare) = split(text);
        Ok(Mailbox::new(name, address(bare)?))
    })
}

/// Parses a bare address. lettre alone rejects some that nuncio accepts, such as those with an underscore in the domain.
pub(super) fn address(text: &str) -> Result<Address, AddressError> {
    text.parse().or_else(|error| {
        let canonical = recipient::mailbox::address(text, true).map_err(|_| error)?;
        let (user, domain) = canonical.rsplit_once('@').ok_or(error)?;
        Ok(Address::new_dangerous(user, domain))
    })
}

/// One line for each value. lettre holds one value per name, so the further lines are part of that.
fn custom_header<'v>(
    name: &str,
    values: impl Iterator<Item = &'v str>,
) -> Result<HeaderValue, EmailBuildError> {
    let prefix_bytes = name.len() + ": ".len();
    let name = HeaderName::new_from_ascii(name.to_owned()).map_err(|_| EmailBuildError::TooLong)?;
    let (mut one, mut lines) = (Headers::new(), String::new());
    for value in values {
        one.insert_raw(text_header(
            name.clone(),
            value,
            MAX_LINE_BYTES - prefix_bytes,
        ));
        lines += &one.to_string();
    }
    let encoded = lines[prefix_bytes..lines.len() - "\r\n".len()].to_owned();
    Ok(HeaderValue::dangerous_new_pre_encoded(
        name,
        String::new(),
        encoded,
    ))
}

/// A header that is folded at spaces. It is encoded as a whole if a word is too long for a line, or if lettre would put
/// several spaces between two encoded words, where readers ignore them.
fn text_header(name: HeaderName, value: &str, max_word_bytes: usize) -> HeaderValue {
    let phrases = value
        .split("  ")
        .map(|it| it.trim_matches(' '))
        .filter(|it| !it.is_empty());
    let is_encoded = |word: Option<&str>| word.is_some_and(|word| !word.is_ascii());
    let loses_spaces = (phrases.clone().zip(phrases.skip(1))).any(|(before, after)| {
        is_encoded(before.rsplit(' ').next()) && is_encoded(after.split(' ').next())
    });
    if !loses_spaces && value.split(' ').all(|word| word.len() <= max_word_bytes) {
        return HeaderValue::new(name, value.to_owned());
    }
    let encoded = write(name.len() + 2, |writer| rfc2047::encode(value, writer));
    HeaderValue::dangerous_new_pre_encoded(name, value.to_owned(), encoded)
}

/// A canonical mailbox with its name quoted or encoded, and folded if it is long.
pub(super) fn encode_mailbox(mailbox: &str) -> String {
    let (Some(name), address) = split(mailbox) else {
        return mailbox.to_owned();
    };
    let name = write(0, |writer| quoted_string::encode(&name, writer));
    format!("{name} <{address}>")
}

/// Whether SES takes a mailbox, by API or SMTP. It refuses more than 320 bytes after encoding, without documenting it.
/// The margin is for one more encoded word, which a header needs if it is folded elsewhere.
pub(super) fn is_short_mailbox(mailbox: &str) -> bool {
    encode_mailbox(mailbox).len() <= 300
}

/// A text as encoded words (RFC 2047), on one line.
pub(super) fn encoded_words(text: &str) -> String {
    unfold(&write(0, |writer| rfc2047::encode(text, writer)))
}

/// A header value on one line, with only its non-ASCII words encoded.
pub(super) fn encode_value(value: &str) -> String {
    let mut headers = Headers::new();
    let name = HeaderName::new_from_ascii_str("X");
    headers.insert_raw(HeaderValue::new(name, value.to_owned()));
    unfold(&headers.to_string()).split_off("X: ".len())
}

pub(super) fn unfold(folded: &str) -> String {
    folded.replace("\r\n", "")
}

/// What `encode` writes to a line that already has `column` bytes.
fn write(column: usize, encode: impl FnOnce(&mut EmailWriter<'_>) -> std::fmt::Result) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = encode(&mut EmailWriter::new(&mut text, column, 0, false));
    text
}
