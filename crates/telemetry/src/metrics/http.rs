//! Metrics of the HTTP listeners.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::request_histogram;

/// An operation of the HTTP API. Neither value comes from the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ByOperation {
    /// The route's pattern.
    pub route: &'static str,
    pub method: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByStatus {
    route: &'static str,
    method: &'static str,
    status: u16,
}

type ByListener = [(&'static str, &'static str); 1];
type ByListenerReason = [(&'static str, &'static str); 2];

/// The requests of the HTTP API, and the connections of all listeners. Clones share their values.
#[derive(Clone, Debug)]
pub struct HttpMetrics {
    requests: Family<ByStatus, Counter>,
    request_seconds: Family<ByOperation, Histogram, fn() -> Histogram>,
    connections: Family<ByListener, Gauge>,
    closed: Family<ByListenerReason, Counter>,
}

/// The series of one listener.
#[derive(Clone, Debug, Default)]
pub struct ConnectionMetrics {
    pub open: Gauge,
    /// Connections closed because their client sent no request in time.
    pub timed_out: Counter,
    /// Connections closed to make room for a new one.
    pub evicted: Counter,
}

impl HttpMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            requests: Family::default(),
            request_seconds: Family::new_with_constructor(request_histogram),
            connections: Family::default(),
            closed: Family::default(),
        };
        registry.register(
            "intake_requests",
            "Requests to the HTTP API, by status; 499 if the client disconnected first",
            metrics.requests.clone(),
        );
        registry.register(
            "intake_request_seconds",
            "Time from the headers of a request to the HTTP API to its response",
            metrics.request_seconds.clone(),
        );
        registry.register(
            "http_connections",
            "Open connections of an HTTP listener",
            metrics.connections.clone(),
        );
        registry.register(
            "http_connections_closed",
            "Connections that a listener closed, after a timeout or at its connection limit",
            metrics.closed.clone(),
        );
        metrics
    }

    /// Creates the series of a listener.
    #[must_use]
    pub fn listener(&self, name: &'static str) -> ConnectionMetrics {
        let listener = ("listener", name);
        let closed = |reason| {
            self.closed
                .get_or_create_owned(&[listener, ("reason", reason)])
        };
        ConnectionMetrics {
            open: self.connections.get_or_create_owned(&[listener]),
            timed_out: closed("timeout"),
            evicted: closed("limit"),
        }
    }

    /// The counter and the histogram for requests with this result.
    #[must_use]
    pub fn request(&self, operation: ByOperation, status: u16) -> (Counter, Histogram) {
        let ByOperation { route, method } = operation;
        let by_status = ByStatus {
            route,
            method,
            status,
        };
        (
            self.requests.get_or_create_owned(&by_status),
            self.request_seconds.get_or_create_owned(&operation),
        )
    }
}
