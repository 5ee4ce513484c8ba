//! The listener for liveness (`/livez`), readiness (`/readyz`, `/readyz/LISTENER`), uptime monitors (`/health`) and
//! Prometheus (`/metrics`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use nuncio_domain::health::uptime::STALE_AFTER;
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::Metrics;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The state of one channel's consumer.
#[derive(Debug, Default)]
pub struct ConsumerState {
    /// It is subscribed or paused on purpose, or there is no broker.
    pub attached: AtomicBool,
    /// No provider is available. This does not affect readiness: another process could do no better, and one with new
    /// credentials must be able to start.
    pub paused: AtomicBool,
    /// The last entry in the log says that the channel is paused, and not by an operator.
    pub(crate) is_outage_logged: AtomicBool,
    /// An operator has paused the channel.
    pub paused_by_operator: AtomicBool,
    /// The next message in its queue cannot be parsed.
    pub is_blocked: AtomicBool,
    /// How many messages it last found in the queue after a start or an outage, and when.
    pub backlog: Mutex<Option<(u32, Instant)>>,
}

/// The inputs of readiness. A process is ready if the ledger is writable and every consumer is attached. Unless it
/// has `listeners`, its outboxes must be readable too.
#[derive(Debug, Default)]
pub struct Health {
    /// Whether each outbox can be relayed.
    pub outboxes: Vec<(Arc<str>, Arc<AtomicBool>)>,
    /// The last heartbeat was written.
    pub ledger: AtomicBool,
    /// Each channel's consumer.
    pub consumers: Vec<(Arc<str>, Arc<ConsumerState>)>,
    /// The `intake`, `smtp` and `receipts` listeners, if this process has them, and whether each has started to serve.
    pub listeners: BTreeMap<&'static str, AtomicBool>,
    /// Cancelled at a stop signal. Those listeners close after the shutdown delay.
    pub stop: CancellationToken,
    /// The last evaluation of findings, and when it ended. It does not affect readiness.
    pub evaluation: Mutex<Option<(Instant, DeliveryHealth)>>,
}

/// The body of `/health`. It names no channel or provider, because the route may be public.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum DeliveryHealth {
    Ok,
    /// The findings with these codes need action now.
    Critical {
        findings: BTreeSet<String>,
    },
    /// The ledger could not be read, or the findings not be recorded.
    Failed,
    /// There is no recent evaluation.
    Stale,
}

impl DeliveryHealth {
    #[must_use]
    pub const fn is_known(&self) -> bool {
        matches!(self, Self::Ok | Self::Critical { .. })
    }
}

impl Health {
    pub fn set_delivery(&self, result: DeliveryHealth) {
        *self.evaluation.lock() = Some((Instant::now(), result));
    }

    /// The result of the last evaluation.
    pub fn delivery(&self) -> DeliveryHealth {
        let last = self.evaluation.lock().clone();
        last.filter(|(at, _)| at.elapsed() < STALE_AFTER)
            .map_or(DeliveryHealth::Stale, |(_, result)| result)
    }

    /// Records that a listener has started to serve.
    pub fn set_serving(&self, listener: &str) {
        if let Some(is_serving) = self.listeners.get(listener) {
            is_serving.store(true, Relaxed);
        }
    }
}

/// The body of `/readyz/LISTENER`.
#[derive(Serialize)]
struct ListenerReadiness {
    ledger: bool,
    listeners: BTreeMap<&'static str, bool>,
    ready: bool,
}

/// The body of `/readyz`.
#[derive(Default, Serialize)]
struct Readiness<'h> {
    consumers: BTreeMap<&'h str, bool>,
    ledger: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    outboxes: BTreeMap<&'h str, bool>,
    paused: Vec<&'h str>,
    paused_by_hand: Vec<&'h str>,
    ready: bool,
}

