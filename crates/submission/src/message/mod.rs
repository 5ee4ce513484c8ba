//! Converts a submitted email to a JSON message, which is then validated like any other.
//!
//! What a mail program would display is repaired instead of refused. A repair must not change an email that an earlier
//! release accepted: with another key or content hash, a retry across the upgrade would be sent again, or be a conflict.
//!
//! `mailparse` parses parameters and addresses. Its `parse_mail` is not used: that has no limit on parts, accepts a
//! truncated multipart, takes a longer boundary for its prefix, and drops what it cannot decode.

mod addresses;
mod body;
mod encoding;
mod file;
mod headers;
mod json;
mod part;

use chrono::DateTime;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use self::body::Body;
use self::encoding::{check_word_charsets, decode_words};
use self::headers::Headers;
use self::json::Message;
use self::part::{Budget, Part};
use nuncio_domain::message::email_headers;
use nuncio_domain::recipient::mailbox::to_header_line;
use nuncio_engine::intake::decode::{MAX_NAME_BYTES, Rejection};
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::intake::raw::RawMessage;

/// Half of a key's length, which leaves room for the part that identifies the recipient.
const MAX_KEY_BYTES: usize = MAX_NAME_BYTES / 2;

/// What the SMTP commands say about an email.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// The reverse path, without angle brackets. Empty for `<>`.
    pub mail_from: String,
    pub recipients: Vec<String>,
    /// The channel's limit for the JSON message.
    pub max_body_bytes: usize,
}

/// Converts the data of a transaction, from which dot-stuffing has been removed.
///
/// # Errors
/// Why the email cannot be sent as it is, in ASCII and without its content.
pub fn read(data: &[u8], transaction: &Transaction) -> Result<RawMessage, Rejection> {
    if data.trim_ascii().is_empty() {
        return Err(invalid("the email is empty"));
    }
    let mut budget = Budget::default();
    let root = Part::parse(data, "text/plain", &mut budget)?;
    let headers = &root.headers;
    check_word_charsets(&headers.first("Subject").unwrap_or_default())?;
    let mail_from = Some(transaction.mail_from.clone()).filter(|path| addresses::is_valid(path));
    let (forwarded, repeated_headers) = headers.forwarded();
    let mut message = Message {
        key: String::new(),
        from: addresses::single(headers, "From")?.or(mail_from),
        to: addresses::shown(headers, "To"),
        cc: addresses::shown(headers, "Cc"),
        reply_to: addresses::list(headers, "Reply-To"),
        subject: headers.text("Subject").as_deref().map(to_header_line),
        headers: forwarded,
        body: Body::read(&root, &mut budget)?,
    };
    if let Some(sender) = addresses::single(headers, "Sender")? {
        message.headers.insert("Sender".into(), sender);
    }
    // A relay that adds the id may put a comment after it.
    let message_id = headers.lossy("Message-ID").into_iter().next();
    let message_id = message_id.and_then(|id| id.split_inclusive('>').next().map(str::to_owned));
    let key = idempotency_key(headers)?;
    let key = key.or_else(|| Some(content_key(message_id.as_deref()?, &message)));
    let files = message.body.attachments.iter();
    let envelope = Envelope {
        // An email with a random key cannot have been sent before a restore.
        time: key.as_ref().and_then(|_| {
            let date = headers.text("Date")?;
            Some(DateTime::parse_from_rfc2822(&date).ok()?.to_utc())
        }),
        smtp_recipients: transaction.recipients.clone(),
        return_path: transaction.mail_from.clone(),
        repeated_headers,
        inline_files: files.map(|file| file.is_inline).collect(),
        ..Envelope::default()
    };
    message.key = key.unwrap_or_else(|| format!("random:{}", Uuid::new_v4()));
    // It is best effort, so an invalid one only counts for the key.
    if let Some(id) = message_id.as_deref().and_then(email_headers::message_id) {
        message.headers.insert("Message-ID".into(), id);
    }
    let limit = transaction.max_body_bytes;
    let json = message.encode(data.len(), limit)?;
    Ok(RawMessage::new(json, limit, envelope, false))
}

/// A faulty key is rejected, because any fallback would let a retry be sent again.
fn idempotency_key(headers: &Headers<'_>) -> Result<Option<String>, Rejection> {
    const NAME: &str = "Idempotency-Key";
    let values: Vec<_> = headers.raw(NAME).map(str::from_utf8).collect();
    let key = headers
        .first(NAME)
        .and_then(|key| decode_words(&key).exact());
    match (&values[..], key) {
        ([], _) => Ok(None),
        ([Ok(_)], Some(key)) if (1..=MAX_KEY_BYTES).contains(&key.len()) => Ok(Some(key)),
        _ => Err(Rejection::new(
            "bad_key",
            format!("{NAME} must be given once, with 1 to {MAX_KEY_BYTES} bytes of UTF-8"),
        )),
    }
}

/// Covers what the recipient reads, and so neither MIME boundaries nor the headers that a relay adds. Changing it
/// would let a retry across an upgrade be sent again. Intake stores only a keyed hash of it: see
/// [`nuncio_domain::message::copies::envelope_message_key`].
fn content_key(message_id: &str, message: &Message<'_>) -> String {
    let mut hash = Sha256::new();
    let mut add = |bytes: &[u8]| {
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    };
    add(message_id.as_bytes());
    for list in [&message.to, &message.cc, &message.reply_to] {
        add(list.join("\n").as_bytes());
    }
    let texts = &message.body.texts;
    let fields = [&message.from, &message.subject];
    for text in (fields.into_iter()).chain([&texts.text, &texts.html, &message.body.calendar]) {
        add(text.as_deref().unwrap_or_default().as_bytes());
    }
    for file in &message.body.attachments {
        add(file.filename.as_bytes());
        add(file.content_type.as_bytes());
        add(file.content_id.as_deref().unwrap_or_default().as_bytes());
        add(&file.content);
    }
    format!("message:{}", hex::encode(hash.finalize()))
}

fn invalid(detail: impl Into<String>) -> Rejection {
    Rejection::new("bad_content", detail)
}
