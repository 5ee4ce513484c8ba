//! `nuncio run`: starts the configured roles (`start`, `workers`, `periodic`), supervises them (`supervisor`) and shuts
//! them down gracefully (`drain`).

mod counters;
mod drain;
mod health;
mod periodic;
mod retention;
mod start;
mod stats;
mod supervisor;
mod workers;

use std::sync::Arc;

use clap::ValueEnum;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::start::Listeners;
use crate::broker::connection::BrokerError;
use crate::broker::topology::ARGUMENT_MISMATCH_HELP;
use crate::config::Config;
use crate::http::server::BindError;
use crate::ledger::{Ledger, LedgerError};
use crate::ops::status::queues::QueueDepths;
use crate::provider::client::{Client, ClientBuildError};
use crate::telemetry::metrics::Metrics;
use supervisor::Supervisor;

/// A role that a process can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Consumes the queues and sends the messages.
    Worker,
    /// Settles messages that are in doubt.
    Resolver,
    /// Receives delivery receipts from providers. Needs `[receipts]` in the configuration.
    Receipts,
    /// Accepts notifications over HTTP. Needs `[intake]`.
    Intake,
    /// Reads notifications from application databases. Needs `[outbox.NAME]`.
    Outbox,
    /// Sends status events to the application. Needs `[events]`.
    Events,
    /// Serves the web console. Needs `[console]`.
    Console,
}

/// Why a process could not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// An address cannot be bound.
    #[error(transparent)]
    Listen(#[from] BindError),
    /// The database schema is incompatible.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// A queue or exchange exists with different arguments.
    #[error("{0}\n{ARGUMENT_MISMATCH_HELP}")]
    Topology(BrokerError),
    /// None of the selected roles is configured.
    #[error(
        "nothing to do: the roles `receipts`, `intake`, `outbox`, `events` and `console` each need a configuration section of the same name"
    )]
    NothingToDo,
    /// TLS cannot be set up.
    #[error(transparent)]
    Client(#[from] ClientBuildError),
}

/// The result of a shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShutdownReport {
    /// Claims without a recorded outcome. The resolver finds them when their lease expires.
    pub in_flight: usize,
    /// A panic caused the shutdown.
    pub panicked: bool,
}

/// The state that all roles share.
struct RunningProcess {
    ledger: Ledger,
    client: Client,
    metrics: Arc<Metrics>,
    /// The latest queue depths. Empty without the `worker` role.
    queues: watch::Sender<QueueDepths>,
    supervisor: Supervisor,
    /// Tasks other than the workers.
    background: TaskTracker,
    /// Cancelled when shutdown begins: no new work is started.
    stop: CancellationToken,
    /// Cancelled once the workers have drained.
    background_stop: CancellationToken,
}

impl RunningProcess {
    fn spawn_background<T>(&self, task: impl Future<Output = T> + Send + 'static) {
        self.supervisor.spawn(&self.background, task);
    }
}

/// Runs the roles until `stop`, then drains them within the grace period.
///
/// Probes respond from the start, while the process waits for the database and the broker. An incompatible schema or
/// topology is fatal.
pub async fn run(
    config: Config,
    roles: &[Role],
    stop: CancellationToken,
) -> Result<ShutdownReport, StartError> {
    let metrics = Arc::new(Metrics::new());
    let listeners = Listeners::bind(&config, roles, &metrics)?;
    let process = RunningProcess {
        ledger: Ledger::from_config(&config, config.database.pool)?
            .with_segment_counter(metrics.clone()),
        client: Client::new()?,
        metrics,
        queues: watch::Sender::default(),
        supervisor: Supervisor::new(stop.clone()),
        background: TaskTracker::new(),
        stop: stop.clone(),
        background_stop: CancellationToken::new(),
    };
    counters::initialize(&process.metrics, &config);
    let grace = config.shutdown_grace;
    let started = process.start(&config, roles, listeners).await?;
    let (workers, consumers) = match started {
        Some(started) => (Some(started.workers), started.consumers),
        None => (None, Vec::new()),
    };
    let reading = match &workers {
        // Messages from the API and outboxes are sent while this waits for the broker.
        Some(workers) if !consumers.is_empty() => {
            process.read_queues(config, consumers, workers).await
        }
        Some(_) | None => Ok(()),
    };
    match &reading {
        Ok(()) => stop.cancelled().await,
        Err(_) => stop.cancel(),
    }
    let is_orderly = reading.is_ok();
    let left = process
        .shut_down(workers, Instant::now() + grace, is_orderly)
        .await;
    reading.map(|()| left)
}
