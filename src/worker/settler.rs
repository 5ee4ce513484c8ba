//! The single writer of a process's outcomes. Each statement writes whatever arrived since the previous one, so batches
//! grow with the load.
//!
//! Lingering and releasing slots together keep batches large. Otherwise a channel's slots fall into lockstep: the first
//! outcome is written alone, its slot is used for a claim of one row, and the 127 others wait for two commits.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::domain::notification::Kind;
use crate::ledger::receipt::IncomingReceipt;
use crate::ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};
use crate::ledger::transition::Move;
use crate::ledger::transition::unclassified::NewUnclassified;
use crate::ledger::{Ledger, LedgerError};
use crate::receipts::record::ReceiptRecorder;
use crate::reconnect::Reconnect;
use crate::telemetry::metrics::{Metrics, result};
use crate::worker::linger::{ExpectedOutcome, ExpectedOutcomes};
use crate::worker::streams::StreamGuard;

/// The maximum number of moves in one statement.
const MAX_BATCH: usize = 500;

/// A decision, and the slot that it frees once it is written.
pub struct Settled {
    /// The channel that it belongs to.
    pub channel: Arc<str>,
    /// The provider of the attempt.
    pub provider: Arc<str>,
    /// The change of phase.
    pub change: Move,
    /// A recipient to suppress before the outcome is written, since a written outcome is never revisited.
    pub suppression: Option<RefusedRecipient>,
    /// A response that no rule matched. Stored before the outcome, so that a row in doubt because of it always has it.
    pub unread: Option<Box<NewUnclassified>>,
    /// Released on commit, so that every claim without a written outcome holds a slot and a stalled database stops new
    /// claims.
    pub slot: OwnedSemaphorePermit,
    /// Triggers a check of its stream on commit, if the channel has strict ordering.
    pub stream: Option<StreamGuard>,
}

/// A recipient who has opted out or does not exist, according to a provider's refusal.
pub struct RefusedRecipient {
    /// The kind of the channel.
    pub kind: Kind,
    pub provider: Arc<str>,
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
        };
        (Self { inbox, expected }, writer.run(receiver))
    }

    /// Announces the outcome of a request in flight.
    #[must_use]
    pub fn expect(&self) -> ExpectedOutcome<'_> {
        self.expected.add()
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
}

impl OutcomeWriter {
    async fn run(self, mut inbox: mpsc::Receiver<Settled>) {
        let mut batch = Vec::with_capacity(MAX_BATCH);
        while inbox.recv_many(&mut batch, MAX_BATCH).await > 0 {
            self.expected
                .linger(&mut inbox, &mut batch, MAX_BATCH)
                .await;
            // The few moves with history entries would slow the statement for all the others.
            let (plain, other): (Vec<Settled>, Vec<Settled>) = batch
                .drain(..)
                .partition(|settled| settled.change.is_plain_acceptance());
            self.settle(plain).await;
            self.settle(other).await;
            self.ledger.delete_finished_batches(false).await;
        }
        if !self.abort.is_cancelled() {
            self.ledger.delete_finished_batches(true).await;
        }
    }

    async fn settle(&self, batch: Vec<Settled>) {
        if batch.is_empty() {
            return;
        }
        let (mut refused, mut unread) = (Vec::new(), Vec::new());
        let mut slots = Vec::with_capacity(batch.len());
        let mut streams = Vec::new();
        let mut channels = Vec::with_capacity(batch.len());
        let mut providers = Vec::with_capacity(batch.len());
        let mut moves = Vec::with_capacity(batch.len());
        for settled in batch {
            refused.extend(
                settled
                    .suppression
                    .map(|one| (settled.channel.clone(), one)),
            );
            unread.extend(settled.unread.map(|unclassified| *unclassified));
            providers.push(settled.provider);
            moves.push(settled.change);
            channels.push(settled.channel);
            slots.push(settled.slot);
            streams.extend(settled.stream);
        }
        if self.suppress(&refused).await
            && self.store_unclassified(&unread).await
            && let Some(applied) = self.write(&moves).await
        {
            self.count(&channels, &moves, &applied);
            let late = moves.iter().zip(&providers);
            let late = late.filter(|(change, _)| !applied.contains(&change.id()));
            let late: Vec<IncomingReceipt> = late
                .filter_map(|(change, provider)| change.as_evidence(provider))
                .collect();
            self.record_late_acceptances(&late).await;
        }
        drop(streams);
        release_together(slots.into_iter());
    }

