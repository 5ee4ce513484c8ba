//! Decodes and claims a batch of messages, and dispatches the claims to the send tasks.
//!
//! A batch is acknowledged once all its slices are stored. If it is interrupted before that, the whole batch arrives
//! again, and the events of the stored slices are dropped as duplicates. On a channel with `latest_only` or `ordering =
//! "latest"`, a later slice may hold a newer message, so a batch of several slices is only queued.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::decode::Rejection;
use super::persist::Writer;
use super::place::{ChannelState, Placement, PlacementFacts, place};
use super::prepare::{Prepared, PreparedMessage, prepare, quarantined};
use super::progress::WaitingCaller;
use super::raw::RawMessage;
use super::refusals::AffectedPerson;
use super::spans::IntakeSpans;
use super::summary::affected_person;
use super::{cancel, conflict, copies, dropped};
use crate::worker::attachments::run_blocking;
use crate::worker::lane::{Job, Lane, Route};
use crate::worker::slots::Slots;
use nuncio_domain::duration::format_duration;
use nuncio_domain::gate::Path;
use nuncio_domain::message::copies::DroppedRecipient;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_ledger::claim::batch::OwnClaim;
use nuncio_ledger::claim::{Claim, ClaimTerms, NewClaim};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Request;
use nuncio_telemetry::log_throttle::LogThrottle;
use nuncio_telemetry::metrics::{self, result};

/// The quarantine reason for a message older than the key retention.
pub const TOO_OLD_TO_KNOW: &str = "too_old_to_know";

/// The reason for a valid message that is not stored, and never will be. Its caller may submit it again.
pub(super) const WITHDRAWN: &str = "withdrawn";

/// The maximum size of a batch's bodies. Each is in memory several times while it is claimed.
pub(crate) const MAX_BATCH_BYTES: usize = 4 << 20;

/// Roughly the maximum content that rules render for one slice. A channel claims up to four slices at once, and each
/// pooled connection keeps a buffer for the largest that it has written.
const MAX_RENDERED_BYTES: usize = 2 << 20;

/// Writes messages to the ledger.
pub struct Ingester {
    pub ledger: Ledger,
    /// Throttles the log of quarantined messages.
    pub log_throttle: LogThrottle<10, &'static str>,
    /// Fail fast while the database is unreachable, because the caller is waiting and can retry. Queue deliveries
    /// wait instead. A claim that may have been committed is always retried.
    pub fails_fast: bool,
}

/// A decoded message and the result of its claim.
#[derive(Clone, Debug)]
pub struct Ingested {
    /// Without its content: the results of a batch outlive its slices.
    pub notification: Arc<Notification>,
    /// The result of its claim.
    pub claim: Claim,
    /// The id of its message, which may differ from that of a copy.
    pub message_id: Uuid,
    /// The copies for the message's other recipients.
    pub other_copies: Vec<Ingested>,
    /// The entries of the event's lists that got no copy.
    pub dropped: Vec<DroppedRecipient>,
}

impl Ingested {
    /// This copy and the others.
    pub fn copies(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.other_copies)
    }

    /// Whether the ledger already had every copy.
    #[must_use]
    pub fn is_duplicate(&self) -> bool {
        (self.copies()).all(|copy| matches!(copy.claim, Claim::Duplicate(_)))
    }

    /// The rejection, if the message is neither a new row nor a duplicate. `kept` is the retention.
    #[must_use]
    pub fn rejection(&self, kept: Duration) -> Option<Rejection> {
        let rejection = self.explain_claim(kept)?;
        let person = if matches!(
            self.claim,
            Claim::Conflict {
                has_other_recipients: false,
                ..
            }
        ) {
            AffectedPerson::Nobody
        } else {
            AffectedPerson::of(&self.notification.to)
        };
        Some(Rejection {
            person,
            ..rejection
        })
    }

    fn explain_claim(&self, kept: Duration) -> Option<Rejection> {
        match &self.claim {
            Claim::TooOldToKnow => Some(Rejection::new(
                TOO_OLD_TO_KNOW,
                format!(
                    "older than the {} for which keys are retained: it may have been sent before",
                    format_duration(kept)
                ),
            )),
            Claim::Conflict {
                existing,
                received,
                has_other_recipients,
                phase,
            } => {
                let cause = conflict::describe(*has_other_recipients, *phase);
                let id = self.notification.id;
                let detail =
                    format!("{cause}. Id {id}, stored hash {existing}, received hash {received}");
                Some(Rejection {
                    detail_without_hashes: Some(cause.into()),
                    ..Rejection::new("key_conflict", detail)
                })
            }
            Claim::TooLate => Some(withdrawn()),
            Claim::Claimed { .. }
            | Claim::InDoubt
            | Claim::Queued
            | Claim::Expired
            | Claim::Superseded
            | Claim::Suppressed
            | Claim::Cancelled
            | Claim::Duplicate(_) => None,
        }
    }
}

