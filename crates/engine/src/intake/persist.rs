//! Intake's ledger writes, retried until the database responds.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::batch::Ingester;
use super::former_key;
use super::progress::WaitingCaller;
use super::raw::RawMessage;
use crate::worker::lane::Lane;
use nuncio_config::purpose::Purpose;
use nuncio_domain::ordering::stream::{Gaps, Ordering};
use nuncio_ledger::claim::copies::{CopyClaim, NewMessage};
use nuncio_ledger::claim::reschedule::RequestedTimes;
use nuncio_ledger::claim::{Claim, ClaimTerms, NewClaim};
use nuncio_ledger::clock::ClockReading;
use nuncio_ledger::quarantine::Quarantined;
use nuncio_ledger::restore::arrivals::ArrivalTerms;
use nuncio_ledger::suppression::key::ListKey;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics::{self, ByReason};

/// How long a waiting caller's copies are retried while nothing can have been committed. It covers a lost connection or a
/// deadlock. Much more would let the commit follow the caller's timeout.
const RETRY_WINDOW: Duration = Duration::from_secs(2);

/// The ledger calls for one batch. They return `None` if stopped before the database responded.
pub(super) struct Writer<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) lane: &'a Lane,
    pub(super) fails_fast: bool,
    pub(super) caller: Option<WaitingCaller<'a>>,
    /// Set by [`Writer::render_inputs`].
    pub(super) clock: Option<ClockReading>,
    pub(super) stop: &'a CancellationToken,
}

impl<'a> Writer<'a> {
    pub(super) fn new(ingester: &'a Ingester, lane: &'a Lane, stop: &'a CancellationToken) -> Self {
        Self {
            ledger: &ingester.ledger,
            lane,
            fails_fast: ingester.fails_fast,
            caller: None,
            clock: None,
            stop,
        }
    }

    /// Reads what the channel needs to render requests: the database's clock for `expires_after`, and the key that signs
    /// unsubscribe links. With `fails_fast`, nothing is retried, so a known outage refuses the caller here.
    pub(super) async fn render_inputs(
        &mut self,
        rows: usize,
    ) -> Option<(Option<DateTime<Utc>>, Option<Arc<ListKey>>)> {
        let (channel, fails_fast) = (&self.lane.channel, self.fails_fast);
        let (mut now, mut key) = (None, None);
        if fails_fast || channel.expires_after.is_some() {
            let failure = "could not read the database clock";
            let report = |error: &LedgerError| !fails_fast && self.report(error, failure, rows);
            // Without a deadline, a claim would keep its caller waiting through an outage.
            let needs_test = self.caller.is_some_and(|it| it.since.is_none());
            let read = || {
                if needs_test {
                    self.ledger.read_clock().boxed()
                } else {
                    self.ledger.clock().boxed()
                }
            };
            let read = retry(self.stop, read, report);
            self.clock = Some(read.await?.ok()?);
            now = self.clock.map(|clock| clock.at(Instant::now()));
        }
        if channel.consent.unsubscribe_url.is_some() {
            key = Some(self.list_key(rows).await?);
        }
        Some((now, key))
    }

    /// See [`former_key`]. Needs no statement unless a message has one.
    pub(super) async fn restore_former_keys(&self, batch: &mut [RawMessage]) -> Option<()> {
        let (channel, rows) = (&self.lane.channel.name, batch.len());
        let ids = former_key::ids(channel, &*batch);
        let failure = "could not look up former keys";
        let report = |error: &LedgerError| !self.fails_fast && self.report(error, failure, rows);
        if !ids.is_empty() {
            let find = || self.ledger.find_known_messages(&ids).boxed();
            let known = retry(self.stop, find, report).await?.ok()?;
            for message in batch {
                former_key::restore(channel, &known, message);
            }
        }
        Some(())
    }

    /// The database's time after which the caller may have been refused. A claim that meets an outage is retried until its
    /// result is known, but from then on it only finds what an earlier try has committed.
    pub(super) fn deadline(&self) -> Option<DateTime<Utc>> {
        Some(self.clock?.at(self.caller?.deadline()?))
    }

    pub(super) async fn list_key(&self, rows: usize) -> Option<Arc<ListKey>> {
        let failure = "could not read the suppression key";
        let report = |error: &LedgerError| !self.fails_fast && self.report(error, failure, rows);
        let read = retry(self.stop, || self.ledger.list_key().boxed(), report);
        read.await?.ok()
    }

