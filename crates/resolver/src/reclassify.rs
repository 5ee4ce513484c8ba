//! Reclassifies stored responses that no rule matched, in case one matches now.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use super::Resolver;
use nuncio_domain::change::{Change, DoubtAfter};
use nuncio_domain::phase::{IllegalTransition, Phase};
use nuncio_domain::send::outcome::{Outcome, describe};
use nuncio_domain::send::settle::Source;
use nuncio_ledger::LedgerError;
use nuncio_ledger::suppression::{ReceiptSuppression, SuppressionReason};
use nuncio_ledger::transition::Move;
use nuncio_ledger::transition::unclassified::StoredUnclassified;
use nuncio_provider::Response;

/// Responses per statement, of at most 8 KB each.
const PAGE: u32 = 500;

impl Resolver {
    /// Applies this process's rules to the stored responses. Returns how many notifications that settled.
    ///
    /// A process's rules never change, so a response is skipped once it is a minute old. A corrected configuration
    /// comes with a new process.
    pub(super) async fn reclassify(&self) -> Result<usize, LedgerError> {
        let mut settled = 0;
        let mut after = self.reclassified_until.load(Ordering::Relaxed);
        let mut is_done = true;
        loop {
            let kept = self.ledger.list_unclassified(after, PAGE).await?;
            let Some(last) = kept.last().map(|stored| stored.number) else {
                return Ok(settled);
            };
            let (done, for_later) = self.settle_by(&kept).await?;
            settled += done;
            after = last;
            is_done &= for_later == 0 && kept.iter().all(|stored| stored.is_old);
            if is_done {
                self.reclassified_until.store(after, Ordering::Relaxed);
            }
        }
    }

    /// A receipt is first written to a parked notification and then settles it. Completes the second step for a process
    /// that exited in between, since the provider will not post the receipt again.
    pub(super) async fn finish_receipts(&self) -> Result<(), LedgerError> {
        while !self.finished_receipts.load(Ordering::Relaxed) {
            let left = self.ledger.parked_with_receipts(PAGE).await?;
            let settled = left.iter().filter_map(|(id, attempt)| {
                let sent = Move::new(*id, *attempt, Phase::Parked, Phase::Sent).ok()?;
                let message = "a receipt proves that it was sent".to_owned();
                Some(
                    sent.proof(Source::Receipt, None)
                        .note("resolver", "decision", message),
                )
            });
            let settled: Vec<Move> = settled.collect();
            if !settled.is_empty() {
                self.ledger.apply(&settled).await?;
            }
            self.finished_receipts
                .store(settled.is_empty(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns how many notifications were settled, and how many must be checked again because of a concurrent change.
    async fn settle_by(&self, kept: &[StoredUnclassified]) -> Result<(usize, usize), LedgerError> {
        let mut moves: Vec<Move> = Vec::new();
        let mut suppressions = Vec::new();
        let mut finished = Vec::new();
        let mut for_later = 0;
        for stored in kept {
            // An unconfirmed notification still accepts proof.
            if stored.phase.is_final() && stored.phase != Phase::Unconfirmed {
                finished.push(stored.notification);
                continue;
            }
            let Some(outcome) = self.read(stored) else {
                continue;
            };
            if moves
                .iter()
                .any(|earlier| earlier.id() == stored.notification)
            {
                continue;
            }
            // Another resolver may be replaying the request now, and only an acceptance stays true whatever the result.
            // A parked row is never replayed.
            if stored.phase == Phase::Sending && !matches!(outcome, Outcome::Accepted { .. }) {
                for_later += usize::from(!matches!(outcome, Outcome::Unknown { .. }));
                continue;
            }
            match as_move(stored, &outcome) {
                Ok(None) => continue,
                Ok(Some(change)) => moves.push(change),
                Err(error) => {
                    tracing::error!(%error, id = %stored.notification, "illegal phase transition; this is a bug in nuncio");
                    continue;
                }
            }
            if let Outcome::Refused {
                opted_out: true, ..
            } = outcome
            {
                suppressions.push(ReceiptSuppression {
                    notification: stored.notification,
                    reason: SuppressionReason::OptedOut,
                    provider: &stored.provider,
                    at: None,
                });
            }
        }
        if !suppressions.is_empty() {
            self.ledger.suppress_recipients(&suppressions).await?;
        }
        let done = match moves.is_empty() {
            true => HashSet::new(),
            false => self.ledger.apply(&moves).await?,
        };
        if !done.is_empty() {
            tracing::info!(
                rows = done.len(),
                "settled notifications whose responses now match a rule"
            );
        }
        finished.extend(&done);
        if !finished.is_empty() {
            self.ledger.delete_unclassified(&finished).await?;
        }
        Ok((done.len(), moves.len() - done.len() + for_later))
    }

    fn read(&self, kept: &StoredUnclassified) -> Option<Outcome> {
        let stored = kept.response.as_ref().filter(|_| !kept.is_obsolete)?;
        let provider = self.providers.get(&*kept.provider)?;
        let classify = |stored| provider.outcome(&Response::from_stored(stored));
        if !kept.repeated {
            return Some(classify(stored));
        }
        match classify(stored).of_replay(&provider.adapter.capability().dedupe) {
            // The replay had no effect, which says nothing about the original request.
            Outcome::NotSent { .. } => kept.original.as_ref().map(classify),
            outcome @ (Outcome::Accepted { .. }
            | Outcome::Refused { .. }
            | Outcome::Unknown { .. }) => Some(outcome),
        }
    }
}

/// The move for a response that now matches a rule. An acceptance always settles the row; anything else only if no
/// other request is in doubt.
fn as_move(
    kept: &StoredUnclassified,
    outcome: &Outcome,
) -> Result<Option<Move>, IllegalTransition> {
    // Only proof overrides a decision about resending.
    let is_decided = matches!(kept.phase, Phase::Unconfirmed | Phase::Queued);
    let change = match outcome {
        Outcome::Accepted { .. } => Change {
            source: Some(match kept.repeated {
                true => Source::Replay,
                false => Source::Response,
            }),
            ..Change::to(Phase::Sent)
        },
        Outcome::Refused { .. } | Outcome::NotSent { .. } if is_decided || !kept.is_conclusive => {
            return Ok(None);
        }
        Outcome::Refused {
            opted_out: true, ..
        } => Change::to(Phase::Suppressed),
        Outcome::Refused { .. } => Change::to(Phase::Failed),
        Outcome::NotSent { retry_after, .. } => Change {
            wait: Some(retry_after.unwrap_or_default()),
            doubt: DoubtAfter::Ended,
            ..Change::to(Phase::Queued)
        },
        Outcome::Unknown { .. } => return Ok(None),
    };
    let change = Move::of(kept.notification, kept.attempt, kept.phase, change)?;
    let change = match outcome {
        Outcome::Accepted { provider_id, .. } => change.with_provider_id(provider_id.clone()),
        Outcome::Refused { .. } | Outcome::NotSent { .. } | Outcome::Unknown { .. } => {
            change.caused_by(Some(outcome))
        }
    };
    let (_, message) = describe(outcome);
    let message = format!("the provider's response now matches a rule: {message}");
    Ok(Some(change.note("resolver", "decision", message)))
}
