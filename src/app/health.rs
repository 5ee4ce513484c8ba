//! Keeps readiness, the gauges and the history of findings current.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::RunningProcess;
use super::alerts::log_change;
use nuncio_engine::broker::pool::{ConnectionPool, release};
use nuncio_engine::http::probes::DeliveryHealth;
use nuncio_health::findings::repeats;
use nuncio_health::findings::silence;
use nuncio_health::status::{StatusSection, StatusSnapshot};
use nuncio_ledger::LedgerError;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::queues::{QueueDepths, measure};
use nuncio_provider::Provider;
use nuncio_runtime::periodic::repeat;
use nuncio_runtime::periodic::schedule::{GAUGES, HEALTH, HEARTBEAT, QUEUES, REPEATED_MESSAGES};
use nuncio_telemetry::metrics;

/// How soon the first count follows the first heartbeat.
const READINESS_POLL: Duration = Duration::from_millis(100);

/// Refreshing the gauges takes at most 1/`COUNT_SHARE` of the time.
const COUNT_SHARE: u32 = 20;

impl RunningProcess {
    /// Separate tasks, so that heartbeats never wait for a count or a gap's marks: if they stop, other processes conclude that this one
    /// has lost the ledger.
    pub(super) fn start_monitors(&self, is_worker: bool) {
        self.start_incident_reports();
        self.start_alerts();
        let queues_due =
            (is_worker && self.config.broker.is_enabled()).then(|| Instant::now() + QUEUES.period);
        self.spawn_periodic(
            (self.for_task(&HEALTH), queues_due),
            |(this, queues_due)| this.evaluate_health(*queues_due).boxed(),
        );
        self.spawn_periodic(self.clone(), |this| this.beat().boxed());
        self.spawn_periodic(self.clone(), |this| this.mark_gaps().boxed());
        self.spawn_periodic(self.for_task(&GAUGES), |this| this.count_rows().boxed());
    }

    /// Measures the channels' queues until shutdown begins, for the dead-letter gauge and the health rules.
    pub(super) fn start_queue_monitor(&self, connections: Arc<ConnectionPool>) {
        let (stop, state) = (self.stop.clone(), (self.for_task(&QUEUES), connections));
        self.spawn_background(repeat(stop, Duration::ZERO, state, |(this, pool)| {
            this.measure_queues(pool).boxed()
        }));
    }

    /// Searches for repeated messages while this process holds the task's lease.
    pub(super) fn start_repeat_detection(&self) {
        self.spawn_housekeeping(&REPEATED_MESSAGES, "", (), |(ledger, ())| {
            Box::pin(async move {
                if let Err(error) = ledger.detect_repeated_messages(repeats::RULE).await {
                    tracing::warn!(%error, "cannot search for repeated messages");
                }
                REPEATED_MESSAGES.period
            })
        });
    }

    async fn beat(&self) -> Duration {
        let heartbeat = self.ledger.beat().await;
        let is_ready = heartbeat.is_ok();
        self.metrics.ledger_ready.set(is_ready.into());
        let was_ready = self.health.ledger.swap(is_ready, Ordering::Relaxed);
        match heartbeat {
            Err(error) if error.excludes_program() && !self.stop.is_cancelled() => {
                tracing::error!(%error, "this process may not use the ledger: stopping");
                self.exclusion.send_replace(Some(error));
                self.stop.cancel();
            }
            Err(error) if was_ready => tracing::error!(%error, "cannot write to the database"),
            Ok(()) | Err(_) => {}
        }
        HEARTBEAT.period
    }

    /// Marks the rows of a gap that a heartbeat has found, even if nothing else waits for them.
    async fn mark_gaps(&self) -> Duration {
        if self.ledger.is_marking()
            && let Err(error) = self.ledger.finish_marks().await
        {
            tracing::warn!(%error, "cannot mark the notifications of a gap, retrying");
        }
        HEARTBEAT.period
    }

