//! Decodes and validates a message, or rejects it with a quarantine reason.
//!
//! The schema, version 1, is described for producers in `docs/reference/messages.md`.

mod attachments;
pub mod body;
pub(crate) mod json;
pub(crate) mod string_map;
pub(crate) mod times;

use serde::Deserialize;
use serde_json::value::RawValue;

use self::json::parse;
use self::string_map::{Scalar, StringMap};
use self::times::TimeFields;
use super::envelope::Envelope;
use crate::config::Channel;
use crate::domain::attachment::max_body_bytes;
use crate::domain::identity;
use crate::domain::notification::{Content, Kind, Notification};
use crate::domain::segments::segments;
use crate::domain::{email_headers, mailbox, recipient, trace};

/// The maximum body size without attachments, in bytes.
pub const MAX_BODY_BYTES: usize = max_body_bytes(0);

/// The maximum length of a key or stream name, in bytes. They must fit in an index.
pub const MAX_NAME_BYTES: usize = 1024;

/// The newest message version that this program knows.
pub const VERSION: u64 = 1;

/// Why a message cannot become a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The reason code: one of [`super::REASONS`].
    pub reason: &'static str,
    /// The invalid field, if there is a single one.
    pub field: Option<String>,
    /// An explanation. Never quotes content.
    pub detail: String,
}