    /// Like [`Writer::claim`], for the copies of messages. With `fails_fast`, any other error than a data error means
    /// that they are not stored.
    pub(super) async fn claim_copies(
        &self,
        terms: &ClaimTerms,
        messages: &[NewMessage],
        key: &ListKey,
    ) -> Option<Result<Vec<Vec<CopyClaim>>, LedgerError>> {
        let copies: Vec<NewClaim> = messages.iter().flat_map(|it| it.copies.clone()).collect();
        let (began, may_have_committed) = (Instant::now(), AtomicBool::new(false));
        let token = self.ledger.token();
        let claim = || async {
            let ledger = self.pin_for(&copies).await?;
            ledger.store_attachments(&copies).await?;
            let (claimed, gaps) = ledger
                .claim_copies(terms, messages, key, token, &may_have_committed)
                .await?;
            if gaps != Gaps::default() {
                self.lane.count_gaps(gaps);
            }
            self.count_repeats(&ledger, &copies).await?;
            Ok(claimed)
        };
        let should_retry = |error: &LedgerError| {
            let gives_up = self.fails_fast
                && began.elapsed() > RETRY_WINDOW
                && !may_have_committed.load(Relaxed);
            !error.is_data_error() && !gives_up && self.report(error, "claim failed", copies.len())
        };
        let claimed = retry(self.stop, || claim().boxed(), should_retry).await?;
        if let Ok(results) = &claimed {
            let mut claims = Vec::with_capacity(copies.len());
            for (message, results) in messages.iter().zip(results) {
                // A single result may stand for all copies.
                let each = results.iter().cycle().take(message.copies.len());
                claims.extend(each.map(|copy| copy.claim.clone()));
            }
            self.release_unused_files(&copies, &claims).await;
        }
        Some(claimed)
    }