    /// The counts fail independently, so one slow query does not hide the other's gauges.
    async fn count_rows(&self) -> Duration {
        let (ledger, metrics) = (&self.ledger, &self.metrics);
        if !self.health.ledger.load(Ordering::Relaxed) {
            metrics.update_ledger_gauges(None, &[]);
            return READINESS_POLL;
        }
        // The counts would otherwise read every row of these batches. Not timed: a stalled commit must not prolong the
        // pause.
        ledger.delete_finished_batches(true).await;
        let began = Instant::now();
        let open_rows = (ledger.open_rows().await)
            .inspect_err(|error| tracing::warn!(%error, "cannot count open notifications"));
        let orphans = ledger.orphans(&self.config.names, &Filter::default()).await;
        let orphans = orphans.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot count notifications of channels that are not configured");
            Vec::new()
        });
        metrics.update_ledger_gauges(open_rows.ok().as_ref(), &orphans);
        GAUGES.period.max(began.elapsed() * COUNT_SHARE)
    }

    /// Evaluates the health rules. Only a worker measures its queues, and should have by `queues_due`.
    async fn evaluate_health(&self, queues_due: Option<Instant>) -> Duration {
        let (names, began) = (&self.config.names, Instant::now());
        let sections = StatusSection::ALL;
        let result = match StatusSnapshot::read(&self.ledger, names, &Filter::default(), &sections)
            .await
        {
            Ok(mut status) => {
                status.queues = self.queues.borrow().clone();
                // Measuring starts only after the first connection.
                if status.queues.is_without_broker() && queues_due.is_some_and(|due| due <= began) {
                    status.queues.error =
                        Some("it has not responded since this process started".into());
                }
                Box::pin(status.read_pending_decisions(&self.ledger, names)).await;
                self.report_health(&status).await
            }
            Err(error) => {
                self.metrics.health.clear();
                Err(error)
            }
        };
        self.health.set_delivery(result.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot evaluate delivery health");
            DeliveryHealth::Failed
        }));
        // A statement that timed out must not suspend the alerts for long, or look like a lasting failure.
        if !self.health.delivery().is_known() {
            return HEALTH.period;
        }
        (began.elapsed() * COUNT_SHARE).clamp(HEALTH.period, 4 * HEALTH.period)
    }

    /// Updates the gauges and the history of findings.
    async fn report_health(&self, status: &StatusSnapshot) -> Result<DeliveryHealth, LedgerError> {
        let (ledger, names, gauges) = (&self.ledger, &self.config.names, &self.metrics.health);
        let (findings, data) = (status.findings(names), &status.health);
        gauges.set_findings(findings.iter().map(|one| {
            let scope = [&one.channel, &one.provider, &one.country, &one.outbox];
            (one.code, one.level, scope.map(Option::as_deref))
        }));
        gauges.set_recent(&data.cohorts, data.now.unwrap_or_default());
        gauges.set_last_day(
            status
                .balances(names, &findings)
                .iter()
                .flat_map(|balance| {
                    let counts = balance.counts().into_iter();
                    counts.filter_map(|(count, value)| {
                        Some((balance.channel.as_deref(), count, value?))
                    })
                }),
        );
        gauges.set_times_to_send(&data.outcomes);
        gauges.set_outboxes(&data.outboxes);
        gauges.set_reconciliations(&data.reconciliations);
        if let Err(error) = silence::record(ledger, &data.send_histories).await {
            tracing::warn!(%error, "cannot record which channels are silent");
        }
        let sources = status.sources(names, self.config.broker.is_enabled());
        let mut evaluation = status.evaluation(names, &findings, &sources);
        evaluation.accounts = Provider::group_by_credentials(&self.config.providers);
        evaluation.database_failed_at = *self.database_failed_at.borrow();
        let unstored = &self.refusals.unstored;
        evaluation.refused_requests = unstored.load(Ordering::Relaxed);
        for (channel, consumer) in &self.health.consumers {
            let backlog = consumer.backlog.lock().zip(data.now);
            let backlog = backlog.map(|((count, at), now)| (count.into(), now - at.elapsed()));
            evaluation.backlogs.insert(channel.to_string(), backlog);
        }
        evaluation.record(ledger).await?.iter().for_each(log_change);
        unstored.fetch_sub(evaluation.refused_requests, Ordering::Relaxed);
        if evaluation.database_failed_at.is_some() {
            self.database_failed_at.send_replace(None);
        }
        ledger
            .record_monitored_channels(&names.channel_names(), self.config.retention.keep)
            .await?;
        let findings = evaluation.urgent_codes();
        Ok(if findings.is_empty() {
            DeliveryHealth::Ok
        } else {
            DeliveryHealth::Critical { findings }
        })
    }

    async fn measure_queues(&self, connections: &ConnectionPool) -> Duration {
        let channels = &self.config.channels;
        let measured = async {
            // A configuration has at least one channel.
            let connection = connections.get(0, &channels[0].name).await?;
            let previous = self.queues.borrow().queues.clone();
            let queues = measure(&connection, &self.config.broker, channels, &previous).await;
            release(connection).await;
            queues
        };
        let depths = QueueDepths::from(measured.await.map_err(|error| error.to_string()));
        if let Some(error) = &depths.error {
            tracing::warn!(%error, "cannot count dead letters");
        }
        let dead = depths.queues.iter().flat_map(|queue| &queue.dead);
        let dead = dead.map(|one| (metrics::channel(&one.channel), one.messages.into()));
        self.metrics.dead_letters.replace(dead);
        self.queues.send_replace(depths.clone());
        let dead = depths.queues.iter().flat_map(|queue| &queue.dead);
        let dead = Vec::from_iter(dead.map(|one| (&*one.channel, one.messages)));
        if !self.health.ledger.load(Ordering::Relaxed) {
            return QUEUES.period;
        }
        if let Err(error) = self.ledger.record_dead_letters(&dead).await {
            tracing::warn!(%error, "cannot record when messages were dead-lettered");
        }
        let own = depths.queues.iter().map(|queue| &queue.own);
        let consumers = Vec::from_iter(own.map(|one| (&*one.channel, one.consumers)));
        if let Err(error) = self.ledger.record_consumers(&consumers).await {
            tracing::warn!(%error, "cannot record the queues' consumers");
        }
        QUEUES.period
    }
}
