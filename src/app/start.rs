//! Startup order: probes and the console first, then the database, then the roles that need it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use super::drain::WorkerTasks;
use super::intake::IntakeSockets;
use super::periodic::resolve_every;
use super::{Role, RunningProcess, StartError};
use nuncio_config::Config;
use nuncio_config::outbox::Outbox;
use nuncio_console::Console;
use nuncio_engine::events::EventDispatcher;
use nuncio_engine::http::capacity::ListenerKind;
use nuncio_engine::http::connections::Connections;
use nuncio_engine::http::probes::{self, Health};
use nuncio_engine::http::server::{BoundSocket, ListeningSocket};
use nuncio_engine::http::shared::{HttpListener, SharedListeners};
use nuncio_engine::intake::submit::Submissions;
use nuncio_engine::outbox::{OutboxMonitor, OutboxRelay, OutboxTable};
use nuncio_engine::receipts::ReceiptService;
use nuncio_engine::receipts::listener::path_prefixes;
use nuncio_engine::worker::breakers::route_monitor::RouteMonitor;
use nuncio_engine::worker::breakers::{Breakers, needs_watch};
use nuncio_engine::worker::limiter::Limiters;
use nuncio_engine::worker::poll::keep_polling;
use nuncio_engine::worker::templates;
use nuncio_ledger::LedgerError;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::schema::MigrationProgress;
use nuncio_ledger::transition::templates::StoredTemplate;
use nuncio_ledger::unsent::orphans;
use nuncio_resolver::Resolver;
use nuncio_resolver::reconcile::Reconciler;
use nuncio_runtime::periodic::repeat;
use nuncio_runtime::periodic::schedule::{RECONCILIATION, ROUTES, TEMPLATES};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics::Metrics;

/// How often a process that waits for an older release to stop looks again. It lengthens the stop by at most this.
const GATE_POLL: Duration = Duration::from_secs(1);

/// The sockets of the roles that are both selected and configured.
pub(super) struct Listeners {
    probes: ListeningSocket,
    shared: SharedListeners,
    /// The socket of `shared`, unless that is the one of the probes.
    shared_socket: Option<ListeningSocket>,
    receipts: Option<HttpListener>,
    /// Listens only once the ledger is ready, so that clients fail fast until then.
    intake: Option<IntakeSockets>,
    console: Option<ListeningSocket>,
}

impl Listeners {
    pub(super) fn bind(
        config: &Config,
        roles: &[Role],
        metrics: &Metrics,
    ) -> Result<Self, StartError> {
        let receipts = config.receipts.as_ref();
        let receipts = receipts.filter(|_| roles.contains(&Role::Receipts));
        let intake = config.intake.as_ref();
        let intake = intake.filter(|_| roles.contains(&Role::Intake));
        let console = config.console.as_ref();
        let console = console.filter(|_| roles.contains(&Role::Console));
        let relays = !outboxes(config, roles).is_empty();
        let events = roles.contains(&Role::Events) && config.events.is_some();
        let needs_no_section = |role: &Role| matches!(role, Role::Worker | Role::Resolver);
        let has_section =
            receipts.is_some() || intake.is_some() || console.is_some() || relays || events;
        if !has_section && !roles.iter().any(needs_no_section) {
            return Err(StartError::NothingToDo);
        }
        let mut shared = SharedListeners::new(config.shared_address);
        // Before the API, because the path of `receipts.url` may begin like the API's.
        let mounted = receipts.and_then(|receipts| {
            let connections = Connections::of(ListenerKind::Receipts, metrics);
            shared.mount(
                receipts.listen,
                path_prefixes(receipts.base_path()),
                connections,
            )
        });
        // The first to bind, because an unusable certificate is a configuration error.
        let intake = intake.map(|intake| IntakeSockets::bind(intake, &mut shared, metrics));
        let intake = intake.transpose()?;
        let receipts = receipts.map(|receipts| match mounted {
            Some(listener) => Ok(listener),
            None => ListeningSocket::bind(receipts.listen, ListenerKind::Receipts, metrics)
                .map(HttpListener::Own),
        });
        let address = shared.used_address().filter(|it| *it != config.http.listen);
        let shared_socket = address.map(|address| {
            // As on the address of the probes, a connection counts as one of theirs until its first request.
            let connections = Connections::of(ListenerKind::Probes, metrics);
            BoundSocket::bind(ListenerKind::Intake.setting(), address, connections)?.listen()
        });
        let console = console
            .map(|console| ListeningSocket::bind(console.listen, ListenerKind::Console, metrics));
        Ok(Self {
            intake,
            probes: ListeningSocket::bind(config.http.listen, ListenerKind::Probes, metrics)?,
            shared,
            shared_socket: shared_socket.transpose()?,
            receipts: receipts.transpose()?,
            console: console.transpose()?,
        })
    }
}

