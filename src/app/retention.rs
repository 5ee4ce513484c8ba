//! Erasure that cannot wait for `nuncio prune`: `keep_content`, `retention.quarantine`, replies, expired counters of
//! send limits, and the backlog of rows to scrub. With `retention.prune_every`, also the pruning itself.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use super::RunningProcess;
use nuncio_config::ChannelSettings;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::prune;
use nuncio_runtime::periodic::schedule::{
    ERASURE_BACKLOG, EXPIRED_CONTENT, EXPIRED_COUNTERS, EXPIRED_PARKED, EXPIRED_REPLIES,
    OVERTAKEN_PARKED, PRUNING, QUARANTINE,
};

/// Content is erased at most this part of its `keep_content` late.
const CONTENT_PRECISION: u32 = 60;
/// How soon `keep_content = "0s"` takes effect.
const MIN_CONTENT_INTERVAL: Duration = Duration::from_secs(1);
const QUARANTINE_BATCH: u32 = 1000;
const ERROR_INTERVAL: Duration = Duration::from_secs(10);

/// A channel with `keep_content`.
struct ExpiringContent {
    channel: Arc<str>,
    keep: Duration,
    has_work: Notify,
}

/// How long the quarantine keeps a message after its last arrival.
#[derive(Debug)]
struct QuarantineAges {
    /// `retention.quarantine`.
    rows: Option<Duration>,
    /// The bodies of codes, by queue.
    bodies: Vec<(String, Duration)>,
}

impl RunningProcess {
    /// Starts the tasks for the backlog and for replies, and tasks for the settings that are in use.
    pub(super) fn start_retention(&self) {
        self.spawn_housekeeping(&ERASURE_BACKLOG, "", (), |(ledger, ())| {
            scrub(ledger).boxed()
        });
        self.spawn_housekeeping(&EXPIRED_REPLIES, "", (), |(ledger, ())| {
            erase_replies(ledger).boxed()
        });
        self.start_content_expiry();
        let latest_only = self.config.channels.iter().filter(|it| it.latest_only);
        let latest_only = Vec::from_iter(latest_only.map(|it| it.settings.clone()));
        if !latest_only.is_empty() {
            let settings = latest_only
                .iter()
                .map(|it| format!("{}={}", it.name, it.doubt_stops_repeats()));
            let settings = Vec::from_iter(settings).join(" ");
            self.spawn_housekeeping(
                &OVERTAKEN_PARKED,
                &settings,
                latest_only,
                |(ledger, all)| close_overtaken_parked(ledger, all).boxed(),
            );
        }
        let has_counters = self.config.channels.iter().any(|channel| {
            let limits = &channel.limits;
            limits
                .per_recipient
                .or(limits.per_stream)
                .or(limits.budget)
                .is_some()
                || channel.same_text_within.is_some()
        });
        if has_counters {
            self.spawn_housekeeping(&EXPIRED_COUNTERS, "", (), |(ledger, ())| {
                prune_quotas(ledger).boxed()
            });
        }
        if let Some(every) = self.config.retention.prune_every {
            let keep = self.config.retention.keep;
            let settings = format!("{keep:?} {every:?}");
            self.spawn_housekeeping(
                &PRUNING,
                &settings,
                (keep, every),
                |(ledger, (keep, every))| prune_if_due(ledger, *keep, *every).boxed(),
            );
        }
        let bodies =
            self.config.channels.iter().filter_map(|channel| {
                Some((channel.queue.clone(), channel.keep_quarantined_body()?))
            });
        let ages = QuarantineAges {
            rows: self.config.retention.quarantine,
            bodies: bodies.collect(),
        };
        if ages.rows.is_some() || !ages.bodies.is_empty() {
            self.spawn_housekeeping(&QUARANTINE, &format!("{ages:?}"), ages, |(ledger, ages)| {
                expire_quarantine(ledger, ages).boxed()
            });
        }
    }

    fn start_content_expiry(&self) {
        let expiring = Vec::from_iter(self.config.channels.iter().filter_map(|channel| {
            Some(Arc::new(ExpiringContent {
                channel: channel.name.clone(),
                keep: channel.keep_content?,
                has_work: Notify::new(),
            }))
        }));
        if expiring.is_empty() {
            return;
        }
        for content in &expiring {
            let state = (self.ledger.for_task(&EXPIRED_CONTENT), content.clone());
            self.spawn_periodic(state, |(ledger, content)| {
                erase_content(ledger, content).boxed()
            });
        }
        let names = Vec::from_iter(expiring.iter().map(|it| it.channel.to_string()));
        self.spawn_housekeeping(
            &EXPIRED_PARKED,
            &names.join(" "),
            names,
            |(ledger, names)| close_expired_parked(ledger, names).boxed(),
        );
        let settings = expiring
            .iter()
            .map(|it| format!("{}={:?}", it.channel, it.keep));
        let settings = Vec::from_iter(settings).join(" ");
        self.spawn_housekeeping(&EXPIRED_CONTENT, &settings, expiring, |(ledger, all)| {
            find_expired_content(ledger, all).boxed()
        });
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
    let shortest = all.iter().map(|it| it.keep).min().unwrap_or_default();
    let interval =
        (shortest / CONTENT_PRECISION).clamp(MIN_CONTENT_INTERVAL, EXPIRED_CONTENT.period);
    pause_after("find expired content", found.map(|_| false), interval)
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
        EXPIRED_PARKED.period,
    )
}

async fn close_overtaken_parked(ledger: &Ledger, channels: &[ChannelSettings]) -> Duration {
    let result = ledger.close_overtaken_parked(channels).await;
    pause_after(
        "close overtaken parked notifications",
        result,
        OVERTAKEN_PARKED.period,
    )
}

async fn erase_replies(ledger: &Ledger) -> Duration {
    let result = ledger.erase_expired_replies().await;
    pause_after("erase expired replies", result, EXPIRED_REPLIES.period)
}

async fn scrub(ledger: &Ledger) -> Duration {
    let result = ledger.scrub_backlog().await;
    pause_after("scrub erased notifications", result, ERASURE_BACKLOG.period)
}

async fn prune_if_due(ledger: &Ledger, keep: Duration, every: Duration) -> Duration {
    let result = prune::run_if_due(ledger, keep, every).await;
    if let Ok(Some(report)) = &result {
        tracing::info!("pruned the ledger: {report}");
    }
    pause_after(
        "prune the ledger",
        result.map(|_| false),
        every.min(PRUNING.period),
    )
}

async fn prune_quotas(ledger: &Ledger) -> Duration {
    let result = ledger.prune_quotas().await.map(|()| false);
    pause_after("prune expired counters", result, EXPIRED_COUNTERS.period)
}

async fn expire_quarantine(ledger: &Ledger, ages: &QuarantineAges) -> Duration {
    let step = async {
        let mut largest_batch = 0;
        if let Some(age) = ages.rows {
            let deleted = ledger.prune_quarantined(age, QUARANTINE_BATCH).await?;
            if deleted > 0 {
                tracing::warn!(
                    deleted,
                    "deleted quarantined messages after retention.quarantine"
                );
            }
            largest_batch = deleted;
        }
        for (queue, age) in &ages.bodies {
            let examined = ledger.erase_quarantined_bodies(queue, *age, QUARANTINE_BATCH);
            largest_batch = largest_batch.max(examined.await?);
        }
        Ok(largest_batch == u64::from(QUARANTINE_BATCH))
    };
    pause_after("prune the quarantine", step.await, QUARANTINE.period)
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
