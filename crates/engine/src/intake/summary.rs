//! A best-effort summary of a message, for filtering those that are not in the ledger.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use chrono::{DateTime, Utc};

use super::decode::body;
use super::decode::times;
use super::decode::{DecodedMessage, MAX_BODY_BYTES, decode_message};
use super::peek::PeekedFields;
use super::raw::RawMessage;
use super::refusals::AffectedPerson;
use nuncio_config::Channel;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient;

/// The filterable fields of a message, normalized as intake would store them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageSummary {
    pub key: Option<String>,
    /// The valid recipients, in canonical form.
    pub to: Vec<String>,
    pub stream: Option<String>,
    pub metadata: BTreeMap<String, String>,
    /// Not before this.
    pub send_at: Option<DateTime<Utc>>,
}

impl MessageSummary {
    /// Summarizes a message from the queue of `channel`, which is `None` if it is not configured.
    #[must_use]
    pub fn of(channel: Option<&Channel>, message: &RawMessage) -> Self {
        let read = || decode_message(channel?, &message.body, &message.envelope).ok();
        // A panic on one message must not hide the others.
        match catch_unwind(AssertUnwindSafe(read)) {
            Ok(Some(decoded)) => decoded.into(),
            Ok(None) | Err(_) => Self::from_peek(channel, message).unwrap_or_default(),
        }
    }

    /// Extracts what it can from an invalid message.
    fn from_peek(channel: Option<&Channel>, message: &RawMessage) -> Option<Self> {
        let (beside, text) = (&message.envelope, identifying_text(channel, message)?);
        let fields = read_fields(&text)?;
        let rules = channel.and_then(|channel| channel.rules.as_ref());
        let region = channel.and_then(|channel| channel.default_region);
        let to = fields.recipients().into_iter().filter_map(|to| {
            let kind = channel.map_or_else(|| Kind::of(&to), |channel| channel.kind);
            recipient::read_on_channel(kind, &to, region, true).ok()
        });
        Some(Self {
            key: (fields.own_key().filter(|key| !key.is_empty()))
                .or_else(|| beside.message_id.clone().filter(|_| rules.is_none()))
                .or_else(|| fields.key()),
            to: to.collect(),
            stream: fields.stream(),
            metadata: fields.metadata(),
            send_at: fields.send_at().and_then(|time| times::instant(&time)),
        })
    }
}

/// The first recipient of a rejected message, as it was written.
pub(super) fn affected_person(channel: &Channel, message: &RawMessage) -> AffectedPerson {
    let read = || {
        let text = identifying_text(Some(channel), message)?;
        read_fields(&text)?
            .recipients()
            .first()
            .map(|it| AffectedPerson::of(it))
    };
    // A panic may be why it was rejected.
    catch_unwind(AssertUnwindSafe(read))
        .ok()
        .flatten()
        .unwrap_or_default()
}

/// A message's JSON, or on a channel with rules, the identifying fields that they render.
fn identifying_text<'m>(
    channel: Option<&Channel>,
    message: &'m RawMessage,
) -> Option<Cow<'m, [u8]>> {
    let beside = &message.envelope;
    let limit = channel.map_or(MAX_BODY_BYTES, Channel::max_body_bytes);
    let text = body::text(limit, &message.body, beside.content_encoding.as_deref()).ok()?;
    Some(match channel.and_then(|channel| channel.rules.as_ref()) {
        Some(rules) => rules.identify(&text, beside.event.as_deref()).into(),
        None => text,
    })
}

/// The fields of a message, which may be inside a CloudEvent.
fn read_fields(text: &[u8]) -> Option<PeekedFields<'_>> {
    let outer = PeekedFields::read(text).ok()?;
    let inner = outer
        .data
        .and_then(|data| PeekedFields::read(data.get().as_bytes()).ok());
    Some(inner.unwrap_or(outer))
}

impl From<DecodedMessage> for MessageSummary {
    fn from(decoded: DecodedMessage) -> Self {
        let (notification, recipients) = (decoded.notification, decoded.recipients.all);
        Self {
            key: Some(notification.key),
            to: recipients.into_iter().map(|one| one.address).collect(),
            stream: notification.stream,
            metadata: notification.content.metadata,
            send_at: notification.send_at,
        }
    }
}
