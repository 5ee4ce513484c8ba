//! Acknowledges a finding, an ended incident or a channel's offer to resend from its card.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use tokio::sync::Mutex;

use super::Console;
use super::decide::{operator_name, shown_at, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::retry::reason_form;
use super::pause::respond;
use super::render::page::ConsoleError;
use nuncio_health::ack::{AckRequest, acknowledge_incident};
use nuncio_ledger::query::offers::OFFER_CODE;
use nuncio_ops::offers;
use nuncio_output::plural;

/// Makes the second request of a double click see the first, so that the audit log has one entry.
static IN_PROGRESS: Mutex<()> = Mutex::const_new(());

pub(super) async fn acknowledge(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let turn = IN_PROGRESS.lock().await;
    let notice = apply(&console, &form).await;
    drop(turn);
    let retry = reason_form(&form, "/ack", "Acknowledge");
    let notice = notice.map_err(|error| error.with_form("reason", retry))?;
    respond(&console, &headers, &notice).await
}

/// Returns the notice about the result.
async fn apply(console: &Console, form: &SubmittedForm) -> Result<String, ConsoleError> {
    let (by, reason) = (&operator_name(form)?, &text(form, "reason", "The reason")?);
    let (ledger, names, shown_at) = (&console.ledger, &console.names, shown_at(form)?);
    if let Some(id) = form.get("incident") {
        let id = id
            .parse()
            .map_err(|_| ConsoleError::bad_request("`incident` must be an incident's id."))?;
        let is_new = acknowledge_incident(ledger, names, id, shown_at, by, reason).await?;
        let recent = ledger.recent_incidents().await?;
        let notice = if is_new || recent.iter().any(|(it, at)| it.id == id && at.is_some()) {
            "Acknowledged. The incident's page still offers the resend."
        } else {
            "The incident has nothing left to resend, or its fault has returned."
        };
        return Ok(notice.to_owned());
    }
    if let (Some(OFFER_CODE), Some(channel)) = (form.get("code"), form.get("channel")) {
        let dismissed = offers::acknowledge(ledger, names, channel, shown_at, by, reason).await?;
        let result = match dismissed {
            Some(offer) => format!("Acknowledged {}", plural(offer.count, "failed message")),
            None => {
                "Already done: the messages that the page showed are no longer offered".to_owned()
            }
        };
        return Ok(format!(
            "{result}. You can still resend failed messages from the list."
        ));
    }
    let request = AckRequest {
        code: form.get("code").unwrap_or_default(),
        channel: form.get("channel"),
        provider: form.get("provider"),
        shown_at,
        by,
        reason,
    };
    let is_new = !request.apply(ledger, names).await?.is_empty();
    let notice = if is_new || request.is_done(ledger).await? {
        "Acknowledged. The finding returns if the problem does."
    } else {
        "Nothing was acknowledged: the finding that the page showed has ended."
    };
    Ok(notice.to_owned())
}
