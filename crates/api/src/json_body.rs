//! Reads the small JSON body of a request that submits no message.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::problem::Problem;

/// Several times the longest address with a reason, or with a filter.
const MAX_BODY_BYTES: usize = 8192;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// `expected` describes a valid body. The parser's own error could quote a recipient.
pub(super) async fn read<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: Body,
    expected: &str,
) -> Result<T, Problem> {
    // A browser cannot send this type to another origin without permission.
    let content_type = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|text| text.split(';').next());
    if !media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json")) {
        let detail = "send JSON, with the header Content-Type: application/json";
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "not_json",
            detail,
        ));
    }
    let bytes = timeout(BODY_TIMEOUT, to_bytes(body, MAX_BODY_BYTES)).await;
    let bytes = bytes
        .map_err(|_| {
            Problem::new(
                StatusCode::REQUEST_TIMEOUT,
                "too_slow",
                "the body did not arrive in time",
            )
        })?
        .map_err(|_| {
            let detail = format!("the body is incomplete or exceeds {MAX_BODY_BYTES} bytes");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
        })?;
    serde_json::from_slice(&bytes).map_err(|_| {
        let detail = format!("expected a JSON object with {expected}");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "wrong_shape", detail)
    })
}
