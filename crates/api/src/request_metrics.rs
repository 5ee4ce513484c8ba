//! Counts and times requests.

use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::MethodRouter;

use nuncio_telemetry::metrics::http::{ByOperation, HttpMetrics};

/// The status of a request whose connection closed before the response, as in nginx.
const DISCONNECTED: u16 = 499;

/// Records every request to `handlers` under the label `route`.
pub(super) fn measured<S: Clone + Send + Sync + 'static>(
    route: &'static str,
    handlers: MethodRouter<S>,
    metrics: &HttpMetrics,
) -> MethodRouter<S> {
    handlers.layer(from_fn_with_state((route, metrics.clone()), measure))
}

async fn measure(
    State((route, metrics)): State<(&'static str, HttpMetrics)>,
    request: Request,
    next: Next,
) -> Response {
    // A client can invent methods.
    let method = ["GET", "POST", "DELETE"]
        .into_iter()
        .find(|known| request.method().as_str() == *known)
        .unwrap_or("other");
    let mut measurement = Measurement {
        metrics,
        operation: ByOperation { route, method },
        began: Instant::now(),
        status: DISCONNECTED,
    };
    let response = next.run(request).await;
    measurement.finish(response.status().as_u16());
    response
}

/// Recorded on drop, because a disconnect cancels the handler.
struct Measurement {
    metrics: HttpMetrics,
    operation: ByOperation,
    began: Instant,
    status: u16,
}

impl Measurement {
    fn finish(&mut self, status: u16) {
        self.status = status;
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        let (count, seconds) = self.metrics.request(self.operation, self.status);
        count.inc();
        seconds.observe(self.began.elapsed().as_secs_f64());
    }
}
