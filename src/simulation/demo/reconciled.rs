//! The demo's last step: `nuncio reconcile --full --dry-run` on each provider's log.

use std::sync::Arc;

use anyhow::Context as _;
use chrono::TimeDelta;

use super::channels::LOG_LAG;
use super::setup::Setup;
use nuncio_domain::evidence::reconciliation::ReconciliationCounts;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_ledger::{Ledger, LedgerSettings};
use nuncio_provider::client::Client;
use nuncio_resolver::reconcile::{ReconcileRequest, Reconciler, RecordSource};
use nuncio_telemetry::metrics::Metrics;

/// Longer than any demo. Its database and its providers have nothing older.
const PERIOD: TimeDelta = TimeDelta::days(1);

/// Compares the logs of these providers with the ledger. It is a dry run, so that parked rows remain for `--keep`.
pub(super) async fn reconcile(
    setup: &Setup,
    providers: &[&str],
) -> anyhow::Result<Vec<ReconciliationCounts>> {
    tokio::time::sleep(LOG_LAG).await;
    let config = &setup.config;
    let ledger = Ledger::open(LedgerSettings::with_pool(config, 2))?;
    let metrics = Arc::new(Metrics::new());
    let limiters = Limiters::new(config, &ledger, &metrics);
    let reconciler = Reconciler::new(
        ledger.clone(),
        Client::new()?,
        limiters,
        metrics,
        &config.channels,
    );
    let now = ledger.now().await?;
    let mut counts = Vec::new();
    for name in providers {
        let provider = config
            .providers
            .iter()
            .find(|provider| *provider.name == **name);
        let provider = provider.context("a provider is not configured")?;
        let request = ReconcileRequest::manual(now - PERIOD..now, true);
        let result = reconciler
            .run(provider, request, RecordSource::Listing, &|_| {})
            .await?;
        counts.push(
            result
                .context("another reconciliation is in progress")?
                .0
                .counts,
        );
    }
    ledger.close().await;
    Ok(counts)
}