    /// Claims messages. Retries use the same token, so an unconfirmed commit is recognized as ours. Fails only with a
    /// data error.
    pub(super) async fn claim(
        &self,
        terms: &ClaimTerms,
        claims: &[NewClaim],
        token: Uuid,
    ) -> Option<Result<Vec<Claim>, LedgerError>> {
        let claim = || self.try_to_claim(terms, claims, token).boxed();
        let should_retry = |error: &LedgerError| {
            !error.is_data_error() && self.report(error, "claim failed", claims.len())
        };
        let claimed = retry(self.stop, claim, should_retry).await?;
        if let Ok(results) = &claimed {
            self.release_unused_files(claims, results).await;
        }
        Some(claimed)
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

    /// A pinned handle that knows which of these messages a gap may have lost. While a gap's rows are being marked, it
    /// waits only if a message depends on stored rows, or on the first listing, which follows the marks.
    async fn pin_for(&self, claims: &[NewClaim]) -> Result<Ledger, LedgerError> {
        let channel = &self.lane.channel;
        let ledger = self.compare(self.ledger.pin().await?, claims).await?;
        let needs_marks = |claim: &NewClaim| {
            claim.reschedule
                || channel.ordering.is_some() && claim.notification.stream.is_some()
                || channel.same_text_within.is_some()
                || ledger.awaits_listing(claim)
        };
        if ledger.is_marking() && claims.iter().any(needs_marks) {
            return self.compare(self.ledger.pin_marked().await?, claims).await;
        }
        Ok(ledger)
    }

    /// See [`Ledger::compare_arrivals`].
    async fn compare(&self, ledger: Ledger, claims: &[NewClaim]) -> Result<Ledger, LedgerError> {
        let channel = &self.lane.channel;
        if !channel.providers.iter().any(|it| it.is_listed_after_gap()) {
            return Ok(ledger);
        }
        let free = channel.providers.iter().filter(|it| it.has_free_listing());
        let terms = ArrivalTerms {
            providers: free.map(|it| &*it.name).collect(),
            may_wait: channel.purpose != Some(Purpose::Codes),
        };
        Box::pin(ledger.compare_arrivals(claims, &terms)).await
    }

    /// One try. Messages that may have been sent in a gap are inserted as in doubt, or wait for its listing.
    async fn try_to_claim(
        &self,
        terms: &ClaimTerms,
        claims: &[NewClaim],
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let (ledger, lane) = (self.pin_for(claims).await?, self.lane);
        ledger.store_attachments(claims).await?;
        // Rows with strict ordering go to the resolver when their turn comes.
        let is_strict = matches!(lane.channel.ordering, Some(Ordering::Strict { .. }));
        let is_in_doubt = |claim: &NewClaim| {
            (ledger.may_have_lost(claim) || ledger.awaits_listing(claim))
                && !(is_strict && claim.notification.stream.is_some())
        };
        let (mut old, mut new): (Vec<usize>, Vec<usize>) =
            (0..claims.len()).partition(|&index| is_in_doubt(&claims[index]));
        if old.is_empty() {
            let results = claim_new(&ledger, lane, terms, claims, token).await?;
            self.count_repeats(&ledger, claims).await?;
            return Ok(results);
        }
        // Both statements have the same token, so the second would take a row of the first for its own.
        let id = |index: &usize| claims[*index].notification.id;
        let old_ids: HashSet<Uuid> = old.iter().map(id).collect();
        old.extend(new.extract_if(.., |index| old_ids.contains(&id(index))));
        let select = |indexes: &[usize]| -> Vec<NewClaim> {
            indexes.iter().map(|&index| claims[index].clone()).collect()
        };
        let latest = lane.channel.ordering == Some(Ordering::Latest);
        let mut results = ledger
            .claim_in_doubt(terms, &select(&old), token, latest)
            .await?;
        if !new.is_empty() {
            results.extend(claim_new(&ledger, lane, terms, &select(&new), token).await?);
        }
        self.count_repeats(&ledger, claims).await?;
        let mut in_order: Vec<_> = old.into_iter().chain(new).zip(results).collect();
        in_order.sort_by_key(|(index, _)| *index);
        Ok(in_order.into_iter().map(|(_, result)| result).collect())
    }

    /// See [`Ledger::count_repeats_of_lost`].
    async fn count_repeats(&self, pinned: &Ledger, claims: &[NewClaim]) -> Result<(), LedgerError> {
        let Lane {
            channel, metrics, ..
        } = self.lane;
        let counted = Box::pin(pinned.count_repeats_of_lost(claims, channel)).await?;
        if counted > 0 {
            let label = metrics::channel(&channel.name);
            metrics
                .possible_duplicates
                .get_or_create(&label)
                .inc_by(counted);
        }
        Ok(())
    }

    /// Applies or records the times of repeated messages.
    pub(super) async fn reschedule(&self, mut times: Vec<RequestedTimes>) -> Option<()> {
        let (channel, changed) = (&self.lane.channel.name, &self.lane.metrics.changed_times);
        while !times.is_empty() {
            // Repeats of one notification are applied in order of arrival.
            let mut seen = HashSet::new();
            let (firsts, others): (Vec<_>, _) =
                times.into_iter().partition(|times| seen.insert(times.id));
            times = others;
            let reschedule = || self.ledger.reschedule(&firsts).boxed();
            let should_retry = |error: &LedgerError| {
                !error.is_data_error() && self.report(error, "reschedule failed", firsts.len())
            };
            let results = retry(self.stop, reschedule, should_retry).await?;
            let results = results.inspect_err(|error| {
                tracing::error!(%channel, %error, "dropped duplicates whose times the database rejected");
            });
            for result in results.unwrap_or_default() {
                let label = metrics::result(channel, result);
                changed.get_or_create(&label).inc();
            }
        }
        Some(())
    }

    /// Counts and logs an error before its retry. Returns `true`, as [`retry`] expects.
    pub(super) fn report(&self, error: &LedgerError, failure: &str, rows: usize) -> bool {
        self.lane.metrics.ledger_errors.inc();
        tracing::warn!(channel = %self.lane.channel.name, %error, rows, "{failure}, retrying");
        true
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
    let has_stream = |claim: &NewClaim| claim.notification.stream.is_some();
    match lane.channel.ordering {
        Some(Ordering::Latest) if claims.iter().any(has_stream) => {
            let claimed = ledger.claim_latest(terms, claims, token).await;
            let (results, gaps) = claimed?;
            lane.count_gaps(gaps);
            Ok(results)
        }
        Some(Ordering::Strict { .. }) if claims.iter().any(has_stream) => {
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
    /// Quarantines messages that cannot become rows. `false`: stopped before the database responded.
    pub async fn quarantine(
        &self,
        lane: &Lane,
        rejected: &[Quarantined],
        stop: &CancellationToken,
    ) -> bool {
        let writer = Writer::new(self, lane, stop);
        let store = || async {
            self.ledger.quarantine(rejected).await?;
            super::quarantined_key::link(&self.ledger, &lane.channel, rejected).await
        };
        let report =
            |error: &LedgerError| writer.report(error, "quarantine write failed", rejected.len());
        if retry(stop, || store().boxed(), report).await.is_none() {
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
}
