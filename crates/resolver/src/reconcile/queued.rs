//! Fetches the messages that a listing lacks by their ids, because they may still be in the provider's queue.

use std::collections::HashSet;

use futures_util::future::join_all;
use uuid::Uuid;

use super::Run;
use super::judge::{Presence, judge};
use super::scope::{Scope, before};
use nuncio_ledger::reconcile::pages::{StagedPage, StagedRecord};

/// The most messages that a run fetches. In another account's log, every notification is absent.
pub(super) const MAX_FETCHES: usize = 10_000;

/// Requests at a time.
pub(super) const CONCURRENCY: usize = 8;

impl Run<'_> {
    /// Adds the records that the provider has, and returns the notifications whose absence is unconfirmed.
    pub(super) async fn fetch_queued(
        &self,
        page: &mut StagedPage,
        scope: &Scope,
        fetches_left: &mut usize,
    ) -> HashSet<Uuid> {
        let (provider, mut unconfirmed) = (self.provider, HashSet::new());
        let adapter = provider.current_adapter();
        let queue = adapter.listing().and_then(|it| it.send_queue());
        let queue = queue.filter(|_| self.purpose.has_report());
        let Some((queue, pager)) = queue.zip(self.reconciler.pager(provider)) else {
            return unconfirmed;
        };
        let mut wanted: Vec<(Uuid, String)> = Vec::new();
        for judged in judge(scope, page).rows {
            let (row, at) = (judged.row, scope.sent_at(judged.row));
            if judged.presence != Presence::Missing || !scope.period.contains(&at) {
                continue;
            }
            // Whoever compares an export may have no access to the API.
            let id = row
                .id_at(&scope.provider)
                .cloned()
                .filter(|_| !scope.from_file);
            if id.is_some() || at > before(scope.covered.1, queue.max_wait()) {
                unconfirmed.insert(row.id);
            }
            wanted.extend(id.map(|id| (row.id, id)));
        }
        for batch in wanted.chunks(CONCURRENCY) {
            if *fetches_left == 0 {
                break;
            }
            *fetches_left = fetches_left.saturating_sub(batch.len());
            let fetches: Vec<_> = batch.iter().map(|it| pager.message(queue, &it.1)).collect();
            let results = join_all(fetches).await;
            for ((row, id), result) in batch.iter().zip(results) {
                match result {
                    Ok(Some(record)) if record.provider_id.as_ref() == Some(id) => {
                        page.records.push(StagedRecord {
                            owner: Some(*row),
                            ..record.into()
                        });
                    }
                    Ok(None) => {
                        unconfirmed.remove(row);
                    }
                    // The pager has already retried, so the next requests would fail too.
                    Ok(Some(_)) | Err(_) => *fetches_left = 0,
                }
            }
        }
        unconfirmed
    }
}
