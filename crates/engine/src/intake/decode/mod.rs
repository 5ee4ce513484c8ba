//! Decodes and validates a message, or rejects it with a quarantine reason.
//!
//! The schema, version 1, is described for producers in `docs/reference/messages.md`.

pub mod attachments;
pub mod body;
mod email;
mod event;
pub(crate) mod json;
mod personal;
pub mod recipients;
mod references;
mod size;
pub(crate) mod string_map;
pub mod times;
mod validate;
mod wire;

use serde::Deserialize;
use serde_json::value::RawValue;

use self::json::parse;
use super::envelope::Envelope;
use super::refusals::AffectedPerson;
use nuncio_config::Channel;
use nuncio_domain::message::attachment::max_body_bytes;
use nuncio_domain::message::copies::Recipients;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::message::trace;

/// The maximum body size without attachments, in bytes.
pub const MAX_BODY_BYTES: usize = max_body_bytes(0);

/// The maximum length of a key or stream name, in bytes. They must fit in an index.
pub const MAX_NAME_BYTES: usize = 1024;

/// The newest message version that this program knows.
pub const VERSION: u64 = 1;

/// The reason for an event that a rule drops. It is counted, and never quarantined.
const SKIPPED: &str = "skipped";

/// The reason for an event that cancels a key. It is stored by `intake::cancel`, and never quarantined.
const CANCELS: &str = "cancels";

/// Why a message cannot become a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The reason code: one of [`super::REASONS`].
    pub reason: &'static str,
    /// The invalid field, if there is a single one.
    pub field: Option<String>,
    /// An explanation. Never quotes content.
    pub detail: String,
    /// Only a key conflict has hashes in its explanation.
    pub detail_without_hashes: Option<Box<str>>,
    /// See [`Rejection::cancelled_key`].
    pub cancelled_key: Option<Box<str>>,
    /// Set once the message has passed through a batch.
    pub person: AffectedPerson,
}

impl Rejection {
    /// Whether a rule dropped the event on purpose. The detail is then the rule's location.
    #[must_use]
    pub fn is_skip(&self) -> bool {
        self.reason == SKIPPED
    }

    /// The key that a rule cancels for the event. The detail is then the rule's location.
    #[must_use]
    pub fn cancelled_key(&self) -> Option<&str> {
        self.cancelled_key.as_deref()
    }

    /// Whether the event is skipped or cancels a key, so that it is no fault that it makes no message.
    #[must_use]
    pub fn is_handled(&self) -> bool {
        self.is_skip() || self.cancelled_key.is_some()
    }

    /// A rejection that is not about a single field.
    #[must_use]
    pub fn new(reason: &'static str, detail: impl Into<String>) -> Self {
        Self {
            reason,
            field: None,
            detail: detail.into(),
            detail_without_hashes: None,
            cancelled_key: None,
            person: AffectedPerson::Unknown,
        }
    }
}

pub(super) fn reject<T>(reason: &'static str, detail: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection::new(reason, detail))
}

/// Rejects a specific field.
pub(super) fn reject_field<T>(
    reason: &'static str,
    field: &str,
    detail: impl Into<String>,
) -> Result<T, Rejection> {
    Err(Rejection {
        field: Some(field.to_owned()),
        ..Rejection::new(reason, detail)
    })
}

/// A CloudEvent in structured mode: its `data` is the message, its source and id the key.
#[derive(Deserialize)]
struct StructuredEvent<'a> {
    id: String,
    source: String,
    time: Option<String>,
    #[serde(borrow)]
    data: &'a RawValue,
}

#[derive(Debug)]
pub struct DecodedMessage {
    /// Addressed to the first recipient. For personal copies, that of the first valid entry.
    pub notification: Notification,
    pub recipients: Recipients,
    /// Apply its times to the existing notification, if no request has been made for it.
    pub reschedule: bool,
}

impl DecodedMessage {
    /// The notification as addressed to each recipient. Intake assigns the copies' keys and ids later.
    #[must_use]
    pub fn copies(&self) -> Vec<Notification> {
        let copies = self.recipients.all.iter().map(|recipient| {
            let mut copy = self.notification.clone();
            self.recipients.address(recipient, &mut copy);
            copy
        });
        copies.collect()
    }
}