/// The result for one message.
pub type IngestResult = Result<Ingested, Rejection>;

impl Ingester {
    /// Writes queue deliveries to the ledger. On `true`, each is skipped, or committed as a row, a duplicate, a
    /// cancellation or a quarantine record, and may be acked. `false`: stopped before the database responded.
    pub async fn ingest_deliveries(
        &self,
        lane: &Lane,
        batch: &mut [RawMessage],
        slots: Option<Slots>,
        stop: &CancellationToken,
    ) -> bool {
        let Some(results) = self.ingest(lane, batch, slots, None, stop).await else {
            return false;
        };
        let rejected = batch.iter().zip(results).filter_map(|(message, outcome)| {
            let rejection = match outcome {
                Ok(ingested) => ingested.rejection(lane.terms.retention)?,
                Err(rejection) if rejection.is_handled() => return None,
                Err(rejection) => rejection,
            };
            Some(quarantined(&lane.channel, message, rejection))
        });
        let rejected: Vec<_> = rejected.collect();
        self.quarantine(lane, &rejected, stop).await
    }

    /// Claims messages and dispatches the claims to the send tasks, one slot each. Without slots, rows are only
    /// queued. The results are in the batch's order. `None`: some messages may not be stored, and the batch can be
    /// retried.
    ///
    /// A small event may render a large message, so the batch is rendered and committed one slice at a time. If there
    /// are several, each restarts the `caller`'s timeout.
    pub async fn ingest(
        &self,
        lane: &Lane,
        batch: &mut [RawMessage],
        mut slots: Option<Slots>,
        caller: Option<WaitingCaller<'_>>,
        stop: &CancellationToken,
    ) -> Option<Vec<IngestResult>> {
        let mut spans = IntakeSpans::begin(&lane.channel);
        let label = metrics::channel(&lane.channel.name);
        let rows = batch.len() as u64;
        lane.metrics.received.get_or_create(&label).inc_by(rows);
        let mut writer = Writer {
            caller,
            ..Writer::new(self, lane, stop)
        };
        let provider = match lane.route() {
            Route::Available(provider) | Route::Probe(provider) => provider,
            Route::Unavailable(_) => 0,
        };

        // The due-row poller chooses the message that tries an avoided provider.
        let mut wakes_poller = slots
            .take_if(|_| lane.due_trials(provider).next().is_some())
            .is_some();

        let (now, key) = writer.render_inputs(batch.len()).await?;
        writer.restore_former_keys(batch).await?;
        let channel = ChannelState {
            slots_provider: (!lane.channel.routes_by_region()).then_some(provider),
            is_catching_up: lane.watermark.is_catching_up(),
            latest_only_at: now.filter(|_| lane.channel.latest_only),
        };
        let prefers_newest =
            lane.channel.latest_only || lane.channel.ordering == Some(Ordering::Latest);
        let mut results = Vec::with_capacity(batch.len());
        let mut unread = VecDeque::from_iter(0..batch.len());
        unread
            .make_contiguous()
            .sort_by_cached_key(|index| !cancel::is_cancellation(&lane.channel, &batch[*index]));
        while !unread.is_empty() {
            let is_first = unread.len() == batch.len();
            let mut slice = Slice::render(lane, &mut unread, |index| {
                let prepare = || prepare(lane, provider, &batch[index], now, key.as_deref());
                let prepared = run_blocking(batch[index].body.len(), prepare);
                if let Some(spans) = &mut spans {
                    spans.start(index, &batch[index], &prepared);
                }
                prepared
            });
            let is_last = unread.is_empty();
            // No message may be sent before the newer ones of the next slice are stored.
            wakes_poller |= slots.take_if(|_| prefers_newest && !is_last).is_some();
            cancel::store(&writer, &mut slice.rejected).await?;
            results.append(&mut slice.rejected);
            results.extend(claim_singles(&writer, channel, slice.singles, slots.as_mut()).await?);
            if !slice.with_copies.is_empty() {
                // Copies are only queued, so the poller may have the slots.
                slots.take_if(|_| is_last);
                results.extend(store_copies(&writer, batch, slice.with_copies).await?);
            }
            dropped::record(&writer, slice.dropped, &mut results).await?;
            if let Some(caller) = caller.filter(|_| !(is_first && is_last)) {
                caller.progress.record_commit(Instant::now().into());
            }
        }
        let is_queued =
            |result: &IngestResult| result.as_ref().is_ok_and(|it| it.claim == Claim::Queued);
        let has_due_rows = (lane.channel.latest_only || lane.has_own_rate())
            && results.iter().any(|(_, it)| is_queued(it));
        if wakes_poller || has_due_rows || lane.channel.max_attachments.is_some() {
            lane.due.notify_one();
        }
        for (index, result) in &mut results {
            if let Err(rejection) = result
                && !rejection.is_handled()
            {
                let message = &batch[*index];
                rejection.person = run_blocking(message.body.len(), || {
                    affected_person(&lane.channel, message)
                });
            }
        }
        results.sort_by_key(|(index, _)| *index);
        let results: Vec<_> = results.into_iter().map(|(_, result)| result).collect();
        if let Some(spans) = spans {
            spans.end(&results);
        }
        Some(results)
    }
}

