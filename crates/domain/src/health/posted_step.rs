//! The steps that a post may show. No variant has a field for a recipient, domain, prefix, message key, content or
//! provider's text, and none releases messages without a preview, as `nuncio resume` does.

use chrono::{DateTime, Utc};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use super::FindingCode;
use super::alert::plain_name;
use super::incident::effect::Effect;
use super::selection::{PhaseFilter, Since};
use crate::evidence::receipt::Delivery;
use crate::send::outcome::NotSent;
use crate::stats::Dimension;

/// A step that anyone may paste from a chat. An incident stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PostedStep {
    Workers,
    List(Vec<PostedCondition>),
    Stats(Vec<PostedCondition>),
    Explain(Uuid),
    ListQuarantine(Option<PlainName>),
    ListEvents,
    Check,
    SendTest(PlainName),
    TryProvider(PlainName),
    Pause {
        channel: PlainName,
        #[serde(deserialize_with = "finding_code")]
        reason: FindingCode,
    },
    ResendIncident(Uuid),
    DecideFromLog {
        selection: Vec<PostedCondition>,
        from_file: bool,
    },
    PreviewGap,
    SendRest,
}

/// One filter of a [`PostedStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PostedCondition {
    Channel(PlainName),
    Provider(PlainName),
    Country(PlainName),
    Phase(PhaseFilter),
    Delivery(Delivery),
    /// nuncio's own reason, as opposed to a provider's error code.
    Reason(NotSent),
    Incident(Uuid, Option<Effect>),
    Since(Since),
    EndedSince(DateTime<Utc>),
    Until(DateTime<Utc>),
    By(Dimension),
}

/// The name of a channel, provider or country, without characters that a chat reads as markup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlainName(String);

impl PlainName {
    /// See [`plain_name`].
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(plain_name(name))
    }
}

impl From<PlainName> for String {
    fn from(name: PlainName) -> Self {
        name.0
    }
}

fn finding_code<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FindingCode, D::Error> {
    let name = String::deserialize(deserializer)?;
    FindingCode::from_name(&name).ok_or_else(|| D::Error::custom("unknown finding"))
}
