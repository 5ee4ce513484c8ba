//! The form handler for a decision about one notification, and the field parsers that decisions share.

use std::fmt::Display;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::retry::form_values;
use super::render::page::{ConsoleError, ConsolePage, wants_json};
use nuncio_domain::phase::Phase;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::row::Row;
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
    let (row, as_json) = (console.row(&id).await?, wants_json(&headers));
    let request = match parse_request(&form) {
        Ok(request) => Arc::new(request),
        Err(error) if as_json => return Err(error),
        Err(error) => {
            return show_again(
                &console,
                row,
                &form,
                StatusCode::BAD_REQUEST,
                &error.detail(),
            )
            .await;
        }
    };
    let (shared, to_apply, id) = (console.clone(), request.clone(), row.id);
    // A task of its own, so that a closed connection cannot leave it half done.
    let task =
        tokio::spawn(
            async move { resolve::apply(&shared.ledger, &shared.names, &to_apply, row).await },
        );
    let outcome = task.await.map_err(|_| {
        let message = "Internal error. Check the notification before you decide again.";
        ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })??;
    let (changed, message) = (outcome.result.is_ok(), outcome.message(label));
    if as_json {
        let response = ResolveResponse {
            id,
            phase: outcome.phase.as_str(),
            changed,
            message,
        };
        let status = if changed {
            StatusCode::OK
        } else {
            StatusCode::CONFLICT
        };
        let page = ConsolePage::new("refusal", "", response);
        return Ok(page.with_status(status).into_response());
    }
    let notice = if outcome.result.as_ref().is_err_and(|why| why.has_effect) {
        message.as_str()
    } else if changed || resolve::is_repeat(&console.ledger, &request, &outcome.row).await? {
        describe_done(request.decision.action())
    } else {
        return show_again(&console, outcome.row, &form, StatusCode::CONFLICT, &message).await;
    };
    console
        .redirect_with_notice(&format!("/notifications/{id}"), notice)
        .await
}

fn parse_request(form: &SubmittedForm) -> Result<ResolveRequest, ConsoleError> {
    let request = ResolveRequest {
        decision: decision(form, optional(form, "provider_id", operator::text)?)?,
        by: operator_name(form)?,
        reason: text(form, "reason", "The reason")?,
        attempt: optional(form, "attempt", str::parse)?,
        sends: optional(form, "sends", str::parse)?,
        phase: optional(form, "phase", |name| {
            Phase::from_name(name).ok_or("there is no such phase")
        })?,
    };
    // A cancel holds whatever has become of the notification.
    if !request.is_fenced() && request.decision != Decision::Cancel {
        return Err(ConsoleError::bad_request(
            "Give attempt or sends, to identify the state that you saw.",
        ));
    }
    Ok(request)
}

fn describe_done(action: Action) -> &'static str {
    match action {
        Action::Sent => "It is marked as sent.",
        Action::Resend => "It is resent. The next free worker sends it, unless one already has.",
        Action::Close => "It is closed, and will not be sent again.",
        Action::Cancel => "It is stopped, and will not be sent.",
        Action::LiftBounces => "Its bounce is lifted.",
    }
}

/// The notification as it is now, with the error. If it still offers the decision, that form has the operator's input.
async fn show_again(
    console: &Console,
    row: Row,
    form: &SubmittedForm,
    status: StatusCode,
    error: &str,
) -> Result<Response, ConsoleError> {
    let page = console.notification_page(row, None, Some(error)).await?;
    let page = page.with_context(context! { given => Serde(form_values(form.fields())) });
    Ok(page.with_status(status).into_response())
}

/// When the form's page was read, by the database's clock. The form does not apply to what has happened since.
pub(super) fn shown_at(form: &SubmittedForm) -> Result<Option<DateTime<Utc>>, ConsoleError> {
    optional(form, "shown_at", str::parse)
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
        Remedy::ApplyExport => "`nuncio reconcile` in a shell",
        Remedy::ReadLogs => "“Decide from the provider’s log”",
        Remedy::TrustLog => "“It lists every message”",
        Remedy::SendRest => "“Send the rest” on the overview",
        Remedy::WithoutLog => "“Send without the log of”",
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