/// The messages of a batch that are in memory together, each with its index in the batch.
#[derive(Default)]
struct Slice {
    singles: Vec<(PlacementFacts, (usize, PreparedMessage))>,
    with_copies: Vec<(usize, copies::PreparedCopies)>,
    rejected: Vec<(usize, IngestResult)>,
    dropped: HashMap<usize, Vec<DroppedRecipient>>,
}

impl Slice {
    /// Takes messages from `unread` until their content exceeds the limit.
    fn render(
        lane: &Lane,
        unread: &mut VecDeque<usize>,
        mut prepare: impl FnMut(usize) -> Result<Prepared, Rejection>,
    ) -> Self {
        let (mut slice, mut bytes) = (Self::default(), 0);
        let limit = if lane.channel.rules.is_some() {
            MAX_RENDERED_BYTES
        } else {
            MAX_BATCH_BYTES
        };
        while bytes <= limit
            && let Some(index) = unread.pop_front()
        {
            let prepared = prepare(index);
            bytes += prepared.as_ref().map_or(0, Prepared::content_size);
            if let Ok(dropped @ [_, ..]) = prepared.as_ref().map(Prepared::dropped) {
                slice.dropped.insert(index, dropped.to_vec());
            }
            match prepared {
                Ok(Prepared::One(message)) => slice
                    .singles
                    .push((PlacementFacts::of(&message), (index, message))),
                Ok(Prepared::Copies(message)) => slice.with_copies.push((index, *message)),
                Err(rejection) => {
                    if rejection.is_skip() {
                        let label = metrics::channel(&lane.channel.name);
                        lane.metrics.skipped.get_or_create(&label).inc();
                    }
                    slice.rejected.push((index, Err(rejection)));
                }
            }
        }
        slice
    }
}

