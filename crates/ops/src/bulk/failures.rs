//! The failures in a provider's export or listing: what they allow, and how a decision records them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::RestAction;
use super::apply::PAGE_SIZE;
use super::proof_plan::{FileEvidence, ProofReport};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::log_record::{LogRecord, RecordMeaning};
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::message::identity::of_generation;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_import::proof::{LedgerContext, ProofFile};
use nuncio_ledger::operator::decisions::{Action, DecisionItem};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_ledger::suppression::{ReceiptSuppression, SuppressionReason};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_resolver::reconcile::as_receipt;
use nuncio_telemetry::metrics::Metrics;

impl FileEvidence<'_> {
    /// What to record for a row whose line has failed, if the vendor's codes are known.
    pub(super) fn failure(&self, row: &Row, line: u64) -> Option<LogRecord> {
        let line = self.file.line(line)?;
        let mut failure = *line.failure.clone()?;
        failure.reference = line.key.or(Some(of_generation(row.id, row.generation)));
        failure.at = line.at.or(row.first_request_at).unwrap_or(row.accepted_at);
        let is_own = |from: &str| {
            let key = sender_key(from);
            self.context.own_senders.contains(&key) || self.context.matched_senders.contains(&key)
        };
        if failure.opted_out && line.key.is_none() && !line.from.as_deref().is_none_or(is_own) {
            (failure.opted_out, failure.cause) = (false, Some(FailureCause::Refused));
        }
        // The rules for expiry need the channel's providers, which a command without secrets lacks.
        let code = failure.error_code.as_deref().unwrap_or_default();
        if self
            .hints
            .vendor
            .is_some_and(|it| it.expiry_codes.contains(&code))
        {
            failure.cause = None;
        }
        Some(failure)
    }

    /// Adds the latest opt-out of each notification that a line matches, whether or not the file decides it.
    pub(super) async fn add_opt_outs(
        &self,
        ledger: &Ledger,
        report: &mut ProofReport,
        is_provider_known: bool,
    ) -> Result<(), LedgerError> {
        let lines = self.file.opt_outs(self.context);
        let mut ids = Vec::from_iter(lines.values().flatten().copied());
        // Only the provider that reported an opt-out can lift it, so that provider must be known.
        ids.retain(|_| is_provider_known);
        let mut rows = HashMap::new();
        for page in ids.chunks(PAGE_SIZE as usize) {
            let found = ledger.rows_by_id(page.to_vec()).await?;
            rows.extend(found.into_iter().map(|row| (row.id, row)));
        }
        for (line, owners) in lines {
            let mut is_recorded = false;
            for row in owners.iter().filter_map(|id| rows.get(id)) {
                if let Some(failure) = self.failure(row, line).filter(|it| it.opted_out) {
                    let at = failure.at;
                    let latest = report.opt_outs.entry(row.id).or_insert(failure);
                    (latest.at, is_recorded) = (latest.at.max(at), true);
                }
            }
            report.other_opt_outs += usize::from(!is_recorded);
        }
        Ok(())
    }

    /// What a failure itself decides. `None` if the operator's action for the rest applies.
    pub(super) fn action_for(&self, failure: &LogRecord, rest: RestAction) -> Option<Action> {
        let code = failure.error_code.as_deref().unwrap_or_default();
        let is_limit = self
            .hints
            .vendor
            .is_some_and(|it| (it.is_account_limit)(code, ""));
        let is_blocked =
            failure.opted_out || failure.cause == Some(FailureCause::Refused) && !is_limit;
        if failure.meaning() == RecordMeaning::Sent {
            (is_blocked || rest == RestAction::Leave).then_some(Action::Sent)
        } else {
            is_blocked.then_some(Action::Close)
        }
    }
}

/// The [keys](sender_key) of the provider's configured senders.
pub(super) fn configured_senders(names: &ConfiguredNames, provider: &str) -> HashSet<String> {
    let configured = names.channels.values().filter_map(|channel| {
        let provider = names.providers.get(provider)?;
        provider.default_sender(&channel.overrides, channel.from.as_deref())
    });
    configured.map(sender_key).collect()
}

/// The keys of the senders on lines with a known id.
pub(super) fn matched_senders(file: &ProofFile, context: &LedgerContext) -> HashSet<String> {
    file.lines
        .iter()
        .filter(|line| context.owner_by_id(line).is_some())
        .filter_map(|line| line.from.as_deref())
        .map(sender_key)
        .collect()
}

/// Suppresses the recipients whose opt-outs a decision's proof file reports. Idempotent.
pub(super) async fn record_opt_outs(
    ledger: &Ledger,
    provider: &str,
    decision: i64,
) -> Result<(), LedgerError> {
    for page in ledger
        .decision_opt_outs(decision)
        .await?
        .chunks(PAGE_SIZE as usize)
    {
        let opt_outs = page.iter().map(|&(notification, at)| ReceiptSuppression {
            notification,
            reason: SuppressionReason::OptedOut,
            provider,
            at: Some(at),
        });
        ledger
            .suppress_recipients(&Vec::from_iter(opt_outs))
            .await?;
    }
    Ok(())
}

/// Records the failed deliveries of the items at the positions that are `done`. Idempotent.
pub(super) async fn record_deliveries(
    ledger: &Ledger,
    provider: &str,
    items: &[DecisionItem],
    done: &HashSet<u32>,
) -> Result<(), LedgerError> {
    let receipts: Vec<IncomingReceipt> = items
        .iter()
        .filter(|item| item.action == Action::Sent && done.contains(&item.position))
        .filter_map(|item| item.failure.as_ref())
        .map(|failure| IncomingReceipt {
            provider: provider.into(),
            receipt: as_receipt(&failure.clone().into(), failure.reference),
        })
        .collect();
    if !receipts.is_empty() {
        let (ledger, metrics) = (ledger.clone(), Arc::new(Metrics::new()));
        ReceiptRecorder { ledger, metrics }
            .record(&receipts)
            .await?;
    }
    Ok(())
}
