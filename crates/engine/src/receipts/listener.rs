//! The receipts listener. It is exposed to the internet, so every resource is limited before authentication.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, RawQuery, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::parse::{ReceiptError, ReceiptParser};
use super::unknown_names::UnknownNames;
use super::uptime::ReceiptUptime;
use super::writer::{ReceiptWriteError, ReceiptWriter};
use crate::http::limits::{BodyError, BodyReader, ClientRateLimit, timeout_layer};
use nuncio_domain::evidence::receipt::ReceiptScope;
use nuncio_ledger::Ledger;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_provider::WebhookError;
use nuncio_telemetry::log_throttle::LogThrottle;
use nuncio_telemetry::metrics::{ByProviderReason, LabelValue, Metrics};

/// Event batches are the largest bodies: SendGrid's reach 768 KB.
const MAX_BODY_BYTES: usize = 1024 * 1024;

/// Complete requests that are processed at once, per provider; others wait.
const MAX_CONCURRENT: usize = 64;

/// Large bodies that are held at once, per provider. They take at most 32 MB.
const MAX_LARGE_BODIES: usize = 32;

/// A body up to this size is small: about what a connection buffers anyway. It needs no permit until it is complete, so
/// a client that sends slowly cannot hold up small receipts.
const SMALL_BODY_BYTES: usize = 32 * 1024;

/// Covers the whole request, including the wait for a permit. Providers time out after 5 to 30 s and retry.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The rate limit per public client address. It exceeds what a busy provider sends (two receipts for each of 2,000
/// messages per second), and bounds the cost of signature checks.
pub(super) const MAX_PER_SECOND: NonZeroU32 = NonZeroU32::new(5000).unwrap();

pub(super) struct ReceiptState {
    pub(super) parser: ReceiptParser,
    pub(super) writer: ReceiptWriter,
    pub(super) uptime: Arc<ReceiptUptime>,
    pub(super) unknown_names: Arc<UnknownNames>,
    pub(super) metrics: Arc<Metrics>,
    /// By provider.
    pub(super) permits: HashMap<Arc<str>, Permits>,
    /// By provider and cause, which is a constant.
    pub(super) auth_failures: LogThrottle<600, (String, String)>,
}

impl ReceiptState {
    /// Logs a rejection that needs no credentials, with which strangers could flood the log.
    fn warn_throttled(&self, provider: &str, reason: &str) {
        let key = (provider.to_owned(), reason.to_owned());
        if self.auth_failures.record(key, 1, Instant::now()).is_some() {
            tracing::warn!(provider, reason, "receipt rejected");
        }
    }
}

/// The capacity of one provider's URL. It is not shared, so that requests to one URL cannot starve another.
pub(super) struct Permits {
    requests: Semaphore,
    large_bodies: Semaphore,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            requests: Semaphore::new(MAX_CONCURRENT),
            large_bodies: Semaphore::new(MAX_LARGE_BODIES),
        }
    }
}

/// How the paths of all routes begin.
pub fn path_prefixes(base_path: &str) -> Vec<String> {
    let under = |base: &str| ["receipts", "unsubscribe"].map(|name| format!("{base}/{name}/"));
    [under(""), under(base_path)].concat()
}

/// They are also served under `base_path`, because only some proxies strip it.
pub(super) fn routes(
    state: ReceiptState,
    base_path: &str,
    ledger: Ledger,
    rate_limit: Arc<ClientRateLimit>,
) -> Router {
    let mut routes = Router::new()
        // Vonage can send receipts as GET parameters.
        .route("/receipts/{provider}", post(receive).get(receive))
        .with_state(Arc::new(state))
        .merge(super::unsubscribe::routes(ledger));
    if !base_path.is_empty() {
        // Those checks panic on a segment that begins with `:` or `*`.
        routes = routes.clone().without_v07_checks().nest(base_path, routes);
    }
    with_limits(routes, rate_limit)
}

/// The last layer runs first.
fn with_limits(routes: Router, rate_limit: Arc<ClientRateLimit>) -> Router {
    routes
        .layer(timeout_layer(TIMEOUT))
        .layer(from_fn_with_state(rate_limit, ClientRateLimit::enforce))
}

async fn receive(
    State(state): State<Arc<ReceiptState>>,
    Path(provider): Path<String>,
    RawQuery(query): RawQuery,
    method: Method,
    headers: HeaderMap,
    body: Body,
) -> Response {
    // An unknown name is chosen by the client, so it must not become a label or a log line.
    let Some(permits) = state.permits.get(&*provider) else {
        state.unknown_names.count(&provider);
        return ReceiptRejection::from(ReceiptError::UnknownProvider).into_response();
    };
    if let Err(error) = state.parser.check_headers(&provider, &headers) {
        let rejection = ReceiptRejection::from(error);
        rejection.count(&state, &provider, &method);
        return rejection.into_response();
    }
    let (body, _permits) = match read_body(permits, body).await {
        Ok(read) => read,
        Err(status) => {
            state.warn_throttled(&provider, &status.to_string());
            return status.into_response();
        }
    };
    let read = state
        .parser
        .parse(&provider, query.as_deref(), &headers, &body);
    let rejection = match read.await {
        Ok(receipts) => {
            let response = acknowledgement(&receipts);
            if !receipts.is_empty() {
                state.uptime.record_receipt(&provider);
            }
            match state.writer.write(receipts).await {
                Ok(()) => return response,
                Err(ReceiptWriteError) => ReceiptRejection::ledger(),
            }
        }
        Err(error) => ReceiptRejection::from(error),
    };
    rejection.count(&state, &provider, &method);
    rejection.into_response()
}