/// The listener's routes.
pub fn routes(health: Arc<Health>, metrics: Arc<Metrics>) -> Router {
    let scrape = async |State(metrics): State<Arc<Metrics>>| {
        ([(header::CONTENT_TYPE, OPENMETRICS)], metrics.text())
    };
    let own = Router::new()
        .route("/metrics", get(scrape).with_state(metrics))
        .route("/readyz", get(readiness));
    with_common_routes(own, health)
}

/// The routes for an address that is shared, and so public: no metrics, and no names of channels or outboxes.
pub fn public_routes(health: Arc<Health>) -> Router {
    let own = Router::new().route("/readyz", get(public_readiness));
    with_common_routes(own, health)
}

fn with_common_routes(routes: Router<Arc<Health>>, health: Arc<Health>) -> Router {
    routes
        .route("/livez", get(|| async { "alive\n" }))
        .route("/health", get(delivery_health))
        .route("/readyz/{listener}", get(listener_readiness))
        .with_state(health)
}

async fn delivery_health(State(health): State<Arc<Health>>) -> Response {
    let body = health.delivery();
    let headers = [(header::CACHE_CONTROL, "no-store")];
    (status(body == DeliveryHealth::Ok), headers, Json(body)).into_response()
}

async fn readiness(State(health): State<Arc<Health>>) -> Response {
    let body = read_readiness(&health);
    (status(body.ready), Json(body)).into_response()
}

async fn public_readiness(State(health): State<Arc<Health>>) -> Response {
    let Readiness { ledger, ready, .. } = read_readiness(&health);
    (
        status(ready),
        Json(serde_json::json!({"ledger": ledger, "ready": ready})),
    )
        .into_response()
}

fn read_readiness(health: &Health) -> Readiness<'_> {
    let mut body = Readiness::default();
    for (name, state) in &health.consumers {
        body.consumers.insert(name, state.attached.load(Relaxed));
        if state.paused.load(Relaxed) {
            body.paused.push(name);
        }
        if state.paused_by_operator.load(Relaxed) {
            body.paused_by_hand.push(name);
        }
    }
    for (name, is_ready) in &health.outboxes {
        body.outboxes.insert(name, is_ready.load(Relaxed));
    }
    body.ledger = health.ledger.load(Relaxed);
    body.ready = body.ledger && body.consumers.values().all(|attached| *attached);
    body.ready &= !health.stop.is_cancelled();
    // Load balancers may use this route, and an application's database must not take the listeners out of service.
    body.ready &= !health.listeners.is_empty() || body.outboxes.values().all(|ready| *ready);
    body
}

/// Whether a load balancer should send requests to one listener, or to all `listeners`. They need only the ledger.
async fn listener_readiness(
    State(health): State<Arc<Health>>,
    Path(name): Path<String>,
) -> Response {
    let (is_all, is_running) = (name == "listeners", !health.stop.is_cancelled());
    let listeners: BTreeMap<_, _> = (health.listeners.iter())
        .filter(|(listener, _)| is_all || **listener == name)
        .map(|(listener, is_serving)| (*listener, is_running && is_serving.load(Relaxed)))
        .collect();
    if listeners.is_empty() && !is_all {
        let message =
            "this process has no such listener: use intake, smtp, receipts or listeners\n";
        return (StatusCode::NOT_FOUND, message).into_response();
    }
    let ledger = health.ledger.load(Relaxed);
    let ready = ledger && is_running && listeners.values().all(|is_serving| *is_serving);
    let body = ListenerReadiness {
        ledger,
        listeners,
        ready,
    };
    (status(ready), Json(body)).into_response()
}

fn status(is_ready: bool) -> StatusCode {
    match is_ready {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn health_is_stale_before_the_first_evaluation_and_when_they_stop() {
        let health = Arc::new(Health::default());
        let status = async || delivery_health(State(health.clone())).await.status();
        assert_eq!(status().await, 503);
        health.set_delivery(DeliveryHealth::Ok);
        assert_eq!(status().await, 200);
        *health.evaluation.lock() = Some((Instant::now() - STALE_AFTER, DeliveryHealth::Ok));
        assert_eq!(status().await, 503);
    }
}
