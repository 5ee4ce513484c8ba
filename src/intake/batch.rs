//! Decodes and claims a batch of messages, and dispatches the claims to the send tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::decode::Rejection;
use super::log_throttle::LogThrottle;
use super::prepare::{PreparedMessage, quarantined, read};
use super::raw::RawMessage;
use crate::domain::gate::Path;
use crate::domain::notification::Notification;
use crate::ledger::Ledger;
use crate::ledger::claim::batch::OwnClaim;
use crate::ledger::claim::{Claim, ClaimTerms, NewClaim};
use crate::provider::Request;
use crate::section::values::format_duration;
use crate::telemetry::metrics::{self, result};
use crate::worker::attachments::run_blocking;
use crate::worker::lane::{Job, Lane, Route};
use crate::worker::slots::Slots;

/// The quarantine reason for a message older than the key retention.
pub const TOO_OLD_TO_KNOW: &str = "too_old_to_know";

/// The maximum size of a batch's bodies. Each is in memory several times while it is claimed.
pub(crate) const MAX_BATCH_BYTES: usize = 4 << 20;

/// Writes messages to the ledger.
pub struct Ingester {
    pub ledger: Ledger,
    /// Throttles the log of quarantined messages.
    pub log_throttle: LogThrottle,
    /// Fail fast while the database is unreachable, because the caller is waiting and can retry. Queue deliveries
    /// wait instead. A claim that has begun is always retried, because it may have been committed.
    pub fails_fast: bool,
}

/// A decoded message and the result of its claim.
#[derive(Clone, Debug)]
pub struct Ingested {
    pub notification: Arc<Notification>,
    /// The result of its claim.
    pub claim: Claim,
}

impl Ingested {
    /// The rejection, if the message is neither a new row nor a duplicate. `kept` is the retention.
    #[must_use]
    pub fn rejection(&self, kept: Duration) -> Option<Rejection> {
        match &self.claim {
            Claim::TooOldToKnow => Some(Rejection::new(
                TOO_OLD_TO_KNOW,
                format!(
                    "older than the {} for which keys are retained: it may have been sent before",
                    format_duration(kept)
                ),
            )),
            Claim::Conflict { standing, arrived } => Some(Rejection::new(
                "key_conflict",
                format!(
                    "the key was already used with different content: id {}, stored hash {standing}, received hash {arrived}",
                    self.notification.id
                ),
            )),
            Claim::Claimed { .. }
            | Claim::InDoubt
            | Claim::Queued
            | Claim::Expired
            | Claim::Superseded
            | Claim::Suppressed
            | Claim::Duplicate(_) => None,
        }
    }
}

/// The result for one message.
pub type IngestResult = Result<Ingested, Rejection>;