/// The outboxes that this process relays.
fn outboxes<'a>(config: &'a Config, roles: &[Role]) -> &'a [Outbox] {
    match roles.contains(&Role::Outbox) {
        true => &config.outboxes,
        false => &[],
    }
}

/// The inputs of readiness for these roles, with nothing ready yet.
pub(super) fn health(
    config: &Config,
    roles: &[Role],
    listeners: &Listeners,
    stop: &CancellationToken,
) -> Health {
    let outboxes = outboxes(config, roles).iter();
    let consumed = (config.channels.iter()).filter(|_| roles.contains(&Role::Worker));
    let balanced = listeners.intake.iter().flat_map(IntakeSockets::names);
    let balanced = balanced.chain(listeners.receipts.is_some().then_some("receipts"));
    Health {
        outboxes: (outboxes.map(|it| (it.name.clone(), Arc::default()))).collect(),
        ledger: false.into(),
        consumers: (consumed.map(|it| (it.name.clone(), Arc::default()))).collect(),
        listeners: balanced.map(|name| (name, false.into())).collect(),
        stop: stop.clone(),
        ..Health::default()
    }
}

impl RunningProcess {
    /// Starts everything except the queue consumers. Returns `None` if no role accepts messages, or if shutdown began
    /// before the database was ready.
    pub(super) async fn start(
        &self,
        roles: &[Role],
        listeners: Listeners,
    ) -> Result<Option<WorkerTasks>, StartError> {
        let is_worker = roles.contains(&Role::Worker);
        let shared = listeners.shared.into_routes();
        if let Some(socket) = listeners.shared_socket {
            self.spawn_background(
                HttpListener::Own(socket).serve(shared.clone(), self.background_stop.clone()),
            );
        }
        self.start_probes(listeners.probes, shared, roles);
        self.start_secret_reload();
        self.start_ledger_watch();
        // The console is needed most during startup and shutdown.
        if let Some(listener) = listeners.console {
            self.start_console(listener)?;
        }

        let templates = match is_worker {
            true => templates::in_use(&self.config.channels),
            false => Vec::new(),
        };
        let makes_requests = is_worker || roles.contains(&Role::Resolver);
        // Other roles record opt-outs. Without a category, those apply to all messages, which needs no hold.
        let names = &self.config.names;
        let mut channels = names.channel_names();
        channels.retain(|name| makes_requests || names.category_of(name).is_some());
        let Some(held) = self
            .prepare_ledger(&templates, &channels)
            .await
            .transpose()?
        else {
            return Ok(None);
        };
        if roles.contains(&Role::Events) {
            self.start_events().await;
        }
        if is_worker {
            self.start_retention();
            self.start_repeat_detection();
        }
        self.start_presence(roles);
        self.start_stats();
        self.warn_of_orphans().await;
        if is_worker {
            self.start_credentials_tests();
            let (ledger, stop) = (
                self.ledger.for_task(&TEMPLATES),
                self.background_stop.clone(),
            );
            self.spawn_background(templates::keep_in_use(ledger, templates, stop));
        }
        self.start_monitors(is_worker);

        let breakers = Arc::new(Breakers::new(self.ledger.clone(), self.metrics.clone()));
        self.hold_channels(held, breakers.clone());
        if !breakers.poll_first(&self.stop).await {
            return Ok(None);
        }
        self.start_polling(&breakers, is_worker);
        if makes_requests {
            let providers = self.config.providers.iter();
            for provider in providers.filter(|it| needs_watch(&self.config, it)) {
                let (client, stop) = (self.client.clone(), self.background_stop.clone());
                self.spawn_background(breakers.clone().watch(provider.clone(), client, stop));
            }
        }
        let limiters = Limiters::new(&self.config, &self.ledger, &self.metrics);
        if roles.contains(&Role::Resolver) {
            self.start_resolver(&breakers, &limiters);
        }
        if let Some(listener) = listeners.receipts {
            self.start_receipts(listener);
        }

        // All fallible steps precede the first claim, which a failed start would leave unfinished.
        let intake = listeners.intake.map(IntakeSockets::listen).transpose()?;
        let tables = outboxes(&self.config, roles).iter().map(OutboxTable::new);
        let tables: Result<Vec<OutboxTable>, sqlx::Error> = tables.collect();
        let tables = tables.map_err(LedgerError::from)?;
        let takes_submissions = intake.is_some() || !tables.is_empty();
        if !is_worker && !takes_submissions {
            return Ok(None);
        }
        let mut workers = self.start_channels(breakers.clone(), limiters);
        let submissions = match takes_submissions {
            true => self.start_submissions(&workers, is_worker),
            false => Vec::new(),
        };
        self.start_outboxes(tables, &workers, &submissions);
        if is_worker {
            self.start_sending(&mut workers, breakers);
            let routes = RouteMonitor::new(self.ledger.for_task(&ROUTES), workers.lanes.clone());
            // It holds the lanes, whose outcome writer ends only after the last of them is dropped.
            self.spawn_background(repeat(
                self.stop.clone(),
                Duration::ZERO,
                routes,
                |routes| routes.run_once().boxed(),
            ));
        }
        if let Some(sockets) = intake {
            self.start_intake(sockets, submissions)?;
        }
        Ok(Some(workers))
    }

