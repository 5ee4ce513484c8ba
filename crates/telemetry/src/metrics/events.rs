//! Metrics of the events sent to the application.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::{ByDestination, SnapshotGauge};
use nuncio_domain::event::Destination;

/// Event metrics by destination.
#[derive(Debug, Default)]
pub struct EventMetrics {
    pub sent: Family<ByDestination, Counter>,
    pub waiting: SnapshotGauge<ByDestination>,
    pub oldest: SnapshotGauge<ByDestination, f64>,
}

impl EventMetrics {
    pub(super) fn register(&self, r: &mut Registry) {
        r.register(
            "events_sent",
            "Events from this process that their destination accepted",
            self.sent.clone(),
        );
        r.register(
            "events_waiting",
            "Events waiting to be sent; the same in every process",
            self.waiting.clone(),
        );
        r.register(
            "oldest_event_seconds",
            "How long the oldest event has waited to be sent",
            self.oldest.clone(),
        );
    }
}

/// The label of one destination.
#[must_use]
pub fn destination(destination: Destination) -> ByDestination {
    ByDestination {
        destination: (&Arc::<str>::from(destination.as_str())).into(),
    }
}
