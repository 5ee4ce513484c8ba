//! The quarantine pages: list, view, release and drop.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::Console;
use super::decide::{label, lines, operator_name, text};
use super::forms::form::AuthorizedForm;
use super::render::links;
use super::render::page::{ConsoleError, ConsolePage};
use super::render::paging::{FETCH, PageQuery, Pager, Paging};
use nuncio_ledger::quarantine::review::{QuarantineLine, QuarantinedRow};
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::OpsError;
use nuncio_ops::quarantine::release::{self, ReleaseRequest};
use nuncio_ops::quarantine::{self, QuarantinePlan, QuarantineSummary};

/// Longer bodies are truncated.
const MAX_BODY_BYTES: usize = 16 << 10;

/// The URL's parameters. `decided` is any text there, and a boolean in the page.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct QuarantineQuery<Flag = Option<String>> {
    queue: Option<String>,
    reason: Option<String>,
    decided: Flag,
}

#[derive(Serialize)]
struct QuarantinePage<'a> {
    now: DateTime<Utc>,
    notice: Option<String>,
    wanted: QuarantineQuery<bool>,
    /// The number of messages in the list.
    count: i64,
    /// These ignore the selected reason, so that the others stay in view.
    reasons: Vec<ReasonCount>,
    rows: Vec<LinkedSummary<'a>>,
    more: bool,
    paging: Pager,
}

#[derive(Serialize)]
struct ReasonCount {
    href: String,
    reason: String,
    count: i64,
}

#[derive(Serialize)]
struct LinkedSummary<'a> {
    #[serde(flatten)]
    summary: QuarantineSummary<'a>,
    same_queue: String,
    same_reason: String,
}

#[derive(Serialize)]
struct QuarantinedPage<'a> {
    #[serde(flatten)]
    summary: QuarantineSummary<'a>,
    now: DateTime<Utc>,
    history: Vec<QuarantineLine>,
    body: Option<BodyExcerpt>,
    content_hidden: bool,
}

#[derive(Serialize)]
struct BodyExcerpt {
    text: String,
    cut: bool,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(query): Query<QuarantineQuery>,
    Query(page): Query<PageQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let given = |field: Option<String>| field.filter(|field| !field.trim().is_empty());
    let wanted = QuarantineQuery {
        queue: given(query.queue),
        reason: given(query.reason),
        decided: given(query.decided).is_some(),
    };
    let page = console.quarantine_page(wanted, page.after.as_deref(), None);
    Ok(page.await?.live())
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(id): Path<i64>,
) -> Result<ConsolePage, ConsoleError> {
    let row = console.quarantined(id).await?;
    console.quarantined_page(&row, None).await
}

pub(super) async fn reveal(
    State(console): State<Arc<Console>>,
    Path(id): Path<i64>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let row = console.quarantined(id).await?;
    console.require_visible(row.source())?;
    let body = console.ledger.reveal_quarantined(id, &form.user.name);
    let body = body.await?.unwrap_or_default();
    let excerpt = BodyExcerpt {
        text: String::from_utf8_lossy(body.get(..MAX_BODY_BYTES).unwrap_or(&body)).into_owned(),
        cut: body.len() > MAX_BODY_BYTES,
    };
    console.quarantined_page(&row, Some(excerpt)).await
}

pub(super) async fn drop(
    State(console): State<Arc<Console>>,
    Path(id): Path<i64>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let reason = text(&form, "reason", "The reason")?;
    let (by, stop) = (&form.user.name, CancellationToken::new());
    quarantine::drop(&console.ledger, &[id], (by, &reason), |_, _| {}, &stop).await?;
    show(State(console), Path(id)).await
}

