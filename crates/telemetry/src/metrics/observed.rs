//! Gauges that mirror external state: the ledger, the broker, the circuit breakers.
//!
//! A family is replaced atomically, so a scrape never sees a partial update, which would resolve a firing alert, and
//! vanished series keep no stale value. While the state cannot be read, the gauge is absent.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use prometheus_client::encoding::{
    EncodeGaugeValue, EncodeLabelSet, EncodeMetric, LabelSetEncoder, MetricEncoder,
};
use prometheus_client::metrics::MetricType;

/// A gauge family that is replaced as a whole.
#[derive(Debug)]
pub struct SnapshotGauge<L, V = i64>(Arc<RwLock<Vec<(L, V)>>>);

/// The empty label set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoLabels;

impl<L, V> SnapshotGauge<L, V> {
    pub fn replace(&self, values: impl IntoIterator<Item = (L, V)>) {
        let values = values.into_iter().collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = values;
    }

    /// Removes all series.
    pub fn clear(&self) {
        self.replace([]);
    }

    fn shown(&self) -> RwLockReadGuard<'_, Vec<(L, V)>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<V> SnapshotGauge<NoLabels, V> {
    /// Sets the value, or removes the gauge.
    pub fn set(&self, value: Option<V>) {
        self.replace(value.map(|value| (NoLabels, value)));
    }
}

impl<L, V> Default for SnapshotGauge<L, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<L, V> Clone for SnapshotGauge<L, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl EncodeLabelSet for NoLabels {
    fn encode(&self, _: &mut LabelSetEncoder<'_>) -> fmt::Result {
        Ok(())
    }
}

impl<L: EncodeLabelSet, V: EncodeGaugeValue> EncodeMetric for SnapshotGauge<L, V> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (labels, value) in self.shown().iter() {
            encoder.encode_family(labels)?.encode_gauge(value)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }

    fn is_empty(&self) -> bool {
        self.shown().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::super::{ByProvider, LabelValue};
    use super::*;

    #[test]
    fn a_gauge_shows_only_the_latest_snapshot() {
        let (named, alone) = (
            SnapshotGauge::<ByProvider>::default(),
            SnapshotGauge::default(),
        );
        let mut registry = Registry::default();
        registry.register("named", "By provider", named.clone());
        registry.register("alone", "Without labels", alone.clone());
        let text = || {
            let mut text = String::new();
            encode(&mut text, &registry).expect("writing to a string succeeds");
            let samples = text.lines().filter(|line| !line.starts_with('#'));
            samples.map(str::to_owned).collect::<Vec<_>>()
        };
        let provider = |name: &'static str| ByProvider {
            provider: LabelValue::Fixed(name),
        };
        named.replace([(provider("a"), 1), (provider("b"), 2)]);
        alone.set(Some(0.5));
        assert_eq!(
            text(),
            [
                "named{provider=\"a\"} 1",
                "named{provider=\"b\"} 2",
                "alone 0.5"
            ]
        );
        named.replace([(provider("b"), 3)]);
        alone.clear();
        assert_eq!(text(), ["named{provider=\"b\"} 3"]);
    }
}
