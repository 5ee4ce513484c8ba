//! Error responses, as RFC 9457 problem details.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::ser::{Serialize, SerializeMap as _, Serializer};

use super::refusals::Problems;
use nuncio_engine::intake::decode::Rejection;
use nuncio_engine::intake::refusals::AffectedPerson;
use nuncio_engine::intake::submit::SubmitError;

/// An error response, or the error of one message in an array.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    /// A stable code. For an invalid message it equals the quarantine reason.
    pub(super) reason: &'static str,
    pub(super) detail: String,
    /// Who posted the message, and to which of its channels. Not part of the response.
    pub(super) caller: Option<Arc<str>>,
    pub(super) channel: Option<Arc<str>>,
    /// That of the refused message, if the body was read.
    pub(super) fingerprint: Option<u16>,
    pub(super) person: AffectedPerson,
    retry_after_seconds: Option<u32>,
    /// Additional top-level fields.
    extensions: Vec<(&'static str, String)>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, reason: &'static str, detail: impl Into<String>) -> Self {
        Self {
            status,
            reason,
            detail: detail.into(),
            caller: None,
            channel: None,
            fingerprint: None,
            person: AffectedPerson::Unknown,
            retry_after_seconds: None,
            extensions: Vec::new(),
        }
    }

    pub(super) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.extensions.push((name, value.into()));
        self
    }

    pub(super) fn on_channel(mut self, channel: Option<&Arc<str>>) -> Self {
        self.channel = channel.cloned();
        self
    }

    /// Whether repeating the request would not help.
    pub(super) fn is_permanent(&self) -> bool {
        self.status.is_client_error()
            && self.status != StatusCode::REQUEST_TIMEOUT
            && self.retry_after_seconds.is_none()
    }

    fn retry_after(mut self, wait: Duration) -> Self {
        // Rounded up, so that the client does not retry early.
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        self.retry_after_seconds = Some(seconds.max(1).try_into().unwrap_or(u32::MAX));
        self
    }

    pub(super) fn bad_key(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_key", detail)
    }

    pub(super) fn bad_field(field: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "bad_field", detail).with("field", field)
    }

    pub(super) fn rate_limited(caller: &str, wait: Duration) -> Self {
        let detail = format!("the rate limit of {caller} is exceeded");
        Self::new(StatusCode::TOO_MANY_REQUESTS, "rate", detail).retry_after(wait)
    }

    pub(super) fn busy() -> Self {
        let detail = "too many requests in flight; nothing was accepted, so retry later";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::new(status, "busy", detail).retry_after(Duration::from_secs(1))
    }

    pub(super) fn ledger_unavailable() -> Self {
        Self::unavailable(SubmitError::LedgerUnavailable)
    }

    pub(super) fn unavailable(cause: SubmitError) -> Self {
        let detail = format!("{cause}; it is safe to retry this request");
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::new(status, "ledger", detail).retry_after(Duration::from_secs(1))
    }

    pub(super) fn key_in_flight() -> Self {
        let detail = "an earlier request with this key is still in progress";
        Self::new(StatusCode::CONFLICT, "under_way", detail).retry_after(Duration::from_secs(1))
    }

    pub(super) fn not_found() -> Self {
        let detail = "the notification does not exist, was pruned, or is on a channel that this token cannot use";
        Self::new(StatusCode::NOT_FOUND, "not_found", detail)
    }
}

impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("type", "about:blank")?;
        map.serialize_entry("title", &self.status.canonical_reason())?;
        map.serialize_entry("status", &self.status.as_u16())?;
        map.serialize_entry("reason", self.reason)?;
        map.serialize_entry("detail", &self.detail)?;
        for (name, value) in &self.extensions {
            map.serialize_entry(name, value)?;
        }
        map.end()
    }
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Self {
        let status = match rejection.reason {
            "missing_key" => StatusCode::BAD_REQUEST,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        let problem = Self {
            person: rejection.person,
            ..Self::new(status, rejection.reason, rejection.detail)
        };
        match rejection.field {
            Some(field) => problem.with("field", field),
            None => problem,
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(&self)).into_response();
        let headers = response.headers_mut();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/problem+json"),
        );
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(seconds) = self.retry_after_seconds {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        response.extensions_mut().insert(Problems(vec![self]));
        response
    }
}
