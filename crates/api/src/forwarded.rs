//! Refuses requests that reach an API without tokens through a proxy, because they may come from anybody.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use nuncio_engine::http::auth::is_forwarded;

pub(super) async fn guard(
    State(requires_token): State<bool>,
    request: Request,
    next: Next,
) -> Response {
    if !requires_token && is_forwarded(request.version(), request.headers()) {
        let detail = "the request came through a proxy or in HTTP/1.0, and an API without tokens serves only local \
                      requests: add a token with `nuncio token NAME`";
        return Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail).into_response();
    }
    next.run(request).await
}
