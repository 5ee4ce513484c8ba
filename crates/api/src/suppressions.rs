//! `POST /v1/suppressions/{add,remove,check}`. The recipient is in the body, so that no access log records it.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

use super::problem::Problem;
use super::{Api, json_body};
use nuncio_domain::sanitize::redact;
use nuncio_import::recipients::addresses::canonical;
use nuncio_ops::suppress::{self, ListChange, ListUpdate, SuppressRequest, SuppressionStatus};
use nuncio_ops::{OpsError, operator};

/// A misspelled `category` must not change the list for all messages, so unknown fields are rejected.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SuppressionBody {
    to: String,
    category: Option<String>,
    reason: Option<String>,
}

#[derive(Serialize)]
struct SuppressionResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    changed: Option<bool>,
    #[serde(flatten)]
    status: SuppressionStatus,
}

pub(super) async fn post(
    State(api): State<Arc<Api>>,
    Path(action): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    let change = match &*action {
        "add" => Some(ListChange::Add),
        "remove" => Some(ListChange::Remove),
        "check" => None,
        _ => {
            return Err(Problem::new(
                StatusCode::NOT_FOUND,
                "not_found",
                "expected add, remove or check",
            ));
        }
    };
    if !caller.suppressions {
        let detail = format!("set suppressions = true in [intake.tokens.{}]", caller.name);
        return Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail));
    }
    caller.check_rate(1, 1)?;
    let expected = r#"the strings "to" and, optionally, "category" and "reason""#;
    let body: SuppressionBody = json_body::read(&headers, body, expected).await?;
    let category = body.category.as_deref();
    let (_, address) = canonical(&body.to, None)
        .map_err(|why| Problem::bad_field("to", format!("the address {why}")))?;
    suppress::check_category(category, api.ledger.consent().categories())
        .map_err(|error| Problem::bad_field("category", error.to_string()))?;
    let reason = body
        .reason
        .as_deref()
        .unwrap_or("requested through the HTTP API");
    let reason = operator::text(&redact(reason, &address))
        .map_err(|why| Problem::bad_field("reason", format!("the reason {why}")))?;
    let mut changed = None;
    if let Some(change) = change {
        let request = SuppressRequest {
            change,
            category,
            dry_run: false,
            region: None,
            list_refused: false,
            by: &caller.name,
            reason: &reason,
        };
        let mut update = ListUpdate::new(&api.ledger, request);
        update
            .addresses(std::slice::from_ref(&body.to))
            .await
            .map_err(failed)?;
        if let Some(error) = update.parser.errors.first() {
            return Err(Problem::bad_field(
                "to",
                format!("the address {}", error.why),
            ));
        }
        changed = Some(update.changed > 0);
    }
    let status = suppress::status(&api.reads, &body.to, None, category)
        .await
        .map_err(failed)?;
    Ok(Json(SuppressionResponse { changed, status }).into_response())
}

fn failed(error: OpsError) -> Problem {
    tracing::warn!(%error, "API request failed");
    Problem::ledger_unavailable()
}
