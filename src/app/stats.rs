//! Runs the statistics collector. Every process does, and one at a time finds work.

use std::time::Duration;

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use tokio::time::Instant;

use super::RunningProcess;
use nuncio_domain::stats::period::{self, HOUR, MINUTE};
use nuncio_ledger::stats::StatsPass;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::periodic::schedule;

/// A pass is skipped if another process made one more recently.
const MIN_AGE: Duration = Duration::from_secs(4);

/// A backfill pauses this many times as long as it works, to leave the database to the senders.
const BACKFILL_PAUSE_FACTOR: u32 = 4;
const MIN_BACKFILL_PAUSE: Duration = Duration::from_millis(250);
/// Below [`MIN_AGE`], so that other processes stay out.
const MAX_BACKFILL_PAUSE: Duration = Duration::from_secs(3);

impl RunningProcess {
    /// Collects statistics, and samples the channels' backlog once a minute.
    pub(super) fn start_stats(&self) {
        let collector = Collector {
            ledger: self.ledger.for_task(&schedule::STATISTICS),
            channels: self.config.names.channel_names(),
            min_age: MIN_AGE,
            failures: 0,
            last_current: None,
        };
        self.spawn_periodic(collector, |collector| collector.run_once().boxed());
    }
}

struct Collector {
    ledger: Ledger,
    channels: Vec<String>,
    min_age: Duration,
    /// Consecutive passes that failed.
    failures: u32,
    last_current: Option<DateTime<Utc>>,
}

impl Collector {
    async fn run_once(&mut self) -> Duration {
        let began = Instant::now();
        let pass = self.collect().await;
        self.failures = match pass {
            Ok(StatsPass::Disabled) | Err(_) => self.failures.saturating_add(1),
            Ok(_) => 0,
        };
        // A single failure is usually a restart or a restore of the database, which others report.
        match (&pass, self.failures) {
            (Err(error), 2) => tracing::warn!(%error, "cannot collect statistics"),
            (Ok(_), 2) => tracing::warn!(
                "statistics are not collected, because their trigger is missing: run `nuncio migrate` as the schema's owner"
            ),
            (_, _) => {}
        }
        self.min_age = MIN_AGE;
        match pass {
            Ok(StatsPass::Backfilling) => {
                self.min_age = Duration::ZERO;
                let pause = began.elapsed() * BACKFILL_PAUSE_FACTOR;
                pause.clamp(MIN_BACKFILL_PAUSE, MAX_BACKFILL_PAUSE)
            }
            Ok(StatsPass::Current(_) | StatsPass::Skipped | StatsPass::Disabled) | Err(_) => {
                schedule::STATISTICS.period
            }
        }
    }

    async fn collect(&mut self) -> Result<StatsPass, LedgerError> {
        let ledger = &self.ledger;
        let pass = ledger.collect_stats(self.min_age).await?;
        if let StatsPass::Current(as_of) = pass {
            let last = self.last_current.replace(as_of);
            let began = |seconds| last < Some(period::floor(as_of, seconds));
            if began(MINUTE.seconds) {
                ledger.record_samples(&self.channels).await?;
            }
            if began(HOUR.seconds) {
                ledger.prune_stats().await?;
            }
        }
        Ok(pass)
    }
}
