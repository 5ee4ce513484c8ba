//! The single writer of a process's outcomes. Each statement writes whatever arrived since the previous one, so batches
//! grow with the load.
//!
//! Lingering and releasing slots together keep batches large. Otherwise a channel's slots fall into lockstep: the first
//! outcome is written alone, its slot is used for a claim of one row, and the 127 others wait for two commits.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use crate::receipts::record::ReceiptRecorder;
use crate::worker::linger::{ExpectedOutcome, ExpectedOutcomes, SMALL_BATCH_INTERVAL, pace};
use crate::worker::streams::StreamGuard;
use nuncio_domain::message::notification::Kind;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};
use nuncio_ledger::transition::Move;
use nuncio_ledger::transition::unclassified::NewUnclassified;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics::{Metrics, result};

/// The maximum number of moves in one statement.
const MAX_BATCH: usize = 500;

/// How often suppressions that the database rejected are tried again, and how many at a time. Each costs a statement or
/// two, for which other outcomes wait.
const DEFERRED_INTERVAL: Duration = Duration::from_secs(5);
const MAX_DEFERRED_BATCH: usize = 20;

/// A decision, and the slot that it frees once it is written.
pub struct Settled {
    /// The channel that it belongs to.
    pub channel: Arc<str>,
    /// The provider of the attempt.
    pub provider: Arc<str>,
    pub change: Move,
    /// A recipient to suppress before the outcome is written, since a written outcome is never revisited.
    pub suppression: Option<RefusedRecipient>,
    /// A response that no rule matched. Stored before the outcome, so that a row in doubt because of it always has it.
    pub unclassified: Option<Box<NewUnclassified>>,
    /// Released on commit, so that every claim without a written outcome holds a slot and a stalled database stops new
    /// claims.
    pub slot: OwnedSemaphorePermit,
    /// Triggers a check of its stream on commit, if the channel has strict ordering.
    pub stream: Option<StreamGuard>,
    /// Dropped on commit.
    pub written: Option<DropGuard>,
}

impl Settled {
    /// Whether all slots of its channel are taken.
    fn is_saturated(&self) -> bool {
        self.slot.semaphore().available_permits() == 0
    }

    /// The free slots of its channel. Zero if a retry, a suppression or the next message of a stream may wait for it.
    fn spare_slots(&self) -> usize {
        if self.change.is_plain_acceptance() && self.stream.is_none() && self.written.is_none() {
            self.slot.semaphore().available_permits()
        } else {
            0
        }
    }
}

/// A recipient who has opted out or does not exist, according to a provider's refusal.
pub struct RefusedRecipient {
    /// The kind of the channel.
    pub kind: Kind,
    /// Why the recipient is suppressed.
    pub reason: SuppressionReason,
    /// The recipient in canonical form.
    pub address: String,
}

/// Hands decisions to the writer. Cheap to clone; the writer ends when all clones are gone.
#[derive(Clone)]
pub struct Settler {
    inbox: mpsc::Sender<Settled>,
    expected: Arc<ExpectedOutcomes>,
}

impl Settler {
    /// A settler, and its writer to be spawned.
    pub fn new(
        ledger: Ledger,
        metrics: Arc<Metrics>,
        abort: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (inbox, receiver) = mpsc::channel(MAX_BATCH);
        let expected = Arc::default();
        let writer = OutcomeWriter {
            ledger,
            metrics,
            abort,
            expected: Arc::clone(&expected),
            deferred: Vec::new(),
        };
        (Self { inbox, expected }, writer.run(receiver))
    }

    /// Announces the outcome of a request in flight.
    #[must_use]
    pub fn expect(&self) -> ExpectedOutcome<'_> {
        self.expected.add()
    }

    /// Whether responses are so slow that the writer waits several milliseconds for each batch.
    #[must_use]
    pub fn has_slow_responses(&self) -> bool {
        self.expected.are_slow()
    }

    /// Hands over one decision.
    pub async fn settle(&self, settled: Settled) {
        if self.inbox.send(settled).await.is_err() {
            // Happens only after the grace period. The row's lease expires and the resolver finds it.
            tracing::warn!("outcome arrived after shutdown; the resolver will settle it");
        }
    }
}

/// Releases a batch's slots together, so that the next claim does not get only the first.
fn release_together(slots: impl Iterator<Item = OwnedSemaphorePermit>) {
    let mut together: Option<OwnedSemaphorePermit> = None;
    for slot in slots {
        match &mut together {
            Some(some) if Arc::ptr_eq(some.semaphore(), slot.semaphore()) => some.merge(slot),
            Some(_) | None => together = Some(slot),
        }
    }
}

