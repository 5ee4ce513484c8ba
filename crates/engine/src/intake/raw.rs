//! A message as received, before decoding.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::envelope::Envelope;
use nuncio_ledger::quarantine::{self, BodyDigest};

/// A message's body and envelope.
#[derive(Clone, Debug)]
pub struct RawMessage {
    /// Empty if it exceeds the limit of its channel.
    pub body: Vec<u8>,
    /// The size and hash of a body over the limit.
    pub large: Option<BodyDigest>,
    pub envelope: Envelope,
    /// The broker has delivered it before.
    pub redelivered: bool,
    /// Present if the caller may withdraw the message, which must have an SMTP envelope.
    pub ticket: Option<Ticket>,
}

/// Decides the race between storing a message and withdrawing it. Whoever takes the ticket first wins, so a withdrawn
/// message is certainly never stored.
#[derive(Clone, Debug, Default)]
pub struct Ticket(Arc<AtomicBool>);

impl Ticket {
    /// Whether this call is the first.
    #[must_use]
    pub fn take(&self) -> bool {
        !self.0.swap(true, Ordering::Relaxed)
    }

    /// Returns the ticket of a message that will not be stored after all.
    pub(super) fn release(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl RawMessage {
    /// Drops a body over `limit` at once: the broker may deliver hundreds together, each of several megabytes.
    #[must_use]
    pub fn new(body: Vec<u8>, limit: usize, beside: Envelope, redelivered: bool) -> Self {
        let large = (body.len() > limit).then(|| BodyDigest::of(&body));
        Self {
            body: if large.is_some() { Vec::new() } else { body },
            large,
            envelope: beside,
            redelivered,
            ticket: None,
        }
    }
}

/// Restores a quarantined message.
impl From<quarantine::StoredMessage> for RawMessage {
    fn from(kept: quarantine::StoredMessage) -> Self {
        Self {
            body: kept.body,
            large: kept.large,
            envelope: Envelope {
                message_id: kept.message_id,
                content_type: kept.content_type,
                cloud_event: kept.cloud_event,
                time: kept.occurred_at,
                event: kept.event.map(|event| event.origin),
                ..Envelope::default()
            },
            redelivered: true,
            ticket: None,
        }
    }
}
