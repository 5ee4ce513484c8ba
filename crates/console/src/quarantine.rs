//! The quarantine pages: list, view, release and drop.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Utc};
use minijinja::context;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::Console;
use super::access::audit_log::AuditedIds;
use super::access::login::local_path;
use super::decide::{label, lines, operator_name, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::retry::reason_form;
use super::render::links;
use super::render::page::{ConsoleError, ConsolePage, wants_json};
use super::render::paging::{FETCH, PageQuery, Pager, Paging};
use nuncio_ledger::quarantine::review::{QuarantineLine, QuarantinedRow};
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::OpsError;
use nuncio_ops::quarantine::release::{self, ReleaseRequest};
use nuncio_ops::quarantine::{self, QuarantinePlan, QuarantineSummary};

const PATH: &str = "/quarantine";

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
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let retry = reason_form(&form, &format!("{PATH}/{id}/drop"), "Drop it");
    let dropped = console.drop_quarantined(&[id], &form).await;
    let notice = dropped.map_err(|error| error.with_form("reason", retry))?;
    if wants_json(&headers) {
        return Ok(show(State(console), Path(id)).await?.into_response());
    }
    console
        .redirect_with_notice(&format!("{PATH}/{id}"), &notice)
        .await
}

/// Drops the messages that the form lists, and none that has arrived since.
pub(super) async fn drop_many(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (ids, retry) = (
        ids(&form)?,
        reason_form(&form, "/quarantine/drop", "Drop them"),
    );
    let dropped = console.drop_quarantined(&ids, &form).await;
    let notice = dropped.map_err(|error| error.with_form("reason", retry))?;
    console
        .report_change(&form, &ids, notice, wants_json(&headers))
        .await
}

pub(super) async fn release(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let (ids, as_json) = (ids(&form)?, wants_json(&headers));
    let (selected, as_new) = (ids.clone(), form.get("as_new").is_some());
    let (shared, by) = (console.clone(), operator_name(&form)?);
    // A task of its own, so that it continues when the connection closes.
    let task = tokio::spawn(async move {
        let request = ReleaseRequest {
            broker: &shared.queues.broker,
            direct: shared.direct.as_ref(),
            channels: &shared.queues.channels,
            as_new,
            by: &by,
        };
        let (ledger, stop) = (&shared.ledger, CancellationToken::new());
        let mut plan = QuarantinePlan::by_id(ledger, &selected).await?;
        let mut outcome = release::apply(ledger, &request, &mut plan, |_, _| {}, &stop).await?;
        // A double click must not report a failure.
        if !as_json {
            let current = ledger.quarantined_by_id(&selected).await?;
            outcome.released += plan.count_as_done(&current, "released");
        }
        Ok::<_, OpsError>(outcome.render(&plan, label))
    });
    let released = task.await.map_err(|_| {
        let message =
            "The release was interrupted. Check the messages and repeat it: none is sent twice.";
        ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })?;
    let retry = reason_form(&form, "/quarantine/release", "Release");
    let notice = released.map_err(|error| {
        ConsoleError::from(error).with_form("reason", context! { is_button => true, ..retry })
    })?;
    console.report_change(&form, &ids, notice, as_json).await
}

fn ids(form: &SubmittedForm) -> Result<Vec<i64>, ConsoleError> {
    let ids = lines(form, "id", |id| id.parse::<u32>().map(i64::from))?;
    if ids.is_empty() {
        return Err(ConsoleError::bad_request("Give the ids of the messages."));
    }
    Ok(ids)
}

impl Console {
    /// Reports the state of the messages afterwards, so that a repeated form gets the same result.
    async fn drop_quarantined(
        &self,
        ids: &[i64],
        form: &SubmittedForm,
    ) -> Result<String, ConsoleError> {
        let (by, reason) = (operator_name(form)?, text(form, "reason", "The reason")?);
        let stop = CancellationToken::new();
        quarantine::drop(&self.ledger, ids, (&by, &reason), |_, _| {}, &stop).await?;
        let mut plan = QuarantinePlan::by_id(&self.ledger, ids).await?;
        let dropped = plan.count_as_done(&self.ledger.quarantined_by_id(ids).await?, "dropped");
        Ok(plan.render_result("Dropped", dropped, label))
    }

    /// The list as JSON, or a redirect to the page that the form was on.
    async fn report_change(
        &self,
        form: &SubmittedForm,
        ids: &[i64],
        notice: String,
        as_json: bool,
    ) -> Result<Response, ConsoleError> {
        let mut response = if as_json {
            self.quarantine_page(QuarantineQuery::default(), None, Some(notice))
                .await?
                .into_response()
        } else {
            self.redirect_with_notice(local_path(form.get("then").or(Some(PATH))), &notice)
                .await?
        };
        response.extensions_mut().insert(AuditedIds::from_iter(ids));
        Ok(response)
    }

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
        let paging = Paging::new(PATH, params.into_iter().flatten(), after);
        let rows = self
            .ledger
            .quarantined(&filter, paging.position()?, Some(FETCH));
        let mut rows = rows.await?;
        let paging = paging.cut(&mut rows, |row| (row.last_at, row.id));
        // This page with one condition changed.
        let link = |name: &str, value: Option<&str>| {
            let all = ["queue", "reason", "decided"].into_iter().zip(params);
            let all = all.filter_map(|(own, current)| {
                if own == name {
                    Some((own, value?))
                } else {
                    current
                }
            });
            links::href(PATH, &Vec::from_iter(all))
        };
        let linked = rows.iter().map(|row| LinkedSummary {
            summary: row.into(),
            same_queue: link("queue", Some(&row.queue)),
            same_reason: link("reason", Some(&row.reason)),
        });
        let counts = self.ledger.quarantine_counts(&filter).await?;
        let listed = (counts.iter())
            .filter(|(reason, _)| wanted.reason.as_ref().is_none_or(|only| only == reason));
        let count = listed.map(|(_, count)| count).sum();
        let reasons = counts.into_iter().map(|(reason, count)| ReasonCount {
            href: link("reason", Some(&reason)),
            reason,
            count,
        });
        let toggle_decided = link("decided", (!wanted.decided).then_some("yes"));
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
        Ok(ConsolePage::new("quarantine", "Quarantine", page)
            .with_context(context! { toggle_decided }))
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
        Ok(ConsolePage::new("quarantined", title, page).at(format!("{PATH}/{}", row.id)))
    }
}