impl Ingester {
    /// Writes queue deliveries to the ledger. On `true`, each is committed as a row, a duplicate or a quarantine
    /// record, and may be acked. `false`: stopped before the database responded.
    pub async fn ingest_deliveries(
        &self,
        lane: &Lane,
        batch: &[RawMessage],
        slots: Option<Slots>,
        stop: &CancellationToken,
    ) -> bool {
        let Some(results) = self.ingest(lane, batch, slots, stop).await else {
            return false;
        };
        let rejected = batch.iter().zip(results).filter_map(|(message, outcome)| {
            let rejection = match outcome {
                Ok(taken) => taken.rejection(lane.terms.retention)?,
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
    pub async fn ingest(
        &self,
        lane: &Lane,
        batch: &[RawMessage],
        mut slots: Option<Slots>,
        stop: &CancellationToken,
    ) -> Option<Vec<IngestResult>> {
        let label = metrics::channel(&lane.channel.name);
        lane.metrics
            .received
            .get_or_create(&label)
            .inc_by(batch.len() as u64);
        let provider = match lane.route() {
            Route::Available(provider) | Route::Probe(provider) => provider,
            Route::Unavailable(_) => 0,
        };
        // The expiry is part of the request, which is rendered before the claim.
        let now = match lane.channel.expires_after {
            _ if self.fails_fast => Some(self.ledger.now().await.ok()?),
            Some(_) => Some(self.now(lane, batch.len(), stop).await?),
            None => None,
        };
        let key = match lane.channel.consent.unsubscribe_url {
            Some(_) if self.fails_fast => Some(self.ledger.list_key().await.ok()?),
            Some(_) => Some(self.list_key(lane, batch.len(), stop).await?),
            None => None,
        };
        let mut results = Vec::with_capacity(batch.len());
        // By whether they are only queued for the due-row poller, and by provider.
        let mut groups: BTreeMap<(bool, usize), Vec<(usize, PreparedMessage)>> = BTreeMap::new();
        // A `reschedule` for it may be further back in the queue.
        let is_catching_up = lane.watermark.is_catching_up();
        let may_move = |readable: &PreparedMessage| {
            let times = readable.times.as_ref();
            is_catching_up && times.is_some_and(|times| times.send_at.is_some() || times.reschedule)
        };
        for (index, message) in batch.iter().enumerate() {
            match run_blocking(message.body.len(), || {
                read(lane, provider, message, now, key.as_deref())
            }) {
                Ok(readable) => {
                    // Slots may hold reservations at the limiter of `provider`.
                    let has_slot = readable.provider == provider || lane.channel.routes_by_region();
                    // The due-row poller sends these within its memory budget.
                    let has_files = !readable.claim.notification.content.attachments.is_empty();
                    let is_queued = !has_slot || has_files || may_move(&readable);
                    let group = groups.entry((is_queued, readable.provider)).or_default();
                    group.push((index, readable));
                }
                Err(rejection) => results.push((index, Err(rejection))),
            }
        }
        let mut claimed = Vec::new();
        for ((is_queued, provider), mut readable) in groups {
            let mut slots = slots.as_mut().filter(|_| !is_queued);
            let mut surplus = Vec::new();
            if let Some(slots) = &mut slots {
                slots.unreserved = lane.unreserved.for_new(provider, readable.len());
                if let Some(permits) = &slots.unreserved {
                    surplus = readable.split_off(permits.num_permits());
                }
            }
            if !readable.is_empty() {
                claimed.push(self.claim_for(lane, provider, readable, slots, stop).await);
            }
            if !surplus.is_empty() {
                claimed.push(self.claim_for(lane, provider, surplus, None, stop).await);
                lane.due.notify_one();
            }
        }
        for claimed in claimed {
            results.extend(claimed?);
        }
        if lane.channel.max_attachments.is_some() {
            lane.due.notify_one();
        }
        results.sort_by_key(|(index, _)| *index);
        Some(results.into_iter().map(|(_, outcome)| outcome).collect())
    }

    /// Claims and dispatches the messages rendered for one provider, each with its index in the batch.
    async fn claim_for(
        &self,
        lane: &Lane,
        provider: usize,
        readable: Vec<(usize, PreparedMessage)>,
        slots: Option<&mut Slots>,
        stop: &CancellationToken,
    ) -> Option<Vec<(usize, IngestResult)>> {
        let label = metrics::channel(&lane.channel.name);
        let began = Instant::now();
        let terms = ClaimTerms {
            provider: lane.channel.providers[provider].name.clone(),
            queued: slots.is_none(),
            ..lane.terms.clone()
        };
        let token = self.ledger.token();
        let (claims, others): (Vec<NewClaim>, Vec<_>) = readable
            .into_iter()
            .map(|(index, of)| (of.claim, (index, of.request, of.times)))
            .unzip();
        let claimed = self.claim(lane, &terms, &claims, token, stop).await?;
        let mut results = Vec::with_capacity(claims.len());
        let mut jobs = Vec::with_capacity(claims.len());
        let mut new_times = Vec::new();
        let claims = claims.into_iter().map(|claim| claim.notification);
        for ((notification, other), claim) in claims.zip(others).zip(claimed) {
            let (index, request, times) = other;
            let name = &lane.channel.name;
            lane.metrics
                .claims
                .get_or_create(&result(name, result_label(&claim)))
                .inc();
            match &claim {
                Ok(Claim::Claimed { expires }) => {
                    jobs.push((notification.clone(), request, *expires));
                }
                // Record its times, so that an older message arriving later cannot reset them.
                Ok(Claim::Queued) => new_times.extend(times.filter(|t| t.reschedule)),
                Ok(Claim::Duplicate(_)) => {
                    lane.metrics.duplicates_dropped.get_or_create(&label).inc();
                    new_times.extend(times);
                }
                Ok(
                    Claim::InDoubt
                    | Claim::Expired
                    | Claim::Superseded
                    | Claim::Suppressed
                    | Claim::TooOldToKnow
                    | Claim::Conflict { .. },
                )
                | Err(_) => {}
            }
            let taken = claim.map(|claim| Ingested {
                notification,
                claim,
            });
            results.push((index, taken));
        }
        // Dispatch first: the leases are already running.
        if let Some(slots) = slots {
            dispatch(lane, provider, jobs, token, began, slots).await;
        }
        let rescheduled = self.reschedule(lane, new_times, stop).await;
        rescheduled.then_some(results)
    }
}

async fn dispatch(
    lane: &Lane,
    provider: usize,
    claimed: Vec<(Arc<Notification>, Request, Option<Instant>)>,
    token: Uuid,
    began: Instant,
    slots: &mut Slots,
) {
    let ids: Vec<Uuid> = claimed
        .iter()
        .map(|(notification, ..)| notification.id)
        .collect();
    let claims = OwnClaim::first_claims(token, ids.into_iter());
    for ((notification, request, expires), claim) in claimed.into_iter().zip(claims) {
        let Some(slot) = slots.take() else {
            return;
        };
        let job = Job {
            claim,
            provider,
            notification,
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

/// The label values of the claims metric: the results of a claim, and `due` for a row claimed from the queue.
pub const RESULTS: [&str; 11] = [
    "claimed",
    "in_doubt",
    "queued",
    "due",
    "expired",
    "superseded",
    "suppressed",
    "duplicate",
    TOO_OLD_TO_KNOW,
    "conflict",
    "unstorable",
];

fn result_label(outcome: &Result<Claim, Rejection>) -> &'static str {
    match outcome {
        Ok(Claim::Claimed { .. }) => "claimed",
        Ok(Claim::InDoubt) => "in_doubt",
        Ok(Claim::Queued) => "queued",
        Ok(Claim::Expired) => "expired",
        Ok(Claim::Superseded) => "superseded",
        Ok(Claim::Suppressed) => "suppressed",
        Ok(Claim::Duplicate(_)) => "duplicate",
        Ok(Claim::TooOldToKnow) => TOO_OLD_TO_KNOW,
        Ok(Claim::Conflict { .. }) => "conflict",
        Err(_) => "unstorable",
    }
}
