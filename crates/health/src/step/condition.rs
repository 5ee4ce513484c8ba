//! The filters of a step that lists or counts notifications.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::incident::effect::Effect;
use nuncio_domain::stats::Dimension;

use super::{PhaseFilter, Since};

/// One filter. A step shows its conditions in the order in which it has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Channel(String),
    Provider(String),
    Country(String),
    /// Of the recipients' addresses.
    Domain(String),
    Phase(PhaseFilter),
    Delivery(Delivery),
    /// The cause of a doubt.
    Cause(String),
    /// A provider's error code, or nuncio's reason.
    Error(String),
    Incident(Uuid, Option<Effect>),
    Since(Since),
    EndedSince(DateTime<Utc>),
    Until(DateTime<Utc>),
    /// What statistics are grouped by.
    By(Dimension),
}

impl Condition {
    /// The name and value in a URL or form of the console. The flag has the same name, with dashes.
    pub fn field(&self) -> (&'static str, String) {
        match self {
            Self::Channel(name) => ("channel", name.clone()),
            Self::Provider(name) => ("provider", name.clone()),
            Self::Country(name) => ("country", name.clone()),
            Self::Domain(name) => ("domain", name.clone()),
            Self::Phase(phase) => ("phase", phase.to_string()),
            Self::Delivery(delivery) => ("delivery", delivery.to_string()),
            Self::Cause(cause) => ("cause", cause.clone()),
            Self::Error(error) => ("error", error.clone()),
            Self::Incident(id, None) => ("incident", id.to_string()),
            Self::Incident(id, Some(effect)) => ("incident", format!("{id}:{effect}")),
            Self::Since(since) => ("since", since.to_string()),
            Self::EndedSince(at) => ("ended_since", Since::At(*at).to_string()),
            Self::Until(at) => ("until", Since::At(*at).to_string()),
            Self::By(dimension) => ("by", dimension.to_string()),
        }
    }
}
