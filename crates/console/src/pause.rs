//! Pause, resume and provider test. The form field `channel` or `provider` names the target, or else
//! `target` does, as in `channel:sms`.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use minijinja::context;
use minijinja::value::Serde;
use uuid::Uuid;

use super::Console;
use super::decide::{operator_name, optional, shown_at, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::retry::form_values;
use super::render::page::{ConsoleError, wants_json};
use super::render::period::Period;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ops::outages::Outages;
use nuncio_ops::pause::{PausePlan, affected_channels, check_exists, outlasts};
use nuncio_ops::{providers, time};
use nuncio_output::format;

/// How long a worker may take to start a provider test. It polls once a second.
const TEST_START_TIMEOUT: Duration = Duration::from_secs(5);

/// A test can take as long as a provider request. After this time the page shows what is known so far.
const TEST_TIMEOUT: Duration = Duration::from_secs(9);

pub(super) async fn pause(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (part, name) = target(&form)?;
    check_exists(&console.ledger, &console.names, part, name).await?;
    let error = match apply_pause(&console, &form, (part, name)).await {
        Ok(notice) => return respond(&console, &headers, &notice).await,
        Err(error) if error.is_bad_request() => error,
        Err(error) => return Err(error),
    };
    let outages = Outages::read(&console.ledger).await?;
    let state = match outages.pause(part, name) {
        Some(_) => "keeps its present pause",
        None => "still sends",
    };
    let (target, cause) = (describe_target(part, name), error.detail());
    let error = ConsoleError::bad_request(format!(
        "Nothing was changed, and {target} {state}: {cause}"
    ));
    let stops = affected_channels(&console.names, part, name);
    let retry = context! {
        can_stop => vec![context! { part => part.as_str(), name, stops => Serde(stops) }],
        given => Serde(form_values(form.fields())),
    };
    Err(error.with_form("controls", retry))
}

/// Returns the notice about the result.
async fn apply_pause(
    console: &Console,
    form: &SubmittedForm,
    (part, name): (PauseTarget, &str),
) -> Result<String, ConsoleError> {
    let (by, reason) = (operator_name(form)?, text(form, "reason", "The reason")?);
    let (ledger, end) = (&console.ledger, optional(form, "end", time::parse)?);
    let plan = PausePlan::new(ledger, &console.names, (part, name), end).await?;
    let id = shown_at(form)?.map_or_else(Uuid::new_v4, |_| submission_id(form));
    let paused = ledger.pause_once(id, (part, name), plan.until, &by, &reason);
    let until = paused.await?;
    let outages = Outages::read(ledger).await?;
    Ok(match outages.pause(part, name) {
        Some(longer) if outlasts(longer, until) => format!(
            "Paused. The later end applies, which is that of {}.",
            describe_pause(longer)
        ),
        Some(_) => "Paused. Workers stop within 2 seconds, or one database statement if that takes longer, and complete \
            requests in flight."
            .to_owned(),
        None => format!(
            "The pause from that form has already ended, so {} sends. To pause it again, use the form on its page.",
            describe_target(part, name)
        ),
    })
}

/// Identifies a form by its operator and its fields, which include the time of its page.
fn submission_id(form: &SubmittedForm) -> Uuid {
    let submission = serde_json::json!([form.user.name, Vec::from_iter(form.fields())]);
    let hash = digest(&SHA256, submission.to_string().as_bytes());
    Uuid::from_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default())
}

pub(super) async fn resume(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let ((part, name), shown_at) = (target(&form)?, shown_at(&form)?);
    let (by, reason, ledger) = (&form.user.name, form.get("reason"), &console.ledger);
    let has_ended = nuncio_ops::pause::resume(ledger, (part, name), shown_at, by, reason).await?;
    let notice = match Outages::read(ledger).await?.pause(part, name) {
        Some(newer) => format!(
            "The {} stays paused, because your page did not show {}.",
            describe_target(part, name),
            describe_pause(newer)
        ),
        None if has_ended => {
            "Sending resumes within 2 seconds, unless the database is slow.".to_owned()
        }
        None => "Sending has already resumed.".to_owned(),
    };
    respond(&console, &headers, &notice).await
}

fn describe_target(part: PauseTarget, name: &str) -> String {
    format!("{part} {}", format::name(name))
}

/// "the pause by ann, until it is resumed".
fn describe_pause(pause: &Pause) -> String {
    let end = pause.until.map_or("it is resumed".to_owned(), |end| {
        format!("{} (UTC)", format::time(end, pause.now))
    });
    format!("the pause by {}, until {end}", format::name(&pause.by))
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
    console.health.invalidate();
    respond(&console, &headers, &notice.for_console()).await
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

/// Responds with the start page and a notice: directly as JSON, or by a redirect.
pub(super) async fn respond(
    console: &Console,
    headers: &HeaderMap,
    notice: &str,
) -> Result<Response, ConsoleError> {
    if !wants_json(headers) {
        return console.redirect_with_notice("/", notice).await;
    }
    let page = console.start(Some(notice), Period::default()).await?;
    Ok(page.into_response())
}
