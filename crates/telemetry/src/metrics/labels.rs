//! Metric label sets.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};

/// A label value. One is created for every message, so neither variant copies its string.
#[derive(Clone, Debug)]
pub enum LabelValue {
    /// From the configuration.
    Configured(Arc<str>),
    /// From a fixed set.
    Fixed(&'static str),
}

impl LabelValue {
    fn as_str(&self) -> &str {
        match self {
            Self::Configured(name) => name,
            Self::Fixed(name) => name,
        }
    }
}

impl PartialEq for LabelValue {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for LabelValue {}

impl Hash for LabelValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl From<&Arc<str>> for LabelValue {
    fn from(name: &Arc<str>) -> Self {
        Self::Configured(Arc::clone(name))
    }
}

impl From<&'static str> for LabelValue {
    fn from(name: &'static str) -> Self {
        Self::Fixed(name)
    }
}

impl EncodeLabelValue for LabelValue {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        self.as_str().encode(encoder)
    }
}

macro_rules! labels {
    ($($(#[$doc:meta])* $name:ident { $($field:ident),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
        pub struct $name { $(pub $field: LabelValue),* }
    )*};
}

labels! {
    ByChannel { channel }
    /// A channel and a result.
    ByResult { channel, result }
    /// A channel and a percentile, such as `p95`.
    ByPercentile { channel, percentile }
    ByReason { reason }
    ByPhase { phase }
    /// An event destination.
    ByDestination { destination }
    ByOutbox { outbox }
    ByProvider { provider }
    /// The send or log API of one provider.
    ByApi { provider, api }
    /// A provider and why it is unavailable.
    ByProviderCause { provider, cause }
    /// A provider and a receipt's result.
    ByProviderResult { provider, result }
    /// A provider and why a receipt was rejected.
    ByProviderReason { provider, reason }
    /// One channel's rows in one phase.
    ByOpen { channel, phase }
    /// A channel, one of its providers, and a result.
    ByRouteResult { channel, provider, result }
    /// A health finding. Labels that do not apply are empty.
    ByFinding { code, level, channel, provider, country, outbox }
    /// Rows in doubt.
    ByDoubt { channel, phase, cause }
}

/// The label of one channel.
#[must_use]
pub fn channel(channel: &Arc<str>) -> ByChannel {
    ByChannel {
        channel: channel.into(),
    }
}

/// The label of one result on one channel.
#[must_use]
pub fn result(channel: &Arc<str>, result: &'static str) -> ByResult {
    ByResult {
        channel: channel.into(),
        result: result.into(),
    }
}
