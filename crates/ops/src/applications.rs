//! The operations of the HTTP API on one notification: status and cancel.

use serde::Serialize;
use serde_json::Value;
use uuid::Uuid;

use super::OpsError;
use super::decision::Decision;
use super::json::{HistoryJson, RowJson};
use super::resolve::{ResolveRequest, apply_verified};
use crate::requests::{RequestJson, RequestList};
use crate::status_lines::status_lines;
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::message::copies::rank;
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::rich_text::{RichText, text};

/// The copies that one request lists or cancels. Over SMTP, any number of recipients can share a key.
pub const MAX_COPIES: usize = 1000;

#[derive(Serialize)]
struct StatusResponse<'a> {
    requests: Vec<RequestJson<'a>>,
    #[serde(flatten)]
    row: RowJson<'a>,
    failure_cause: Option<&'static str>,
    standing: Vec<RichText>,
    history: Vec<HistoryJson>,
    /// Only for a message with several: the first [`MAX_COPIES`], and whether there are more.
    #[serde(skip_serializing_if = "Option::is_none")]
    copies: Option<Vec<RowJson<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    more_copies: Option<bool>,
}

/// The row of a notification.
#[nuncio_runtime::boxed]
pub async fn row(ledger: &Ledger, id: Uuid) -> Result<Option<Row>, LedgerError> {
    Ok(ledger.rows_by_id(vec![id]).await?.pop())
}

/// The status and history of a notification as `nuncio explain` reports them, without its content. `others` are
/// the other copies of its message: all but the id and the key is then that of their `representative`.
#[nuncio_runtime::boxed]
pub async fn status(
    ledger: &Ledger,
    message_id: Uuid,
    first: &Row,
    others: &[Row],
) -> Result<Value, LedgerError> {
    let all = std::iter::once(first).chain(others);
    let unlisted = match others.len() >= MAX_COPIES {
        true => lowest_ranked_copy(ledger, message_id).await?,
        false => None,
    };
    let row = representative(all.clone().chain(&unlisted)).unwrap_or(first);
    let history = ledger.history(row.id).await?;
    let mut row_json = RowJson::from(row);
    (row_json.id, row_json.key) = (first.id, &first.key);
    let requests = RequestList::read(ledger, row).await?;
    let mut standing = status_lines(row, &requests);
    if row.phase == Phase::Cancelled && may_lack_copies(ledger, message_id, all.clone()).await? {
        row_json.phase = Phase::Unconfirmed.as_str();
        standing = vec![text!["May have been sent: ", COPIES_MAY_BE_LOST, "."]];
    }
    let mut cause = None;
    if row.reason.is_some() {
        cause = ledger
            .submission_statuses(&[row.id])
            .await?
            .pop()
            .and_then(|it| it.cause);
    }
    let copies = all.take(MAX_COPIES);
    let status = StatusResponse {
        requests: requests.json(),
        copies: (!others.is_empty()).then(|| copies.map(RowJson::from).collect()),
        more_copies: (!others.is_empty()).then_some(others.len() >= MAX_COPIES),
        row: row_json,
        failure_cause: cause.map(FailureCause::as_str),
        standing,
        history: (history.iter().map(|line| HistoryJson::new(line, row))).collect(),
    };
    Ok(serde_json::to_value(status).unwrap_or_default())
}

/// The copy whose status stands for its message: see [`rank`]. Among sent ones, a delivered one comes last.
pub fn representative<'r>(copies: impl Iterator<Item = &'r Row>) -> Option<&'r Row> {
    copies.min_by_key(|row| {
        let is_delivered = row.delivery >= Some(Delivery::Delivered);
        (rank(row.phase), !row.not_delivered(), is_delivered)
    })
}

/// How many copies are in each phase, such as "2 sent, 1 failed".
pub fn count_phases(copies: &[Row]) -> String {
    let counts = Phase::ALL.iter().filter_map(|phase| {
        let count = copies.iter().filter(|row| row.phase == *phase).count();
        (count > 0).then(|| format!("{count} {phase}"))
    });
    counts.collect::<Vec<_>>().join(", ")
}

/// Reads only the phases of the others, because there may be very many.
async fn lowest_ranked_copy(ledger: &Ledger, message_id: Uuid) -> Result<Option<Row>, LedgerError> {
    let copies = ledger.copies_of(&[message_id], usize::MAX).await?;
    let ids: Vec<Uuid> = copies.into_iter().map(|(_, copy)| copy).collect();
    let statuses = ledger.submission_statuses(&ids).await?;
    match statuses.into_iter().min_by_key(|copy| rank(copy.phase)) {
        Some(copy) => row(ledger, copy.id).await,
        None => Ok(None),
    }
}

/// Stops the recipients that an SMTP relay may still bring for the message with these rows, by a cancelled row under the
/// message's id.
#[nuncio_runtime::boxed]
pub async fn cancel_later_copies(
    ledger: &Ledger,
    message_id: Uuid,
    rows: &[Row],
) -> Result<(), LedgerError> {
    if let Some(row) = rows.first().filter(|row| row.id != message_id) {
        let key = row.message_key.as_deref().unwrap_or_default();
        ledger
            .cancel_ahead_by_id(&[message_id], &row.channel, &[key], &row.provider, false)
            .await?;
    }
    Ok(())
}

/// Why a message may have been sent although all its rows are cancelled.
pub const COPIES_MAY_BE_LOST: &str =
    "all known copies are cancelled, but a gap in the ledger may have lost others that were sent";

/// Whether a gap may have lost other copies than these. Those from SMTP are stored separately, and none has the
/// message's id.
pub async fn may_lack_copies(
    ledger: &Ledger,
    message_id: Uuid,
    copies: impl IntoIterator<Item = &Row>,
) -> Result<bool, LedgerError> {
    let is_from_smtp = copies.into_iter().all(|row| row.id != message_id);
    Ok(is_from_smtp && ledger.may_lack_rows().await?)
}

/// Cancels a notification as `nuncio cancel` does: one in doubt ends as `unconfirmed`, a request in flight is its last,
/// and one that has ended cannot be resent. Any gap must have been recorded.
#[nuncio_runtime::boxed]
pub async fn cancel(ledger: &Ledger, row: Row, by: &str, reason: &str) -> Result<(), OpsError> {
    let request = ResolveRequest {
        decision: Decision::Cancel,
        by: by.to_owned(),
        reason: reason.to_owned(),
        attempt: None,
        sends: None,
        phase: None,
    };
    // Only a resend depends on the configuration.
    apply_verified(ledger, &ConfiguredNames::default(), &request, row).await?;
    Ok(())
}
