//! Confirms by its send key that a row of a gap was sent, where the listing shows only recipients and subjects.

use std::collections::HashSet;

use futures_util::future::try_join_all;

use super::queued::CONCURRENCY;
use super::scope::Scope;
use super::{LogPager, Run};
use nuncio_domain::evidence::log_record::{LogRecord, RecordMeaning};
use nuncio_ledger::LedgerError;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};
use nuncio_provider::LookupQuery;

impl Run<'_> {
    /// Looks up each row of the gap whose recipient has an unknown record, and replaces the records that this finds.
    /// Returns whether every lookup succeeded.
    pub(super) async fn confirm_candidates(
        &self,
        page: &mut StagedPage,
        scope: &Scope,
    ) -> Result<bool, LedgerError> {
        let can_confirm = self.provider.adapter.capability().look_up.proves_absence();
        let gap = self
            .gap
            .as_ref()
            .filter(|_| can_confirm && !scope.has_references);
        let Some((gap, pager)) = gap.zip(self.reconciler.pager(self.provider)) else {
            return Ok(true);
        };
        let unknown = page.records.iter().filter(|it| it.owner.is_none());
        let recipients: HashSet<String> = unknown.filter_map(|it| it.recipient.clone()).collect();
        let candidates = Vec::from_iter(page.rows.iter().filter(|row| {
            gap.rows.contains(&row.id) && recipients.contains(&row.recipient.to_ascii_lowercase())
        }));
        let (mut confirmed, mut is_complete) = (Vec::new(), true);
        for rows in candidates.chunks(CONCURRENCY) {
            let lookups = Vec::from_iter(rows.iter().map(|row| self.find_by_send_key(pager, row)));
            let results = try_join_all(lookups).await?;
            is_complete = results.iter().all(Option::is_some);
            confirmed.extend(results.into_iter().flatten().flatten());
            if !is_complete {
                break;
            }
        }
        let ids: HashSet<_> = confirmed
            .iter()
            .filter_map(|it| it.provider_id.clone())
            .collect();
        page.records
            .retain(|it| it.provider_id.as_ref().is_none_or(|id| !ids.contains(id)));
        page.records.extend(confirmed);
        Ok(is_complete)
    }

    /// The messages under a row's send key. `None` if the lookup fails.
    async fn find_by_send_key(
        &self,
        pager: LogPager<'_>,
        row: &ComparedRow,
    ) -> Result<Option<Vec<StagedRecord>>, LedgerError> {
        let (ledger, channels) = (&self.reconciler.ledger, &self.reconciler.channels);
        let channel = channels.iter().find(|it| *it.name == *row.channel);
        let Some((channel, notification)) =
            channel.zip(ledger.sendable_notification(row.id).await?)
        else {
            return Ok(Some(Vec::new()));
        };
        let query = LookupQuery {
            message: channel.message(&notification, row.generation),
            from: row.request_period().0,
            until: ledger.now().await?,
        };
        let records = pager.look_up(&query).await.inspect_err(|error| {
            tracing::warn!(provider = %self.provider.name, id = %row.id, error, "cannot confirm a record of a gap");
        });
        let named = |record: LogRecord| StagedRecord {
            reference: Some(notification.send_key(row.generation)),
            owner: Some(row.id),
            ..record.into()
        };
        Ok(records.ok().map(|records| {
            let sent = records
                .into_iter()
                .filter(|it| it.meaning() == RecordMeaning::Sent);
            sent.map(named).collect()
        }))
    }
}
