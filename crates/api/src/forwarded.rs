//! Requests that reach an API without tokens through a proxy, and so may come from anybody.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use nuncio_config::intake::IntakeConfig;
use nuncio_engine::http::auth::{is_forwarded, is_loopback_host};
use nuncio_ledger::Ledger;
use nuncio_runtime::periodic::schedule;

/// However many are served, this time has at most one write.
const REPORT_INTERVAL: Duration = schedule::FORWARDED_REQUESTS.period;

/// Refuses them with `intake.local_only`, and otherwise reports them for the finding `api_exposed`.
pub struct ForwardedRequests {
    requires_token: bool,
    local_only: bool,
    /// One was served since the last report.
    is_unreported: AtomicBool,
}

impl ForwardedRequests {
    pub(super) fn new(config: &IntakeConfig) -> Self {
        Self {
            requires_token: config.requires_token(),
            local_only: config.local_only,
            is_unreported: AtomicBool::new(false),
        }
    }

    /// Returns the time until the next call.
    #[nuncio_runtime::boxed]
    pub async fn report(&self, ledger: &Ledger) -> Duration {
        if self.is_unreported.swap(false, Relaxed)
            && ledger.record_forwarded_request().await.is_err()
        {
            // Readiness already reports an unreachable ledger.
            self.is_unreported.store(true, Relaxed);
        }
        REPORT_INTERVAL
    }
}

pub(super) async fn guard(
    State(state): State<Arc<ForwardedRequests>>,
    request: Request,
    next: Next,
) -> Response {
    if !state.requires_token && is_forwarded(request.version(), request.headers()) {
        if state.local_only {
            let detail = "the request came through a proxy or in HTTP/1.0, and `intake.local_only` is set: add a token with `nuncio token NAME`";
            return Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail).into_response();
        }
        // Authentication refuses any other host.
        state
            .is_unreported
            .fetch_or(is_loopback_host(request.headers()), Relaxed);
    }
    next.run(request).await
}