    /// Suppresses recipients, given with their channels, in one statement per list, provider and reason. Returns `false`
    /// if aborted; the outcomes must then not be written, or the suppressions would be lost.
    async fn suppress(&self, refused: &[(Arc<str>, RefusedRecipient)]) -> bool {
        let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (channel, one) in refused {
            let category = self.ledger.consent().scope(channel, one.reason);
            let list = SuppressionList {
                kind: one.kind,
                category,
            };
            let group = groups.entry((list, &*one.provider, one.reason));
            group.or_default().push(one.address.clone());
        }
        let mut reconnect = Reconnect::default();
        for ((list, told_by, reason), addresses) in groups {
            let cause = SuppressionCause {
                reason,
                told_by,
                detail: "refused a message",
            };
            while let Err(error) = self.ledger.suppress(list, &addresses, cause).await {
                self.metrics.ledger_errors.inc();
                tracing::error!(%error, people = addresses.len(), "cannot add refused recipients to the suppression list; retrying");
                if !reconnect.pause(&self.abort).await {
                    return false;
                }
            }
        }
        true
    }

    /// Stores unclassified responses. Returns `false` if aborted.
    async fn store_unclassified(&self, unread: &[NewUnclassified]) -> bool {
        if unread.is_empty() {
            return true;
        }
        let mut reconnect = Reconnect::default();
        while let Err(error) = self.ledger.store_unclassified(unread).await {
            if !self.should_retry(&error, &mut reconnect).await {
                return error.is_data_error();
            }
        }
        true
    }

    /// An acceptance proves the send even if its claim was taken over meanwhile, so it is recorded like a receipt.
    async fn record_late_acceptances(&self, late: &[IncomingReceipt]) {
        if late.is_empty() {
            return;
        }
        let hearing = ReceiptRecorder {
            ledger: self.ledger.clone(),
            metrics: self.metrics.clone(),
        };
        let mut reconnect = Reconnect::default();
        while let Err(error) = hearing.record(late).await {
            if !self.should_retry(&error, &mut reconnect).await {
                return;
            }
        }
    }

    /// Returns whether to retry a failed write.
    async fn should_retry(&self, error: &LedgerError, reconnect: &mut Reconnect) -> bool {
        self.metrics.ledger_errors.inc();
        tracing::warn!(%error, "cannot write provider responses yet");
        !error.is_data_error() && reconnect.pause(&self.abort).await
    }

    /// Retries until the write is confirmed. A move that an unconfirmed try had written may count as lost, which is the
    /// safe error.
    async fn write(&self, moves: &[Move]) -> Option<HashSet<Uuid>> {
        let mut reconnect = Reconnect::default();
        loop {
            match self.ledger.apply(moves).await {
                Ok(applied) => return Some(applied),
                Err(error) if error.is_data_error() => {
                    return Some(self.write_individually(moves).await);
                }
                Err(error) => {
                    self.metrics.ledger_errors.inc();
                    tracing::warn!(%error, rows = moves.len(), "cannot write outcomes yet");
                    if !reconnect.pause(&self.abort).await {
                        tracing::warn!(
                            rows = moves.len(),
                            "could not write outcomes before shutdown; the resolver will settle them"
                        );
                        return None;
                    }
                }
            }
        }
    }

    /// Keeps a row that the database rejects from blocking the others. That row stays in `sending` until its lease
    /// expires, and the resolver settles it.
    async fn write_individually(&self, moves: &[Move]) -> HashSet<Uuid> {
        let mut applied = HashSet::new();
        let mut reconnect = Reconnect::default();
        for change in moves {
            loop {
                let error = match self.ledger.apply(std::slice::from_ref(change)).await {
                    Ok(done) => {
                        applied.extend(done);
                        break;
                    }
                    Err(error) => error,
                };
                self.metrics.ledger_errors.inc();
                if error.is_data_error() {
                    tracing::error!(%error, id = %change.id(), "cannot write an outcome");
                    break;
                }
                if !reconnect.pause(&self.abort).await {
                    return applied;
                }
            }
        }
        applied
    }

    fn count(&self, channels: &[Arc<str>], moves: &[Move], applied: &HashSet<Uuid>) {
        for (channel, change) in channels.iter().zip(moves) {
            if applied.contains(&change.id()) {
                self.metrics
                    .settled
                    .get_or_create(&result(channel, change.to().as_str()))
                    .inc();
            } else {
                self.metrics.moves_lost.inc();
            }
        }
    }
}
