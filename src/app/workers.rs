//! Starts the per-channel tasks: consumers, senders and the outcome writer.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::drain::WorkerTasks;
use super::postponed::wake_at_start;
use super::{RunningProcess, StartError};
use nuncio_engine::broker::connection::BrokerError;
use nuncio_engine::broker::consumer::QueueConsumer;
use nuncio_engine::broker::disabled::track_channels;
use nuncio_engine::broker::pool::ConnectionPool;
use nuncio_engine::broker::topology::{OnMismatch, Topology};
use nuncio_engine::intake::batch::Ingester;
use nuncio_engine::intake::submit::Submissions;
use nuncio_engine::worker::breakers::Breakers;
use nuncio_engine::worker::delivery_resend::resend_undelivered;
use nuncio_engine::worker::due::claim_due_rows;
use nuncio_engine::worker::lane::{Lane, LaneContext};
use nuncio_engine::worker::limiter::Limiters;
use nuncio_engine::worker::poll::keep_polling;
use nuncio_engine::worker::send::send_jobs;
use nuncio_engine::worker::settler::Settler;
use nuncio_engine::worker::strict_order::advance_streams;
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::log_throttle::LogThrottle;

impl RunningProcess {
    /// Creates the lanes, and starts the outcome writer. These do not need the broker.
    pub(super) fn start_channels(
        &self,
        breakers: Arc<Breakers>,
        limiters: Limiters,
    ) -> WorkerTasks {
        let (config, ledger) = (&self.config, &self.ledger);
        let abort = CancellationToken::new();
        let (settler, writer) = Settler::new(ledger.clone(), self.metrics.clone(), abort.clone());
        let [intake, submitting, sending, writing] = [(); 4].map(|()| TaskTracker::new());
        self.supervisor.spawn(&writing, writer);
        let shared = LaneContext {
            limiters,
            settler,
            ledger: ledger.clone(),
            client: self.client.clone(),
            breakers,
            metrics: self.metrics.clone(),
        };
        let lanes = config.channels.iter().map(|channel| {
            let lane = Lane::new(channel.clone(), shared.clone(), config.retention);
            if !config.broker.is_enabled() {
                lane.watermark.set_broker_reachable(false);
            }
            Arc::new(lane)
        });
        WorkerTasks {
            lanes: lanes.collect(),
            is_sending: false,
            intake,
            submitting,
            sending,
            writing,
            abort,
        }
    }

    /// Starts the tasks that claim due rows and send. Call it after everything that may hold due rows back has started.
    pub(super) fn start_sending(&self, workers: &mut WorkerTasks, breakers: Arc<Breakers>) {
        workers.is_sending = true;
        let (ledger, stop, supervisor) = (&self.ledger, &self.stop, &self.supervisor);
        for lane in &workers.lanes {
            for _ in 0..lane.channel.concurrency {
                supervisor.spawn(&workers.sending, send_jobs(lane.clone(), stop.clone()));
            }
            let due = claim_due_rows(lane.clone(), ledger.clone(), stop.clone());
            supervisor.spawn(&workers.intake, due);
            let turns = advance_streams(lane.clone(), ledger.clone(), stop.clone());
            supervisor.spawn(&workers.intake, turns);
        }
        let waking = wake_at_start(ledger.clone(), self.config.clone(), stop.clone());
        self.spawn_background(waking);
        let (lanes, wakeups) = (&workers.lanes, &self.wakeups);
        let polling = keep_polling(breakers, lanes.clone(), wakeups.clone(), stop.clone());
        supervisor.spawn(&workers.intake, polling);
        let has_work = wakeups.delivery_resends.clone();
        let resending = resend_undelivered(lanes.clone(), ledger.clone(), has_work, stop.clone());
        supervisor.spawn(&workers.sending, resending);
    }

    pub(super) fn ingester(&self, fails_fast: bool) -> Ingester {
        Ingester {
            ledger: self.ledger.clone(),
            log_throttle: LogThrottle::default(),
            fails_fast,
        }
    }

    /// Starts the tasks that claim messages from the API and outboxes.
    pub(super) fn start_submissions(
        &self,
        workers: &WorkerTasks,
        is_worker: bool,
    ) -> Vec<Submissions> {
        let intake = || self.ingester(true);
        let all = workers.lanes.iter().map(|lane| {
            let (submissions, claimers) = Submissions::new(
                lane,
                is_worker.then_some(&self.stop),
                &self.submissions_stop,
                intake,
            );
            for claimer in claimers {
                let claiming = claimer.run(self.submissions_stop.clone());
                self.supervisor.spawn(&workers.submitting, claiming);
            }
            submissions
        });
        all.collect()
    }

    /// Waits for the broker, if there is one, then starts the consumers.
    pub(super) async fn read_queues(&self, workers: &WorkerTasks) -> Result<(), StartError> {
        let (config, lanes, stop) = (&self.config, &workers.lanes, &self.stop);
        let consumers = self.health.consumers.iter().map(|(_, state)| state.clone());
        if !config.broker.is_enabled() {
            let channels = lanes.iter().cloned().zip(consumers).collect();
            self.supervisor
                .spawn(&workers.intake, track_channels(channels, stop.clone()));
            return Ok(());
        }
        let broker = Arc::new(config.broker.clone());
        let Some(available) = wait_for_topology(&self.topology, lanes, stop).await else {
            return Ok(());
        };
        let available = available.map_err(StartError::Topology)?;
        let connections = Arc::new(ConnectionPool::new(broker.clone(), lanes.len()));
        self.start_queue_monitor(connections.clone());
        self.start_broker_monitor();
        let declared = Instant::now();
        let each = lanes.iter().zip(consumers).zip(available);
        for (index, ((lane, state), is_declared)) in each.enumerate() {
            let consumer = QueueConsumer {
                lane: lane.clone(),
                broker: broker.clone(),
                topology: self.topology.clone(),
                connections: connections.clone(),
                index,
                intake: self.ingester(false),
                state,
                declared: is_declared.then_some(declared),
            };
            self.supervisor
                .spawn(&workers.intake, consumer.run(stop.clone()));
        }
        Ok(())
    }
}

/// Declares the topology once the broker responds, and returns for each channel whether its queue is available. Fails
/// only on a mismatch. Returns `None` if shutdown began first.
async fn wait_for_topology(
    topology: &Topology,
    lanes: &[Arc<Lane>],
    stop: &CancellationToken,
) -> Option<Result<Vec<bool>, BrokerError>> {
    let should_retry = |error: &BrokerError| {
        if !error.is_mismatch() {
            tracing::warn!(%error, "waiting for the broker");
            for lane in lanes {
                lane.watermark.set_broker_reachable(false);
            }
        }
        !error.is_mismatch()
    };
    let channels = Vec::from_iter(lanes.iter().map(|lane| lane.channel.clone()));
    let declare = || async {
        let results = topology.declare_all(&channels, OnMismatch::Stop).await?;
        let available = results
            .into_iter()
            .zip(&channels)
            .map(|(result, channel)| match result {
                Err(error) if !error.is_mismatch() => {
                    // Its consumer declares it again.
                    tracing::warn!(channel = %channel.name, %error, "the queue is not available");
                    Ok(false)
                }
                result => result.map(|()| true),
            });
        available.collect()
    };
    let verified = retry(stop, || declare().boxed_local(), should_retry);
    stop.run_until_cancelled(verified).await?
}
