//! Startup order: probes and the console first, then the database, then the roles that need it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::ValueEnum;
use tokio_util::sync::CancellationToken;

use super::drain::WorkerTasks;
use super::health::monitor_health;
use super::periodic::{monitor_ledger, report_presence, resolve_every};
use super::{Role, RunningProcess, StartError, stats};
use crate::api::Api;
use crate::config::Config;
use crate::console::Console;
use crate::events::EventDispatcher;
use crate::http::capacity::ListenerKind;
use crate::http::probes::{self, ConsumerState, Health};
use crate::http::server::{BoundSocket, HttpListener};
use crate::ledger::query::notifications::Filter;
use crate::ledger::status::orphans::{self, ConfiguredNames};
use crate::ledger::transition::templates::StoredTemplate;
use crate::ledger::{Ledger, LedgerError};
use crate::outbox::{OutboxMonitor, OutboxRelay, OutboxTable};
use crate::receipts::ReceiptService;
use crate::reconnect::Reconnect;
use crate::resolver::Resolver;
use crate::resolver::reconcile::Reconciler;
use crate::telemetry::metrics::Metrics;
use crate::worker::breakers::Breakers;
use crate::worker::limiter::Limiters;
use crate::worker::templates;

/// The sockets of the roles that are both selected and configured.
pub(super) struct Listeners {
    probes: HttpListener,
    receipts: Option<HttpListener>,
    /// Listens only once the ledger is ready, so that clients fail fast until then.
    intake: Option<BoundSocket>,
    console: Option<HttpListener>,
}

pub(super) struct StartedWorkers {
    pub(super) workers: WorkerTasks,
    /// One per channel. Empty without the `worker` role.
    pub(super) consumers: Vec<Arc<ConsumerState>>,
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
        let relays = roles.contains(&Role::Outbox) && !config.outboxes.is_empty();
        let events = roles.contains(&Role::Events) && config.events.is_some();
        let needs_no_section = |role: &Role| matches!(role, Role::Worker | Role::Resolver);
        let has_a_section =
            receipts.is_some() || intake.is_some() || console.is_some() || relays || events;
        if !has_a_section && !roles.iter().any(needs_no_section) {
            return Err(StartError::NothingToDo);
        }
        let intake =
            intake.map(|intake| BoundSocket::bind(intake.listen, ListenerKind::Intake, metrics));
        let receipts = receipts
            .map(|receipts| HttpListener::bind(receipts.listen, ListenerKind::Receipts, metrics));
        let console = console
            .map(|console| HttpListener::bind(console.listen, ListenerKind::Console, metrics));
        Ok(Self {
            intake: intake.transpose()?,
            probes: HttpListener::bind(config.http.listen, ListenerKind::Probes, metrics)?,
            receipts: receipts.transpose()?,
            console: console.transpose()?,
        })
    }
}