pub(super) async fn release(
    State(console): State<Arc<Console>>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let ids = lines(&form, "id", |id| id.parse::<u32>().map(i64::from))?;
    if ids.is_empty() {
        return Err(ConsoleError::bad_request("Give the ids of the messages."));
    }
    let audited_ids = Some(ids.iter().collect());
    let (shared, by) = (console.clone(), operator_name(&form)?);
    // A task of its own, so that it continues when the connection closes.
    let task = tokio::spawn(async move {
        let request = ReleaseRequest {
            broker: &shared.queues.broker,
            direct: shared.direct.as_ref(),
            channels: &shared.queues.channels,
            as_new: form.get("as_new").is_some(),
            by: &by,
        };
        let (ledger, stop) = (&shared.ledger, CancellationToken::new());
        let mut plan = QuarantinePlan::by_id(ledger, &ids).await?;
        let outcome = release::apply(ledger, &request, &mut plan, |_, _| {}, &stop).await?;
        Ok::<_, OpsError>(outcome.render(&plan, label))
    });
    let notice = task.await.map_err(|_| {
        let message =
            "The release was interrupted. Check the messages and repeat it: none is sent twice.";
        ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })??;
    let mut page = console
        .quarantine_page(QuarantineQuery::default(), None, Some(notice))
        .await?;
    page.audited_ids = audited_ids;
    Ok(page)
}

impl Console {
    async fn quarantine_page(
        &self,
        wanted: QuarantineQuery<bool>,
        after: Option<&str>,
        notice: Option<String>,
    ) -> Result<ConsolePage, ConsoleError> {
        let filter = Filter {
            queue: wanted.queue.clone(),
            reasons: wanted.reason.iter().cloned().collect(),
            held: !wanted.decided,
            ..Filter::default()
        };
        let params = [
            filter.queue.as_deref().map(|queue| ("queue", queue)),
            wanted.reason.as_deref().map(|reason| ("reason", reason)),
            wanted.decided.then_some(("decided", "yes")),
        ];
        let paging = Paging::new("/quarantine", params.into_iter().flatten(), after);
        let rows = self
            .ledger
            .quarantined(&filter, paging.position()?, Some(FETCH));
        let mut rows = rows.await?;
        let paging = paging.cut(&mut rows, |row| (row.last_at, row.id));
        let link = |name, value: &str| links::href("/quarantine", &[(name, value)]);
        let linked = rows.iter().map(|row| LinkedSummary {
            summary: row.into(),
            same_queue: link("queue", &row.queue),
            same_reason: link("reason", &row.reason),
        });
        let counts = self.ledger.quarantine_counts(&filter).await?;
        let listed = (counts.iter())
            .filter(|(reason, _)| wanted.reason.as_ref().is_none_or(|only| only == reason));
        let count = listed.map(|(_, count)| count).sum();
        let reasons = counts.into_iter().map(|(reason, count)| {
            let [queue, _, decided] = params;
            let params = [queue, Some(("reason", &*reason)), decided];
            let params: Vec<_> = params.into_iter().flatten().collect();
            let href = links::href("/quarantine", &params);
            ReasonCount {
                href,
                reason,
                count,
            }
        });
        let page = QuarantinePage {
            count,
            reasons: reasons.collect(),
            rows: linked.collect(),
            more: paging.after.is_some(),
            paging,
            now: self.ledger.now().await?,
            notice,
            wanted,
        };
        Ok(ConsolePage::new("quarantine", "Quarantine", page))
    }

    async fn quarantined(&self, id: i64) -> Result<QuarantinedRow, ConsoleError> {
        let row = self.ledger.quarantined_by_id(&[id]).await?.pop();
        row.ok_or_else(|| ConsoleError::not_found("There is no such message in quarantine."))
    }

    async fn quarantined_page(
        &self,
        row: &QuarantinedRow,
        body: Option<BodyExcerpt>,
    ) -> Result<ConsolePage, ConsoleError> {
        let page = QuarantinedPage {
            summary: row.into(),
            now: row.now,
            history: quarantine::history(&self.ledger, row.id).await?,
            body,
            content_hidden: self.ledger.hides_content(row.source()),
        };
        let title = format!("Message {}", row.id);
        Ok(ConsolePage::new("quarantined", title, page))
    }
}
