//! Reconciles a provider in the background, for `reconcile_every`.

use std::time::Duration;

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::checkpoint::{listable_from, settle_time};
use super::scope::{LISTING_MARGIN, before};
use super::{Purpose, ReconcileError, ReconcileRequest, Reconciler, RecordSource};
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_ledger::reconcile::results::PreviousRun;
use nuncio_provider::Provider;
use nuncio_provider::listing::ReconcileSchedule;
use nuncio_runtime::periodic::{repeat, schedule};

impl Reconciler {
    /// Runs until `stop`. Of all processes, one at a time works on a provider.
    #[nuncio_runtime::boxed]
    pub async fn run_continuously(
        self,
        provider: Provider,
        schedule: ReconcileSchedule,
        stop: CancellationToken,
    ) {
        let state = (self.clone(), provider, schedule);
        let runs = repeat(stop, Duration::ZERO, state, |(this, provider, schedule)| {
            this.poll(provider, *schedule).boxed()
        });
        runs.await;
        self.suspend_runs().await;
    }

    async fn poll(&self, provider: &Provider, schedule: ReconcileSchedule) -> Duration {
        let (name, started) = (&provider.name, Instant::now());
        match self.run_if_due(provider, schedule).await {
            Ok(Some(report)) => {
                let not_compared: Vec<_> = report.not_compared.iter().map(|it| it.reason).collect();
                tracing::info!(
                    provider = %name, status = ?report.status, ?not_compared,
                    messages = report.counts.log_messages, settled = report.counts.settled,
                    deliveries = report.counts.deliveries, discrepancies = report.counts.discrepancies(),
                    seconds = started.elapsed().as_secs(), "reconciled the provider's log"
                );
            }
            Ok(None) => {}
            Err(error) => tracing::error!(provider = %name, %error, "a reconciliation failed"),
        }
        schedule.every.min(schedule::RECONCILIATION.period)
    }

    /// Compares the window that ends the log's settle time ago, and anything earlier that a downtime has skipped.
    async fn run_if_due(
        &self,
        provider: &Provider,
        schedule: ReconcileSchedule,
    ) -> Result<Option<Reconciliation>, ReconcileError> {
        let previous = self.ledger.previous_reconciliation(&provider.name).await?;
        let now = self.ledger.now().await?;
        let end = before(now, settle_time(provider));
        let start = before(end, schedule.window);
        let start = previous.map_or(start, |previous| previous.until.min(start));
        let start = start.max(listable_from(provider, now)).min(end);
        // Earlier records are those of the application that nuncio has replaced. Only their opt-outs are wanted.
        let first_request = self.ledger.first_request().await?;
        // Pruning must not move the beginning.
        let compared_from = previous.filter(|it| it.since < it.until).map(|it| it.since);
        let begins = first_request
            .into_iter()
            .chain(compared_from)
            .fold(end, Ord::min);
        let purpose = Purpose::Continuous(schedule.every);
        let request = ReconcileRequest {
            list_from: start,
            scan_from: scan_start(previous, start),
            ..ReconcileRequest::new("continuous", start.max(begins)..end, purpose)
        };
        let source = RecordSource::Listing;
        let result = self.run(provider, request, source, &|_| {}).await?;
        Ok(result.map(|(report, _)| report))
    }
}

/// Where a scan of the ledger must begin to find every notification that was requested since `start`.
pub(super) fn scan_start(previous: Option<PreviousRun>, start: DateTime<Utc>) -> DateTime<Utc> {
    let earliest = previous.map(|it| it.scan_from.map_or(start, |at| at.min(start)));
    earliest
        .map(|at| at - LISTING_MARGIN * 3)
        .unwrap_or_default()
}
