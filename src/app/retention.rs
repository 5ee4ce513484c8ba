//! Erasure that cannot wait for `nuncio prune`: `keep_content`, `retention.quarantine`, and what the erasures of earlier
//! releases left.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::RunningProcess;
use crate::config::Config;
use crate::ledger::{Ledger, LedgerError};

/// How soon `keep_content = "0s"` takes effect.
const CONTENT_INTERVAL: Duration = Duration::from_secs(1);
const BACKLOG_INTERVAL: Duration = Duration::from_secs(5);
const QUARANTINE_INTERVAL: Duration = Duration::from_secs(60);
const QUARANTINE_BATCH: u32 = 1000;
const ERROR_INTERVAL: Duration = Duration::from_secs(10);

impl RunningProcess {
    /// Starts a task for each of these settings that is in use, and one for the backlog.
    pub(super) fn spawn_retention(&self, config: &Config) {
        self.spawn_content_erasure(config);
        let scrub = |ledger: Ledger| async move { ledger.scrub_backlog().await };
        self.repeat("scrub erased notifications", BACKLOG_INTERVAL, scrub);
        if let Some(age) = config.retention.quarantine {
            let prune = move |ledger: Ledger| async move {
                let deleted = ledger.prune_quarantined(age, QUARANTINE_BATCH).await?;
                if deleted > 0 {
                    tracing::warn!(
                        deleted,
                        "deleted quarantined messages after retention.quarantine"
                    );
                }
                Ok(deleted == u64::from(QUARANTINE_BATCH))
            };
            self.repeat("prune the quarantine", QUARANTINE_INTERVAL, prune);
        }
    }

    /// Starts a task for each channel with `keep_content`, and one that polls for all of them.
    fn spawn_content_erasure(&self, config: &Config) {
        let channels = config.channels.iter();
        let channels =
            channels.filter_map(|of| Some((of.name.clone(), of.keep_content?, Notify::new())));
        let channels: Arc<[(Arc<str>, Duration, Notify)]> = channels.collect();
        if channels.is_empty() {
            return;
        }
        for index in 0..channels.len() {
            let channels = channels.clone();
            self.repeat("erase expired content", Duration::ZERO, move |ledger| {
                let channels = channels.clone();
                async move {
                    let (name, keep, has_work) = &channels[index];
                    has_work.notified().await;
                    while ledger.erase_expired_content(name, *keep).await? {}
                    Ok(true)
                }
            });
        }
        self.repeat("find expired content", CONTENT_INTERVAL, move |ledger| {
            let channels = channels.clone();
            async move {
                let keeps = channels.iter().map(|(name, keep, _)| (&**name, *keep));
                let keeps: Vec<_> = keeps.collect();
                let found = ledger.has_expired_content(&keeps).await?;
                for ((.., has_work), found) in channels.iter().zip(found) {
                    if found {
                        has_work.notify_one();
                    }
                }
                Ok(false)
            }
        });
    }

    /// Repeats `step` until shutdown: at once if it returns `true`, and otherwise after `interval`.
    fn repeat<F>(
        &self,
        what: &'static str,
        interval: Duration,
        step: impl Fn(Ledger) -> F + Send + 'static,
    ) where
        F: Future<Output = Result<bool, LedgerError>> + Send,
    {
        let (ledger, stop) = (self.ledger.clone(), self.background_stop.clone());
        self.spawn_background(stop.run_until_cancelled_owned(async move {
            loop {
                let step = step(ledger.clone());
                match step.await {
                    Ok(true) => {}
                    Ok(false) => sleep(interval).await,
                    Err(error) => {
                        tracing::warn!(%error, "cannot {what}");
                        sleep(ERROR_INTERVAL).await;
                    }
                }
            }
        }));
    }
}
