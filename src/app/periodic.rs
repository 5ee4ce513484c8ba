//! Periodic tasks: heartbeat, gauges, presence and resolver passes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::domain::sanitize::sanitize;
use crate::http::probes::Health;
use crate::ledger::Ledger;
use crate::ledger::query::notifications::Filter;
use crate::ledger::status::orphans::ConfiguredNames;
use crate::ledger::status::processes::ProcessInfo;
use crate::resolver::{Resolver, Scheduler};
use crate::telemetry::metrics::Metrics;

/// How often the heartbeat is written and readiness is updated.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Refreshing the gauges takes at most 1/`COUNT_SHARE` of the time.
pub(super) const COUNT_SHARE: u32 = 20;

/// Orphans appear only after a change of configuration, and Postgres plans their query again each time.
const ORPHANS_INTERVAL: Duration = Duration::from_secs(5);

/// How often this process records its presence.
const PRESENCE_INTERVAL: Duration = Duration::from_secs(5);
/// Linux's limit for a host name.
const MAX_HOST_LEN: usize = 64;

/// How soon the first count follows the first heartbeat.
const READINESS_POLL: Duration = Duration::from_millis(100);

/// Updates the ledger's readiness and the gauges. Heartbeats never wait for a count: if they stop, other processes
/// conclude that this one has lost the ledger.
pub(super) async fn monitor_ledger(
    ledger: Ledger,
    names: ConfiguredNames,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    stop: CancellationToken,
) {
    let beating = async {
        loop {
            let heartbeat = ledger.beat().await;
            metrics.ledger_ready.set(heartbeat.is_ok().into());
            if health.ledger.swap(heartbeat.is_ok(), Ordering::Relaxed)
                && let Err(error) = heartbeat
            {
                tracing::error!(%error, "cannot write to the database");
            }
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
    };
    let counting = async {
        let mut no_orphans_at = None;
        loop {
            let mut pause = READINESS_POLL;
            if health.ledger.load(Ordering::Relaxed) {
                // The counts would otherwise read every row of these batches. Not timed: a stalled commit must not
                // prolong the pause.
                ledger.delete_finished_batches(true).await;
                let began = Instant::now();
                refresh_gauges(&ledger, &names, &metrics, &mut no_orphans_at).await;
                pause = HEARTBEAT_INTERVAL.max(began.elapsed() * COUNT_SHARE);
            } else {
                metrics.update_ledger_gauges(None, &[]);
            }
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = beating => {}
        () = counting => {}
    }
}

/// Refreshes the gauges. Sections fail independently, so one slow query does not hide the other's gauges.
/// `no_orphans_at` is when the last count of orphans found none.
async fn refresh_gauges(
    ledger: &Ledger,
    names: &ConfiguredNames,
    metrics: &Metrics,
    no_orphans_at: &mut Option<Instant>,
) {
    let open_rows = (ledger.open_rows().await)
        .inspect_err(|error| tracing::warn!(%error, "cannot count open notifications"));
    let mut orphans = Vec::new();
    if no_orphans_at.is_none_or(|at| at.elapsed() >= ORPHANS_INTERVAL) {
        match ledger.orphans(names, &Filter::default()).await {
            Ok(found) => {
                *no_orphans_at = found.is_empty().then(Instant::now);
                orphans = found;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot count notifications of channels that are not configured");
            }
        }
    }
    metrics.update_ledger_gauges(open_rows.ok().as_ref(), &orphans);
}

/// Records this process's presence periodically, so that a crash loop can be traced to its host.
pub(super) async fn report_presence(ledger: Ledger, roles: String, stop: CancellationToken) {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let presence = ProcessInfo {
        host: sanitize(&host, MAX_HOST_LEN),
        pid: std::process::id(),
        version: env!("NUNCIO_VERSION"),
        roles,
    };
    let began = Instant::now();
    let seen = async {
        loop {
            // Readiness already reports an unreachable ledger.
            let _ = ledger
                .record_process_heartbeat(&presence, began.elapsed())
                .await;
            tokio::time::sleep(PRESENCE_INTERVAL).await;
        }
    };
    stop.run_until_cancelled(seen).await;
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
