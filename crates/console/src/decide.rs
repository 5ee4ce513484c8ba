//! The form handler for a decision about one notification, and the field parsers that decisions share.

use std::fmt::Display;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::render::page::{ConsoleError, ConsolePage, redirect, wants_json};
use nuncio_domain::phase::Phase;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ops::decision::{Decision, Remedy};
use nuncio_ops::operator;
use nuncio_ops::resolve::{self, ResolveRequest};

#[derive(Serialize)]
struct ResolveResponse {
    id: Uuid,
    phase: &'static str,
    changed: bool,
    message: String,
}

pub(super) async fn one(
    State(console): State<Arc<Console>>,
    Path(id): Path<String>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let row = console.row(&id).await?;
    let request = ResolveRequest {
        decision: decision(&form, optional(&form, "provider_id", operator::text)?)?,
        by: operator_name(&form)?,
        reason: text(&form, "reason", "The reason")?,
        attempt: optional(&form, "attempt", str::parse)?,
        sends: optional(&form, "sends", str::parse)?,
        phase: optional(&form, "phase", |name| {
            Phase::from_name(name).ok_or("there is no such phase")
        })?,
    };
    if request.attempt.is_none() && request.sends.is_none() {
        return Err(ConsoleError::bad_request(
            "Give attempt or sends, to identify the state that you saw.",
        ));
    }
    let (shared, id, action) = (console.clone(), row.id, request.decision.action());
    // A task of its own, so that a closed connection cannot leave it half done.
    let task =
        tokio::spawn(
            async move { resolve::apply(&shared.ledger, &shared.names, &request, row).await },
        );
    let outcome = task.await.map_err(|_| {
        let message = "Internal error. Check the notification before you decide again.";
        ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })??;
    let (changed, message) = (outcome.result.is_ok(), outcome.message(label));
    if wants_json(&headers) {
        let phase = outcome.phase.as_str();
        let page = ConsolePage::new(
            "refusal",
            "",
            ResolveResponse {
                id,
                phase,
                changed,
                message,
            },
        );
        let page = if changed {
            page
        } else {
            page.with_status(StatusCode::CONFLICT)
        };
        return Ok(page.into_response());
    }
    if changed {
        return Ok(redirect(&format!(
            "/notifications/{id}?done={}",
            action.as_str()
        )));
    }
    let page = console
        .notification_page(outcome.row, None, Some(&message))
        .await?;
    Ok(page.with_status(StatusCode::CONFLICT).into_response())
}

/// The button or checkbox for a remedy.
pub(super) fn label(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::MarkSent => "“Mark as sent”",
        Remedy::Close => "“Close it”",
        Remedy::Cancel => "“Stop it”",
        Remedy::Again => "“Include those that were resent before”",
        Remedy::OtherProviders => "“Include other providers”",
        Remedy::AsNew => "“As new”",
        Remedy::LiftBounces => "“Lift their bounces”",
        Remedy::SuppressedBy => "“Suppressed by”",
    }
}

pub(super) fn decision(
    form: &SubmittedForm,
    provider_id: Option<String>,
) -> Result<Decision, ConsoleError> {
    let action = form.get("decision").and_then(Action::from_name);
    let action = action.ok_or_else(|| {
        ConsoleError::bad_request("Choose what to do: sent, resend, close or cancel.")
    })?;
    let proof = (action == Action::Sent).then(|| text(form, "proof", "The proof"));
    Ok(Decision::new(action, proof.transpose()?, provider_id))
}

/// The name under which the action is recorded.
pub(super) fn operator_name(form: &SubmittedForm) -> Result<String, ConsoleError> {
    let name = operator::name(&form.user.name);
    name.map_err(|error| ConsoleError::bad_request(format!("Your name {error}.")))
}

/// A required free-text field. `label` names it in the error.
pub(super) fn text(form: &SubmittedForm, name: &str, label: &str) -> Result<String, ConsoleError> {
    let text = operator::text(form.get(name).unwrap_or_default());
    text.map_err(|error| ConsoleError::bad_request(format!("{label} {error}.")))
}

/// Parses each line of a field.
pub(super) fn lines<T, E: Display>(
    form: &SubmittedForm,
    name: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, ConsoleError> {
    let lines = form.all(name).flat_map(str::lines);
    let lines = lines.filter(|line| !line.trim().is_empty());
    let values: Result<_, _> = lines.map(parse).collect();
    values.map_err(|error| invalid(name, &error))
}

/// Parses a field that has at most one value.
pub(super) fn optional<T, E: Display>(
    form: &SubmittedForm,
    name: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, ConsoleError> {
    let mut values = lines(form, name, parse)?;
    match values.len() {
        0 | 1 => Ok(values.pop()),
        _ => Err(invalid(name, &"may be given only once")),
    }
}

pub(super) fn invalid(name: &str, error: &dyn Display) -> ConsoleError {
    ConsoleError::bad_request(format!("{}: {error}", name.replace('_', " ")))
}
