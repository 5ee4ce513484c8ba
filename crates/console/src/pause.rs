//! Pause, resume and provider test. The form field `channel` or `provider` names the target, or else
//! `target` does, as in `channel:sms`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};

use super::Console;
use super::decide::{operator_name, optional, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::render::page::{ConsoleError, redirect, wants_json};
use super::render::period::Period;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ops::pause::PausePlan;
use nuncio_ops::{providers, time};

/// How long a worker may take to start a provider test. It polls once a second.
const TEST_START_TIMEOUT: Duration = Duration::from_secs(5);

/// A test can take as long as a provider request. After this time the page shows what is known so far.
const TEST_TIMEOUT: Duration = Duration::from_secs(9);

pub(super) async fn pause(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let by = operator_name(&form)?;
    let reason = text(&form, "reason", "The reason")?;
    let end = optional(&form, "end", time::parse)?;
    let ledger = &console.ledger;
    let plan = PausePlan::new(ledger, &console.names, target(&form)?, end).await?;
    plan.apply(ledger, &by, &reason).await?;
    respond(&console, &headers, "paused").await
}

pub(super) async fn resume(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (part, name) = target(&form)?;
    let (by, ledger) = (&form.user.name, &console.ledger);
    let ended =
        nuncio_ops::pause::resume(ledger, (part, name), None, by, form.get("reason")).await?;
    let done = if ended { "resumed" } else { "not-paused" };
    respond(&console, &headers, done).await
}

pub(super) async fn test(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (PauseTarget::Provider, name) = target(&form)? else {
        return Err(ConsoleError::bad_request("Only a provider can be tested."));
    };
    let test = providers::test(&console.ledger, &console.names, name, TEST_START_TIMEOUT);
    let notice = match tokio::time::timeout(TEST_TIMEOUT, test).await {
        Ok(result) => result?.describe(name),
        Err(_) => {
            format!("Provider {name} is being tested. The overview will show the result.").into()
        }
    };
    if !wants_json(&headers) {
        return console.redirect_with_notice("/", &notice.to_string()).await;
    }
    console.health.invalidate();
    Ok(console
        .start(Some(notice), Period::default())
        .await?
        .into_response())
}

fn target(form: &SubmittedForm) -> Result<(PauseTarget, &str), ConsoleError> {
    let chosen = |part: PauseTarget| {
        form.get("target")?
            .strip_prefix(part.as_str())?
            .strip_prefix(':')
    };
    let named = [PauseTarget::Channel, PauseTarget::Provider]
        .map(|part| Some((part, form.get(part.as_str()).or(chosen(part))?)));
    match named {
        [Some(one), None] | [None, Some(one)] => Ok(one),
        [_, _] => Err(ConsoleError::bad_request("Name a channel or a provider.")),
    }
}

/// Responds with the start page: directly as JSON, or by redirect with a notice.
pub(super) async fn respond(
    console: &Console,
    headers: &HeaderMap,
    done: &str,
) -> Result<Response, ConsoleError> {
    match wants_json(headers) {
        true => Ok(console
            .start(None, Period::default())
            .await?
            .into_response()),
        false => Ok(redirect(&format!("/?done={done}"))),
    }
}
