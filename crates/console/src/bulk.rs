//! Bulk decisions: the plan page, its confirmation, and the progress page.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, TimeDelta, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::decide::{decision, label, lines, optional, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::list_query::{ListQuery, is_filter_field};
use super::forms::retry;
use super::list::{self, ListRow};
use super::render::page::{ConsoleError, ConsolePage, is_json, redirect, wants_json};
use super::render::paging::{PageQuery, Pager, Paging};
use nuncio_domain::send::outcome::describe_doubt;
use nuncio_import::proof::{DateOrder, ProofOptions, parse_status_definition, role, zone};
use nuncio_import::region::region;
use nuncio_import::sheet::lines::encoding;
use nuncio_ledger::operator::decisions::{Action, BulkDecision, ItemResult};
use nuncio_ops::bulk::{
    self, BulkAction, BulkRequest, GapReport, GapWaivers, HeldRows, PlanGroup, ProofReport,
    ProofRequest, ProofSource, RestAction,
};
use nuncio_ops::cancel::{CancelScope, CancelSelection, QuarantinedMatches, SKIPS_ENDED};
use nuncio_ops::{OpsError, resend, time};
use nuncio_output::format;
use nuncio_output::rich_text::RichText;
use nuncio_runtime::lock::Mutex;

const SAMPLES: usize = 3;
const MAX_GROUPS: usize = 20;

/// The memory for a decision about an upload, in bytes: about 270,000 lines. A worker may have only 256 MiB.
const MAX_PROOF_MEMORY: usize = 128 << 20;

/// Ends just before the request's own timeout, whose error page would lack the form.
const MAX_PLANNING: Duration = super::PLAN_TIMEOUT.saturating_sub(Duration::from_secs(5));

/// How long a confirmation waits for the decision to finish before it shows the progress.
const CONFIRM_WAIT: Duration = Duration::from_secs(2);

/// How long after the confirmation the progress page refreshes, so that a forgotten tab stops polling.
const MAX_REFRESH_AGE: TimeDelta = TimeDelta::hours(1);

#[derive(Serialize)]
struct PlanPage<'a> {
    id: Option<i64>,
    now: DateTime<Utc>,
    cancels: bool,
    #[serde(skip_serializing_if = "is_json")]
    skips_ended: Option<&'static str>,
    /// The messages that a cancel drops from the quarantine. `count` does not include them.
    quarantined: &'a [i64],
    /// The messages in RabbitMQ that a cancel reads. `count` does not include them.
    in_broker: u64,
    /// What a cancel would not stop.
    unsearched: Vec<String>,
    outboxes: &'a [String],
    file: Option<FileSection<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<&'a GapReport>,
    list: String,
    about: &'a str,
    reason: &'a str,
    count: usize,
    /// Those of `count` that are sent, and only lose a future resend.
    stopped_resends: usize,
    question: String,
    action_label: String,
    consequence: String,
    /// A recipient may get a duplicate, or nothing.
    risky: bool,
    refused: BTreeMap<String, usize>,
    evidence: &'a BTreeMap<String, String>,
    groups: &'a [PlanGroup],
    more_groups: usize,
    samples: Vec<ListRow<'a>>,
}

#[derive(Serialize)]
struct FileSection<'a> {
    #[serde(flatten)]
    report: &'a ProofReport,
    summary: String,
    told: RichText,
}

#[derive(Serialize)]
struct ProgressPage<'a> {
    #[serde(flatten)]
    decision: &'a BulkDecision,
    left: u32,
    now: DateTime<Utc>,
    untouched: Vec<SkippedRow>,
    paging: Pager,
    under_way: bool,
}

#[derive(Serialize)]
struct SkippedRow {
    id: Uuid,
    key: Option<String>,
    fate: &'static str,
    why: String,
}

