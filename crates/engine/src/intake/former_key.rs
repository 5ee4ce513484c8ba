//! Recognizes a message that is stored under the key that it has without `amqp_message_id_last` and
//! `decode_ce_headers`, as it was by default up to 0.10.0.
//!
//! If the ledger has that key, the envelope is changed back before the message is decoded. The claim, a reschedule, the
//! copies and the quarantine then all see only that key. It also wins if the ledger has both keys: either would make the
//! message a repeat, and the former key names the notification that this very publish has created.
//!
//! If a gap has lost the row, the message is in doubt under its new key. Such a row is never replayed, and a resend of it
//! is counted.

use std::collections::HashSet;

use uuid::Uuid;

use super::decode::event_key;
use super::raw::RawMessage;
use nuncio_domain::message::identity::notification_id;

/// The part of an envelope that one of the two settings has removed or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormerKey {
    /// An AMQP `message-id` that another key outranks.
    MessageId(String),
    /// `ce-source` and `ce-id` before they were decoded.
    CloudEvent(String, String),
}

impl FormerKey {
    fn id(&self, channel: &str) -> Option<Uuid> {
        Some(match self {
            Self::MessageId(key) => notification_id(channel, key),
            Self::CloudEvent(source, id) => notification_id(channel, &event_key(source, id)?),
        })
    }
}

/// The ids to look up with [`Ledger::find_known_messages`](nuncio_ledger::Ledger::find_known_messages).
pub fn ids<'m>(channel: &str, messages: impl IntoIterator<Item = &'m RawMessage>) -> Vec<Uuid> {
    messages
        .into_iter()
        .filter_map(|message| message.envelope.former_key.as_ref()?.id(channel))
        .collect()
}

/// Gives a message its former key if the id of that key is `known`.
pub fn restore(channel: &str, known: &HashSet<Uuid>, message: &mut RawMessage) {
    let envelope = &mut message.envelope;
    let is_known = |key: &mut FormerKey| key.id(channel).is_some_and(|id| known.contains(&id));
    match envelope.former_key.take_if(is_known) {
        Some(FormerKey::MessageId(id)) => envelope.message_id = Some(id),
        Some(FormerKey::CloudEvent(source, id)) => envelope.cloud_event = Some((source, id)),
        None => {}
    }
}
