//! `GET` and `DELETE`: a notification's status, and cancellation before it is sent.
//!
//! `DELETE`, `nuncio cancel`, the console and rules all write the same `cancel` record to the history.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, Query, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use uuid::Uuid;

use super::Api;
use super::callers::ApiCaller;
use super::key_query::KeyQuery;
use super::problem::Problem;
use nuncio_domain::message::identity::{notification_id, notification_of};
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::OpsError;
use nuncio_ops::applications::{self, MAX_COPIES};

impl From<LedgerError> for Problem {
    fn from(error: LedgerError) -> Self {
        OpsError::from(error).into()
    }
}

impl From<OpsError> for Problem {
    fn from(error: OpsError) -> Self {
        tracing::warn!(%error, "API request failed");
        Self::ledger_unavailable()
    }
}

pub(super) async fn get_by_id(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    let id = api.reads.message_named_by(parse_id(&id)?).await?;
    status(&api.reads, id, &find(&api.reads, &caller, id).await?).await
}

pub(super) async fn get_by_key(
    State(api): State<Arc<Api>>,
    Query(params): Query<KeyQuery>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    let (channel, key) = params.resolve(&api, &caller, query.as_deref()).await?;
    let id = notification_id(&channel, &key);
    status(&api.reads, id, &find(&api.reads, &caller, id).await?).await
}

pub(super) async fn cancel_by_id(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    // A restore must be detected before a row is assumed to be unsent.
    api.ledger.may_lack_rows().await?;
    let id = api.ledger.message_named_by(parse_id(&id)?).await?;
    let rows = find(&api.ledger, &caller, id).await?;
    applications::cancel_later_copies(&api.ledger, id, &rows).await?;
    cancel(&api, &caller, id).await
}

/// Also cancels a notification whose message has not arrived yet.
pub(super) async fn cancel_by_key(
    State(api): State<Arc<Api>>,
    Query(params): Query<KeyQuery>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    let (channel, key) = params.resolve(&api, &caller, query.as_deref()).await?;
    caller.check_rate(1, 1)?;
    let may_be_lost = api.ledger.may_lack_rows().await?;
    let id = notification_id(&channel, &key);
    // No copy from SMTP has this id, and a relay may bring further recipients even if an earlier one was sent.
    if let Some(submissions) = api.channels.get(&channel)
        && applications::row(&api.ledger, id).await?.is_none()
    {
        api.ledger
            .cancel_ahead(&channel, &key, &submissions.provider, may_be_lost)
            .await?;
    }
    cancel(&api, &caller, id).await
}

async fn status(ledger: &Ledger, id: Uuid, rows: &[Row]) -> Result<Response, Problem> {
    let (row, others) = rows.split_first().ok_or_else(Problem::not_found)?;
    Ok(Json(applications::status(ledger, id, row, others).await?).into_response())
}

/// Stops every copy that can be stopped, and succeeds only if all are cancelled.
async fn cancel(api: &Api, caller: &ApiCaller, id: Uuid) -> Result<Response, Problem> {
    let rows = find(&api.ledger, caller, id).await?;
    if rows.len() > MAX_COPIES {
        let detail = format!("it has more than {MAX_COPIES} copies: use `nuncio cancel`");
        return Err(Problem::bad_key(detail));
    }
    for row in rows {
        applications::cancel(&api.ledger, row, &caller.name, "requested over HTTP").await?;
    }
    let rows = find(&api.ledger, caller, id).await?;
    let left: Vec<&Row> = rows
        .iter()
        .filter(|row| row.phase != Phase::Cancelled)
        .collect();
    let Some(row) = applications::representative(left.iter().copied()) else {
        if applications::may_lack_copies(&api.ledger, id, &rows).await? {
            return Err(begun(
                Phase::Unconfirmed,
                applications::COPIES_MAY_BE_LOST.to_owned(),
            ));
        }
        return status(&api.ledger, id, &rows).await;
    };
    let detail = match row.phase {
        Phase::Sending | Phase::Queued | Phase::Parked => {
            "it is too late to stop its request, but it will not be retried or resent".to_owned()
        }
        Phase::Unconfirmed => "it may have been sent, and will not be sent again".to_owned(),
        Phase::Failed | Phase::Suppressed => {
            format!("it is already {}, and will not be resent", row.phase)
        }
        Phase::Sent | Phase::Expired | Phase::Superseded | Phase::Cancelled => {
            format!("it is already {}", row.phase)
        }
    };
    let detail = match rows.len() {
        1 => detail,
        _ => format!(
            "not all copies are cancelled: {}",
            applications::count_phases(&rows)
        ),
    };
    Err(begun(row.phase, detail))
}

fn begun(phase: Phase, detail: String) -> Problem {
    Problem::new(StatusCode::CONFLICT, "begun", detail).with("phase", phase.as_str())
}

/// The row and its message's other copies, if they are on one of the caller's channels. A quarantined message is not a
/// notification, so it stays a 404, with more fields.
async fn find(ledger: &Ledger, caller: &ApiCaller, id: Uuid) -> Result<Vec<Row>, Problem> {
    let mut rows = ledger.rows_with_copies(vec![id], MAX_COPIES + 1).await?;
    rows.retain(|row| caller.channels.contains(&*row.channel));
    if !rows.is_empty() {
        return Ok(rows);
    }
    let message = ledger.quarantine_status(id).await?;
    let message = message.filter(|message| caller.channels.contains(&*message.channel));
    let message = message.ok_or_else(Problem::not_found)?;
    let detail = format!("its message was quarantined: {}", message.detail);
    Err(Problem::new(StatusCode::NOT_FOUND, "not_found", detail)
        .with("quarantine_reason", message.reason)
        .with("quarantine_state", message.state)
        .with("quarantine_id", message.id.to_string()))
}

/// Accepts the notification's id or any of its send keys.
fn parse_id(id: &str) -> Result<Uuid, Problem> {
    let id = Uuid::try_parse(id).map_err(|_| Problem::not_found())?;
    Ok(notification_of(id))
}
