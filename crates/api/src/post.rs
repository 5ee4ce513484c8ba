//! `POST /v1/notifications`, `…/batch` and `…/event`. The response is sent after the ledger has committed the claim.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::header::LOCATION;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use chrono::{DateTime, Utc};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use super::callers::ApiCaller;
use super::in_flight::MAX_WAIT;
use super::problem::Problem;
use super::refusals::Problems;
use super::request_body::{self, ParsedBody, PostedMessage};
use super::{Api, BATCH, headers, wait};
use nuncio_domain::message::copies::{DroppedRecipient, rank};
use nuncio_engine::intake::batch::{IngestResult, Ingested};
use nuncio_engine::intake::progress::SliceProgress;
use nuncio_engine::intake::submit::SubmitError;
use nuncio_ledger::claim::Claim;
use nuncio_ledger::claim::submission::SubmissionStatus;

/// Applies to reading the body, and again to the ledger, where each committed slice restarts it. Slightly above the
/// statement timeout.
const TIMEOUT: Duration = Duration::from_secs(11);

#[derive(Deserialize)]
pub(super) struct PostQuery {
    /// The default for messages without a channel.
    channel: Option<String>,
}

#[derive(Serialize)]
struct AcceptedNotification {
    id: Uuid,
    key: String,
    channel: String,
    phase: Option<&'static str>,
    accepted_at: Option<DateTime<Utc>>,
    duplicate: bool,
    /// Only with `Prefer: wait`.
    #[serde(flatten)]
    failure: Option<FailureJson>,
    /// Those of its copies that could be read.
    #[serde(skip)]
    statuses: Vec<SubmissionStatus>,
    /// Only for a message with several recipients: every copy, including the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    copies: Vec<AcceptedCopy>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped_recipients: Vec<DroppedRecipient>,
    /// Only in the response to an array.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
}

#[derive(Serialize)]
struct FailureJson {
    reason: Option<String>,
    error_code: Option<String>,
    failure_cause: Option<&'static str>,
}

#[derive(Serialize)]
struct AcceptedCopy {
    id: Uuid,
    key: String,
    to: String,
    phase: Option<&'static str>,
}