struct OutcomeWriter {
    ledger: Ledger,
    metrics: Arc<Metrics>,
    abort: CancellationToken,
    expected: Arc<ExpectedOutcomes>,
    /// Outcomes whose suppression the database rejected, oldest try first. They are written only once it is stored, so
    /// if this process ends first, their rows come into doubt as after a crash.
    deferred: Vec<Settled>,
}

/// The result of one part of a batch: what its statement returned, or the item that the database rejected.
type Part<'a, I, T> = Result<T, (&'a I, LedgerError)>;

impl OutcomeWriter {
    #[nuncio_runtime::boxed]
    async fn run(mut self, mut inbox: mpsc::Receiver<Settled>) {
        let mut batch = Vec::with_capacity(MAX_BATCH);
        let mut retries = interval(DEFERRED_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_turn = Instant::now();
        loop {
            tokio::select! {
                received = inbox.recv_many(&mut batch, MAX_BATCH) => match received {
                    0 => break,
                    _ => self.expected.linger(&mut inbox, &mut batch, MAX_BATCH, Settled::is_saturated).await,
                },
                _ = retries.tick(), if !self.deferred.is_empty() => {
                    let count = self.deferred.len().min(MAX_DEFERRED_BATCH);
                    batch.extend(self.deferred.drain(..count));
                }
            }
            pace(
                &mut inbox,
                &mut batch,
                MAX_BATCH,
                next_turn,
                Settled::spare_slots,
            )
            .await;
            next_turn = Instant::now() + SMALL_BATCH_INTERVAL;
            // The few moves with history entries would slow the statement for all the others.
            let (plain, other): (Vec<Settled>, Vec<Settled>) = batch
                .drain(..)
                .partition(|settled| settled.change.is_plain_acceptance());
            self.settle(plain).await;
            self.settle(other).await;
            self.ledger.delete_finished_batches(false).await;
        }
        if !self.abort.is_cancelled() {
            let deferred = std::mem::take(&mut self.deferred);
            self.settle(deferred).await;
            self.ledger.delete_finished_batches(true).await;
        }
        for settled in &self.deferred {
            tracing::error!(id = %settled.change.id(), "stopping without having suppressed a refused recipient; add it with `nuncio suppress add`");
        }
    }

    async fn settle(&mut self, batch: Vec<Settled>) {
        let rows = batch.len();
        if rows > 0 && self.try_to_settle(batch).await.is_none() {
            tracing::warn!(
                rows,
                "could not write outcomes before shutdown; the resolver will settle them"
            );
        }
    }

    /// Writes suppressions, unclassified responses and outcomes, in this order. Returns `None` if aborted.
    async fn try_to_settle(&mut self, batch: Vec<Settled>) -> Option<()> {
        let unsuppressed = self.suppress(&batch).await?;
        let (mut unclassified, mut guards) = (Vec::new(), Vec::new());
        let mut slots = Vec::with_capacity(batch.len());
        let mut origins = Vec::with_capacity(batch.len());
        let mut moves = Vec::with_capacity(batch.len());
        for mut settled in batch {
            if unsuppressed.contains(&settled.change.id()) {
                // Its slot is released, or a few such recipients would stop the channel.
                slots.extend(settled.slot.split(1));
                self.deferred.push(settled);
                continue;
            }
            unclassified.extend(settled.unclassified.map(|response| *response));
            origins.push((settled.channel, settled.provider));
            moves.push(settled.change);
            slots.push(settled.slot);
            guards.push((settled.stream, settled.written));
        }
        let store = |part| self.ledger.store_unclassified(part).boxed();
        self.write("provider responses", &unclassified, store)
            .await?;
        let (applied, rejected) = self.apply(&moves).await?;
        let (mut late, mut releases) = (Vec::new(), Vec::new());
        let applied = applied_attempts(&moves, &applied);
        for (change, (channel, provider)) in moves.iter().zip(&origins) {
            if applied.get(&change.id()) == Some(&change.attempt()) {
                let label = result(channel, change.to().as_str());
                self.metrics.settled.get_or_create(&label).inc();
            } else {
                self.metrics.moves_lost.inc();
                late.extend(change.as_evidence(provider));
                if !rejected.contains(&change.id()) {
                    releases.extend(change.as_release());
                }
            }
        }
        self.record_late_acceptances(&late).await;
        self.apply(&releases).await?;
        drop(guards);
        release_together(slots.into_iter());
        Some(())
    }

    /// Suppresses the refused recipients, in one statement per list, provider and reason. Returns the rows whose
    /// recipient the database rejected. Their outcomes must not be written, or the suppressions would be lost.
    async fn suppress(&self, batch: &[Settled]) -> Option<Vec<Uuid>> {
        let mut groups: BTreeMap<_, Vec<(Uuid, String)>> = BTreeMap::new();
        for settled in batch {
            let Some(refused) = &settled.suppression else {
                continue;
            };
            let (kind, reason) = (refused.kind, refused.reason);
            let category = self.ledger.consent().scope(&settled.channel, reason);
            let list = SuppressionList { kind, category };
            let group = groups.entry((list, &*settled.provider, reason));
            let recipient = (settled.change.id(), refused.address.clone());
            group.or_default().push(recipient);
        }
        let mut rejected = Vec::new();
        for ((list, told_by, reason), recipients) in groups {
            let cause = SuppressionCause {
                reason,
                told_by,
                detail: "refused a message",
            };
            let parts = self.write("suppressions", &recipients, |part| {
                let addresses: Vec<_> = part.iter().map(|(_, address)| address.clone()).collect();
                async move { self.ledger.suppress(list, &addresses, cause).await }.boxed()
            });
            for ((id, _), error) in parts.await?.into_iter().filter_map(Result::err) {
                tracing::error!(%error, %id, "cannot add a refused recipient to the suppression list; the outcome is withheld until a retry succeeds");
                rejected.push(*id);
            }
        }
        Some(rejected)
    }

    /// Returns the moves that took effect, and those that the database rejected. One that an unconfirmed try had written
    /// may count as lost, which is the safe error. A rejected row keeps its lease, whose expiry reports the lost outcome.
    async fn apply(&self, moves: &[Move]) -> Option<(HashSet<Uuid>, HashSet<Uuid>)> {
        let parts = self.write("outcomes", moves, |part| self.ledger.apply(part).boxed());
        let (mut applied, mut rejected) = (HashSet::new(), HashSet::new());
        for part in parts.await? {
            match part {
                Ok(ids) => applied.extend(ids),
                Err((change, error)) => {
                    tracing::error!(%error, id = %change.id(), "cannot write an outcome");
                    rejected.insert(change.id());
                }
            }
        }
        Some((applied, rejected))
    }

    /// An acceptance proves the send even if its claim was taken over meanwhile, so it is recorded like a receipt.
    async fn record_late_acceptances(&self, late: &[IncomingReceipt]) {
        if late.is_empty() {
            return;
        }
        let recorder = ReceiptRecorder {
            ledger: self.ledger.clone(),
            metrics: self.metrics.clone(),
        };
        let record = |part| recorder.record(part).boxed();
        self.write("provider responses", late, record).await;
    }

    /// Retries a write until it is confirmed. A batch that the database rejects is bisected, so that one bad item does
    /// not block the others. Returns `None` if aborted.
    async fn write<'a, I, T>(
        &self,
        what: &str,
        items: &'a [I],
        call: impl Fn(&'a [I]) -> BoxFuture<'a, Result<T, LedgerError>>,
    ) -> Option<Vec<Part<'a, I, T>>> {
        let mut pending = Vec::from_iter((!items.is_empty()).then_some(items));
        let mut parts = Vec::new();
        while let Some(part) = pending.pop() {
            let should_retry = |error: &LedgerError| {
                self.metrics.ledger_errors.inc();
                tracing::warn!(%error, rows = part.len(), "cannot write {what} yet");
                !error.is_data_error()
            };
            match (retry(&self.abort, || call(part), should_retry).await?, part) {
                (Ok(result), _) => parts.push(Ok(result)),
                (Err(error), [item]) => parts.push(Err((item, error))),
                (Err(_), _) => {
                    let (left, right) = part.split_at(part.len() / 2);
                    pending.extend([right, left]);
                }
            }
        }
        Some(parts)
    }
}

/// The attempt whose move took effect, for each of the `applied` rows. A late response can share a batch with the outcome
/// of a newer attempt, and must then count as evidence.
fn applied_attempts(moves: &[Move], applied: &HashSet<Uuid>) -> HashMap<Uuid, u32> {
    let mut newest = HashMap::with_capacity(applied.len());
    for change in moves.iter().filter(|it| applied.contains(&it.id())) {
        let attempt = newest.entry(change.id()).or_default();
        *attempt = change.attempt().max(*attempt);
    }
    newest
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::phase::Phase;

    #[test]
    fn of_two_outcomes_for_one_row_only_the_newer_attempt_took_effect() {
        let (twice, lost) = (Uuid::nil(), Uuid::max());
        let moves = [(twice, 3), (twice, 1), (lost, 1)].map(|(id, attempt)| {
            Move::new(id, attempt, Phase::Sending, Phase::Sent).expect("a legal transition")
        });
        assert_eq!(
            applied_attempts(&moves, &HashSet::from([twice])),
            HashMap::from([(twice, 3)])
        );
    }
}
