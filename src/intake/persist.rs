//! Intake's ledger writes, retried until the database responds.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::batch::Ingester;
use super::decode::Rejection;
use crate::domain::stream::Ordering;
use crate::ledger::claim::reschedule::RequestedTimes;
use crate::ledger::claim::{Claim, ClaimTerms, NewClaim};
use crate::ledger::quarantine::Quarantined;
use crate::ledger::suppression::key::ListKey;
use crate::ledger::{Ledger, LedgerError};
use crate::reconnect::Reconnect;
use crate::telemetry::metrics::{self, ByReason};
use crate::worker::lane::Lane;

impl Ingester {
    /// Claims a batch. Retries use the same token, so an unconfirmed commit is recognized as ours. A batch that the
    /// database rejects is bisected, with a new token for each half: a row from the left half must count as a
    /// duplicate in the right one.
    pub(super) async fn claim(
        &self,
        lane: &Lane,
        terms: &ClaimTerms,
        claims: &[NewClaim],
        token: Uuid,
        stop: &CancellationToken,
    ) -> Option<Vec<Result<Claim, Rejection>>> {
        if claims.is_empty() {
            return Some(Vec::new());
        }
        let claimed = self.retry(
            lane,
            "claim failed, retrying",
            claims.len(),
            stop,
            || async move {
                match self.try_to_claim(lane, terms, claims, token).await {
                    Err(error) if error.is_data_error() => Ok(Err(error)),
                    claimed => claimed.map(Ok),
                }
            },
        );
        match claimed.await? {
            Ok(results) => {
                self.release_unused_files(claims, &results).await;
                Some(results.into_iter().map(Ok).collect())
            }
            Err(error) if claims.len() == 1 => Some(vec![Err(unstorable(&error))]),
            Err(_) => {
                let (left, right) = claims.split_at(claims.len() / 2);
                let half = async |claims| {
                    Box::pin(self.claim(lane, terms, claims, self.ledger.token(), stop)).await
                };
                let mut results = half(left).await?;
                results.extend(half(right).await?);
                Some(results)
            }
        }
    }

    /// Deletes files that were stored for a key whose row has other content, or was erased.
    async fn release_unused_files(&self, claims: &[NewClaim], results: &[Claim]) {
        let repeats = claims.iter().zip(results).filter(|(claim, result)| {
            !claim.notification.content.attachments.is_empty()
                && matches!(result, Claim::Duplicate(_) | Claim::Conflict { .. })
        });
        let ids: Vec<Uuid> = repeats.map(|(claim, _)| claim.notification.id).collect();
        if let Err(error) = self.ledger.release_attachments(&ids).await {
            tracing::warn!(%error, "cannot delete unused attachments; the next prune does");
        }
    }

    /// One try. Messages that may have been sent in a gap are inserted as in doubt.
    async fn try_to_claim(
        &self,
        lane: &Lane,
        terms: &ClaimTerms,
        claims: &[NewClaim],
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let ledger = self.ledger.pin().await?;
        ledger.store_attachments(claims).await?;
        // Rows with strict ordering go to the resolver when their turn comes.
        let has_a_line = matches!(lane.channel.ordering, Some(Ordering::Strict { .. }));
        let comes_into_doubt = |claim: &NewClaim| {
            ledger.may_have_lost(claim) && !(has_a_line && claim.notification.stream.is_some())
        };
        let (old, new): (Vec<usize>, Vec<usize>) =
            (0..claims.len()).partition(|&index| comes_into_doubt(&claims[index]));
        if old.is_empty() {
            return claim_new(&ledger, lane, terms, claims, token).await;
        }
        let these = |indexes: &[usize]| -> Vec<NewClaim> {
            indexes.iter().map(|&index| claims[index].clone()).collect()
        };
        let latest = lane.channel.ordering == Some(Ordering::Latest);
        let mut results = ledger
            .claim_in_doubt(terms, &these(&old), token, latest)
            .await?;
        if !new.is_empty() {
            results.extend(claim_new(&ledger, lane, terms, &these(&new), token).await?);
        }
        let mut in_order: Vec<_> = old.into_iter().chain(new).zip(results).collect();
        in_order.sort_by_key(|(index, _)| *index);
        Ok(in_order.into_iter().map(|(_, result)| result).collect())
    }
}

/// Uses the costlier ordered claims only for batches with streams on an ordered channel.
async fn claim_new(
    ledger: &Ledger,
    lane: &Lane,
    terms: &ClaimTerms,
    claims: &[NewClaim],
    token: Uuid,
) -> Result<Vec<Claim>, LedgerError> {
    let has_a_stream = |claim: &NewClaim| claim.notification.stream.is_some();
    match lane.channel.ordering {
        Some(Ordering::Latest) if claims.iter().any(has_a_stream) => {
            let claimed = ledger.claim_latest(terms, claims, token).await;
            let (results, gaps) = claimed?;
            lane.count_gaps(gaps);
            Ok(results)
        }
        Some(Ordering::Strict { .. }) if claims.iter().any(has_a_stream) => {
            let results = ledger.enqueue_strict(terms, claims, token).await?;
            let streams = claims
                .iter()
                .filter_map(|c| c.notification.stream.as_deref());
            streams.for_each(|stream| lane.streams.schedule_check(stream));
            lane.due.notify_one();
            Ok(results)
        }
        Some(_) | None => ledger.claim(terms, claims, token).await,
    }
}