/// Stores the plan for confirmation, and shows it: directly as JSON, or by a redirect.
pub(super) async fn prepare(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(mut form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let retry = retry::bulk_form(&form);
    let planning = tokio::time::timeout(MAX_PLANNING, plan_page(&console, &mut form));
    let planned = planning.await.unwrap_or_else(|_| {
        let message = "Planning took too long, and nothing was decided. The provider’s log may be slow or \
            unavailable: narrow the selection, or try again later.";
        Err(ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, message))
    });
    let page = planned.map_err(|error| error.with_form("bulk", retry.clone()))?;
    if wants_json(&headers) {
        return Ok(page.into_response());
    }
    let page = page.with_context(context! { retry });
    console.redirect_to_preview(page, &form.user.name).await
}

async fn plan_page(
    console: &Console,
    form: &mut SubmittedForm,
) -> Result<ConsolePage, ConsoleError> {
    let query = ListQuery::parse(form.fields())?;
    let cancels = form.get("decision") == Some(Action::Cancel.as_str());
    let filter = if cancels {
        query.cancel_filter(&console.names)?
    } else {
        query.filter(&console.names)?
    };
    let is_one_log = form.get("decision") == Some("proof_listing") && filter.provider.is_some();
    let is_gap = form.get("decision") == Some("gap");
    if is_gap && form.fields().any(|(name, _)| is_filter_field(name)) {
        return Err(ConsoleError::bad_request(
            "Remove the filter: this decision applies to everything that a gap holds.",
        ));
    }
    if filter.channel.is_none() && filter.incident.is_none() && !is_one_log && !is_gap {
        return Err(ConsoleError::bad_request(
            "Choose a channel: a bulk decision applies to one channel.",
        ));
    }
    let (ledger, names, mut scope) = (&console.ledger, &console.names, None);
    if cancels {
        let measured = CancelScope::measure(ledger, names, Ok(&console.sources), filter.clone());
        scope = Some(Box::pin(measured).await?);
    }
    let request = BulkRequest {
        filter,
        action: match form.get("decision") {
            Some("proof_file") => BulkAction::ByFile(Box::new(proof_file(form)?)),
            Some("proof_listing") => BulkAction::ByFile(Box::new(ProofRequest::listing(
                console.logs.clone(),
                form.get("proof_complete") == Some("yes"),
                optional(form, "rest", RestAction::parse)?.unwrap_or_default(),
            ))),
            Some("gap") => Box::pin(after_gap(console, form)).await?,
            _ => BulkAction::All(decision(form, None)?),
        },
        again: form.get("again").is_some(),
        other_providers: form.get("other_providers").is_some(),
        suppressed_by: optional(form, "suppressed_by", resend::parse_cause)?,
        in_broker: scope.as_ref().map_or(0, CancelScope::readable),
        by: form.user.name.clone(),
        reason: text(form, "reason", "The reason")?,
    };
    let mut plan = bulk::plan(&console.ledger, &console.names, &request).await?;
    let mut unsearched = RichText::default();
    if let Some(mut scope) = scope {
        let (filter, channels) = (&request.filter, &console.sources.channels);
        plan.quarantined = QuarantinedMatches::find(ledger, names, channels, filter).await?;
        plan.cancel_filter = scope.stored_filter();
        scope.assume_read();
        let selection = CancelSelection {
            about: &plan.about,
            has_matches: true,
            channels: plan.items().map(|change| &*change.row.channel).collect(),
            planned: plan.changes.iter().map(|change| change.row.id).collect(),
        };
        let remaining = Box::pin(scope.finish(None, &selection)).await?;
        if !remaining.is_empty() {
            unsearched = remaining.render();
        }
    }
    plan.require_complete_file()?;
    let count = plan.items().count();
    let is_unproven = plan.file.as_ref().is_some_and(ProofReport::is_unproven);
    let (id, now, title) = match !plan.has_effect() {
        true => (
            None,
            console.ledger.now().await?,
            if is_unproven {
                "The log cannot be proved current"
            } else {
                "Nothing to decide"
            }
            .to_owned(),
        ),
        false => (
            Some(bulk::store(&console.ledger, &plan).await?),
            console.ledger.now().await?,
            plan.question(),
        ),
    };
    let (samples, groups) = (plan.items().take(SAMPLES), plan.groups(describe_doubt));
    let page = PlanPage {
        id,
        now,
        cancels,
        skips_ended: (!bulk::covers_ended(&request.filter)).then_some(SKIPS_ENDED),
        in_broker: plan.in_broker,
        quarantined: &plan.quarantined.ids,
        unsearched: Vec::from_iter(unsearched.to_string().lines().map(str::to_owned)),
        outboxes: &console.names.outboxes,
        file: plan.file.as_ref().map(|report| FileSection {
            report,
            summary: plan.summary(report),
            told: report.render(now),
        }),
        gap: plan.gap.as_ref(),
        list: query.href(),
        about: &plan.about,
        reason: &plan.reason,
        count,
        stopped_resends: plan.future_resends.len(),
        question: plan.question(),
        action_label: plan.action_label(),
        consequence: plan.consequence(),
        risky: plan.count(Action::Sent) < plan.changes.len() + plan.quarantined.ids.len()
            || plan.in_broker > 0,
        refused: plan.refusals(label),
        evidence: &plan.evidence,
        groups: &groups[..groups.len().min(MAX_GROUPS)],
        more_groups: groups.len().saturating_sub(MAX_GROUPS),
        samples: samples.map(|change| list::row(&change.row)).collect(),
    };
    let remaining = unsearched.for_console();
    let remaining = Serde(Vec::from_iter(remaining.lines()));
    Ok(ConsolePage::new("plan", title, page).with_context(context! { is_unproven, remaining }))
}

