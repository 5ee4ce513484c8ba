//! The inbox's routes. They exist only in `nuncio dev`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, RawQuery, State};
use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_DNS_PREFETCH_CONTROL,
    X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ConfigStatus, Inbox, InboxMessage, SimulatedFault, html};
use crate::Console;
use crate::access::auth::ConsoleUser;
use crate::access::guard::CSP;
use crate::forms::form::SubmittedForm;
use crate::render::page::{ConsoleError, ConsolePage, redirect, wants_json};
use nuncio_domain::message::identity::notification_of;
use nuncio_ops::outcome::OutcomeSummary;
use nuncio_ops::providers;
use nuncio_ops::requests::RequestList;
use nuncio_toml::values::unknown_name;

const PAGE_SIZE: usize = 50;

pub(crate) fn routes(inbox: Arc<Inbox>) -> Router<Arc<Console>> {
    Router::new()
        .route("/inbox", get(list).delete(delete))
        .route("/inbox/reset", post(reset_by_form))
        .route("/inbox/faults", post(set_fault))
        .route("/inbox/{id}", get(show))
        .route("/inbox/{id}/html", get(show_html))
        .route("/inbox/{id}/attachments/{index}", get(download))
        .layer(Extension(inbox))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InboxQuery {
    to: Option<String>,
    /// Only messages with a lower id.
    before: Option<usize>,
}

#[derive(Serialize)]
struct InboxPage {
    now: DateTime<Utc>,
    /// Newest first.
    messages: Vec<Value>,
    /// The path of the page with older messages.
    next: Option<String>,
    dropped: usize,
    warnings: Vec<&'static str>,
    providers: Vec<Value>,
    /// The CSRF token, with which a test sets faults.
    form: String,
    #[serde(flatten)]
    status: ConfigStatus,
}

async fn list(
    State(console): State<Arc<Console>>,
    Extension(inbox): Extension<Arc<Inbox>>,
    Extension(user): Extension<ConsoleUser>,
    query: Result<Query<InboxQuery>, QueryRejection>,
) -> Result<ConsolePage, ConsoleError> {
    let Query(query) = query.map_err(|error| ConsoleError::bad_request(error.body_text()))?;
    // A plus that was not encoded arrives as a space.
    let to = query.to.map(|to| to.replace(' ', "+"));
    let (mut messages, dropped) = {
        let list = inbox.messages.lock();
        let matching = list.kept.iter().rev().filter(|message| {
            query.before.is_none_or(|before| message.id < before)
                && to
                    .as_ref()
                    .is_none_or(|to| to.eq_ignore_ascii_case(&message.content.to))
        });
        (
            Vec::from_iter(matching.take(PAGE_SIZE + 1).cloned()),
            list.dropped,
        )
    };
    let next = messages.get(PAGE_SIZE).map(|older| {
        let to = to.map(|to| format!("&to={}", utf8_percent_encode(&to, NON_ALPHANUMERIC)));
        format!("/inbox?before={}{}", older.id + 1, to.unwrap_or_default())
    });
    messages.truncate(PAGE_SIZE);
    let (now, messages) = (
        console.ledger.now().await?,
        describe(&console, &messages).await?,
    );
    let page = InboxPage {
        now,
        messages,
        next,
        dropped,
        warnings: inbox.warnings.lock().iter().copied().collect(),
        providers: describe_providers(&console, &inbox),
        form: user.csrf_token,
        status: inbox.status.lock().clone(),
    };
    Ok(ConsolePage::new("inbox", "Inbox", page).in_progress())
}

/// Those that are a channel's first choice come first.
fn describe_providers(console: &Console, inbox: &Inbox) -> Vec<Value> {
    let mut providers = Vec::from_iter(inbox.providers.lock().iter().map(|(name, control)| {
        let channels = console.names.channels.values();
        let first_for = channels.filter(|it| {
            it.provider_names
                .first()
                .is_some_and(|first| **first == **name)
        });
        (
            name.clone(),
            control.fault(),
            Vec::from_iter(first_for.map(|it| it.name.clone())),
        )
    }));
    providers.sort_by_key(|(_, _, first_for)| first_for.is_empty());
    providers
        .into_iter()
        .map(|(name, fault, first_for)| json!({ "name": name, "fault": fault.as_str(), "first_for": first_for }))
        .collect()
}

/// The messages with their notifications, and with links in place of the attachments' bytes.
async fn describe(
    console: &Console,
    messages: &[Arc<InboxMessage>],
) -> Result<Vec<Value>, ConsoleError> {
    let ids: Vec<_> = messages
        .iter()
        .map(|it| notification_of(it.content.reference))
        .collect();
    let rows = console.ledger.rows_by_id(ids.clone()).await?;
    let described = messages.iter().zip(ids).map(|(message, notification)| {
        let (content, row) = (
            &message.content,
            rows.iter().find(|row| row.id == notification),
        );
        let attachments = content.attachments.iter().enumerate().map(|(index, file)| {
            json!({
                "filename": file.filename,
                "content_type": file.content_type,
                "content_id": file.content_id,
                "size": file.size,
                "url": format!("/inbox/{}/attachments/{index}", message.id),
            })
        });
        json!({
            "id": message.id,
            "at": message.at,
            "provider": message.provider,
            "delivered": message.is_delivered,
            "from": content.from,
            "to": content.to,
            "subject": content.subject,
            "text": content.text,
            "html": content.html,
            "segments": content.segments,
            "headers": content.headers,
            "attachments": Vec::from_iter(attachments),
            "notification": row.map(|row| json!({
                "id": row.id,
                "channel": row.channel,
                "key": row.key,
                "phase": row.phase.as_str(),
                "outcome": OutcomeSummary::of(row, &RequestList::new(row, Vec::new())).label,
                "in_doubt": row.cause().is_some(),
            })),
        })
    });
    Ok(described.collect())
}

fn find(inbox: &Inbox, id: usize) -> Result<Arc<InboxMessage>, ConsoleError> {
    inbox
        .get(id)
        .ok_or_else(|| ConsoleError::not_found("The inbox has no such message."))
}

async fn show(
    State(console): State<Arc<Console>>,
    Extension(inbox): Extension<Arc<Inbox>>,
    Path(id): Path<usize>,
) -> Result<Response, ConsoleError> {
    let message = describe(&console, &[find(&inbox, id)?]).await?.pop();
    let now = console.ledger.now().await?;
    let page = ConsolePage::new("inbox_message", format!("Message {id}"), message)
        .with_context(context! { now => Serde(now) })
        .in_section("inbox");
    Ok((
        [(CONTENT_SECURITY_POLICY, format!("{CSP}; frame-src 'self'"))],
        page,
    )
        .into_response())
}

async fn show_html(
    Extension(inbox): Extension<Arc<Inbox>>,
    Path(id): Path<usize>,
) -> Result<Response, ConsoleError> {
    let document = html::document(&find(&inbox, id)?.content);
    let document = document.ok_or_else(|| ConsoleError::not_found("The message has no HTML."))?;
    let headers = [
        (CONTENT_SECURITY_POLICY, html::POLICY),
        (X_FRAME_OPTIONS, "SAMEORIGIN"),
        (X_DNS_PREFETCH_CONTROL, "off"),
    ];
    Ok((headers, Html(document)).into_response())
}

/// Never with the file's own type, which could make it a page or a script of the console.
async fn download(
    Extension(inbox): Extension<Arc<Inbox>>,
    Path((id, index)): Path<(usize, usize)>,
) -> Result<Response, ConsoleError> {
    let message = find(&inbox, id)?;
    let (file, bytes) = message
        .content
        .attachments
        .get(index)
        .and_then(|file| Some((file, STANDARD.decode(&file.content).ok()?)))
        .ok_or_else(|| ConsoleError::not_found("The message has no such attachment."))?;
    let name = utf8_percent_encode(&file.filename, NON_ALPHANUMERIC);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename*=UTF-8''{name}"),
        ),
    ];
    Ok((headers, bytes).into_response())
}