#[derive(Serialize)]
struct ArrayResponse {
    results: Vec<MessageResult>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum MessageResult {
    Accepted(AcceptedNotification),
    /// A rule dropped the event, or cancelled a key for it.
    Handled(serde_json::Value),
    Rejected(Problem),
}

pub(super) async fn post(
    State(api): State<Arc<Api>>,
    Query(query): Query<PostQuery>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let channel = query.channel.as_deref();
    let caller = api.callers.authenticate(&headers).map_err(|problem| {
        // A stranger's body is not read, so only the query can name the channel.
        let named = channel.and_then(|name| api.channels.get(name));
        let named = named.filter(|_| problem.status == StatusCode::UNAUTHORIZED);
        problem.on_channel(named.map(|it| &it.channel))
    })?;
    let deadline = wait::preferred(&headers).map(|wait| Instant::now() + wait);
    let received = receive(
        api.clone(),
        &caller,
        channel,
        uri.path() == BATCH,
        &headers,
        body,
    )
    .await;
    let (mut results, is_array) = received.map_err(|mut problem| {
        problem.caller = Some(caller.name.clone());
        problem.on_channel(
            request_body::resolve_channel(&caller, channel)
                .ok()
                .as_ref(),
        )
    })?;
    let mut problems = Vec::new();
    for result in &mut results {
        match result {
            MessageResult::Accepted(accepted) => {
                if let Some(deadline) = deadline.filter(|_| !is_array) {
                    api.waiters.wait(&mut accepted.statuses, deadline).await;
                }
                accepted.apply_statuses(deadline.is_some());
                accepted.status = is_array.then_some(StatusCode::ACCEPTED.as_u16());
            }
            MessageResult::Handled(_) => {}
            MessageResult::Rejected(problem) => {
                problem.caller = Some(caller.name.clone());
                problems.push(problem.clone());
            }
        }
    }
    if is_array {
        let problems = Extension(Problems(problems));
        return Ok((problems, Json(ArrayResponse { results })).into_response());
    }
    match results.pop().ok_or_else(Problem::ledger_unavailable)? {
        MessageResult::Rejected(problem) => Err(problem),
        MessageResult::Handled(body) => Ok(Json(body).into_response()),
        MessageResult::Accepted(body) => {
            let location = [(LOCATION, format!("/v1/notifications/{}", body.id))];
            let replayed = body.duplicate.then_some([("idempotent-replayed", "true")]);
            Ok((StatusCode::ACCEPTED, location, replayed, Json(body)).into_response())
        }
    }
}

/// The result of each message, and whether the body is an array. An error applies to the whole request.
async fn receive(
    api: Arc<Api>,
    caller: &ApiCaller,
    channel: Option<&str>,
    needs_array: bool,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Vec<MessageResult>, bool), Problem> {
    let body = timeout(TIMEOUT, api.body_budget.read(body)).await;
    let (body, mut permit) = body.map_err(|_| {
        let detail = format!("the body did not arrive within {} s", TIMEOUT.as_secs());
        Problem::new(StatusCode::REQUEST_TIMEOUT, "too_slow", detail)
    })??;
    let envelope = headers::envelope(headers, api.decode_ce_headers)?;
    let encoding = headers::content_encoding(headers);
    let text = api.body_budget.unpack(&mut permit, body, encoding)?;
    let ParsedBody {
        items,
        fingerprints,
        is_array,
    } = request_body::parse(&api, caller, channel, &envelope, headers, &text)?;
    drop(text);
    if needs_array && !is_array {
        let detail = "a batch must be a JSON array: post one message to /v1/notifications";
        return Err(Problem::new(StatusCode::BAD_REQUEST, "wrong_shape", detail));
    }
    let counts = items
        .iter()
        .map(|item| item.as_ref().map_or(1, |item| item.notifications));
    let notifications: usize = counts.sum();
    caller.check_rate(items.len(), notifications)?;
    let channels = items
        .iter()
        .flatten()
        .filter_map(|item| api.channels.get(&item.channel));
    let progress: Vec<_> = channels.map(|it| it.progress.clone()).collect();
    let start = Instant::now();
    // A task survives a disconnect or timeout: whatever is claimed has to be sent.
    let task = tokio::spawn(async move {
        let results = submit(&api, items, start).await;
        drop(permit);
        results
    });
    let results = join_unless_stalled(task, &progress, start).await;
    let mut results = results.ok_or_else(Problem::ledger_unavailable)??;
    for (result, fingerprint) in results.iter_mut().zip(fingerprints) {
        if let MessageResult::Rejected(problem) = result {
            problem.fingerprint = Some(fingerprint);
        }
    }
    Ok((results, is_array))
}

/// Waits for the task, until none of its channels has made progress for [`TIMEOUT`].
async fn join_unless_stalled<T>(
    mut task: JoinHandle<T>,
    channels: &[Arc<SliceProgress>],
    start: Instant,
) -> Option<T> {
    let mut deadline = start + TIMEOUT;
    loop {
        if let Ok(joined) = timeout_at(deadline, &mut task).await {
            return joined.ok();
        }
        let extended = channels.iter().map(|it| it.deadline(start, TIMEOUT)).max();
        deadline = extended.filter(|extended| *extended > deadline)?;
    }
}

/// Claims the messages and returns their results in order. Fails as a whole if any result is unknown.
async fn submit(
    api: &Api,
    items: Vec<Result<PostedMessage, Problem>>,
    start: Instant,
) -> Result<Vec<MessageResult>, Problem> {
    let ids = items.iter().flatten().filter_map(|item| item.id).collect();
    let guard = api.in_flight.lock(ids, MAX_WAIT).await;
    let _guard = guard.ok_or_else(Problem::key_in_flight)?;
    let mut results = Vec::with_capacity(items.len());
    let mut by_channel: BTreeMap<Arc<str>, (Vec<usize>, Vec<_>)> = BTreeMap::new();
    for (index, item) in items.into_iter().enumerate() {
        results.push(match item {
            Ok(item) => {
                let (indexes, messages) = by_channel.entry(item.channel).or_default();
                indexes.push(index);
                messages.push(item.message);
                None
            }
            Err(problem) => Some(MessageResult::Rejected(problem)),
        });
    }
    let submitted = by_channel
        .into_iter()
        .map(async |(channel, (indexes, messages))| {
            let submissions = api
                .channels
                .get(&channel)
                .ok_or(SubmitError::LedgerUnavailable)?;
            let claims = submissions.submit_timed(messages, Some(start)).await?;
            Ok::<_, SubmitError>((submissions, indexes, claims))
        });
    // Each channel commits by itself. If one fails the client retries the whole request, which is idempotent.
    let submitted: Result<Vec<_>, SubmitError> = join_all(submitted).await.into_iter().collect();
    let submitted = submitted.map_err(Problem::unavailable)?;
    let statuses = statuses(api, submitted.iter().flat_map(|(.., claims)| claims)).await;
    for (submissions, indexes, claims) in submitted {
        let channel = Some(&submissions.channel);
        let problem = |rejection| Problem::from(rejection).on_channel(channel);
        for (index, claim) in indexes.into_iter().zip(claims) {
            results[index] = Some(match claim {
                Ok(taken) => match taken.rejection(submissions.retention) {
                    None => accepted(&taken, &statuses),
                    Some(rejection) => rejected(&taken, problem(rejection)),
                },
                Err(rejection) if rejection.is_skip() => MessageResult::Handled(
                    serde_json::json!({"status": 200, "channel": channel, "skipped": true}),
                ),
                Err(rejection) => match rejection.cancelled_key() {
                    Some(key) => MessageResult::Handled(
                        serde_json::json!({"status": 200, "channel": channel, "key": key, "cancel": true}),
                    ),
                    None => MessageResult::Rejected(problem(rejection)),
                },
            });
        }
    }
    Ok(results.into_iter().flatten().collect())
}

/// Best effort: on a database error the response has nulls instead.
async fn statuses<'a>(
    api: &Api,
    claims: impl Iterator<Item = &'a IngestResult>,
) -> HashMap<Uuid, SubmissionStatus> {
    let (mut statuses, mut unknown) = (Vec::new(), Vec::new());
    for copy in claims.flatten().flat_map(Ingested::copies) {
        let id = copy.notification.id;
        if let Claim::Claimed { at: Some(at), .. } = copy.claim {
            statuses.push(SubmissionStatus::claimed(id, at));
        } else {
            unknown.push(id);
        }
    }
    if !unknown.is_empty() {
        let read = api.ledger.submission_statuses(&unknown).await;
        statuses.extend(read.unwrap_or_default());
    }
    statuses.into_iter().map(|row| (row.id, row)).collect()
}