/// Claims the messages that have one recipient, and queues those that cannot be sent at once.
async fn claim_singles(
    writer: &Writer<'_>,
    channel: ChannelState,
    messages: Vec<(PlacementFacts, (usize, PreparedMessage))>,
    mut slots: Option<&mut Slots>,
) -> Option<Vec<(usize, IngestResult)>> {
    let (lane, mut results) = (writer.lane, Vec::with_capacity(messages.len()));
    for (placement, mut group) in place(channel, messages) {
        let (provider, mut slots) = match placement {
            Placement::Send(provider) => (provider, slots.as_deref_mut()),
            Placement::Queue(provider) => (provider, None),
        };
        let surplus = match &mut slots {
            Some(slots) => take_surplus(lane, provider, &mut group, slots),
            None => Vec::new(),
        };
        results.extend(claim_and_dispatch(writer, provider, group, slots).await?);
        if !surplus.is_empty() {
            results.extend(claim_and_dispatch(writer, provider, surplus, None).await?);
            lane.due.notify_one();
        }
    }
    Some(results)
}

/// Reserves the provider's capacity for a group, and removes the messages that must be queued instead.
fn take_surplus(
    lane: &Lane,
    provider: usize,
    group: &mut Vec<(usize, PreparedMessage)>,
    slots: &mut Slots,
) -> Vec<(usize, PreparedMessage)> {
    slots.unreserved = lane.unreserved.for_new(provider, group.len());
    let mut surplus = match &slots.unreserved {
        Some(permits) => group.split_off(permits.num_permits()),
        None => Vec::new(),
    };
    // An upload that waited for the uplink after its claim would use up its lease.
    surplus.extend(group.extract_if(.., |(_, message)| {
        let bytes = message.request.body.len();
        match lane.limiters[provider].upload(bytes, lane.channel.priority, None) {
            Some(upload) if !upload.is_admitted() => return true,
            upload => slots.uploads.extend(upload),
        }
        false
    }));
    surplus
}

/// Queues the copies of each message, unless its caller has withdrawn it while earlier claims waited out an outage.
async fn store_copies(
    writer: &Writer<'_>,
    batch: &[RawMessage],
    mut messages: Vec<(usize, copies::PreparedCopies)>,
) -> Option<Vec<(usize, IngestResult)>> {
    let key = writer.list_key(batch.len()).await?;
    let is_withdrawn = |index: usize| batch[index].ticket.as_ref().is_some_and(|it| !it.take());
    let mut results: Vec<_> = messages
        .extract_if(.., |(index, _)| is_withdrawn(*index))
        .map(|(index, _)| (index, Err(withdrawn())))
        .collect();
    results.extend(copies::store(writer, messages, &key).await?);
    Some(results)
}

/// Claims messages for one provider, each given with its index in the batch. With `slots`, dispatches the claims.
///
/// A group that the database rejects is bisected. Each part has its own token, because a row from the left half must
/// count as a duplicate in the right one.
async fn claim_and_dispatch(
    writer: &Writer<'_>,
    provider: usize,
    group: Vec<(usize, PreparedMessage)>,
    mut slots: Option<&mut Slots>,
) -> Option<Vec<(usize, IngestResult)>> {
    let lane = writer.lane;
    let terms = ClaimTerms {
        provider: lane.channel.providers[provider].name.clone(),
        queued: slots.is_none(),
        is_from_caller: writer.fails_fast,
        deadline: writer.deadline(),
        ..lane.terms.clone()
    };
    let (claims, details): (Vec<NewClaim>, Vec<_>) = group
        .into_iter()
        .map(|(index, it)| (it.claim, (index, it.request, it.times)))
        .unzip();
    // Parts end from left to right, so each takes the next of these.
    let mut details = details.into_iter();
    let mut pending = Vec::from_iter((!claims.is_empty()).then_some(&claims[..]));
    let (mut results, mut new_times) = (Vec::with_capacity(claims.len()), Vec::new());
    while let Some(part) = pending.pop() {
        let (token, began) = (writer.ledger.token(), Instant::now());
        let claimed = match writer.claim(&terms, part, token).await? {
            Ok(claimed) => claimed.into_iter().map(Ok).collect(),
            Err(error) if part.len() == 1 => vec![Err(unstorable(&error))],
            Err(_) => {
                let (left, right) = part.split_at(part.len() / 2);
                pending.extend([right, left]);
                continue;
            }
        };
        let mut jobs = Vec::with_capacity(part.len());
        for ((new, claim), (index, request, times)) in part.iter().zip(claimed).zip(&mut details) {
            if matches!(claim, Ok(Claim::TooLate)) {
                results.push((index, Err(withdrawn())));
                continue;
            }
            count_claim(lane, &claim);
            let notification = &new.notification;
            match &claim {
                Ok(Claim::Claimed { expires, .. }) => {
                    jobs.push((notification.clone(), request, *expires));
                }
                // Record its times, so that an older message arriving later cannot reset them.
                Ok(Claim::Queued | Claim::InDoubt) => {
                    new_times.extend(times.filter(|t| t.reschedule))
                }
                Ok(Claim::Duplicate(_)) => new_times.extend(times),
                Ok(_) | Err(_) => {}
            }
            let ingested = claim.map(|claim| Ingested {
                message_id: notification.id,
                notification: Arc::new(notification.without_content()),
                claim,
                other_copies: Vec::new(),
                dropped: Vec::new(),
            });
            results.push((index, ingested));
        }
        // Before any other statement: the leases are already running.
        if let Some(slots) = &mut slots {
            dispatch(lane, provider, jobs, token, began, slots).await;
        }
    }
    writer.reschedule(new_times).await?;
    Some(results)
}