fn acknowledgement(receipts: &[IncomingReceipt]) -> Response {
    if let Some(ReceiptScope::Inbound(text)) = receipts.first().map(|first| &first.receipt.beyond)
        && let Some(xml) = text.response_xml
    {
        return ([(CONTENT_TYPE, "text/xml")], xml).into_response();
    }
    StatusCode::OK.into_response()
}

/// Reads a body. The permits are held until the response.
async fn read_body(
    permits: &Permits,
    body: Body,
) -> Result<(Bytes, Vec<SemaphorePermit<'_>>), StatusCode> {
    let status = |error| match error {
        BodyError::Interrupted => StatusCode::BAD_REQUEST,
        BodyError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
    };
    let mut reader = BodyReader::new(body, MAX_BODY_BYTES);
    let mut length = Some(0);
    while length.is_some_and(|length| length <= SMALL_BODY_BYTES) {
        length = reader.read_chunk().await.map_err(status)?;
    }
    let closed = |_| StatusCode::SERVICE_UNAVAILABLE;
    let mut held = Vec::new();
    if length.is_some() {
        held.push(permits.large_bodies.acquire().await.map_err(closed)?);
    }
    while length.is_some() {
        length = reader.read_chunk().await.map_err(status)?;
    }
    held.push(permits.requests.acquire().await.map_err(closed)?);
    Ok((reader.into_bytes(), held))
}

/// The `reason` label values of rejected requests.
pub const REJECTION_REASONS: [&str; 5] = ["forged", "unreadable", "fault", "unanswered", "ledger"];

/// A rejected request. The text appears in the provider's webhook log.
struct ReceiptRejection {
    status: StatusCode,
    reason: &'static str,
    text: String,
}

impl ReceiptRejection {
    fn ledger() -> Self {
        Self {
            status: StatusCode::SERVICE_UNAVAILABLE,
            reason: "ledger",
            text: ReceiptWriteError.to_string(),
        }
    }

    fn count(&self, state: &ReceiptState, provider: &str, method: &Method) {
        // The provider is configured, but has no `receipts`.
        if self.status == StatusCode::NOT_FOUND {
            state.warn_throttled(provider, &self.text);
            return;
        }
        // Scanners and link previews send GET. One that only the ledger failed to store was a valid receipt.
        if method == Method::POST || self.reason == "ledger" {
            state.uptime.interrupt(provider);
        }
        let label = ByProviderReason {
            provider: LabelValue::Configured(provider.into()),
            reason: self.reason.into(),
        };
        state
            .metrics
            .receipts_refused
            .get_or_create_owned(&label)
            .inc();
        match self.reason {
            "forged" => state.warn_throttled(provider, &self.text),
            _ => tracing::warn!(provider, reason = self.text, "receipt rejected"),
        }
    }
}

impl From<ReceiptError> for ReceiptRejection {
    fn from(error: ReceiptError) -> Self {
        let (status, reason) = match &error {
            ReceiptError::UnknownProvider
            | ReceiptError::Unreceived(WebhookError::NotConfigured) => {
                (StatusCode::NOT_FOUND, "not_offered")
            }
            ReceiptError::Unreceived(WebhookError::Unauthenticated(_)) => {
                (StatusCode::UNAUTHORIZED, "forged")
            }
            ReceiptError::Unreceived(WebhookError::InvalidPayload(_)) => {
                (StatusCode::BAD_REQUEST, "unreadable")
            }
            ReceiptError::Unreceived(WebhookError::Panicked) => {
                (StatusCode::INTERNAL_SERVER_ERROR, "fault")
            }
            ReceiptError::RequestFailed(_)
            | ReceiptError::Unreceived(WebhookError::FetchFailed(_)) => {
                (StatusCode::BAD_GATEWAY, "unanswered")
            }
        };
        Self {
            status,
            reason,
            text: error.to_string(),
        }
    }
}

impl IntoResponse for ReceiptRejection {
    fn into_response(self) -> Response {
        (self.status, self.text + "\n").into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::extract::{ConnectInfo, Request};
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn the_rate_limit_applies_to_each_public_address_separately_and_not_to_a_proxy() {
        let rate_limit = ClientRateLimit::per_second(NonZeroU32::new(2).unwrap());
        let routes = Router::new().route("/", post(|| async {}));
        let routes = with_limits(routes, rate_limit);
        let status_for = async |address: [u8; 4]| {
            let mut request = Request::post("/").body(Body::empty()).unwrap();
            let from = ConnectInfo(SocketAddr::from((address, 1)));
            request.extensions_mut().insert(from);
            routes.clone().oneshot(request).await.unwrap().status()
        };
        let (one, other) = ([192, 0, 2, 1], [192, 0, 2, 2]);
        let (began, mut accepted) = (std::time::Instant::now(), 0.0);
        let rejection = loop {
            match status_for(one).await {
                StatusCode::OK => accepted += 1.0,
                status => break status,
            }
            // The clock is read last, so any delay only raises the bound.
            assert!(accepted <= 2.0 + 2.0 * began.elapsed().as_secs_f64());
        };
        assert!(accepted >= 2.0);
        assert_eq!(rejection, StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(status_for(other).await, StatusCode::OK);
        for proxy in [[127, 0, 0, 1], [10, 0, 0, 7], [100, 64, 3, 1]] {
            for _ in 0..3 {
                assert_eq!(status_for(proxy).await, StatusCode::OK);
            }
        }
    }
}
