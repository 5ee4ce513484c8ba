//! Periodic tasks: leases, presence, secret files and resolver passes.

use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Role, RunningProcess};
use nuncio_config::{AlertsConfig, UrlFile, WebhookConfig};
use nuncio_domain::sanitize::sanitize;
use nuncio_ledger::Ledger;
use nuncio_ledger::process::processes::ProcessInfo;
use nuncio_provider::Provider;
use nuncio_resolver::{Resolver, Scheduler};
use nuncio_runtime::periodic::Pass;
use nuncio_runtime::periodic::schedule::{self, Runner, Task};

/// Linux's limit for a host name.
const MAX_HOST_LEN: usize = 64;

pub(super) fn host_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    sanitize(&host, MAX_HOST_LEN)
}

impl RunningProcess {
    /// This process, with the task's share of the pool.
    pub(super) fn for_task(&self, task: &Task) -> Self {
        Self {
            ledger: self.ledger.for_task(task),
            ..self.clone()
        }
    }

    /// Repeats `pass` as the schedule says. Processes with equal `settings` share a lease, so these must be all that the pass
    /// depends on. Call it before [`Self::start_presence`].
    pub(super) fn spawn_housekeeping<S: Send + 'static>(
        &self,
        task: &Task,
        settings: &str,
        state: S,
        pass: Pass<(Ledger, S)>,
    ) {
        let state = (self.ledger.for_task(task), state);
        if task.runner != Runner::Holder {
            return self.spawn_periodic(state, pass);
        }
        let lease = format!("{}({settings})", task.name.to_lowercase());
        self.leases
            .send_modify(|all| all.extend([(lease.clone(), false)]));
        let state = (self.leases.subscribe(), lease, state, pass);
        self.spawn_periodic(state, |(leases, lease, state, pass)| {
            Box::pin(async move {
                let _ = leases.wait_for(|all| all[&*lease]).await;
                pass(state).await
            })
        });
    }

    /// Records this process's presence periodically, so that a crash loop can be traced to its host, and updates its
    /// leases.
    pub(super) fn start_presence(&self, roles: &[Role]) {
        let roles = roles.iter().filter_map(ValueEnum::to_possible_value);
        let roles: Vec<String> = roles.map(|role| role.get_name().to_owned()).collect();
        let info = ProcessInfo {
            host: host_name(),
            pid: std::process::id(),
            version: env!("NUNCIO_VERSION"),
            roles: roles.join(","),
            tasks: self.leases.borrow().keys().cloned().collect(),
            failing_logins: Vec::new(),
        };
        let state = (self.clone(), info, Instant::now());
        self.spawn_periodic(state, |(this, info, began)| {
            Box::pin(async move {
                let failing = this.config.url_files().filter(|it| it.has_failing_login());
                info.failing_logins = failing.map(|it| it.section.clone()).collect();
                // Readiness already reports an unreachable ledger.
                let held = this.ledger.record_process_heartbeat(info, began.elapsed());
                let held = held.await.unwrap_or_default();
                this.leases.send_modify(|all| {
                    for (lease, is_held) in all {
                        *is_held = held.contains(lease);
                    }
                });
                schedule::PRESENCE.period
            })
        });
    }

    /// Applies changes of the secret files of providers, webhooks, databases and the broker.
    pub(super) fn start_secret_reload(&self) {
        self.spawn_periodic(self.config.clone(), |config| {
            let config = config.clone();
            Box::pin(async move {
                let reload = tokio::task::spawn_blocking(move || {
                    config.providers.iter().for_each(Provider::reload_secrets);
                    let webhooks = config.events.iter().flat_map(|events| &events.webhooks);
                    webhooks.for_each(WebhookConfig::reload_secrets);
                    config.alerts.iter().for_each(AlertsConfig::reload_secrets);
                    config.url_files().for_each(UrlFile::reload);
                });
                // The panic hook has logged a panic, and the previous secrets still apply.
                let _ = reload.await;
                schedule::SECRETS.period
            })
        });
    }
}

/// Runs resolver passes until `stop`.
pub(super) async fn resolve_every(resolver: Resolver, every: Duration, stop: CancellationToken) {
    let resolver = Arc::new(resolver);
    let mut scheduler = Scheduler::new(resolver.clone(), &stop);
    while scheduler.wait().await {
        match scheduler.pass(every).await {
            Ok(report) if report.taken > 0 => {
                tracing::info!(taken = report.taken, verdicts = ?report.verdicts, parked = report.parked.len(), "resolver pass");
            }
            Ok(_) => {}
            Err(error) => {
                tracing::error!(%error, "a resolver pass failed");
                resolver.wait_for_recovery(&stop).await;
            }
        }
    }
}