async fn dispatch(
    lane: &Lane,
    provider: usize,
    claimed: Vec<(Arc<Notification>, Request, Option<Instant>)>,
    token: Uuid,
    began: Instant,
    slots: &mut Slots,
) {
    let ids: Vec<Uuid> = claimed.iter().map(|job| job.0.id).collect();
    let claims = OwnClaim::first_claims(token, ids.into_iter());
    for ((notification, request, expires), claim) in claimed.into_iter().zip(claims) {
        let Some(slot) = slots.take() else {
            return;
        };
        let job = Job {
            claim,
            provider,
            notification,
            upload: slots.take_upload(&request),
            request,
            path: Path::FirstClaim,
            claimed_at: began,
            expires,
            slot,
        };
        // The receiver lives as long as the lane.
        let _ = lane.work.send(job).await;
    }
}

pub(super) fn withdrawn() -> Rejection {
    Rejection::new(WITHDRAWN, "the database did not respond in time")
}

pub(super) fn unstorable(error: &LedgerError) -> Rejection {
    let code = error.sqlstate().unwrap_or_default();
    let detail = format!("the database rejected it (SQLSTATE {code})");
    Rejection::new("unstorable", detail)
}

pub(super) fn count_claim(lane: &Lane, claim: &Result<Claim, Rejection>) {
    let name = &lane.channel.name;
    let label = result(name, result_label(claim));
    lane.metrics.claims.get_or_create(&label).inc();
    if matches!(claim, Ok(Claim::Duplicate(_))) {
        let label = metrics::channel(name);
        lane.metrics.duplicates_dropped.get_or_create(&label).inc();
    }
}

/// The label values of the claims metric: the results of a claim, and `due` for a row claimed from the queue.
pub const RESULTS: [&str; 12] = [
    "claimed",
    "in_doubt",
    "queued",
    "due",
    "expired",
    "superseded",
    "suppressed",
    "cancelled",
    "duplicate",
    TOO_OLD_TO_KNOW,
    "conflict",
    "unstorable",
];

pub(super) fn result_label(outcome: &Result<Claim, Rejection>) -> &'static str {
    match outcome {
        Ok(Claim::Claimed { .. }) => "claimed",
        Ok(Claim::InDoubt) => "in_doubt",
        Ok(Claim::Queued) => "queued",
        Ok(Claim::Expired) => "expired",
        Ok(Claim::Superseded) => "superseded",
        Ok(Claim::Suppressed) => "suppressed",
        Ok(Claim::Cancelled) => "cancelled",
        Ok(Claim::Duplicate(_)) => "duplicate",
        Ok(Claim::TooOldToKnow) => TOO_OLD_TO_KNOW,
        Ok(Claim::Conflict { .. }) => "conflict",
        Ok(Claim::TooLate) | Err(_) => "unstorable",
    }
}
