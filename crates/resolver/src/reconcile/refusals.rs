//! Logged refusals that forbid a resend: which request in doubt they belong to, and what they change.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use uuid::Uuid;

use super::assign::Assignment;
use super::judge::as_receipt;
use super::scope::Scope;
use nuncio_domain::evidence::log_record::RecordMeaning;
use nuncio_domain::evidence::matching::{MatchRules, Ownership, Period};
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::message::identity::{generation_of, notification_of};
use nuncio_domain::phase::Phase;
use nuncio_domain::request::RequestOutcome;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};
use nuncio_ledger::reconcile::refusals::KnownRefusal;
use nuncio_ledger::suppression::{ReceiptSuppression, SuppressionReason};
use nuncio_ledger::{Ledger, LedgerError};

/// Loads what may explain the page's refusals.
pub(super) async fn load_known(ledger: &Ledger, page: &mut StagedPage) -> Result<(), LedgerError> {
    let codes: BTreeSet<&str> = page
        .records
        .iter()
        .filter(|it| it.meaning().forbids_resend())
        .filter_map(|it| it.error_code.as_deref())
        .collect();
    if !codes.is_empty() {
        let ids: Vec<Uuid> = page.rows.iter().map(|it| it.id).collect();
        page.known_refusals = ledger.known_refusals(&ids, &Vec::from_iter(codes)).await?;
    }
    Ok(())
}

impl Assignment<'_> {
    /// Drops one record for each refusal that a response has reported, and gives the others to the requests in doubt.
    /// Equal messages to one recipient share a record, since its reason applies to all of them. Only the records that
    /// forbid a resend remain in `refusals`.
    pub(super) fn link_refusals(
        &mut self,
        scope: &Scope,
        rules: &MatchRules,
        known: &[KnownRefusal],
    ) {
        self.refusals
            .retain(|it| !scope.is_relay_log && !scope.is_test_message(it));
        self.refusals.sort_by_key(|it| it.at);
        for refusal in known {
            let row = self
                .rows
                .iter()
                .find(|it| it.row.id == refusal.notification);
            let mut left = refusal.requests;
            self.refusals.retain(|record| {
                let is_explained = left > 0
                    && record.meaning().forbids_resend()
                    && record.error_code.as_ref() == Some(&refusal.code)
                    && row
                        .is_some_and(|it| may_belong(scope, rules, it.row, refusal.period, record));
                left -= i64::from(is_explained);
                !is_explained
            });
        }
        let named: HashMap<Uuid, &StagedRecord> = self
            .refusals
            .iter()
            .filter_map(|it| Some((notification_of(it.reference?), *it)))
            .collect();
        let rows = Vec::from_iter(self.rows.iter().map(|it| it.row));
        for assigned in &mut self.rows {
            let row = assigned.row;
            let is_current = |record: &&StagedRecord| {
                record
                    .reference
                    .is_none_or(|key| generation_of(key) >= row.first_generation)
            };
            let Some(period) = doubt_period(row, &scope.provider) else {
                let record = named.get(&row.id).copied();
                assigned.rejections.extend(record.filter(is_current));
                continue;
            };
            assigned.rejections = self
                .refusals
                .iter()
                .copied()
                .filter(is_current)
                .filter(|it| may_belong(scope, rules, row, period, it))
                .collect();
            let own = || assigned.rejections.iter().copied();
            let refusal = own()
                .filter(|it| it.meaning().forbids_resend())
                .max_by_key(|it| (it.opted_out_at, it.meaning()));
            let is_shared = own().filter(|it| it.reference.is_none()).any(|record| {
                row.content_erased
                    || rows.iter().any(|other| {
                        other.id != row.id
                            && other.recipient.eq_ignore_ascii_case(&row.recipient)
                            && may_belong(scope, rules, other, other.request_period(), record)
                    })
            });
            (assigned.refusal, assigned.has_shared_rejection) = (refusal, is_shared);
        }
        self.refusals.retain(|it| it.meaning().forbids_resend());
    }
}

/// When the row's requests in doubt can have reached this provider.
fn doubt_period(row: &ComparedRow, provider: &str) -> Option<Period> {
    let current = row
        .first_request_at
        .zip(row.last_request_at)
        .filter(|_| row.is_in_doubt && row.may_be_at(provider));
    let period = row
        .requests_at(provider)
        .into_iter()
        .filter(|it| it.outcome == RequestOutcome::Unknown)
        .filter_map(|it| it.requested_at.zip(it.ended_at))
        .chain(current)
        .reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)))?;
    row.due.claimed(period)
}

/// Whether a request that this row made in this period may have left the record.
fn may_belong(
    scope: &Scope,
    rules: &MatchRules,
    row: &ComparedRow,
    period: Period,
    record: &StagedRecord,
) -> bool {
    if let Some(key) = record.reference {
        return notification_of(key) == row.id;
    }
    let record = record.as_unnamed();
    !scope.has_references
        && !record.to.is_empty()
        && record.to.eq_ignore_ascii_case(&row.recipient)
        && rules.compare(&record, row.text.as_deref(), period) == Ownership::Matches
}

/// Whether a listed refusal ends this row as `unconfirmed`.
pub(super) fn closes(scope: &Scope, row: &ComparedRow, record: &StagedRecord) -> bool {
    let is_open = row.phase == Phase::Parked
        // After a failover, the resolver first asks the spare.
        || row.phase == Phase::Sending && !row.is_held
            && (row.provider == scope.provider || row.is_in_gap() && row.possible_duplicates == 0)
        // An operator may have queued it in spite of a failure.
        || row.phase == Phase::Queued && record.meaning() == RecordMeaning::Blocked;
    is_open && row.is_in_doubt && scope.is_whole()
}

/// Whether the row's channel lets another provider try in spite of this refusal, as after a spare's trial limit.
pub(super) async fn allows_failover(
    recorder: &ReceiptRecorder,
    provider: &Arc<str>,
    row: Uuid,
    record: &StagedRecord,
) -> Result<bool, LedgerError> {
    let receipts = [IncomingReceipt {
        provider: provider.clone(),
        receipt: as_receipt(record, None),
    }];
    let receipts = recorder
        .apply_channel_rules(&receipts, &[Some(row)])
        .await?;
    Ok(record.opted_out_at.is_none() && receipts[0].receipt.cause == Some(FailureCause::Route))
}

/// Suppresses the row's recipient if the record is an opt-out from our sender. It has the record's time, so that a later
/// START stands. Returns the number of new suppressions.
pub(super) async fn record_opt_out(
    ledger: &Ledger,
    scope: &Scope,
    row: Uuid,
    record: &StagedRecord,
) -> Result<u64, LedgerError> {
    if record.opted_out_at.is_none() || !scope.has_own_sender(record) {
        return Ok(0);
    }
    let opt_out = ReceiptSuppression {
        notification: row,
        reason: SuppressionReason::OptedOut,
        provider: &scope.provider,
        at: record.opted_out_at,
    };
    ledger.suppress_recipients(&[opt_out]).await
}
