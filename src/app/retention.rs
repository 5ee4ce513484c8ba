//! Erasure that cannot wait for `nuncio prune`: `keep_content`, `retention.quarantine`, expired counters of send limits,
//! and what the erasures of earlier releases left. With `retention.prune_every`, also the pruning itself.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use super::RunningProcess;
use crate::config::ChannelSettings;
use crate::ledger::{Ledger, LedgerError};
use crate::ops::prune;

/// How soon `keep_content = "0s"` takes effect.
const CONTENT_INTERVAL: Duration = Duration::from_secs(1);
const BACKLOG_INTERVAL: Duration = Duration::from_secs(5);
/// Each pass reads all parked rows.
const PARKED_INTERVAL: Duration = Duration::from_secs(10);
const QUOTA_INTERVAL: Duration = Duration::from_secs(10);
const QUARANTINE_INTERVAL: Duration = Duration::from_secs(60);
const QUARANTINE_BATCH: u32 = 1000;
/// How often a worker asks whether pruning is due.
const PRUNE_POLL: Duration = Duration::from_secs(60);
const ERROR_INTERVAL: Duration = Duration::from_secs(10);

/// A channel with `keep_content`.
struct ExpiringContent {
    channel: Arc<str>,
    keep: Duration,
    has_work: Notify,
}

impl RunningProcess {
    /// Starts a task for the backlog, and tasks for the settings that are in use.
    pub(super) async fn start_retention(&self) {
        // Before the first claim, which its lock would delay. The backlog's task retries.
        let _ = self.ledger.track_erasures().await;
        let mut expiring = Vec::new();
        for channel in &self.config.channels {
            let Some(keep) = channel.keep_content else {
                continue;
            };
            let content = Arc::new(ExpiringContent {
                channel: channel.name.clone(),
                keep,
                has_work: Notify::new(),
            });
            expiring.push(content.clone());
            self.spawn_periodic((self.ledger.clone(), content), |(ledger, content)| {
                erase_content(ledger, content).boxed()
            });
        }
        if !expiring.is_empty() {
            let channels = Vec::from_iter(expiring.iter().map(|it| it.channel.to_string()));
            self.spawn_periodic((self.ledger.clone(), channels), |(ledger, channels)| {
                close_expired_parked(ledger, channels).boxed()
            });
            self.spawn_periodic((self.ledger.clone(), expiring), |(ledger, expiring)| {
                find_expired_content(ledger, expiring).boxed()
            });
        }
        let latest_only = self.config.channels.iter().filter(|it| it.latest_only);
        let latest_only = Vec::from_iter(latest_only.map(|it| it.settings.clone()));
        if !latest_only.is_empty() {
            self.spawn_periodic((self.ledger.clone(), latest_only), |(ledger, channels)| {
                close_overtaken_parked(ledger, channels).boxed()
            });
        }
        self.spawn_periodic(self.ledger.clone(), |ledger| scrub(ledger).boxed());
        let has_counters = self.config.channels.iter().any(|channel| {
            let limits = &channel.limits;
            limits.per_recipient.or(limits.budget).is_some() || channel.same_text_within.is_some()
        });
        if has_counters {
            self.spawn_periodic(self.ledger.clone(), |ledger| prune_quotas(ledger).boxed());
        }
        if let Some(every) = self.config.retention.prune_every {
            let state = (self.ledger.clone(), self.config.retention.keep, every);
            self.spawn_periodic(state, |(ledger, keep, every)| {
                prune_if_due(ledger, *keep, *every).boxed()
            });
        }
        if let Some(age) = self.config.retention.quarantine {
            self.spawn_periodic((self.ledger.clone(), age), |(ledger, age)| {
                prune_quarantine(ledger, *age).boxed()
            });
        }
    }
}

/// Polls once for all channels, and wakes those that have work.
async fn find_expired_content(ledger: &Ledger, all: &[Arc<ExpiringContent>]) -> Duration {
    let keeps: Vec<_> = all.iter().map(|it| (&*it.channel, it.keep)).collect();
    let found = ledger.has_expired_content(&keeps).await;
    for (content, has_work) in all.iter().zip(found.iter().flatten()) {
        if *has_work {
            content.has_work.notify_one();
        }
    }
    let result = found.map(|_| false);
    pause_after("find expired content", result, CONTENT_INTERVAL)
}

async fn erase_content(ledger: &Ledger, content: &ExpiringContent) -> Duration {
    content.has_work.notified().await;
    let (channel, mut result) = (&content.channel, Ok(true));
    while let Ok(true) = result {
        result = ledger.erase_expired_content(channel, content.keep).await;
    }
    pause_after("erase expired content", result, Duration::ZERO)
}

async fn close_expired_parked(ledger: &Ledger, channels: &[String]) -> Duration {
    let result = ledger.close_expired_parked(channels).await;
    pause_after(
        "close expired parked notifications",
        result,
        PARKED_INTERVAL,
    )
}

async fn close_overtaken_parked(ledger: &Ledger, channels: &[ChannelSettings]) -> Duration {
    let result = ledger.close_overtaken_parked(channels).await;
    pause_after(
        "close overtaken parked notifications",
        result,
        PARKED_INTERVAL,
    )
}

async fn scrub(ledger: &Ledger) -> Duration {
    let result = ledger.scrub_backlog().await;
    pause_after("scrub erased notifications", result, BACKLOG_INTERVAL)
}

async fn prune_if_due(ledger: &Ledger, keep: Duration, every: Duration) -> Duration {
    let result = prune::run_if_due(ledger, keep, every).await;
    if let Ok(Some(report)) = &result {
        tracing::info!("pruned the ledger: {report}");
    }
    pause_after(
        "prune the ledger",
        result.map(|_| false),
        every.min(PRUNE_POLL),
    )
}

async fn prune_quotas(ledger: &Ledger) -> Duration {
    let result = ledger.prune_quotas().await.map(|()| false);
    pause_after("prune expired counters", result, QUOTA_INTERVAL)
}

async fn prune_quarantine(ledger: &Ledger, age: Duration) -> Duration {
    let deleted = ledger.prune_quarantined(age, QUARANTINE_BATCH).await;
    if let Ok(deleted @ 1..) = deleted {
        tracing::warn!(
            deleted,
            "deleted quarantined messages after retention.quarantine"
        );
    }
    let result = deleted.map(|deleted| deleted == u64::from(QUARANTINE_BATCH));
    pause_after("prune the quarantine", result, QUARANTINE_INTERVAL)
}

/// The pause after a step that returned whether more work is waiting.
fn pause_after(step: &str, result: Result<bool, LedgerError>, interval: Duration) -> Duration {
    match result {
        Ok(true) => Duration::ZERO,
        Ok(false) => interval,
        Err(error) => {
            tracing::warn!(%error, "cannot {step}");
            ERROR_INTERVAL
        }
    }
}
