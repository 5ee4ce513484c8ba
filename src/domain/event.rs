//! Status events that applications receive about their notifications.

use std::fmt;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::phase::Phase;
use crate::domain::evidence::receipt::Delivery;
use crate::domain::send::outcome::codes;

codes! {
    /// Where events go. Each has a queue of its own in the ledger. Its name is used in the ledger and the metrics.
    Destination {
        /// The topic exchange.
        Exchange = "exchange",
        /// The configured URL.
        Webhook = "webhook",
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
    /// `CHANNEL.TYPE`, or the type of an event about a recipient.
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
    let others = [
        "notification.quarantined",
        "suppression.added",
        "suppression.removed",
        "reply.received",
    ];
    (statuses.map(|status| format!("notification.{status}"))).chain(others.map(String::from))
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
