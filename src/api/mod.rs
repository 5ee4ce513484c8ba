//! The HTTP API: applications submit notifications, query their status and cancel them, and manage the suppression
//! lists. It is documented in `docs/guides/http.md` and `docs/openapi.json`.

mod body_budget;
mod callers;
mod in_flight;
mod post;
mod problem;
mod request_body;
mod status;
mod suppressions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;

use self::body_budget::BodyBudget;
use self::callers::Callers;
use self::in_flight::InFlightKeys;
use crate::config::intake::IntakeConfig;
use crate::intake::submit::Submissions;
use crate::ledger::Ledger;

const OPENAPI: &str = include_str!("../../docs/openapi.json");

/// The state that all requests share.
pub struct Api {
    ledger: Ledger,
    callers: Callers,
    channels: BTreeMap<Arc<str>, Submissions>,
    in_flight: Arc<InFlightKeys>,
    body_budget: BodyBudget,
}

impl Api {
    /// An API for the configured callers and these channels.
    #[must_use]
    pub fn new(config: &IntakeConfig, ledger: Ledger, channels: Vec<Submissions>) -> Self {
        let channels = channels.into_iter().map(|one| (one.channel.clone(), one));
        let channels: BTreeMap<_, _> = channels.collect();
        let names: BTreeSet<_> = channels.keys().cloned().collect();
        let body_budget = BodyBudget::new(channels.values().map(|one| one.max_body_bytes));
        Self {
            ledger,
            callers: Callers::new(&config.callers, names),
            channels,
            in_flight: Arc::default(),
            body_budget,
        }
    }

    /// The listener's routes.
    pub fn routes(self) -> Router {
        let by_key = get(status::get_by_key).delete(status::cancel_by_key);
        let by_id = get(status::get_by_id).delete(status::cancel_by_id);
        let openapi = get(|| async { ([(CONTENT_TYPE, "application/json")], OPENAPI) });
        Router::new()
            .route("/v1/notifications", by_key.post(post::post))
            .route("/v1/notifications/{id}", by_id)
            .route(
                "/v1/suppressions/{action}",
                axum::routing::post(suppressions::post),
            )
            .route("/v1/openapi.json", openapi)
            .with_state(Arc::new(self))
    }
}