/// Needs no CSRF token: a browser sends another site's `DELETE` only after a preflight, which the console refuses.
async fn delete(
    Extension(inbox): Extension<Arc<Inbox>>,
    RawQuery(query): RawQuery,
) -> Result<StatusCode, ConsoleError> {
    if query.is_some_and(|it| !it.is_empty()) {
        return Err(ConsoleError::bad_request(
            "A reset forgets everything, so it takes no filter.",
        ));
    }
    reset(&inbox).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn reset_by_form(
    Extension(inbox): Extension<Arc<Inbox>>,
    _: SubmittedForm,
) -> Result<Response, ConsoleError> {
    reset(&inbox).await?;
    Ok(redirect("/inbox"))
}

async fn reset(inbox: &Inbox) -> Result<(), ConsoleError> {
    inbox.request_reset().await.map_err(|_| {
        ConsoleError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "nuncio dev is restarting or has stopped. See its terminal, and try again.",
        )
    })
}

/// Needs no operator's name, because it decides nothing about a notification.
async fn set_fault(
    State(console): State<Arc<Console>>,
    Extension(inbox): Extension<Arc<Inbox>>,
    headers: HeaderMap,
    form: SubmittedForm,
) -> Result<Response, ConsoleError> {
    let [name, wanted] = ["provider", "fault"].map(|field| form.get(field).unwrap_or_default());
    let fault = SimulatedFault::ALL
        .into_iter()
        .find(|it| it.as_str() == wanted)
        .ok_or_else(|| {
            ConsoleError::bad_request(unknown_name(
                "fault",
                wanted,
                SimulatedFault::ALL.map(SimulatedFault::as_str),
            ))
        })?;
    let controls = inbox.providers.lock().clone();
    controls
        .get(name)
        .ok_or_else(|| unknown_name("provider", name, controls.keys().map(|it| &**it)))
        .and_then(|control| control.set_fault(fault))
        .map_err(ConsoleError::bad_request)?;
    // After an earlier fault, the worker would avoid the provider for minutes.
    providers::test(&console.ledger, &console.names, name, Duration::ZERO).await?;
    if wants_json(&headers) {
        return Ok(
            Json(json!({ "providers": describe_providers(&console, &inbox) })).into_response(),
        );
    }
    Ok(redirect("/inbox"))
}
