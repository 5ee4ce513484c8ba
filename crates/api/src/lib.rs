//! The HTTP API: applications submit, query, search and cancel notifications, and manage the suppression
//! lists. It is documented in `docs/guides/http.md` and `docs/openapi.json`.
//!
//! It may depend on `nuncio-ops` and the crates below it. Start with the routes in this file, and then read `post`.
//!
//! After a 503 with the reason `ledger`, nuncio starts no new write for that request.

mod body_budget;
pub mod callers;
mod forwarded;
mod headers;
mod in_flight;
mod json_body;
mod key_query;
mod post;
mod problem;
mod refusals;
mod request_body;
mod request_metrics;
pub mod search;
mod status;
mod suppressions;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get};
use tokio_util::sync::CancellationToken;

use self::body_budget::BodyBudget;
use self::callers::Callers;
use self::in_flight::InFlightKeys;
use self::request_metrics::measured;
use self::search::Searches;
use self::wait::Waiters;
use nuncio_config::intake::IntakeConfig;
use nuncio_engine::intake::refusals::RefusalLog;
use nuncio_engine::intake::submit::Submissions;
use nuncio_ledger::Ledger;
use nuncio_telemetry::metrics::http::{ByOperation, HttpMetrics};

const OPENAPI: &str = include_str!("../../../docs/openapi.json");

const NOTIFICATIONS: &str = "/v1/notifications";
/// [`NOTIFICATIONS`] takes the same bodies, but a generated client needs one operation for each shape.
const BATCH: &str = "/v1/notifications/batch";
/// See [`BATCH`].
const EVENT: &str = "/v1/notifications/event";
const SEARCH: &str = "/v1/notifications/search";

/// The state that all requests share. SMTP submission uses the same callers, channels and memory budget.
pub struct Api {
    pub ledger: Ledger,
    /// For requests that only read. Applications may poll faster than the database responds.
    reads: Ledger,
    pub callers: Callers,
    pub channels: BTreeMap<Arc<str>, Submissions>,
    in_flight: Arc<InFlightKeys>,
    pub body_budget: BodyBudget,
    pub refusals: Arc<RefusalLog>,
    waiters: Waiters,
    searches: Searches,
    decode_ce_headers: bool,
}

impl Api {
    /// An API for the configured callers and these channels, on a listener that holds this many `connections`.
    /// After `stop`, no response waits for its message to be sent.
    #[must_use]
    pub fn new(
        config: &IntakeConfig,
        decode_ce_headers: bool,
        ledger: Ledger,
        channels: Vec<Submissions>,
        searches: Searches,
        connections: usize,
        stop: CancellationToken,
    ) -> Self {
        let channels = channels.into_iter().map(|one| (one.channel.clone(), one));
        let channels: BTreeMap<_, _> = channels.collect();
        let names: BTreeSet<_> = channels.keys().cloned().collect();
        let body_budget = BodyBudget::new(channels.values().map(|one| one.max_body_bytes));
        Self {
            waiters: Waiters::start(ledger.clone(), connections, stop),
            reads: ledger.for_api_reads(),
            ledger,
            callers: Callers::new(config, names),
            channels,
            in_flight: Arc::default(),
            body_budget,
            searches,
            refusals: Arc::default(),
            decode_ce_headers,
        }
    }

    /// The listener's routes.
    pub fn routes(self: Arc<Self>, metrics: &HttpMetrics) -> Router {
        let by_key = get(status::get_by_key).delete(status::cancel_by_key);
        let by_id = get(status::get_by_id).delete(status::cancel_by_id);
        let openapi = get(|| async { ([(CONTENT_TYPE, "application/json")], OPENAPI) });
        let routes = [
            (NOTIFICATIONS, by_key.post(post::post)),
            (BATCH, axum::routing::post(post::post)),
            (EVENT, axum::routing::post(post::post)),
            (SEARCH, axum::routing::post(search::post)),
            ("/v1/notifications/{id}", by_id),
            (
                "/v1/suppressions/{action}",
                axum::routing::post(suppressions::post),
            ),
            ("/v1/openapi.json", openapi),
        ];
        // Prometheus sees no increase in a series that starts at its first event.
        for (route, accepted) in [(NOTIFICATIONS, 202), (BATCH, 200), (EVENT, 202)] {
            for status in [accepted, 503] {
                drop(metrics.request(
                    ByOperation {
                        route,
                        method: "POST",
                    },
                    status,
                ));
            }
        }
        let not_found = measured::<()>("other", any(async || StatusCode::NOT_FOUND), metrics);
        let mut router = Router::new().fallback_service(not_found);
        for (route, handlers) in routes {
            router = router.route(route, measured(route, handlers, metrics));
        }
        let refusals = from_fn_with_state(self.refusals.clone(), refusals::record);
        let forwarded = from_fn_with_state(self.callers.requires_token(), forwarded::guard);
        router.layer(forwarded).layer(refusals).with_state(self)
    }
}
