//! The provider's responses, before any network fault.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use serde::Serialize;
use serde_json::json;

/// The provider's own response to a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SendResponse {
    /// 202 with this message id.
    Accepted(u64),
    /// 400 with its code.
    Refused(SendRefusal),
    /// 200 with an error inside.
    ErrorIn200,
    /// 500, and the key remembers it.
    Failed,
    /// 409: the key was used with another body.
    Mismatch,
    /// 409: the first request with this key is not done.
    InProgress,
}

/// Why a message is permanently refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SendRefusal {
    BadNumber,
    OptedOut,
}

impl SendRefusal {
    pub(super) fn code(self) -> &'static str {
        match self {
            SendRefusal::BadNumber => "bad_number",
            SendRefusal::OptedOut => "opted_out",
        }
    }
}

/// The body of a 202, with its fields in the documented order.
#[derive(Serialize)]
struct AcceptedBody<'a> {
    status: &'static str,
    id: &'a str,
    reference: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'static str>,
}

/// The body of every refusal and error.
#[derive(Serialize)]
struct ErrorBody<'a> {
    code: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'a str>,
    status: &'static str,
}

impl SendResponse {
    /// The response as it leaves the provider. `id` renders a message id.
    pub(super) fn render(self, reference: &str, id: impl FnOnce(u64) -> String) -> Response {
        match self {
            SendResponse::Accepted(number) => accepted(&id(number), reference, None),
            SendResponse::Refused(why) => refused(StatusCode::BAD_REQUEST, why.code()),
            SendResponse::ErrorIn200 => {
                respond(StatusCode::OK, &json!({"status": "error", "code": 14}))
            }
            SendResponse::Failed => failed(),
            SendResponse::Mismatch => error(StatusCode::CONFLICT, "key_mismatch"),
            SendResponse::InProgress => {
                retry_after(error(StatusCode::CONFLICT, "in_progress"), "1")
            }
        }
    }
}

/// 202; `message` is for a fault that hides something in it.
pub(super) fn accepted(id: &str, reference: &str, message: Option<&'static str>) -> Response {
    respond(
        StatusCode::ACCEPTED,
        &AcceptedBody {
            status: "accepted",
            id,
            reference,
            message,
        },
    )
}

/// A refusal with its code.
pub(super) fn refused(status: StatusCode, code: &str) -> Response {
    respond(
        status,
        &ErrorBody {
            code,
            message: None,
            status: "refused",
        },
    )
}

/// 400 for a malformed request, with the reason.
pub(super) fn bad_request(message: &str) -> Response {
    let body = ErrorBody {
        code: "bad_request",
        message: Some(message),
        status: "refused",
    };
    respond(StatusCode::BAD_REQUEST, &body)
}

/// 500 from the provider itself.
pub(super) fn failed() -> Response {
    error(StatusCode::INTERNAL_SERVER_ERROR, "internal")
}

fn error(status: StatusCode, code: &str) -> Response {
    respond(
        status,
        &ErrorBody {
            code,
            message: None,
            status: "error",
        },
    )
}

/// An HTML page, as a proxy in front of the provider would return.
pub(super) fn html(status: StatusCode) -> Response {
    let text = format!("<html><head><title>{status}</title></head><body>{status}</body></html>\n");
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    content_type(response, "text/html; charset=utf-8")
}

/// 200 with JSON.
pub(super) fn ok(body: &impl Serialize) -> Response {
    respond(StatusCode::OK, body)
}

/// A JSON response. These types always serialize; otherwise the body would be empty.
fn respond(status: StatusCode, body: &impl Serialize) -> Response {
    let bytes = serde_json::to_vec(body).unwrap_or_default();
    let mut response = Response::new(Body::from(bytes));
    *response.status_mut() = status;
    content_type(response, "application/json")
}

pub(super) fn content_type(mut response: Response, value: &'static str) -> Response {
    let value = HeaderValue::from_static(value);
    response.headers_mut().insert(header::CONTENT_TYPE, value);
    response
}

/// Adds a `Retry-After` header, if the value is valid.
pub(super) fn retry_after(mut response: Response, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(header::RETRY_AFTER, value);
    }
    response
}
