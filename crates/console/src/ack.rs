//! Acknowledges a finding, an ended incident or a channel's offer to resend from its card.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;

use super::Console;
use super::decide::{operator_name, text};
use super::forms::form::AuthorizedForm;
use super::pause::respond;
use super::render::page::ConsoleError;
use nuncio_ledger::query::offers::OFFER_CODE;
use nuncio_ops::ack::{AckRequest, acknowledge_incident};
use nuncio_ops::offers;

pub(super) async fn acknowledge(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (by, reason) = (
        &operator_name(&form)?,
        &text(&form, "reason", "The reason")?,
    );
    if let Some(id) = form.get("incident") {
        let id = id
            .parse()
            .map_err(|_| ConsoleError::bad_request("`incident` must be an incident's id."))?;
        let done =
            if acknowledge_incident(&console.ledger, &console.names, id, None, by, reason).await? {
                "incident-acknowledged"
            } else {
                "no-resend"
            };
        return respond(&console, &headers, done).await;
    }
    if let (Some(OFFER_CODE), Some(channel)) = (form.get("code"), form.get("channel")) {
        offers::acknowledge(&console.ledger, &console.names, channel, None, by, reason).await?;
        return respond(&console, &headers, "offer-acknowledged").await;
    }
    let request = AckRequest {
        code: form.get("code").unwrap_or_default(),
        channel: form.get("channel"),
        provider: form.get("provider"),
        shown_at: None,
        by,
        reason,
    };
    let acknowledged = request.apply(&console.ledger, &console.names).await?;
    let done = if acknowledged.is_empty() {
        "no-finding"
    } else {
        "acknowledged"
    };
    respond(&console, &headers, done).await
}