impl Ingester {
    /// Reads the database's clock for a batch of `rows` deliveries.
    pub(super) async fn now(
        &self,
        lane: &Lane,
        rows: usize,
        stop: &CancellationToken,
    ) -> Option<DateTime<Utc>> {
        let now = || self.ledger.now();
        self.retry(
            lane,
            "could not read the database clock, retrying",
            rows,
            stop,
            now,
        )
        .await
    }

    /// The key that signs unsubscribe links. `None`: stopped before the database responded.
    pub(super) async fn list_key(
        &self,
        lane: &Lane,
        rows: usize,
        stop: &CancellationToken,
    ) -> Option<Arc<ListKey>> {
        let key = || self.ledger.list_key();
        self.retry(
            lane,
            "could not read the suppression key, retrying",
            rows,
            stop,
            key,
        )
        .await
    }

    /// Applies or records the times of repeated messages. `false`: stopped before the database responded.
    pub(super) async fn reschedule(
        &self,
        lane: &Lane,
        mut times: Vec<RequestedTimes>,
        stop: &CancellationToken,
    ) -> bool {
        while !times.is_empty() {
            // Repeats of one notification are applied in order of arrival.
            let mut seen = HashSet::new();
            let (firsts, others): (Vec<_>, _) =
                times.into_iter().partition(|times| seen.insert(times.id));
            times = others;
            let reschedule = || async {
                match self.ledger.reschedule(&firsts).await {
                    Err(error) if error.is_data_error() => {
                        tracing::error!(channel = %lane.channel.name, %error, "dropped duplicates whose times the database rejected");
                        Ok(Vec::new())
                    }
                    results => results,
                }
            };
            let results = self.retry(
                lane,
                "reschedule failed, retrying",
                firsts.len(),
                stop,
                reschedule,
            );
            let Some(results) = results.await else {
                return false;
            };
            for result in results {
                lane.metrics
                    .changed_times
                    .get_or_create(&metrics::result(&lane.channel.name, result))
                    .inc();
            }
        }
        true
    }

    /// Quarantines messages that cannot become rows. `false`: stopped before the database responded.
    pub async fn quarantine(
        &self,
        lane: &Lane,
        rejected: &[Quarantined],
        stop: &CancellationToken,
    ) -> bool {
        let keep = || async {
            self.ledger.quarantine(rejected).await?;
            super::quarantined_key::link(&self.ledger, &lane.channel.name, rejected).await
        };
        let kept = self.retry(
            lane,
            "quarantine write failed, retrying",
            rejected.len(),
            stop,
            keep,
        );
        if kept.await.is_none() {
            return false;
        }
        let mut kinds: BTreeMap<&str, (&Quarantined, u64)> = BTreeMap::new();
        for message in rejected {
            kinds.entry(message.reason).or_insert((message, 0)).1 += 1;
        }
        for (example, messages) in kinds.into_values() {
            let reason = ByReason {
                reason: example.reason.into(),
            };
            let counter = lane.metrics.quarantined.get_or_create_owned(&reason);
            counter.inc_by(messages);
            if let Some(messages) =
                self.log_throttle
                    .record(example.reason, messages, Instant::now())
            {
                tracing::warn!(
                    channel = %lane.channel.name,
                    reason = example.reason,
                    detail = example.detail,
                    messages,
                    "quarantined"
                );
            }
        }
        true
    }

    /// Retries a ledger call until it succeeds, logging each failure. `None`: stopped first.
    async fn retry<T, F: Future<Output = Result<T, LedgerError>>>(
        &self,
        lane: &Lane,
        failure: &str,
        rows: usize,
        stop: &CancellationToken,
        call: impl Fn() -> F,
    ) -> Option<T> {
        let mut reconnect = Reconnect::default();
        loop {
            match call().await {
                Ok(result) => return Some(result),
                Err(error) => {
                    lane.metrics.ledger_errors.inc();
                    tracing::warn!(channel = %lane.channel.name, %error, rows, "{failure}");
                    if !reconnect.pause(stop).await {
                        return None;
                    }
                }
            }
        }
    }
}

fn unstorable(error: &LedgerError) -> Rejection {
    let code = error.sqlstate().unwrap_or_default();
    Rejection::new(
        "unstorable",
        format!("the database rejected it (SQLSTATE {code})"),
    )
}
