//! How far each sender's queue has come, at a provider whose listing omits what is still queued.
//!
//! A control that is queued says nothing about the log. But a message in doubt may wait in the same queue, so it is absent
//! only once a later control of its sender is listed, and each earlier one is listed or known to be queued.

use std::collections::HashMap;

use chrono::{DateTime, TimeDelta, Utc};
use futures_util::future::join_all;

use super::LogPager;
use super::queued::CONCURRENCY;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_ledger::reconcile::pages::ComparedRow;

/// The most controls that are fetched for one listing. With a smaller number, a few stuck texts would hold up all later ones.
const MAX_FETCHES: usize = 64;

/// Concurrent requests may leave a queue out of order by this much. A control that has left and is further behind the last
/// listed one shows a hole in the log.
const MAX_REORDERING: TimeDelta = TimeDelta::minutes(1);

/// The controls of a listing, by [`ComparedRow::sender`].
#[derive(Default)]
pub(super) struct SenderQueues(HashMap<String, SenderControls>);

#[derive(Default)]
struct SenderControls {
    /// When the request of the latest listed control began.
    last_listed: Option<DateTime<Utc>>,
    unlisted: Vec<UnlistedControl>,
}

pub(super) struct UnlistedControl {
    pub(super) provider_id: Option<String>,
    /// The log has had time to show it.
    pub(super) is_settled: bool,
    pub(super) status: QueueStatus,
    /// Its last request, because a resend joins the end of the queue.
    requested_at: DateTime<Utc>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueueStatus {
    NotFetched,
    /// It has left the queue, as the first ones do while the log is listed.
    Left,
    Queued,
    /// The provider does not know it, or the fetch failed.
    NotFound,
}

impl SenderQueues {
    pub(super) fn add_control(&mut self, row: &ComparedRow, is_listed: bool, is_settled: bool) {
        let sender = self.0.entry(row.sender.clone()).or_default();
        if is_listed {
            sender.last_listed = sender.last_listed.max(row.first_request_at);
        } else {
            sender.unlisted.push(UnlistedControl {
                provider_id: row.provider_id.clone(),
                is_settled,
                status: QueueStatus::NotFetched,
                requested_at: row.request_period().1,
            });
        }
    }

    /// Asks the provider which of the unlisted controls are queued.
    #[nuncio_runtime::boxed]
    pub(super) async fn fetch<'a>(&'a mut self, pager: LogPager<'a>) {
        let adapter = pager.provider.current_adapter();
        let Some(queue) = adapter.listing().and_then(|it| it.send_queue()) else {
            return;
        };
        for batch in self.sample().chunks_mut(CONCURRENCY) {
            let fetches: Vec<_> = batch
                .iter()
                .map(|it| pager.message(queue, it.provider_id.as_deref().unwrap_or_default()))
                .collect();
            let results = join_all(fetches).await;
            for (control, result) in batch.iter_mut().zip(&results) {
                control.status = match result {
                    Ok(Some(it)) if it.delivery == Some(Delivery::Accepted) => QueueStatus::Queued,
                    Ok(Some(_)) => QueueStatus::Left,
                    Ok(None) | Err(_) => QueueStatus::NotFound,
                };
            }
            // The pager has already retried, so the next requests would fail too.
            if results.iter().any(Result::is_err) {
                return;
            }
        }
    }

    /// The controls to fetch: each sender's newest, which shows whether it has a queue, and then their oldest.
    pub(super) fn sample(&mut self) -> Vec<&mut UnlistedControl> {
        let mut ranked = Vec::new();
        for sender in self.0.values_mut() {
            sender.unlisted.sort_by_key(|it| it.requested_at);
            let mut controls = sender
                .unlisted
                .iter_mut()
                .filter(|it| it.provider_id.is_some());
            ranked.extend(controls.next_back().into_iter().chain(controls).enumerate());
        }
        ranked.sort_by_key(|(rank, control)| (*rank, control.requested_at));
        ranked
            .into_iter()
            .take(MAX_FETCHES)
            .map(|(_, control)| control)
            .collect()
    }

    /// The unlisted controls, each with whether its sender's queue explains that.
    pub(super) fn unlisted(&self) -> impl Iterator<Item = (&UnlistedControl, bool)> {
        self.0.values().flat_map(|sender| {
            let has_queue = sender.has_queue();
            sender.unlisted.iter().map(move |it| {
                let is_in_order = match it.status {
                    QueueStatus::NotFetched | QueueStatus::Queued => true,
                    QueueStatus::Left => {
                        sender.last_listed <= Some(it.requested_at + MAX_REORDERING)
                    }
                    QueueStatus::NotFound => false,
                };
                (it, has_queue && is_in_order)
            })
        })
    }

    /// Whether a request that ended at this time may still be in its sender's queue.
    pub(super) fn may_hold(&self, sender: &str, last_request: DateTime<Utc>) -> bool {
        self.0
            .get(sender)
            .filter(|it| it.has_queue())
            .is_some_and(|sender| {
                let mut unconfirmed = sender
                    .unlisted
                    .iter()
                    .filter(|it| it.status != QueueStatus::Queued);
                sender.last_listed <= Some(last_request)
                    || unconfirmed.any(|it| it.requested_at <= last_request)
            })
    }
}

impl SenderControls {
    fn has_queue(&self) -> bool {
        self.unlisted
            .iter()
            .rev()
            .any(|it| it.status == QueueStatus::Queued)
    }
}
