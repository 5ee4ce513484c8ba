//! Decides which records of a lookup belong to its row, by [assigning](assign) them like a listed page.
//!
//! In a log that can be searched only by recipient, one matching record makes the message `sent`, marked as inferred.
//! If that log has more records that name no other message than nuncio made requests, nuncio parks the message.

use std::collections::HashMap;

use uuid::Uuid;

use super::apply::CONTENT_BATCH;
use super::assign::{Assignment, Basis, assign};
use super::judge::as_receipt;
use super::refusals;
use super::scope::Scope;
use crate::Resolver;
use crate::lookup::LogSession;
use nuncio_config::Channel;
use nuncio_domain::evidence::log_record::{LogRecord, RecordMeaning};
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::send::outcome::LookupResult::{self, Absent, Found};
use nuncio_ledger::LedgerError;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_ledger::reconcile::pages::{StagedPage, StagedRecord};
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::log::retain_similar;

impl Resolver {
    /// What a lookup's records say about its row, without those that something else explains. An opt-out is
    /// recorded at once, so that a crash cannot end the row without it.
    pub(crate) async fn own_records(
        &self,
        session: &LogSession<'_>,
        row: &StaleRow,
        channel: &Channel,
        mut records: Vec<LogRecord>,
    ) -> Result<LookupResult, LedgerError> {
        let provider = &session.log.provider;
        let (id, is_by_recipient) = (
            row.notification.id,
            provider.adapter.capability().look_up.is_by_recipient(),
        );
        if is_by_recipient {
            retain_similar(
                provider,
                &channel.message(&row.notification, row.generation),
                &mut records,
            );
        }
        let code = latest_retryable_code(&records).filter(|_| !session.lease.dry_run);
        if let Some(code) = code {
            let detail = format!(
                "{}'s log has a failed request with error {code}, which allows another request",
                provider.name
            );
            self.ledger
                .record_logged_failure(id, row.attempt, &detail)
                .await?;
        }
        records.retain(|it| it.meaning() != RecordMeaning::Retryable);
        for record in records.iter_mut().filter(|it| it.at == LogRecord::UNDATED) {
            record.at = row.first_request_at;
        }
        // An accepted record under the send key needs no comparison.
        if records.is_empty() || !is_by_recipient && records.iter().any(|it| !it.rejected) {
            return Ok(LookupResult::of(records));
        }
        let page = self.page_of(row, &records).await?;
        let scope = Scope {
            provider: row.provider.clone(),
            tolerance: (MAX_CLOCK_SKEW, MAX_CLOCK_SKEW),
            is_lookup: true,
            ..Scope::default()
        };
        let assignment = assign(&scope, &page);
        let found = unexplained(row, &assignment, &records);
        if !found.is_empty() {
            return Ok(Found(found));
        }
        let own = assignment.rows.iter().find(|it| it.row.id == id);
        let Some(refusal) = own.and_then(|it| it.refusal) else {
            return Ok(Absent);
        };
        if refusals::allows_failover(&self.recorder(), &provider.name, id, refusal).await? {
            return Ok(Absent);
        }
        if !session.lease.dry_run {
            refusals::record_opt_out(&self.ledger, &scope, id, refusal).await?;
        }
        records.retain(|it| it.provider_id == refusal.provider_id && it.at == refusal.at);
        Ok(LookupResult::of(records))
    }

    /// Records the failed delivery of the message that has made this row `sent`.
    pub(crate) async fn record_logged_delivery(
        &self,
        row: &StaleRow,
        result: &LookupResult,
    ) -> Result<(), LedgerError> {
        if let Found(records) = result
            && let Some(record) = records.first().filter(|it| it.reports_problem())
        {
            let send_key = row.notification.send_key(row.generation);
            let receipt = IncomingReceipt {
                provider: row.provider.as_str().into(),
                receipt: as_receipt(&record.clone().into(), Some(send_key)),
            };
            self.recorder().record(&[receipt]).await?;
        }
        Ok(())
    }

    /// The records, and the notifications that they could belong to.
    async fn page_of(
        &self,
        row: &StaleRow,
        records: &[LogRecord],
    ) -> Result<StagedPage, LedgerError> {
        let (ledger, notification) = (&self.ledger, &row.notification);
        let ids: Vec<_> = records
            .iter()
            .filter_map(|it| Some((it.provider_id.as_deref()?, Some(&*notification.to))))
            .collect();
        let owners = ledger.record_owners(&row.provider, &ids).await?;
        let mut similar = ledger.requested_nearby(notification.id).await?;
        similar.extend(owners.iter().map(|(_, owner)| owner));
        let others = owners.iter().filter(|(_, id)| *id != notification.id);
        // If several notifications have an id, the last entry wins, and that must not be this one.
        let owners: HashMap<String, Uuid> = owners.iter().chain(others).cloned().collect();
        let rows = ledger.compared_rows(&similar).await?;
        let claimed = rows
            .iter()
            .find(|it| it.id == notification.id)
            .and_then(|own| own.due.claimed((row.first_request_at, row.last_request_at)));
        let records = records
            .iter()
            .filter(|it| claimed.is_some_and(|(first, _)| first - MAX_CLOCK_SKEW <= it.at))
            .map(|record| StagedRecord {
                owner: owners.get(&record.id()).copied(),
                ..record.clone().into()
            });
        let mut page = StagedPage {
            rows,
            records: records.collect(),
            ..StagedPage::default()
        };
        self.load_email_texts(&mut page).await?;
        refusals::load_known(ledger, &mut page).await?;
        Ok(page)
    }

    async fn load_email_texts(&self, page: &mut StagedPage) -> Result<(), LedgerError> {
        let emails = page.rows.iter().filter(|it| it.recipient.contains('@'));
        let emails: Vec<Uuid> = emails.map(|it| it.id).collect();
        let mut texts = HashMap::new();
        for ids in emails.chunks(CONTENT_BATCH) {
            texts.extend(self.ledger.content_field(ids, "text").await?);
        }
        for similar in &mut page.rows {
            similar.text = texts.remove(&similar.id).or(similar.text.take());
        }
        Ok(())
    }
}

/// The records that prove the row sent. If more records than its requests name no other message, all of those.
fn unexplained(
    row: &StaleRow,
    assignment: &Assignment<'_>,
    records: &[LogRecord],
) -> Vec<LogRecord> {
    let mut left: Vec<_> = assignment.unassigned.iter().map(|it| it.0).collect();
    let (mut own, mut requests, mut is_certain) = (Vec::new(), 1, true);
    for assigned in &assignment.rows {
        if assigned.row.id == row.notification.id {
            requests = assigned.row.requests_at(&row.provider).len().max(1);
        }
        for link in assigned.links.iter().filter(|it| !it.record.is_rejected) {
            let is_own = assigned.row.id == row.notification.id && link.is_current;
            is_certain &= link.basis != Basis::Interchangeable;
            own.extend(is_own.then_some(link.record));
            left.extend((is_own || link.basis != Basis::Named).then_some(link.record));
        }
    }
    let found = if left.len() <= requests { own } else { left };
    records
        .iter()
        .filter(|record| found.iter().any(|it| it.provider_id == record.provider_id))
        // The status of an interchangeable message may be another notification's.
        .map(|record| {
            if is_certain {
                record.clone()
            } else {
                LogRecord::accepted(record.id())
            }
        })
        .collect()
}

fn latest_retryable_code(records: &[LogRecord]) -> Option<&str> {
    records
        .iter()
        .filter(|it| it.meaning() == RecordMeaning::Retryable && it.error_code.is_some())
        .max_by_key(|it| it.at)?
        .error_code
        .as_deref()
}
