//! Matches receipts to notifications and records what they prove or contradict.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::describe;
use nuncio_domain::evidence::receipt::{ReceiptEffect, ReceiptScope};
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::ReportSource;
use nuncio_domain::send::settle::Source;
use nuncio_domain::stored_text;
use nuncio_ledger::receipt::{
    IncomingReceipt, ReceiptHistoryEntry, ReceiptTarget, RecordedReceipts,
};
use nuncio_ledger::suppression::{ReceiptSuppression, SuppressionReason};
use nuncio_ledger::transition::Move;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_telemetry::metrics::{ByProviderResult, Metrics};

/// Unmatched receipts retried per statement.
const RETRY_BATCH: u32 = 500;

/// How long an unmatched receipt is retried. The provider's id is recorded within a lease, or later by the resolver;
/// after a day the receipt must belong to another system.
const MAX_RETRY_AGE: Duration = Duration::from_hours(24);

/// Records receipts in the ledger. Cheap to clone.
#[derive(Clone)]
pub struct ReceiptRecorder {
    pub ledger: Ledger,
    pub metrics: Arc<Metrics>,
}

impl ReceiptRecorder {
    /// Handles receipts from a webhook. Those that match no row are stored for retry.
    pub async fn receive(&self, batch: &[IncomingReceipt]) -> Result<(), LedgerError> {
        self.apply_side_effects(batch).await?;
        let (found, _) = self.record_from(batch, ReportSource::Webhook).await?;
        let is_about_recipient = |of: &IncomingReceipt| {
            let names_none = of.receipt.reference.is_none() && of.receipt.provider_id.is_none();
            names_none && of.receipt.beyond != ReceiptScope::Nothing
        };
        let is_report =
            |of: &IncomingReceipt| !matches!(of.receipt.beyond, ReceiptScope::Inbound(_));
        for event in batch
            .iter()
            .filter(|of| is_about_recipient(of) && is_report(of))
        {
            self.count(event, "recorded");
        }
        let unknown = batch.iter().zip(found);
        let unknown = unknown.filter(|(of, found)| !found && !is_about_recipient(of));
        let unknown: Vec<&IncomingReceipt> = unknown.map(|(incoming, _)| incoming).collect();
        if !unknown.is_empty() {
            self.suppress_lost(&unknown).await?;
            self.ledger.store_unmatched_receipts(&unknown).await?;
        }
        for incoming in unknown {
            self.count(incoming, "unknown");
        }
        Ok(())
    }

    /// Retries unmatched receipts. Returns whether more may be due.
    pub async fn retry_unmatched(&self) -> Result<bool, LedgerError> {
        let kept = self
            .ledger
            .take_due_unmatched_receipts(RETRY_BATCH, MAX_RETRY_AGE)
            .await?;
        let full = kept.len() >= RETRY_BATCH as usize;
        let (numbers, batch): (Vec<i64>, Vec<IncomingReceipt>) = kept.into_iter().unzip();
        if batch.is_empty() {
            return Ok(false);
        }
        let (found, _) = self.record_from(&batch, ReportSource::Webhook).await?;
        let found = numbers.into_iter().zip(found);
        let found: Vec<i64> = found
            .filter_map(|(number, found)| found.then_some(number))
            .collect();
        if !found.is_empty() {
            self.ledger.delete_unmatched_receipts(&found).await?;
        }
        Ok(full)
    }

    /// Records receipts on their rows, suppresses recipients where required, and settles rows in doubt. Returns for
    /// each receipt whether its row was found. The result is independent of order and duplicates.
    ///
    /// The receipt is written before the phase change, so that a concurrent decision, or one after a crash, sees it.
    ///
    /// # Errors
    /// On a database error, the batch may be partly written and the provider has to retry.
    #[nuncio_runtime::boxed]
    pub async fn record(&self, batch: &[IncomingReceipt]) -> Result<Vec<bool>, LedgerError> {
        Ok(self.record_and_count(batch).await?.0)
    }

    /// Like [`Self::record`], and also returns the number of new suppressions.
    #[nuncio_runtime::boxed]
    pub async fn record_and_count(
        &self,
        batch: &[IncomingReceipt],
    ) -> Result<(Vec<bool>, u64), LedgerError> {
        self.record_from(batch, ReportSource::Evidence).await
    }

