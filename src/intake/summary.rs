//! A best-effort summary of a message, for filtering those that are not in the ledger.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use chrono::{DateTime, Utc};

use super::decode::body;
use super::decode::times;
use super::decode::{DecodedMessage, MAX_BODY_BYTES, decode_message};
use super::peek::PeekedFields;
use super::raw::RawMessage;
use crate::config::Channel;
use crate::domain::message::notification::Kind;
use crate::domain::recipient;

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
        let beside = &message.envelope;
        let limit = channel.map_or(MAX_BODY_BYTES, Channel::max_body_bytes);
        let mut text = body::text(limit, &message.body, beside.content_encoding.as_deref()).ok()?;
        let rules = channel.and_then(|channel| channel.rules.as_ref());
        if let Some(rules) = rules {
            text = rules.identify(&text, beside.event.as_deref()).into();
        }
        let outer = PeekedFields::read(&text).ok()?;
        let inner = outer
            .data
            .and_then(|data| PeekedFields::read(data.get().as_bytes()).ok());
        let fields = inner.unwrap_or(outer);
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