impl RunningProcess {
    /// Starts everything except the queue consumers. Returns `None` if no role accepts messages, or if shutdown began
    /// before the database was ready.
    pub(super) async fn start(
        &self,
        config: &Config,
        roles: &[Role],
        listeners: Listeners,
    ) -> Result<Option<StartedWorkers>, StartError> {
        let is_worker = roles.contains(&Role::Worker);
        let consumers: Vec<Arc<ConsumerState>> = match is_worker {
            true => config.channels.iter().map(|_| Arc::default()).collect(),
            false => Vec::new(),
        };
        let outboxes = match roles.contains(&Role::Outbox) {
            true => &config.outboxes[..],
            false => &[],
        };
        let relays: Vec<Arc<AtomicBool>> = outboxes.iter().map(|_| Arc::default()).collect();
        let outbox_names = outboxes.iter().map(|outbox| outbox.name.clone());
        let names = config.channels.iter().map(|channel| channel.name.clone());
        let balanced = [
            listeners.intake.is_some().then_some("intake"),
            listeners.receipts.is_some().then_some("receipts"),
        ];
        let balanced = balanced.into_iter().flatten();
        let health = Arc::new(Health {
            outboxes: outbox_names.zip(relays.iter().cloned()).collect(),
            ledger: AtomicBool::new(false),
            consumers: names.zip(consumers.iter().cloned()).collect(),
            listeners: balanced.map(|name| (name, false.into())).collect(),
            stop: self.stop.clone(),
        });
        let address = listeners.probes.address;
        let routes = probes::routes(health.clone(), self.metrics.clone());
        self.spawn_background(listeners.probes.serve(routes, self.background_stop.clone()));
        tracing::info!(%address, ?roles, "started");
        // The console is needed most during startup and shutdown.
        if let Some(listener) = listeners.console
            && let Some(console) = Console::new(config, &self.client)?
        {
            tracing::info!(address = %listener.address, "console listening");
            self.spawn_background(console.serve(listener, self.background_stop.clone()));
        }

        let request_templates = match is_worker {
            true => templates::in_use(&config.channels),
            false => Vec::new(),
        };
        if !prepare_ledger(&self.ledger, &request_templates, &self.stop).await? {
            return Ok(None);
        }
        let (ledger, background_stop) = (self.ledger.clone(), self.background_stop.clone());
        self.spawn_background(report_presence(ledger, role_names(roles), background_stop));
        if roles.contains(&Role::Events) {
            // Enabled before the first claim and stopped after the drain, so that no event is missed.
            let (ledger, client) = (self.ledger.clone(), self.client.clone());
            let events = EventDispatcher::new(config, ledger, client, self.metrics.clone());
            events.enable().await;
            self.spawn_background(events.run(self.background_stop.clone()));
        }
        let names = ConfiguredNames::of(config);
        // Before the first claim, which its lock would delay. The collector retries, and reports a failure.
        let _ = self.ledger.enable_stats(1).await;
        let (ledger, background_stop) = (self.ledger.clone(), self.background_stop.clone());
        self.spawn_background(stats::collect(
            ledger,
            names.channels.clone(),
            background_stop,
        ));
        warn_of_orphans(&self.ledger, &names).await;
        if is_worker {
            // Like the statistics' trigger, before the first claim. The backlog's task retries.
            let _ = self.ledger.track_erasures().await;
            self.spawn_retention(config);
            let (ledger, background_stop) = (self.ledger.clone(), self.background_stop.clone());
            self.spawn_background(templates::keep_in_use(
                ledger,
                request_templates,
                background_stop,
            ));
        }
        self.spawn_background(monitor_health(
            self.ledger.clone(),
            names.clone(),
            self.metrics.clone(),
            self.queues.subscribe(),
            self.background_stop.clone(),
        ));
        let (ledger, metrics) = (self.ledger.clone(), self.metrics.clone());
        self.spawn_background(monitor_ledger(
            ledger,
            names,
            metrics,
            health.clone(),
            self.background_stop.clone(),
        ));
        let breakers = Arc::new(Breakers::new(self.ledger.clone(), self.metrics.clone()));
        if !breakers.poll_first(&self.stop).await {
            return Ok(None);
        }
        self.spawn_background(breakers.clone().keep_polling(self.background_stop.clone()));
        let limiters = Limiters::new(config, &self.ledger, &self.metrics);
        if roles.contains(&Role::Resolver) {
            let resolver = Resolver::new(
                self.ledger.clone(),
                self.client.clone(),
                breakers.clone(),
                limiters.clone(),
                self.metrics.clone(),
                config,
            );
            for provider in &config.providers {
                if let Some(schedule) = provider.reconcile {
                    let reconciler = Reconciler::new(
                        self.ledger.clone(),
                        self.client.clone(),
                        limiters.clone(),
                        self.metrics.clone(),
                        &config.channels,
                    );
                    let (provider, stop) = (provider.clone(), self.stop.clone());
                    self.spawn_background(reconciler.run_continuously(provider, schedule, stop));
                }
            }
            let every = config.resolver.every;
            self.spawn_background(resolve_every(resolver, every, self.stop.clone()));
        }
        if let Some(listener) = listeners.receipts {
            let (ledger, client) = (self.ledger.clone(), self.client.clone());
            if let Some(receipts) =
                ReceiptService::new(config, ledger, client, self.metrics.clone())
            {
                tracing::info!(address = %listener.address, "listening for receipts");
                self.spawn_background(receipts.serve(listener, self.stop.clone()));
                health.set_serving("receipts");
            }
        }
        let intake = listeners.intake.zip(config.intake.as_ref());
        if !is_worker && intake.is_none() && outboxes.is_empty() {
            return Ok(None);
        }
        // All fallible steps precede the first claim, which a failed start would leave unfinished.
        let intake = match intake {
            Some((socket, intake)) => Some((socket.listen()?, intake)),
            None => None,
        };
        let tables = outboxes.iter().map(OutboxTable::new);
        let tables: Result<Vec<OutboxTable>, sqlx::Error> = tables.collect();
        let tables = tables.map_err(LedgerError::from)?;
        let workers = self.start_channels(config, &breakers, limiters);
        let submissions = match intake.is_some() || !outboxes.is_empty() {
            true => self.start_submissions(&workers, is_worker),
            false => Vec::new(),
        };
        for ((outbox, table), is_ready) in outboxes.iter().zip(tables).zip(relays) {
            let submissions = workers
                .lanes
                .iter()
                .cloned()
                .zip(submissions.iter().cloned());
            let monitor =
                OutboxMonitor::new(outbox, self.ledger.clone(), self.metrics.clone(), is_ready);
            let relay = OutboxRelay::new(outbox, table, submissions, self.intake(true), monitor);
            self.supervisor
                .spawn(&workers.intake, relay.run(self.stop.clone()));
        }
        if is_worker {
            self.start_sending(&workers);
        }
        if let Some((listener, intake)) = intake {
            let routes =
                Api::new(intake, self.ledger.clone(), submissions).routes(&self.metrics.http);
            tracing::info!(address = %listener.address, "listening for notifications");
            self.spawn_background(listener.serve(routes, self.stop.clone()));
            health.set_serving("intake");
        }
        Ok(Some(StartedWorkers { workers, consumers }))
    }
}

