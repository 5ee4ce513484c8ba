//! Starts the posting of alerts, and reports whether this process can use the ledger.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use uuid::Uuid;

use super::RunningProcess;
use super::periodic::host_name;
use nuncio_domain::health::alert::{DATABASE_UNREACHABLE, HEALTH_UNKNOWN};
use nuncio_domain::health::history::FindingChange;
use nuncio_health::alerts::local_log::LocalLog;
use nuncio_health::alerts::poster::{ChangeLog, POST_INTERVAL, Poster};
use nuncio_health::alerts::wording::title;
use nuncio_health::lifecycle::local::LocalFindings;

struct LedgerWatch {
    findings: LocalFindings,
    log: Arc<LocalLog>,
    poster: Poster,
}

impl RunningProcess {
    /// Starts before the ledger is ready, because it may never be.
    pub(super) fn start_ledger_watch(&self) {
        let log = Arc::new(LocalLog::new(host_name()));
        let watch = LedgerWatch {
            findings: LocalFindings::new(Utc::now()),
            poster: self.poster(ChangeLog::Local(log.clone())),
            log,
        };
        self.spawn_periodic((self.clone(), watch), |(this, watch)| {
            this.watch_ledger(watch).boxed()
        });
    }

    pub(super) fn start_alerts(&self) {
        if !self.config.alerts.is_empty() {
            let poster = self.poster(ChangeLog::Stored(Arc::new(self.ledger.clone())));
            self.spawn_periodic(poster, |poster| poster.run_once().boxed());
        }
    }

    fn poster(&self, log: ChangeLog) -> Poster {
        Poster::new(log, self.config.clone(), self.client.clone())
    }

    /// The next evaluation of health records an incident from the earliest such time.
    pub(super) fn record_database_failure(&self, at: DateTime<Utc>) {
        self.database_failed_at
            .send_modify(|known| *known = Some(known.unwrap_or(at).min(at)));
    }

    async fn watch_ledger(&self, watch: &mut LedgerWatch) -> Duration {
        let code = if self.health.ledger.load(Ordering::Relaxed) {
            (!self.health.delivery().is_known()).then_some(HEALTH_UNKNOWN)
        } else {
            // The older release is still sending, and reports its own outages.
            (!self.awaits_stop.load(Ordering::Relaxed)).then_some(DATABASE_UNREACHABLE)
        };
        let changes = watch.findings.observe(code, Utc::now(), Uuid::new_v4);
        if code == Some(DATABASE_UNREACHABLE)
            && let Some(outage) = watch.findings.confirmed(DATABASE_UNREACHABLE)
        {
            self.record_database_failure(outage.began_at);
        }
        changes.for_all.iter().for_each(log_change);
        watch.log.append(&changes, &self.config.alerts);
        watch.poster.run_once().await;
        POST_INTERVAL
    }
}

/// Ends are warnings too, so that no filter shows a beginning without its end.
pub(super) fn log_change(FindingChange { event, finding, .. }: &FindingChange) {
    let key = &finding.key;
    tracing::warn!(
        code = key.code,
        severity = finding.level.as_str(),
        channel = key.channel,
        provider = key.provider,
        country = key.country,
        outbox = key.outbox,
        count = finding.count,
        total = finding.total,
        "finding {event}: {}",
        title(key)
    );
}