/// Reads the logs for everything that a gap holds. A page cannot wait for them to settle, so the plan says when they will.
async fn after_gap(console: &Console, form: &SubmittedForm) -> Result<BulkAction, ConsoleError> {
    let named = form
        .get("without_log")
        .unwrap_or_default()
        .split([',', ' ']);
    let waivers = GapWaivers {
        is_complete: form.get("proof_complete") == Some("yes"),
        without_logs: named
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect(),
    };
    let (ledger, names) = (&console.ledger, &console.names);
    let held = HeldRows::read(ledger).await?;
    let comparison = held.compare(ledger, names, &console.logs).await?;
    Ok(BulkAction::after_gap(comparison, waivers))
}

/// The uploaded export and its options. The fields are named after the flags of `nuncio resolve`.
fn proof_file(form: &mut SubmittedForm) -> Result<ProofRequest, ConsoleError> {
    let file = form.file.take();
    let file = file.ok_or_else(|| ConsoleError::bad_request("Choose the provider's file."))?;
    let order = |text: &str| match text {
        "day-first" => Ok(DateOrder::DayFirst),
        "month-first" => Ok(DateOrder::MonthFirst),
        _ => Err("expected day-first or month-first"),
    };
    Ok(ProofRequest {
        name: format::name(&file.name),
        source: ProofSource::Files(Mutex::new(vec![Box::new(Cursor::new(file.content))])),
        hints: ProofOptions {
            columns: lines(form, "proof_column", role)?,
            statuses: lines(form, "proof_status", parse_status_definition)?
                .into_iter()
                .collect(),
            zone: optional(form, "proof_zone", zone)?,
            order: optional(form, "proof_dates", order)?,
            region: optional(form, "region", region)?,
            encoding: optional(form, "encoding", encoding)?,
            made_at: None,
            vendor: None,
            max_memory: Some(MAX_PROOF_MEMORY),
            lines: optional(form, "proof_lines", str::parse)?,
            tolerance: optional(form, "proof_tolerance", bulk::tolerance)?,
            is_complete: form.get("proof_complete") == Some("yes"),
        },
        made: optional(form, "proof_made", time::parse_past)?,
        rest: optional(form, "rest", RestAction::parse)?.unwrap_or_default(),
    })
}