fn accepted(taken: &Ingested, statuses: &HashMap<Uuid, SubmissionStatus>) -> MessageResult {
    let notification = &taken.notification;
    let copies = taken.copies().filter(|_| !taken.other_copies.is_empty());
    let copies = copies.map(|Ingested { notification, .. }| AcceptedCopy {
        id: notification.id,
        key: notification.key.clone(),
        to: notification.to.clone(),
        phase: None,
    });
    let statuses = taken
        .copies()
        .filter_map(|copy| statuses.get(&copy.notification.id).cloned());
    MessageResult::Accepted(AcceptedNotification {
        id: notification.id,
        key: notification.key.to_string(),
        channel: notification.channel.to_string(),
        phase: None,
        accepted_at: None,
        duplicate: taken.is_duplicate(),
        failure: None,
        statuses: statuses.collect(),
        copies: copies.collect(),
        dropped_recipients: taken.dropped.clone(),
        status: None,
    })
}

impl AcceptedNotification {
    /// Sets the fields that `statuses` determine.
    fn apply_statuses(&mut self, with_failure: bool) {
        let find = |id: Uuid| self.statuses.iter().find(|status| status.id == id);
        for copy in &mut self.copies {
            copy.phase = find(copy.id).map(|it| it.phase.as_str());
        }
        self.accepted_at = find(self.id).map(|it| it.accepted_at);
        // A copy whose phase is unknown makes the message's unknown.
        let is_complete = self.copies.iter().all(|copy| copy.phase.is_some());
        let lowest = self
            .statuses
            .iter()
            .min_by_key(|it| rank(it.phase))
            .filter(|_| is_complete);
        self.phase = lowest.map(|it| it.phase.as_str());
        self.failure = with_failure.then(|| FailureJson {
            reason: lowest.and_then(|it| it.reason.clone()),
            error_code: lowest.and_then(|it| it.error_code.clone()),
            failure_cause: lowest.and_then(|it| Some(it.cause?.as_str())),
        });
    }
}

fn rejected(taken: &Ingested, problem: Problem) -> MessageResult {
    let mut problem = problem.with("id", taken.notification.id.to_string());
    if let Claim::Conflict {
        existing, received, ..
    } = &taken.claim
    {
        problem = problem
            .with("standing_hash", existing.as_str())
            .with("arrived_hash", received.as_str());
    }
    MessageResult::Rejected(problem)
}