impl Rejection {
    /// A rejection that is not about a single field.
    #[must_use]
    pub fn new(reason: &'static str, detail: impl Into<String>) -> Self {
        Self {
            reason,
            field: None,
            detail: detail.into(),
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wire {
    version: Option<u64>,
    key: Option<String>,
    channel: Option<String>,
    to: String,
    text: Option<String>,
    subject: Option<String>,
    html: Option<String>,
    from: Option<String>,
    reply_to: Option<String>,
    unsubscribe: Option<String>,
    headers: Option<StringMap<String>>,
    attachments: Option<Vec<Box<RawValue>>>,
    send_at: Option<String>,
    expires_at: Option<String>,
    time_zone: Option<String>,
    occurred_at: Option<String>,
    stream: Option<String>,
    seq: Option<i64>,
    reschedule: Option<bool>,
    traceparent: Option<String>,
    metadata: Option<StringMap<Scalar>>,
}

impl Wire {
    /// Many serializers write unset fields as an empty string or zero. An empty key is kept, and later rejected:
    /// falling back to the message id could give each publish a different key.
    fn without_unset(mut self) -> Self {
        if self.stream.as_deref() == Some("") && self.seq == Some(0) {
            self.seq = None;
        }
        for text in [
            &mut self.channel,
            &mut self.unsubscribe,
            &mut self.send_at,
            &mut self.expires_at,
            &mut self.time_zone,
            &mut self.occurred_at,
            &mut self.stream,
        ] {
            if text.as_deref() == Some("") {
                *text = None;
            }
        }
        self
    }

    /// Moves the content out, not yet validated. Empty fields count as absent.
    fn take_content(&mut self) -> Content {
        let take = |field: &mut Option<String>| field.take().filter(|text| !text.is_empty());
        Content {
            attachments: Vec::new(),
            text: take(&mut self.text),
            subject: take(&mut self.subject),
            html: take(&mut self.html),
            from: take(&mut self.from),
            reply_to: take(&mut self.reply_to),
            metadata: self
                .metadata
                .take()
                .map(StringMap::into_strings)
                .unwrap_or_default(),
            headers: self
                .headers
                .take()
                .map(StringMap::into_strings)
                .unwrap_or_default(),
            time_zone: None,
        }
    }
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

/// A decoded message.
#[derive(Debug)]
pub struct DecodedMessage {
    /// The notification.
    pub notification: Notification,
    /// Apply its times to the existing notification, if no request has been made for it.
    pub reschedule: bool,
}

/// Like [`decode_message`], returning only the notification.
pub fn decode(
    channel: &Channel,
    body: &[u8],
    envelope: &Envelope,
) -> Result<Notification, Rejection> {
    decode_message(channel, body, envelope).map(|arrived| arrived.notification)
}

/// Decodes one message for a channel.
pub fn decode_message(
    channel: &Channel,
    body: &[u8],
    envelope: &Envelope,
) -> Result<DecodedMessage, Rejection> {
    let encoding = envelope.content_encoding.as_deref();
    let text = body::text(channel.max_body_bytes(), body, encoding)?;
    let (mut wire, event_key, event_time) = if is_structured_event(envelope) {
        let event: StructuredEvent<'_> = parse(&text)?;
        let key = event_key(&event.source, &event.id);
        let time = event.time.and_then(|time| times::instant(&time));
        (wire(event.data.get().as_bytes())?, key, time)
    } else {
        let event = envelope.cloud_event.as_ref();
        let key = event.and_then(|(source, id)| event_key(source, id));
        (wire(&text)?, key, None)
    };
    let message_id = envelope.message_id.clone().filter(|id| !id.is_empty());
    let reschedule = wire.reschedule.unwrap_or(false);
    let trace = wire.traceparent.take();
    let trace = trace.or_else(|| envelope.traceparent.clone());
    let attached = wire.attachments.take().unwrap_or_default();
    let mut notification = accept(channel, wire, message_id.or(event_key))?;
    notification.content.attachments =
        attachments::read(channel, &notification.content, &attached, text.len())?;
    let declared = notification.occurred_at.or(event_time).or(envelope.time);
    notification.occurred_at = envelope.new_since.or(declared);
    // An invalid traceparent is ignored: it is no reason to reject a message.
    if let Some(trace) = trace.as_deref().and_then(trace::read) {
        let metadata = &mut notification.content.metadata;
        metadata.insert(trace::TRACEPARENT.to_owned(), trace.to_owned());
    }
    Ok(DecodedMessage {
        notification,
        reschedule,
    })
}

/// The key of a message that has only a stream and seq, which together are unique.
#[must_use]
pub fn stream_key(stream: &str, seq: i64) -> String {
    format!("{stream}#{seq}")
}

pub(super) fn is_structured_event(envelope: &Envelope) -> bool {
    let given = envelope.content_type.as_deref().unwrap_or_default();
    let media_type = given.split(';').next().unwrap_or_default().trim();
    media_type.eq_ignore_ascii_case("application/cloudevents+json")
}

/// Source and id identify a CloudEvent. A source is a URI and has no spaces; with a space or an empty part, two
/// events could share a key.
pub(super) fn event_key(source: &str, id: &str) -> Option<String> {
    let names_one = !source.is_empty() && !id.is_empty() && !source.contains(' ');
    names_one.then(|| format!("{source} {id}"))
}

fn wire(body: &[u8]) -> Result<Wire, Rejection> {
    #[derive(Deserialize)]
    struct Version {
        version: Option<u64>,
    }
    let wire = parse(body).map(Wire::without_unset);
    wire.or_else(|rejection| match parse(body) {
        // A newer version may have fields that are unknown here, which is not the producer's mistake.
        Ok(Version { version: Some(v) }) if v > VERSION => newer(v),
        _ => Err(rejection),
    })
}

fn newer<T>(version: u64) -> Result<T, Rejection> {
    reject(
        "unknown_version",
        format!("version {version}; this program supports up to {VERSION}"),
    )
}

fn accept(
    channel: &Channel,
    mut wire: Wire,
    fallback_key: Option<String>,
) -> Result<Notification, Rejection> {
    match wire.version {
        None | Some(VERSION) => {}
        Some(v) if v > VERSION => return newer(v),
        Some(v) => return reject("unknown_version", format!("version {v} never existed")),
    }
    if let Some(named) = &wire.channel
        && **named != *channel.name
    {
        return reject_field(
            "unknown_channel",
            "channel",
            format!(
                "names another channel than {}, which reads this queue",
                channel.name
            ),
        );
    }
    let position = wire.stream.as_deref().zip(wire.seq);
    let key = wire.key.clone().or(fallback_key);
    let key = key.or_else(|| position.map(|(stream, seq)| stream_key(stream, seq)));
    let key = key.unwrap_or_default();
    if key.is_empty() {
        return reject_field(
            "missing_key",
            "key",
            "no key, no message id, no CloudEvent id, and no stream and seq: a redelivery would look like a \
             new message",
        );
    }
    if key.len() > MAX_NAME_BYTES {
        return reject_field(
            "bad_key",
            "key",
            format!("the key has {} bytes; at most {MAX_NAME_BYTES}", key.len()),
        );
    }
    let mut content = wire.take_content();
    if has_nul(&wire, &content) || key.contains('\0') {
        return reject(
            "nul_character",
            "a string contains U+0000, which the ledger cannot store",
        );
    }
    let smtputf8 = channel.smtputf8();
    let to = match recipient::read(channel.kind, &wire.to, channel.default_region, smtputf8) {
        Ok(to) => to,
        Err(error) => return reject_field("bad_recipient", "to", format!("\"to\" {error}")),
    };
    let times = TimeFields {
        send_at: wire.send_at.as_deref(),
        expires_at: wire.expires_at.as_deref(),
        occurred_at: wire.occurred_at.as_deref(),
        time_zone: wire.time_zone.as_deref(),
    }
    .read(channel.limits.send_window.is_some())?;
    content.time_zone = times.window_zone;
    if let (Some(send_at), Some(end)) = (times.send_at, times.expires_at)
        && end <= send_at
        // A reschedule with an expiry in the past cancels a waiting notification.
        && wire.reschedule != Some(true)
    {
        return reject_field(
            "bad_time",
            "expires_at",
            "\"expires_at\" is not after \"send_at\": it would never be sent",
        );
    }
    check_stream(&wire)?;
    check_content(channel.kind, &content, wire.unsubscribe.is_some())?;
    check_segments(channel, content.text.as_deref().unwrap_or_default())?;
    if channel.kind == Kind::Email {
        content.from = one_mailbox("from", content.from, smtputf8)?;
        content.reply_to = one_mailbox("reply_to", content.reply_to, smtputf8)?;
    }
    content.headers = match email_headers::read(content.headers, wire.unsubscribe.as_deref()) {
        Ok(headers) => headers,
        Err(error) => return reject("bad_content", error),
    };
    Ok(Notification {
        id: identity::notification_id(&channel.name, &key),
        channel: channel.name.clone(),
        key,
        to,
        content,
        send_at: times.send_at,
        expires_at: times.expires_at,
        occurred_at: times.occurred_at,
        stream: wire.stream,
        seq: wire.seq,
    })
}

fn has_nul(wire: &Wire, content: &Content) -> bool {
    let pairs = content.metadata.iter().chain(&content.headers);
    let others = pairs.flat_map(|(name, value)| [name, value]);
    let others = others
        .chain(&wire.unsubscribe)
        .chain(&wire.stream)
        .chain([&wire.to]);
    let fields = content.fields().filter_map(|(_, value)| value);
    fields
        .chain(others.map(String::as_str))
        .any(|text| text.contains('\0'))
}

fn check_stream(wire: &Wire) -> Result<(), Rejection> {
    match (&wire.stream, wire.seq) {
        (None, None) => Ok(()),
        (Some(stream), Some(_)) if (1..=MAX_NAME_BYTES).contains(&stream.len()) => Ok(()),
        (Some(stream), Some(_)) => reject_field(
            "bad_stream",
            "stream",
            format!("stream has {} bytes; 1 to {MAX_NAME_BYTES}", stream.len()),
        ),
        (None, Some(_)) => reject_field(
            "bad_stream",
            "stream",
            "stream and seq must be given together",
        ),
        (Some(_), None) => {
            reject_field("bad_stream", "seq", "stream and seq must be given together")
        }
    }
}

fn check_content(kind: Kind, content: &Content, has_unsubscribe: bool) -> Result<(), Rejection> {
    let Content {
        text,
        subject,
        html,
        from,
        reply_to,
        ..
    } = content;
    // Blank text is allowed: some providers hold the text themselves and take only its parameters from the metadata.
    match kind {
        Kind::Sms if text.is_none() => {
            return reject_field("bad_content", "text", "an SMS needs a text");
        }
        Kind::Sms if subject.is_some() || html.is_some() || reply_to.is_some() => {
            return reject("bad_content", "an SMS has no subject, html or reply_to");
        }
        Kind::Sms if has_unsubscribe || !content.headers.is_empty() => {
            return reject("bad_content", "an SMS has no headers or unsubscribe link");
        }
        Kind::Email if subject.is_none() => {
            return reject_field("bad_content", "subject", "an email needs a subject");
        }
        Kind::Email if text.is_none() && html.is_none() => {
            return reject_field("bad_content", "text", "an email needs text or html");
        }
        Kind::Sms | Kind::Email => {}
    }
    // These become header lines, where a line break would inject a header.
    let lines = [subject, from, reply_to];
    if (lines.into_iter().flatten()).any(|line| mailbox::breaks_header(line)) {
        return reject(
            "bad_content",
            "subject, from or reply_to has a control character, a line break or an encoded word (=?...?=)",
        );
    }
    Ok(())
}

/// An overlong SMS is rejected, because truncation would change its meaning.
fn check_segments(channel: &Channel, text: &str) -> Result<(), Rejection> {
    let limit = channel.max_segments;
    // A byte is at most one unit, and a segment holds at least 66, so there is no need to count.
    if text.len() <= 66 * limit as usize {
        return Ok(());
    }
    match channel.kind {
        Kind::Sms if segments(text) > limit => reject_field(
            "too_many_segments",
            "text",
            format!("the text needs {} SMS; at most {limit}", segments(text)),
        ),
        Kind::Sms | Kind::Email => Ok(()),
    }
}

fn one_mailbox(
    name: &str,
    given: Option<String>,
    smtputf8: bool,
) -> Result<Option<String>, Rejection> {
    match given.map(|text| mailbox::mailbox(&text, smtputf8)) {
        None => Ok(None),
        Some(Ok(canonical)) => Ok(Some(canonical)),
        Some(Err(error)) => reject_field("bad_content", name, format!("\"{name}\" {error}")),
    }
}

#[cfg(test)]
mod tests;