    /// Keeps the breakers current until the workers have drained.
    fn start_polling(&self, breakers: &Arc<Breakers>, is_worker: bool) {
        let (this, breakers) = (self.clone(), breakers.clone());
        self.spawn_background(
            breakers
                .clone()
                .keep_recording(self.background_stop.clone()),
        );
        self.spawn_background(async move {
            // Until then, the poll that has its lanes does this.
            if is_worker {
                this.stop.cancelled().await;
            }
            keep_polling(breakers, Vec::new(), this.wakeups, this.background_stop).await;
        });
    }

    fn start_probes(&self, listener: ListeningSocket, shared: Router, roles: &[Role]) {
        let address = listener.address;
        let routes = if self.config.shared_address == Some(self.config.http.listen) {
            probes::public_routes(self.health.clone()).merge(shared)
        } else {
            probes::routes(self.health.clone(), self.metrics.clone())
        };
        self.spawn_background(
            HttpListener::Own(listener).serve(routes, self.background_stop.clone()),
        );
        tracing::info!(%address, ?roles, "started");
    }

    fn start_console(&self, listener: ListeningSocket) -> Result<(), LedgerError> {
        if let Some(console) = Console::new(&self.config, &self.client, None)? {
            tracing::info!(address = %listener.address, "console listening");
            self.spawn_background(console.serve(listener, self.background_stop.clone()));
        }
        Ok(())
    }

    /// Waits for the database, migrates it, verifies the suppression key, and records the request templates in use and
    /// the categories of `channels`. Returns those that are held, or `None` if shutdown began first.
    async fn prepare_ledger(
        &self,
        templates: &[StoredTemplate],
        channels: &[String],
    ) -> Option<Result<Vec<String>, LedgerError>> {
        let prepare = || async {
            self.migrate().await?;
            self.ledger.seal_suppression_list().await?;
            // Before anything is claimed: the ledger may have been restored.
            self.ledger.beat().await?;
            self.ledger.record_templates(templates).await?;
            self.ledger.check_categories(channels).await
        };
        let has_waited = AtomicBool::new(false);
        let should_retry = |error: &LedgerError| {
            if error.is_transient() {
                has_waited.store(true, Ordering::Relaxed);
                tracing::warn!(%error, "waiting for the database");
            }
            error.is_transient()
        };
        let began = Instant::now();
        let prepared = retry(&self.stop, || prepare().boxed_local(), should_retry);
        let prepared = self.stop.run_until_cancelled(prepared).await??;
        if prepared.is_ok() && has_waited.into_inner() {
            // The processes that saw this outage begin may all be gone.
            match self.ledger.heartbeats_lost_at(began.elapsed()).await {
                Ok(Some(at)) => self.record_database_failure(at),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot tell when the database outage began"),
            }
        }
        Some(prepared)
    }

