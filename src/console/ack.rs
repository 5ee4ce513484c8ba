//! Acknowledges a finding from its card.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;

use super::Console;
use super::decide::{operator_name, text};
use super::forms::form::AuthorizedForm;
use super::pause::respond;
use super::render::page::ConsoleError;
use crate::ops::ack::AckRequest;

pub(super) async fn acknowledge(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let request = AckRequest {
        code: form.get("code").unwrap_or_default(),
        channel: form.get("channel"),
        provider: form.get("provider"),
        by: &operator_name(&form)?,
        reason: &text(&form, "reason", "The reason")?,
    };
    let acknowledged = request.apply(&console.ledger, &console.names).await?;
    let done = if acknowledged.is_empty() {
        "no-finding"
    } else {
        "acknowledged"
    };
    respond(&console, &headers, done).await
}