/// Applies a stored decision if the form confirms its size. It continues when the connection closes.
pub(super) async fn confirm(
    State(console): State<Arc<Console>>,
    Path(id): Path<i64>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let decision = console.decision(id).await?;
    let expected: Option<u32> = form.get("expect").and_then(|count| count.parse().ok());
    // A confirmed cancel grows by the resends that it finds.
    let is_repeat =
        decision.confirmed_at.is_some() && expected.is_some_and(|it| it < decision.total);
    if expected != Some(decision.total) && !is_repeat {
        let total = decision.total;
        return Err(ConsoleError::bad_request(format!(
            "This decision applies to {total} notifications: confirm that number with expect. Nothing was changed."
        )));
    }
    if decision.by != form.user.name && decision.confirmed_at.is_none() {
        return Err(ConsoleError::new(
            StatusCode::FORBIDDEN,
            "Another operator prepared this decision. Prepare your own, so that it is recorded under your name.",
        ));
    }
    let task = tokio::spawn(console.clone().apply_decision(id));
    // A repeated request only shows the progress.
    let _ = tokio::time::timeout(CONFIRM_WAIT, task).await;
    if wants_json(&headers) {
        return Ok(console.progress(id, None).await?.into_response());
    }
    Ok(redirect(&format!("/decisions/{id}")))
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(id): Path<i64>,
    Query(page): Query<PageQuery>,
) -> Result<ConsolePage, ConsoleError> {
    console.progress(id, page.after.as_deref()).await
}

impl Console {
    /// Does nothing if this process is already applying the decision.
    async fn apply_decision(self: Arc<Self>, id: i64) {
        let under_way = || self.under_way.lock();
        if !under_way().insert(id) {
            return;
        }
        let done = Box::pin(self.apply_stored(id)).await;
        under_way().remove(&id);
        self.health.invalidate();
        if let Err(error) = done {
            tracing::warn!(%error, decision = id, "a bulk decision was interrupted and can be resumed");
        }
    }

    async fn apply_stored(&self, id: i64) -> Result<(), OpsError> {
        let (ledger, names) = (&self.ledger, &self.names);
        let Some(decision) = ledger.decisions(Some(id), 1).await?.pop() else {
            return Ok(());
        };
        match CancelScope::confirm_stored(ledger, names, &self.sources, &decision).await? {
            Some(mut scope) => {
                scope.apply(id, &mut |_, _, _| {}).await?;
                let selection = CancelSelection {
                    about: &decision.about,
                    ..CancelSelection::default()
                };
                scope.finish(Some(id), &selection).await?;
            }
            None => {
                bulk::apply(ledger, names, id, &mut |_, _| {}).await?;
                if decision.cancel_filter.is_some() {
                    // It still says that the cancel must be repeated.
                    ledger
                        .finish_cancel(id, decision.not_stopped.as_deref().unwrap_or_default())
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn decision(&self, id: i64) -> Result<BulkDecision, ConsoleError> {
        let decision = self.ledger.decisions(Some(id), 1).await?.pop();
        decision.ok_or_else(|| {
            ConsoleError::not_found(
                "There is no such decision, or it was not confirmed within a day.",
            )
        })
    }

    async fn progress(&self, id: i64, after: Option<&str>) -> Result<ConsolePage, ConsoleError> {
        let decision = self.decision(id).await?;
        let path = format!("/decisions/{id}");
        let paging = Paging::new(&path, [], after);
        let mut untouched = Vec::new();
        for result in [ItemResult::Moved, ItemResult::Refused] {
            let items = self.ledger.skipped_items(id, result, paging.limit()?);
            untouched.extend(items.await?.into_iter().map(|item| SkippedRow {
                id: item.id,
                key: item.key,
                fate: result.as_str(),
                why: item.why,
            }));
        }
        let page = ProgressPage {
            decision: &decision,
            left: decision.left(),
            now: decision.now,
            paging: paging.slice(&mut untouched)?,
            untouched,
            under_way: self.under_way.lock().contains(&id),
        };
        let is_stopped = decision.not_stopped.as_deref() == Some("");
        let not_stopped_lines = Serde(Vec::from_iter(
            decision.not_stopped.iter().flat_map(|it| it.lines()),
        ));
        let page = ConsolePage::new("decision", format!("Decision {id}"), page)
            .with_context(context! { not_stopped_lines, is_stopped });
        let is_recent = |at| decision.now - at < MAX_REFRESH_AGE;
        let is_running =
            decision.ended_at.is_none() && decision.confirmed_at.is_some_and(is_recent);
        Ok(if is_running { page.in_progress() } else { page })
    }
}