    /// Migrates the ledger as soon as no process of an older release is left.
    async fn migrate(&self) -> Result<(), LedgerError> {
        let mut reported = Vec::new();
        loop {
            let report = |text: &str| tracing::warn!("{text}");
            let result = self.ledger.migrate_after_backup(report, log_progress).await;
            let is_refused = matches!(result, Err(LedgerError::OlderProcesses(_)));
            self.awaits_stop.store(is_refused, Ordering::Relaxed);
            match result {
                Err(ref error @ LedgerError::OlderProcesses(ref running)) => {
                    if *running != reported {
                        tracing::warn!(%error, "waiting for older processes to stop");
                        reported.clone_from(running);
                    }
                }
                result => return result.map(drop),
            }
            tokio::time::sleep(GATE_POLL).await;
        }
    }

    /// Events are enabled before the first claim and stopped after the drain, so that none is missed.
    async fn start_events(&self) {
        let (ledger, client) = (self.ledger.clone(), self.client.clone());
        let (metrics, topology) = (self.metrics.clone(), self.topology.clone());
        let events = EventDispatcher::new(
            &self.config,
            ledger,
            client,
            metrics,
            topology,
            self.wakeups.clone(),
        );
        events.enable().await;
        self.spawn_background(events.run(self.background_stop.clone()));
    }

    /// Warns about open notifications whose channel or provider is not configured.
    async fn warn_of_orphans(&self) {
        let names = &self.config.names;
        match self.ledger.orphans(names, &Filter::default()).await {
            Ok(found) => {
                for summary in orphans::summarize(&found) {
                    tracing::warn!("{summary}");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot check for notifications on unconfigured channels");
            }
        }
    }

    fn start_resolver(&self, breakers: &Arc<Breakers>, limiters: &Limiters) {
        for provider in &self.config.providers {
            if let Some(schedule) = provider.reconcile {
                let reconciler = Reconciler::new(
                    self.ledger.for_task(&RECONCILIATION),
                    self.client.clone(),
                    limiters.clone(),
                    self.metrics.clone(),
                    &self.config.channels,
                );
                let (provider, stop) = (provider.clone(), self.stop.clone());
                self.spawn_after_marks(reconciler.run_continuously(provider, schedule, stop));
            }
        }
        let resolver = Resolver::new(
            self.ledger.clone(),
            self.client.clone(),
            breakers.clone(),
            limiters.clone(),
            self.metrics.clone(),
            &self.config,
        );
        let every = self.config.resolver.every;
        self.spawn_after_marks(resolve_every(resolver, every, self.stop.clone()));
    }

    /// Starts one of the resolver's tasks, which all judge stored rows, once a gap's rows are marked.
    fn spawn_after_marks(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (ledger, stop) = (self.ledger.clone(), self.stop.clone());
        self.spawn_in(&self.resolving, async move {
            // The monitors report the errors.
            let marked = retry(&stop, || ledger.finish_marks().boxed(), |_| true);
            if stop.run_until_cancelled(marked).await.flatten().is_some() {
                task.await;
            }
        });
    }

    fn start_receipts(&self, listener: HttpListener) {
        let (ledger, client) = (self.ledger.clone(), self.client.clone());
        let receipts = ReceiptService::new(&self.config, ledger, client, self.metrics.clone());
        if let Some(mut receipts) = receipts {
            receipts.has_unmatched = Some(self.wakeups.unmatched_receipts.clone());
            tracing::info!(address = %listener.address(), "listening for receipts");
            let http = &self.http_listeners;
            self.spawn_in(&http.tasks, receipts.serve(listener, http.stop.clone()));
            self.health.set_serving("receipts");
        }
    }

    fn start_outboxes(
        &self,
        tables: Vec<OutboxTable>,
        workers: &WorkerTasks,
        submissions: &[Submissions],
    ) {
        let outboxes = self.config.outboxes.iter().zip(&self.health.outboxes);
        for ((outbox, (_, is_ready)), table) in outboxes.zip(tables) {
            let lanes = workers.lanes.iter().cloned();
            let channels = lanes.zip(submissions.iter().cloned());
            let (ledger, metrics) = (self.ledger.clone(), self.metrics.clone());
            let monitor = OutboxMonitor::new(outbox, ledger, metrics, is_ready.clone());
            let relay = OutboxRelay::new(outbox, table, channels, self.ingester(true), monitor);
            let relaying = relay.run(self.stop.clone());
            self.supervisor.spawn(&workers.intake, relaying);
        }
    }
}

/// Logs each migration when it starts, and every five seconds while it runs.
fn log_progress(progress: &MigrationProgress) {
    if progress.seconds.is_multiple_of(5) {
        tracing::info!("{progress}");
    }
}