/// Like [`decode_message`], returning only the notification.
pub fn decode(
    channel: &Channel,
    body: &[u8],
    envelope: &Envelope,
) -> Result<Notification, Rejection> {
    decode_message(channel, body, envelope).map(|arrived| arrived.notification)
}

/// Decodes one message, or on a channel with rules one event.
pub fn decode_message(
    channel: &Channel,
    body: &[u8],
    envelope: &Envelope,
) -> Result<DecodedMessage, Rejection> {
    let Some(rules) = &channel.rules else {
        return decode_finished(channel, body, envelope);
    };
    let encoding = envelope.content_encoding.as_deref();
    let text = body::text(channel.max_body_bytes(), body, encoding)?;
    event::decode(channel, rules, &text, envelope)
}

/// Decodes a message that needs no rules.
pub fn decode_finished(
    channel: &Channel,
    body: &[u8],
    envelope: &Envelope,
) -> Result<DecodedMessage, Rejection> {
    let encoding = envelope.content_encoding.as_deref();
    let text = body::text(channel.max_body_bytes(), body, encoding)?;
    let (message, event_key, event_time) = if is_structured_event(envelope) {
        let event: StructuredEvent<'_> = parse(&text)?;
        let key = event_key(&event.source, &event.id);
        let time = event.time.and_then(|time| times::instant(&time));
        (event.data.get().as_bytes(), key, time)
    } else {
        let event = envelope.cloud_event.as_ref();
        let key = event.and_then(|(source, id)| event_key(source, id));
        (&*text, key, None)
    };
    size::check(message, text.len())?;
    let mut wire = wire::read(message)?;
    let message_id = envelope.message_id.clone().filter(|id| !id.is_empty());
    let reschedule = wire.reschedule.unwrap_or(false);
    let trace = wire.traceparent.take();
    let trace = trace.or_else(|| envelope.traceparent.clone());
    let attached = wire.attachments.take().unwrap_or_default();
    let key = message_id.or(event_key);
    let (mut notification, recipients) = validate::accept(channel, wire, key, envelope)?;
    notification.content.attachments =
        attachments::read(channel, &notification.content, &attached)?;
    email::read_unsubscribe_marker(channel, &mut notification.content, envelope)?;
    if channel.kind == Kind::Email {
        email::add_hints(channel, &mut notification.content, envelope)?;
        email::finish(&mut notification.content)?;
        email::simplify_if_needed(channel, &mut notification.content);
    }
    let declared = notification.occurred_at.or(event_time).or(envelope.time);
    notification.occurred_at = envelope.new_since.or(declared);
    // An invalid traceparent is ignored: it is no reason to reject a message.
    if let Some(trace) = trace.as_deref().and_then(trace::read) {
        let metadata = &mut notification.content.metadata;
        metadata.insert(trace::TRACEPARENT.to_owned(), trace.to_owned());
    }
    recipients.address(&recipients.all[0], &mut notification);
    Ok(DecodedMessage {
        notification,
        recipients,
        reschedule,
    })
}

/// The key of a message that has only a stream and seq, which together are unique.
#[must_use]
pub fn stream_key(stream: &str, seq: i64) -> String {
    format!("{stream}#{seq}")
}

/// The key of a message that has none. An id that is present but unusable stays an error: its sender expects
/// deduplication.
fn random_key(channel: &Channel, envelope: &Envelope) -> Option<String> {
    let has_id = envelope.message_id.is_some()
        || envelope.cloud_event.is_some()
        || is_structured_event(envelope);
    let id = envelope
        .random_id
        .filter(|_| channel.key_optional && !has_id)?;
    Some(format!("random:{id}"))
}

pub(super) fn is_structured_event(envelope: &Envelope) -> bool {
    let provided = envelope.content_type.as_deref().unwrap_or_default();
    let media_type = provided.split(';').next().unwrap_or_default().trim();
    media_type.eq_ignore_ascii_case("application/cloudevents+json")
}

/// Source and id identify a CloudEvent. A source is a URI and has no spaces; with a space or an empty part, two
/// events could share a key.
pub(super) fn event_key(source: &str, id: &str) -> Option<String> {
    let names_one = !source.is_empty() && !id.is_empty() && !source.contains(' ');
    names_one.then(|| format!("{source} {id}"))
}

#[cfg(test)]
mod tests;
