//! Graceful shutdown: requests in flight are completed and recorded within the grace period.
//!
//! The listeners keep accepting meanwhile, because the next process may not start before this one has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::postponed::wake_at_stop;
use super::{RunningProcess, ShutdownReport};
use nuncio_engine::http::probes::Health;
use nuncio_engine::worker::lane::Lane;

/// The time allowed after the grace period for each of three steps: stopping background tasks, deregistering, and
/// closing connections. Orchestrators add a second or two before they kill.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The time allowed for waking postponed messages. Those that are left keep their schedule.
const WAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The listeners close at the latest this long before the grace period ends. Submissions that are under way have the
/// first half to arrive, and the second half to be stored and get their reply.
const REPLY_MARGIN: Duration = Duration::from_secs(2);

/// Returns the token that starts the drain, `delay` after readiness began to fail. Load balancers send requests until
/// they notice, and nothing stops in that time, so those are handled like any other.
pub(super) fn delay_stop(health: Arc<Health>, delay: Duration) -> CancellationToken {
    if delay.is_zero() {
        return health.stop.clone();
    }
    let stop = CancellationToken::new();
    let token = stop.clone();
    tokio::spawn(async move {
        let wait = async {
            health.stop.cancelled().await;
            if (health.listeners.values()).any(|is_serving| is_serving.load(Relaxed)) {
                tracing::info!(?delay, "not ready: serving until shutdown_delay is over");
                sleep(delay).await;
            }
        };
        // A panic or a failed start stops the process without a signal.
        token.run_until_cancelled(wait).await;
        health.stop.cancel();
        token.cancel();
    });
    stop
}

impl RunningProcess {
    /// Stops the workers, then everything else. `is_orderly` is false if an error caused the shutdown.
    pub(super) async fn shut_down(
        self,
        workers: Option<WorkerTasks>,
        deadline: Instant,
        is_orderly: bool,
    ) -> ShutdownReport {
        self.accept_while_draining(workers.as_ref(), deadline).await;
        let has_sent = workers.as_ref().is_some_and(|it| it.is_sending);
        let in_flight = match workers {
            Some(workers) => workers.drain(deadline).await,
            None => 0,
        };
        if has_sent {
            // Without a database it must not use up the grace period.
            let waking = wake_at_stop(self.ledger.clone(), self.config.clone());
            self.spawn_background(timeout(WAKE_TIMEOUT, waking));
        }
        self.background_stop.cancel();
        self.background.close();
        // A resolver pass may use the rest of the grace period.
        let _ = timeout_at(
            deadline.max(Instant::now() + CLEANUP_TIMEOUT),
            self.background.wait(),
        )
        .await;
        if is_orderly && !self.supervisor.has_panicked() {
            let _ = timeout(CLEANUP_TIMEOUT, self.ledger.record_shutdown()).await;
        }
        // Closing waits for connections in use; after the timeout they are left to the server.
        let _ = timeout(CLEANUP_TIMEOUT, self.ledger.close()).await;
        tracing::info!(in_flight, "stopped");
        ShutdownReport {
            in_flight,
            panicked: self.supervisor.has_panicked(),
        }
    }

    /// Closes the listeners once no request to a provider is in flight, and then stops storing submissions.
    async fn accept_while_draining(&self, workers: Option<&WorkerTasks>, deadline: Instant) {
        let (smtp, http) = (&self.smtp_listeners, &self.http_listeners);
        let margin = REPLY_MARGIN.min(self.config.shutdown_grace);
        let drained = async {
            if let Some(workers) = workers {
                workers.wait_for_sends().await;
            }
            join_tasks(&self.resolving).await;
        };
        let _ = timeout_at(deadline - margin, drained).await;
        smtp.stop.cancel();
        if !smtp.tasks.is_empty() || !http.tasks.is_empty() {
            tracing::info!("closing the listeners");
        }
        // An idle SMTP session takes seconds to end, in which HTTP can still be served.
        let _ = timeout_at(deadline - margin, join_tasks(&smtp.tasks)).await;
        http.stop.cancel();
        for listeners in [smtp, http] {
            let _ = timeout_at(deadline - margin / 2, join_tasks(&listeners.tasks)).await;
        }
        self.submissions_stop.cancel();
    }
}

/// The listeners of one protocol. After `stop`, each ends with its last connection.
#[derive(Clone, Default)]
pub(super) struct ListenerTasks {
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

/// The tasks of all channels, in the order in which they drain.
pub(super) struct WorkerTasks {
    pub(super) lanes: Vec<Arc<Lane>>,
    /// The process has the role `worker`, and does not only store submissions.
    pub(super) is_sending: bool,
    pub(super) intake: TaskTracker,
    /// The tasks that store submissions. During shutdown they only queue them.
    pub(super) submitting: TaskTracker,
    pub(super) sending: TaskTracker,
    pub(super) writing: TaskTracker,
    /// Stops the outcome writer's retries.
    pub(super) abort: CancellationToken,
}

impl WorkerTasks {
    /// Waits until nothing is claimed any more, and every claim has its outcome recorded, which frees its slot.
    async fn wait_for_sends(&self) {
        let slots: Vec<_> = self.lanes.iter().map(slots).collect();
        let in_flight: usize = slots.iter().map(in_flight).sum();
        tracing::info!(in_flight, "stopping: waiting for messages in flight");
        join_tasks(&self.intake).await;
        for (slots, all) in slots {
            drop(
                slots
                    .acquire_many(u32::try_from(all).unwrap_or(u32::MAX))
                    .await,
            );
        }
    }

    /// Waits until all outcomes are recorded, or until the deadline. Returns the number still in flight.
    async fn drain(self, deadline: Instant) -> usize {
        let slots: Vec<_> = self.lanes.iter().map(slots).collect();
        let in_flight = || slots.iter().map(in_flight).sum();
        let drain = async {
            join_tasks(&self.intake).await;
            join_tasks(&self.submitting).await;
            for lane in &self.lanes {
                lane.work.close();
            }
            join_tasks(&self.sending).await;
            // This drops the last settlers, so the writer flushes and ends.
            drop(self.lanes);
            join_tasks(&self.writing).await;
        };
        let in_time = timeout_at(deadline, drain).await.is_ok();
        let left = in_flight();
        if !in_time {
            tracing::warn!(
                in_flight = left,
                "shutdown_grace is over: the resolver will settle the messages still in flight"
            );
            self.abort.cancel();
        }
        left
    }
}

async fn join_tasks(tasks: &TaskTracker) {
    tasks.close();
    tasks.wait().await;
}

/// A lane's semaphore and its capacity.
fn slots(lane: &Arc<Lane>) -> (Arc<Semaphore>, usize) {
    (lane.slots.clone(), lane.channel.concurrency)
}

fn in_flight((slots, all): &(Arc<Semaphore>, usize)) -> usize {
    all.saturating_sub(slots.available_permits())
}
