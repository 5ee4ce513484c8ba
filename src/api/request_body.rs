//! Parses a request body: one message, or an array of messages.

use std::sync::Arc;

use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use serde_json::value::RawValue;
use uuid::Uuid;

use super::Api;
use super::callers::ApiCaller;
use super::problem::Problem;
use crate::domain::identity::notification_id;
use crate::domain::trace::TRACEPARENT;
use crate::intake::decode::body;
use crate::intake::decode::times::instant;
use crate::intake::envelope::Envelope;
use crate::intake::peek::PeekedFields;
use crate::intake::raw::RawMessage;
use crate::intake::submit::MAX_BATCH;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

pub(super) struct ParsedBody {
    pub(super) items: Vec<Result<PostedMessage, Problem>>,
    pub(super) is_array: bool,
}

pub(super) struct PostedMessage {
    pub(super) channel: Arc<str>,
    /// The notification's id, if the key is readable without full decoding.
    pub(super) id: Option<Uuid>,
    pub(super) message: RawMessage,
}

/// Splits a body into messages. `channel` is the default for messages without one.
pub(super) fn parse(
    api: &Api,
    caller: &ApiCaller,
    channel: Option<&str>,
    headers: &HeaderMap,
    bytes: &[u8],
) -> Result<ParsedBody, Problem> {
    let header = |name: &str| {
        let value = headers.get(name)?.to_str().ok()?;
        Some(value.trim().to_owned())
    };
    let content_type = header(CONTENT_TYPE.as_str()).unwrap_or_default();
    let media_type = content_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    if !["application/json", "application/cloudevents+json"].contains(&&*media_type) {
        let detail = "send JSON, with the header Content-Type: application/json";
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "not_json",
            detail,
        ));
    }
    let encoding = header(CONTENT_ENCODING.as_str());
    let text = body::text(api.body_budget.max_body_bytes, bytes, encoding.as_deref())?;
    let named = header(IDEMPOTENCY_KEY).map(|key| unquote(&key));
    let envelope = Envelope {
        message_id: named.clone(),
        content_type: Some(media_type),
        cloud_event: header("ce-source").zip(header("ce-id")),
        traceparent: header(TRACEPARENT),
        time: header("ce-time").and_then(|time| instant(&time)),
        ..Envelope::default()
    };
    let is_array = text.trim_ascii_start().starts_with(b"[");
    let each: Vec<&RawValue> = match is_array {
        true => serde_json::from_slice(&text).map_err(|_| {
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "not_json", "invalid JSON")
        })?,
        false => Vec::new(),
    };
    if is_array && (named.is_some() || envelope.cloud_event.is_some()) {
        let detail = "Idempotency-Key and ce-id cannot be used with an array: give each message its own \"key\"";
        return Err(Problem::bad_key(detail));
    }
    if is_array && !(1..=MAX_BATCH).contains(&each.len()) {
        let detail = format!(
            "an array must have 1 to {MAX_BATCH} messages, found {}",
            each.len()
        );
        return Err(Problem::new(StatusCode::BAD_REQUEST, "wrong_shape", detail));
    }
    let item = |text: &[u8]| item(api, caller, channel, named.as_deref(), &envelope, text);
    let items = match is_array {
        true => each
            .into_iter()
            .map(|one| item(one.get().as_bytes()))
            .collect(),
        false => vec![item(&text)],
    };
    Ok(ParsedBody { items, is_array })
}

fn item(
    api: &Api,
    caller: &ApiCaller,
    channel: Option<&str>,
    named: Option<&str>,
    envelope: &Envelope,
    text: &[u8],
) -> Result<PostedMessage, Problem> {
    let outer = PeekedFields::read(text)?;
    let is_event = envelope.content_type.as_deref() == Some("application/cloudevents+json");
    let inner = outer.data.filter(|_| is_event);
    let glance = match inner {
        Some(data) => serde_json::from_str(data.get()).unwrap_or_default(),
        None => outer,
    };
    let key = glance.key();
    if let (Some(named), Some(key)) = (named, glance.own_key())
        && named != key
    {
        let detail = "the Idempotency-Key header differs from the field \"key\"";
        return Err(Problem::bad_key(detail).with("field", "key"));
    }
    let given = glance.channel().filter(|name| !name.is_empty());
    let channel = resolve_channel(caller, given.as_deref().or(channel))?;
    let key = named.map(str::to_owned).or(key);
    let limit = api
        .channels
        .get(&channel)
        .map_or(0, |one| one.max_body_bytes);
    Ok(PostedMessage {
        id: key.map(|key| notification_id(&channel, &key)),
        channel,
        message: RawMessage::new(text.to_vec(), limit, envelope.clone(), false),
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
            Some(_) => format!(
                "{} can only use the channels {}",
                caller.name,
                allowed.join(", ")
            ),
            None => format!("\"channel\" is required; one of: {}", allowed.join(", ")),
        };
        let status = StatusCode::UNPROCESSABLE_ENTITY;
        Problem::new(status, "unknown_channel", detail).with("field", "channel")
    })
}

/// Accepts a bare key or an RFC 8941 quoted string.
fn unquote(value: &str) -> String {
    match value
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
    {
        Some(text) => text.replace("\\\"", "\"").replace("\\\\", "\\"),
        None => value.to_owned(),
    }
}
