//! `nuncio run`: starts the configured roles (`start`, `workers`), supervises them (`supervisor`) and shuts
//! them down gracefully (`drain`).

mod alerts;
mod broker_monitor;
mod categories;
mod counters;
mod credentials;
mod drain;
mod health;
mod intake;
mod periodic;
mod postponed;
mod retention;
mod start;
mod stats;
mod supervisor;
mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use chrono::{DateTime, Utc};
use clap::ValueEnum;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::drain::ListenerTasks;
use self::start::Listeners;
use nuncio_config::Config;
use nuncio_engine::broker::connection::BrokerError;
use nuncio_engine::broker::topology::Topology;
use nuncio_engine::http::probes::Health;
use nuncio_engine::http::server::BindError;
use nuncio_engine::intake::refusals::RefusalLog;
use nuncio_engine::worker::poll::Wakeups;
use nuncio_ledger::{Ledger, LedgerError, LedgerSettings};
use nuncio_ops::queues::QueueDepths;
use nuncio_provider::client::{Client, ClientBuildError};
use nuncio_runtime::periodic::{Pass, repeat};
use nuncio_telemetry::metrics::Metrics;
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
    /// Accepts notifications over HTTP and SMTP. Needs `[intake]`.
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
    /// A queue or exchange exists with different arguments, or exceeds a limit.
    #[error("{0}")]
    Topology(BrokerError),
    /// None of the selected roles is configured.
    #[error(
        "nothing to do: the roles `receipts`, `intake`, `outbox`, `events` and `console` each need a configuration section of the same name"
    )]
    NothingToDo,
    /// The certificate for SMTP submission is unusable.
    #[error("intake.smtp.tls: {0}")]
    Certificate(String),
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
#[derive(Clone)]
struct RunningProcess {
    config: Arc<Config>,
    ledger: Ledger,
    client: Client,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    /// The latest queue depths. Empty without the `worker` role.
    queues: watch::Sender<QueueDepths>,
    topology: Arc<Topology>,
    /// The broker's resource alarm. Only a worker probes for it.
    alarm: watch::Sender<Option<String>>,
    /// When the process lost the database, until an evaluation has recorded that.
    database_failed_at: watch::Sender<Option<DateTime<Utc>>>,
    /// The database responds, but the process cannot migrate it while an older release runs.
    awaits_stop: Arc<AtomicBool>,
    /// Why the process stopped, if the ledger has [excluded](LedgerError::excludes_program) it.
    exclusion: watch::Sender<Option<LedgerError>>,
    /// What the HTTP API and SMTP submission have refused.
    refusals: Arc<RefusalLog>,
    /// The housekeeping that this process is configured for, and whether it holds each lease.
    leases: watch::Sender<BTreeMap<String, bool>>,
    wakeups: Wakeups,
    supervisor: Supervisor,
    /// Tasks other than the workers.
    background: TaskTracker,
    /// The background tasks that may be waiting for a provider when shutdown begins.
    resolving: TaskTracker,
    smtp_listeners: ListenerTasks,
    /// The HTTP API and receipts.
    http_listeners: ListenerTasks,
    /// Cancelled when shutdown begins: no new request to a provider is started.
    stop: CancellationToken,
    /// Cancelled once the listeners have ended, or there would be no time left to reply to a submission.
    submissions_stop: CancellationToken,
    /// Cancelled once the workers have drained.
    background_stop: CancellationToken,
}

impl RunningProcess {
    fn spawn_background<T: 'static>(&self, task: impl Future<Output = T> + Send + 'static) {
        self.supervisor.spawn(&self.background, task);
    }

    /// Spawns a background task that an earlier step of the shutdown waits for, through `group`.
    fn spawn_in<T: 'static>(
        &self,
        group: &TaskTracker,
        task: impl Future<Output = T> + Send + 'static,
    ) {
        self.spawn_background(group.track_future(task));
    }

    /// Repeats `pass` from now until the workers have drained.
    fn spawn_periodic<S: Send + 'static>(&self, state: S, pass: Pass<S>) {
        let stop = self.background_stop.clone();
        self.spawn_background(repeat(stop, Duration::ZERO, state, pass));
    }
}

/// Runs the roles until `signal` and the shutdown delay after it, then drains them within the grace period.
///
/// Probes respond from the start, while the process waits for the database and the broker. An incompatible schema or
/// topology is fatal.
pub async fn run(
    config: Config,
    roles: &[Role],
    signal: CancellationToken,
) -> Result<ShutdownReport, StartError> {
    let metrics = Arc::new(Metrics::new());
    let listeners = Listeners::bind(&config, roles, &metrics)?;
    counters::initialize(&metrics, &config);
    let health = Arc::new(start::health(&config, roles, &listeners, &signal));
    let stop = drain::delay_stop(health.clone(), config.shutdown_delay);
    let mut wakeups = Wakeups::default();
    if let Some(events) = &config.events
        && roles.contains(&Role::Events)
    {
        wakeups.events = events
            .destinations
            .iter()
            .map(|it| (*it, Arc::default()))
            .collect();
    }
    let process = RunningProcess {
        ledger: Ledger::open(LedgerSettings {
            segment_counter: Some(metrics.clone()),
            ..LedgerSettings::from(&config)
        })?,
        client: Client::new()?,
        health,
        topology: Arc::new(Topology::new(config.broker.clone())),
        alarm: watch::Sender::default(),
        database_failed_at: watch::Sender::default(),
        awaits_stop: Arc::default(),
        exclusion: watch::Sender::default(),
        refusals: Arc::default(),
        config: Arc::new(config),
        metrics,
        queues: watch::Sender::default(),
        leases: watch::Sender::default(),
        wakeups,
        supervisor: Supervisor::new(stop.clone()),
        background: TaskTracker::new(),
        stop: stop.clone(),
        resolving: TaskTracker::new(),
        smtp_listeners: ListenerTasks::default(),
        http_listeners: ListenerTasks::default(),
        submissions_stop: CancellationToken::new(),
        background_stop: CancellationToken::new(),
    };
    let workers = process.start(roles, listeners).await?;
    let reading = match &workers {
        // Messages from the API and outboxes are sent while this waits for the broker.
        Some(workers) if roles.contains(&Role::Worker) => process.read_queues(workers).await,
        Some(_) | None => Ok(()),
    };
    match &reading {
        Ok(()) => stop.cancelled().await,
        Err(_) => stop.cancel(),
    }
    let deadline = Instant::now() + process.config.shutdown_grace;
    let exclusion = process.exclusion.clone();
    let report = process.shut_down(workers, deadline, reading.is_ok()).await;
    if let Some(error) = exclusion.send_replace(None) {
        return Err(error.into());
    }
    reading.map(|()| report)
}
