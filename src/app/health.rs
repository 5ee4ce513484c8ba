//! Keeps the gauges of queue depths and delivery health current.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::periodic::COUNT_SHARE;
use crate::broker::pool::{ConnectionPool, release};
use crate::config::Channel;
use crate::ledger::Ledger;
use crate::ledger::query::notifications::Filter;
use crate::ledger::status::orphans::ConfiguredNames;
use crate::ops::status::queues::{QueueDepths, measure};
use crate::ops::status::{StatusSection, StatusSnapshot};
use crate::telemetry::metrics::{self, Metrics};

/// A common scrape interval: more frequent updates would not be seen.
const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// Evaluates the health rules until `stop`. Only a worker knows the depths of its queues.
pub(super) async fn monitor_health(
    ledger: Ledger,
    names: ConfiguredNames,
    metrics: Arc<Metrics>,
    queues: watch::Receiver<QueueDepths>,
    stop: CancellationToken,
) {
    let (all, sections) = (
        Filter::default(),
        [StatusSection::Outages, StatusSection::Health],
    );
    let evaluating = async {
        loop {
            let began = Instant::now();
            match StatusSnapshot::read(&ledger, &names, &all, &sections).await {
                Ok(mut status) => {
                    status.queues = queues.borrow().clone();
                    update_gauges(&metrics, &status, &names);
                }
                Err(error) => {
                    metrics.health.clear();
                    tracing::warn!(%error, "cannot evaluate delivery health");
                }
            }
            // A statement that timed out must not suspend the alerts for long.
            let pause = began.elapsed() * COUNT_SHARE;
            tokio::time::sleep(pause.clamp(POLL_INTERVAL, 4 * POLL_INTERVAL)).await;
        }
    };
    stop.run_until_cancelled(evaluating).await;
}

fn update_gauges(metrics: &Metrics, status: &StatusSnapshot, names: &ConfiguredNames) {
    let (gauges, data) = (&metrics.health, &status.health);
    gauges.set_findings(status.findings(names).iter().map(|one| {
        let scope = [&one.channel, &one.provider, &one.country, &one.outbox];
        (one.code, one.level, scope.map(Option::as_deref))
    }));
    gauges.set_recent(&data.cohorts, data.now.unwrap_or_default());
    gauges.set_outboxes(&data.outboxes);
    gauges.set_reconciliations(&data.reconciliations);
}

/// Measures the channels' queues until `stop`, for the dead-letter gauge and for [`monitor_health`].
pub(super) async fn monitor_queues(
    connections: Arc<ConnectionPool>,
    channels: Vec<Arc<Channel>>,
    metrics: Arc<Metrics>,
    latest: watch::Sender<QueueDepths>,
    stop: CancellationToken,
) {
    let Some(first) = channels.first() else {
        return;
    };
    let measuring = async {
        loop {
            let measured = async {
                let connection = connections.get(0, &first.name).await?;
                let queues = measure(&connection, &channels).await;
                release(connection).await;
                queues
            };
            let depths = QueueDepths::from(measured.await.map_err(|error| error.to_string()));
            if let Some(error) = &depths.error {
                tracing::warn!(%error, "cannot count dead letters");
            }
            let dead = depths.queues.iter().map(|queue| &queue.dead);
            let dead = dead.map(|one| (metrics::channel(&one.channel), one.messages.into()));
            metrics.dead_letters.replace(dead);
            latest.send_replace(depths);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    stop.run_until_cancelled(measuring).await;
}