    async fn record_from(
        &self,
        batch: &[IncomingReceipt],
        source: ReportSource,
    ) -> Result<(Vec<bool>, u64), LedgerError> {
        let ids = self.match_rows(batch).await?;
        let accepted = batch
            .iter()
            .filter_map(|of| Some((of.receipt.reference?, Some(&*of.provider))));
        self.ledger
            .reopen_lost_resends(&Vec::from_iter(accepted))
            .await?;
        let batch = &*self.apply_channel_rules(batch, &ids).await?;
        let RecordedReceipts {
            matches,
            rows: subjects,
        } = self.ledger.record_receipts(batch, &ids, source).await?;
        let matched = batch.iter().zip(&ids).zip(&matches);
        let matched = matched.filter_map(|(receipt, request)| request.delivery.and(Some(receipt)));
        self.track_routes(
            matched
                .filter_map(|(of, id)| Some((of, subjects.get_key_value(id.as_ref()?)?)))
                .collect(),
        )
        .await?;
        let mut moves = HashMap::new();
        let mut entries = Vec::new();
        let mut suppressions = Vec::new();
        let mut found = Vec::with_capacity(batch.len());
        for ((incoming, id), request) in batch.iter().zip(ids).zip(matches) {
            // An operator has since resent the message, and knew of its bounce. Opt-outs and complaints still apply.
            let is_replaced = request.delivery.is_none();
            let id = id.filter(|id| is_replaced || subjects.contains_key(id));
            found.push(id.is_some());
            let Some(id) = id else { continue };
            if let Some(reason) = incoming.receipt.suppression_reason()
                && !(is_replaced && reason == SuppressionReason::Bounced)
            {
                suppressions.push(ReceiptSuppression {
                    notification: id,
                    reason,
                    provider: &incoming.provider,
                    at: incoming.receipt.at,
                });
            }
            let Some(subject) = subjects.get(&id).filter(|_| !is_replaced) else {
                self.count(incoming, "recorded");
                continue;
            };
            let effect = if subject.is_ignored {
                ReceiptEffect::None
            } else {
                ReceiptEffect::on(subject.phase, subject.in_doubt, subject.held)
            };
            let other =
                conflicting_provider_id(incoming, subject).filter(|_| request.send_key.is_none());
            let result = describe::result(effect, other);
            self.count(incoming, result);
            let detail = stored_text::receipt(
                &incoming.provider,
                &incoming.receipt,
                subject.phase,
                effect,
                other,
            );
            if describe::needs_history_entry(incoming, effect, other) {
                entries.push(ReceiptHistoryEntry {
                    id,
                    incoming,
                    result,
                    second_id: other.and(incoming.receipt.provider_id.as_deref()),
                    detail: (!effect.proves_sent()).then(|| detail.clone()),
                });
            }
            if effect.proves_sent() {
                moves.entry(id).or_insert_with(|| sent(id, subject, detail));
            }
        }
        let mut suppressed = 0;
        if !suppressions.is_empty() {
            suppressed = self.ledger.suppress_recipients(&suppressions).await?;
        }
        let moves: Vec<Move> = moves.into_values().flatten().collect();
        if !moves.is_empty() {
            // Whoever wins a concurrent transition has seen the receipt.
            self.ledger.apply(&moves).await?;
        }
        if !entries.is_empty() {
            self.ledger.add_receipt_history(&entries).await?;
        }
        Ok((found, suppressed))
    }

    /// Finds each receipt's row by our reference, or else by the provider's id.
    async fn match_rows(
        &self,
        batch: &[IncomingReceipt],
    ) -> Result<Vec<Option<Uuid>>, LedgerError> {
        let unnamed = batch.iter().filter(|of| of.receipt.reference.is_none());
        let provider_ids: Vec<&str> = unnamed
            .filter_map(|of| of.receipt.provider_id.as_deref())
            .collect();
        let known = match provider_ids.is_empty() {
            true => HashMap::new(),
            false => self.ledger.find_by_provider_ids(&provider_ids).await?,
        };
        let match_rows = |of: &IncomingReceipt| match of.receipt.reference {
            Some(reference) => Some(notification_of(reference)),
            None => {
                let id = of.receipt.provider_id.clone()?;
                known.get(&(of.provider.to_string(), id)).copied()
            }
        };
        Ok(batch.iter().map(match_rows).collect())
    }

    fn count(&self, incoming: &IncomingReceipt, result: &'static str) {
        let label = ByProviderResult {
            provider: (&incoming.provider).into(),
            result: result.into(),
        };
        self.metrics.receipts.get_or_create_owned(&label).inc();
    }
}

/// The row's provider id, if the receipt has a different one.
fn conflicting_provider_id<'s>(
    incoming: &IncomingReceipt,
    subject: &'s ReceiptTarget,
) -> Option<&'s str> {
    let known = subject.provider_id.as_deref()?;
    let updates = incoming.receipt.provider_id.as_deref()?;
    (known != updates).then_some(known)
}

fn sent(id: Uuid, subject: &ReceiptTarget, detail: String) -> Option<Move> {
    Move::new(id, subject.attempt, subject.phase, Phase::Sent)
        // The provider's id is on the row by now.
        .map(|sent| sent.proof(Source::Receipt, None))
        .map(|sent| sent.note("receipts", "receipt", detail))
        .inspect_err(
            |error| tracing::error!(%error, %id, "illegal phase transition; this is a bug"),
        )
        .ok()
}
