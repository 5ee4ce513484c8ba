//! Status events that applications receive about their notifications.

use std::fmt;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::phase::Phase;
use crate::evidence::receipt::Delivery;

/// The type of the event about a quarantined message, without the prefix `nuncio.`.
pub const QUARANTINE_EVENT: &str = "notification.quarantined";

/// The type of the event about a key conflict. It is not under `notification`, whose events report a key's status.
pub const KEY_CONFLICT_EVENT: &str = "message.key_conflict";

/// The types that are recorded only for subscribed destinations, each with its topic.
pub const OPTIONAL_TYPES: [(&str, &str); 5] = [
    (QUARANTINE_EVENT, "quarantine"),
    (KEY_CONFLICT_EVENT, "key_conflict"),
    ("suppression.added", "suppression"),
    ("suppression.removed", "suppression"),
    ("reply.received", "reply"),
];

/// A webhook's name is part of its triggers' names, which Postgres truncates at 63 bytes.
pub const MAX_WEBHOOK_NAME: usize = 40;

const NAMED_PREFIX: &str = "webhook:";

/// Where events go. Each has a queue of its own in the ledger. Its name is used in the ledger and the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Destination {
    /// The topic exchange.
    Exchange,
    /// `[events.webhook]`.
    Webhook,
    /// `[events.webhooks.NAME]`.
    Named(WebhookName),
}

/// `webhook:NAME`, padded with NUL. Its characters need no escaping in SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WebhookName([u8; NAMED_PREFIX.len() + MAX_WEBHOOK_NAME]);

impl Destination {
    /// The destination of `[events.webhooks.NAME]`, if the name is valid.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if name.is_empty() || !name.bytes().all(is_allowed) {
            return None;
        }
        let text = format!("{NAMED_PREFIX}{name}");
        let mut bytes = [0; NAMED_PREFIX.len() + MAX_WEBHOOK_NAME];
        bytes
            .get_mut(..text.len())?
            .copy_from_slice(text.as_bytes());
        Some(Self::Named(WebhookName(bytes)))
    }

    /// Reads a name written by [`Self::as_str`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "exchange" => Some(Self::Exchange),
            "webhook" => Some(Self::Webhook),
            _ => Self::named(name.strip_prefix(NAMED_PREFIX)?),
        }
    }

    /// `exchange`, `webhook` or `webhook:NAME`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::Exchange => "exchange",
            Self::Webhook => "webhook",
            Self::Named(name) => std::str::from_utf8(&name.0)
                .unwrap_or_default()
                .trim_end_matches('\0'),
        }
    }

    /// Whether it is an `[events.webhooks.NAME]`.
    #[must_use]
    pub const fn is_named(self) -> bool {
        matches!(self, Self::Named(_))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The events that a webhook receives, of those that are recorded for it. An empty list allows all.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// Does not apply to events without a channel.
    pub channels: Vec<String>,
    /// As in [`types`].
    pub types: Vec<String>,
}

impl EventFilter {
    /// Whether an event of this type and channel passes.
    #[must_use]
    pub fn matches(&self, kind: &str, channel: Option<&str>) -> bool {
        let allows =
            |list: &[String], name: &str| list.is_empty() || list.iter().any(|one| one == name);
        allows(&self.types, kind) && channel.is_none_or(|channel| allows(&self.channels, channel))
    }
}

/// An event that is ready to be sent.
#[derive(Clone, Debug)]
pub struct EncodedEvent {
    /// The CloudEvent id, which is stable across retries.
    pub id: String,
    /// Events with the same key are sent in order: the notification's id, or a hash of the recipient.
    pub ordering_key: Uuid,
    pub at: DateTime<Utc>,
    /// `CHANNEL.TYPE`, or the type of an event without a channel.
    pub routing_key: String,
    /// The whole event, as JSON.
    pub body: String,
}

/// The media type of a CloudEvent in structured mode.
pub const CONTENT_TYPE: &str = "application/cloudevents+json";

/// Every CloudEvent type, without the prefix `nuncio.`.
pub fn types() -> impl Iterator<Item = String> {
    let phases = Phase::ALL.into_iter();
    let phases = phases.filter(|phase| !matches!(phase, Phase::Queued | Phase::Sending));
    let statuses = (phases.map(Phase::as_str)).chain(Delivery::ALL.map(Delivery::as_str));
    let others = OPTIONAL_TYPES.map(|(kind, _)| kind);
    (statuses.map(|status| format!("notification.{status}"))).chain(others.map(String::from))
}

/// The type that a user means. Its leading words are optional, as in `delivered`.
#[must_use]
pub fn find_type(name: &str) -> Option<String> {
    types().find(|kind| format!(".nuncio.{kind}").ends_with(&format!(".{name}")))
}

/// The types as they are suggested to users.
#[must_use]
pub fn short_types() -> Vec<String> {
    types()
        .map(|kind| kind.replace("notification.", ""))
        .collect()
}

/// What has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusChange {
    /// It entered this phase.
    Phase(Phase),
    /// A receipt reported this delivery status.
    Delivery(Delivery),
}

impl StatusChange {
    /// One word; no phase has the name of a delivery.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Phase(phase) => phase.as_str(),
            Self::Delivery(delivery) => delivery.as_str(),
        }
    }

    /// A deterministic event id. It is unique because no attempt enters the same phase or delivery status twice.
    #[must_use]
    pub fn id(self, notification: Uuid, attempt: u32) -> String {
        format!("{notification}-{attempt}-{}", self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_webhook_name_round_trips_unless_it_is_unfit_for_a_trigger() {
        let longest = format!("webhook:{}", "a".repeat(MAX_WEBHOOK_NAME));
        assert_eq!(format!("new_events_for_{longest}").len(), 63);
        for name in ["exchange", "webhook", "webhook:shop-2", &longest] {
            assert_eq!(Destination::from_name(name).unwrap().as_str(), name);
        }
        for name in [
            "shop",
            "webhook:",
            "webhook:a'b",
            "webhook:A",
            &format!("{longest}a"),
        ] {
            assert_eq!(Destination::from_name(name), None, "{name}");
        }
    }

    #[test]
    fn a_filter_needs_the_type_and_the_channel_if_there_is_one() {
        let filter = EventFilter {
            channels: vec!["sms".into()],
            types: vec!["notification.sent".into(), "reply.received".into()],
        };
        for (kind, channel, expected) in [
            ("notification.sent", Some("sms"), true),
            ("notification.sent", Some("mail"), false),
            ("notification.failed", Some("sms"), false),
            ("reply.received", None, true),
            ("suppression.added", None, false),
        ] {
            assert_eq!(
                filter.matches(kind, channel),
                expected,
                "{kind} {channel:?}"
            );
            assert!(EventFilter::default().matches(kind, channel));
        }
    }

    #[test]
    fn phases_and_delivery_statuses_have_distinct_names() {
        let phases = Phase::ALL
            .map(StatusChange::Phase)
            .map(StatusChange::as_str);
        let deliveries = Delivery::ALL
            .map(StatusChange::Delivery)
            .map(StatusChange::as_str);
        let names: BTreeSet<&str> = phases.into_iter().chain(deliveries).collect();
        assert_eq!(names.len(), phases.len() + deliveries.len());
    }
}