/// The roles as `--role` spells them.
fn role_names(roles: &[Role]) -> String {
    let values = roles.iter().filter_map(ValueEnum::to_possible_value);
    let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    names.join(",")
}

/// Waits for the database, migrates it, verifies the suppression key and records the request templates in use. Returns
/// `false` if shutdown began first.
async fn prepare_ledger(
    ledger: &Ledger,
    request_templates: &[StoredTemplate],
    stop: &CancellationToken,
) -> Result<bool, LedgerError> {
    let mut reconnect = Reconnect::default();
    let ready = async || {
        ledger.migrate().await?;
        ledger.seal_suppression_list().await?;
        // Before anything is claimed: the ledger may have been restored.
        ledger.beat().await?;
        ledger.record_templates(request_templates).await
    };
    loop {
        match ready().await {
            Ok(()) => return Ok(true),
            Err(error) if !error.is_transient() => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "waiting for the database");
                if !reconnect.pause(stop).await {
                    return Ok(false);
                }
            }
        }
    }
}

/// Warns about open notifications whose channel or provider is not configured.
async fn warn_of_orphans(ledger: &Ledger, names: &ConfiguredNames) {
    match ledger.orphans(names, &Filter::default()).await {
        Ok(left) => {
            for summary in orphans::summarize(&left) {
                tracing::warn!("{summary}");
            }
        }
        Err(error) => {
            tracing::warn!(%error, "cannot check for notifications on unconfigured channels");
        }
    }
}
