//! Parses a request body: one message, or an array of messages.

use std::fmt;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use serde::de::{Deserialize, Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;
use uuid::Uuid;

use super::Api;
use super::callers::ApiCaller;
use super::headers::{event_envelope, has_unreadable_key};
use super::problem::Problem;
use nuncio_domain::message::identity::notification_id;
use nuncio_engine::intake::decode::recipients::MAX_RECIPIENTS;
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::intake::peek::PeekedFields;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::refusals::fingerprint;
use nuncio_engine::intake::submit::{MAX_BATCH, Submissions};

pub(super) struct ParsedBody {
    pub(super) items: Vec<Result<PostedMessage, Problem>>,
    /// One for each item.
    pub(super) fingerprints: Vec<u16>,
    pub(super) is_array: bool,
}

pub(super) struct PostedMessage {
    /// Its recipients, as they count against the caller's rate.
    pub(super) notifications: usize,
    pub(super) channel: Arc<str>,
    /// The notification's id, if the key is readable without full decoding.
    pub(super) id: Option<Uuid>,
    pub(super) message: RawMessage,
}

/// Splits an unpacked body into messages. `channel` is the default for messages without one.
pub(super) fn parse(
    api: &Api,
    caller: &ApiCaller,
    channel: Option<&str>,
    envelope: &Envelope,
    headers: &HeaderMap,
    text: &[u8],
) -> Result<ParsedBody, Problem> {
    let may_get_key = !has_unreadable_key(headers);
    let item = |text: &[u8]| {
        let mut item = item(api, caller, channel, envelope, headers, text)?;
        item.message.envelope.random_id = may_get_key.then(Uuid::new_v4);
        Ok(item)
    };
    let is_array = text.trim_ascii_start().starts_with(b"[");
    if !is_array {
        let items = vec![item(text)];
        let fingerprints = vec![fingerprint((
            text,
            &envelope.message_id,
            &envelope.cloud_event,
        ))];
        return Ok(ParsedBody {
            items,
            fingerprints,
            is_array,
        });
    }
    let array: Array<'_> = serde_json::from_slice(text)
        .map_err(|_| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "not_json", "invalid JSON"))?;
    if envelope.message_id.is_some() || envelope.cloud_event.is_some() {
        let detail = "Idempotency-Key and ce-id cannot be used with an array: give each message its own \"key\"";
        return Err(Problem::bad_key(detail));
    }
    if !(1..=MAX_BATCH).contains(&array.length) {
        let found = array.length;
        let detail = format!("an array must have 1 to {MAX_BATCH} messages, found {found}");
        return Err(Problem::new(StatusCode::BAD_REQUEST, "wrong_shape", detail));
    }
    let items = array.elements.iter().map(|one| item(one.get().as_bytes()));
    let items = items.collect();
    let fingerprints = array
        .elements
        .iter()
        .map(|one| fingerprint(one.get()))
        .collect();
    Ok(ParsedBody {
        items,
        fingerprints,
        is_array,
    })
}

/// A JSON array. Elements beyond [`MAX_BATCH`] are only counted: a list of them could take eight times the body's size.
#[derive(Default)]
struct Array<'a> {
    elements: Vec<&'a RawValue>,
    length: usize,
}

impl<'a> Deserialize<'a> for Array<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'a> Visitor<'a> for Array<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut array: A) -> Result<Self, A::Error> {
        while let Some(element) = array.next_element()? {
            self.length += 1;
            if self.length <= MAX_BATCH {
                self.elements.push(element);
            }
        }
        Ok(self)
    }
}

fn item(
    api: &Api,
    caller: &ApiCaller,
    channel: Option<&str>,
    envelope: &Envelope,
    headers: &HeaderMap,
    text: &[u8],
) -> Result<PostedMessage, Problem> {
    let as_event = |channel: &Arc<str>| event(api.channels.get(channel)?, envelope, headers, text);
    if let Some(event) = resolve_channel(caller, channel)
        .ok()
        .as_ref()
        .and_then(as_event)
    {
        return Ok(event);
    }
    let named = envelope.message_id.as_deref();
    let outer = PeekedFields::read(text).map_err(|rejection| {
        Problem::from(rejection).on_channel(resolve_channel(caller, channel).ok().as_ref())
    })?;
    let is_event = envelope.content_type.as_deref() == Some("application/cloudevents+json");
    let inner = outer.data.filter(|_| is_event);
    let peeked = match inner {
        Some(data) => serde_json::from_str(data.get()).unwrap_or_default(),
        None => outer,
    };
    let key = peeked.key();
    let provided = peeked.channel().filter(|name| !name.is_empty());
    let channel = resolve_channel(caller, provided.as_deref().or(channel));
    if let Some(event) = channel.as_ref().ok().and_then(as_event) {
        return Ok(event);
    }
    if let (Some(named), Some(key)) = (named, peeked.own_key())
        && named != key
    {
        let detail = "the Idempotency-Key header differs from the field \"key\"";
        let problem = Problem::bad_key(detail).with("field", "key");
        return Err(problem.on_channel(channel.as_ref().ok()));
    }
    let channel = channel?;
    let key = named.map(str::to_owned).or(key);
    let limit = api
        .channels
        .get(&channel)
        .map_or(0, |one| one.max_body_bytes);
    Ok(PostedMessage {
        notifications: peeked.recipients().len().clamp(1, MAX_RECIPIENTS),
        id: key.map(|key| notification_id(&channel, &key)),
        channel,
        message: RawMessage::new(text.to_vec(), limit, envelope.clone(), false),
    })
}

/// `None` if the channel has no rules.
fn event(
    to: &Submissions,
    envelope: &Envelope,
    headers: &HeaderMap,
    text: &[u8],
) -> Option<PostedMessage> {
    let rules = to.rules.as_ref()?;
    let envelope = event_envelope(envelope, headers, rules);
    let message = RawMessage::new(text.to_vec(), to.max_body_bytes, envelope, false);
    let fields = rules.identify(&message.body, message.envelope.event.as_deref());
    let fields = PeekedFields::read(&fields).unwrap_or_default();
    Some(PostedMessage {
        notifications: fields.recipients().len().clamp(1, MAX_RECIPIENTS),
        id: fields.key().map(|key| notification_id(&to.channel, &key)),
        channel: to.channel.clone(),
        message,
    })
}

/// Finds one of the caller's channels. The name is optional if the caller has only one.
pub(super) fn resolve_channel(
    caller: &ApiCaller,
    named: Option<&str>,
) -> Result<Arc<str>, Problem> {
    let allowed = || caller.channels.iter();
    let found = match named {
        Some(named) => allowed().find(|channel| ***channel == *named),
        None => allowed().next().filter(|_| allowed().count() == 1),
    };
    found.cloned().ok_or_else(|| {
        let allowed: Vec<&str> = allowed().map(|channel| &**channel).collect();
        let detail = match named {
            Some(_) => format!("\"channel\" must be one of: {}", allowed.join(", ")),
            None => format!("\"channel\" is required; one of: {}", allowed.join(", ")),
        };
        let status = StatusCode::UNPROCESSABLE_ENTITY;
        Problem::new(status, "unknown_channel", detail).with("field", "channel")
    })
}
