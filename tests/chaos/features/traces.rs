//! The collector to which the workers of a round export their spans. Every other message has a `traceparent`.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::routing::post;

use super::workload::Workload;
use crate::tally::Tally;

pub const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// The exports so far. Strings appear unchanged in their encoding.
#[derive(Default)]
pub struct Collector(Mutex<String>);

impl Collector {
    pub fn router(self: &Arc<Self>) -> Router {
        let receive = async |State(collector): State<Arc<Self>>, body: Bytes| {
            let mut exports = collector.0.lock().expect("not poisoned");
            exports.push_str(&String::from_utf8_lossy(&body));
        };
        Router::new()
            .route("/v1/traces", post(receive))
            .with_state(self.clone())
    }

    /// Describes each recipient and code that a span reveals, and a round that should have had spans.
    pub fn violations(&self, workloads: &[Arc<Workload>], tally: &mut Tally) -> Vec<String> {
        let exports = self.0.lock().expect("not poisoned");
        let spans = exports.matches("nuncio.outcome").count();
        tally.count("exported spans", spans as u64);
        let secrets = workloads.iter().flat_map(|workload| {
            let messages = workload.messages.iter();
            messages.flat_map(|it| [workload.address(it.recipient), it.code.clone()])
        });
        let revealed = secrets.filter(|secret| exports.contains(secret));
        let mut found = Vec::from_iter(revealed.map(|secret| format!("a span has {secret}")));
        // Neither way of submitting passes on the `traceparent`.
        let is_traced = |it: &Arc<Workload>| !it.case.has("smtp") && !it.case.has("rules");
        if spans == 0 && workloads.iter().any(is_traced) {
            found.push("no span was exported".to_owned());
        }
        found
    }
}

/// The environment of a worker that exports the spans of messages with a `traceparent` to this collector.
pub fn environment(collector: SocketAddr) -> Vec<(&'static str, String)> {
    vec![
        ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{collector}")),
        ("OTEL_TRACES_SAMPLER", "parentbased_always_off".to_owned()),
    ]
}
