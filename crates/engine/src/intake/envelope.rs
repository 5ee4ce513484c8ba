//! Transport metadata that bears on a message's key, encoding and age.

use std::sync::Arc;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::former_key::FormerKey;
use nuncio_rules::EventOrigin;
use nuncio_telemetry::traces::Transport;

/// The header that `nuncio quarantine release --as-new` adds, with the time of the release.
pub const NEW_SINCE: &str = "nuncio-new-since";

/// The properties and headers that accompany a message's body.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    pub message_id: Option<String>,
    /// Makes the key of last resort, with `key_optional`. It is drawn on arrival, so that a retried write has the same key.
    /// A transport that redelivers has none.
    pub random_id: Option<Uuid>,
    pub content_type: Option<String>,
    /// AMQP content encoding: how the body is compressed.
    pub content_encoding: Option<String>,
    /// Source and id of a CloudEvent in binary mode.
    pub cloud_event: Option<(String, String)>,
    /// Another key under which the ledger may have the message.
    pub former_key: Option<FormerKey>,
    /// The fallback for `occurred_at`: the time of a binary-mode CloudEvent, or else the AMQP timestamp.
    pub time: Option<DateTime<Utc>>,
    /// What rules see besides the body.
    pub event: Option<Arc<EventOrigin>>,
    pub traceparent: Option<String>,
    /// Decides which conventions its span follows.
    pub transport: Transport,
    /// See [`NEW_SINCE`]. Overrides every other source of `occurred_at`.
    pub new_since: Option<DateTime<Utc>>,
    /// The recipients of an SMTP transaction. They replace the message's `to` and `cc`, which are then only shown.
    pub smtp_recipients: Vec<String>,
    /// The `MAIL FROM` of an SMTP transaction. Empty without one.
    pub return_path: String,
    /// The further values of an SMTP email's headers, which JSON cannot express.
    pub repeated_headers: Vec<(String, String)>,
    /// For each attachment of an SMTP email, whether it is shown in the body.
    pub inline_files: Vec<bool>,
}
