//! Runs the statistics collector. Every process does, and one at a time finds work.

use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::domain::stats::period::{self, HOUR, MINUTE};
use crate::ledger::stats::StatsPass;
use crate::ledger::{Ledger, LedgerError};

/// The pause between passes, and so the usual age of the figures.
const INTERVAL: Duration = Duration::from_secs(5);

/// A pass is skipped if another process made one more recently.
const MIN_AGE: Duration = Duration::from_secs(4);

/// A backfill pauses this many times as long as it works, to leave the database to the senders.
const BACKFILL_PAUSE_FACTOR: u32 = 4;
const MIN_BACKFILL_PAUSE: Duration = Duration::from_millis(250);
/// Below [`MIN_AGE`], so that other processes stay out.
const MAX_BACKFILL_PAUSE: Duration = Duration::from_secs(3);

/// How often a missing trigger is created. Each attempt may block writers for 200 ms.
const ENABLE_INTERVAL: Duration = Duration::from_secs(30);

/// Collects statistics, and samples the backlog of `channels` once a minute, until `stop`.
pub(super) async fn collect(ledger: Ledger, channels: Vec<String>, stop: CancellationToken) {
    let collecting = async {
        let (mut min_age, mut failures, mut last_current) = (MIN_AGE, 0_u32, None);
        loop {
            let began = Instant::now();
            let pass = run_once(&ledger, &channels, min_age, &mut last_current).await;
            failures = match pass {
                Ok(StatsPass::Disabled) | Err(_) => failures.saturating_add(1),
                Ok(_) => 0,
            };
            // A single failure is usually a restart or a restore of the database, which others report.
            match (&pass, failures) {
                (Err(error), 2) => tracing::warn!(%error, "cannot collect statistics"),
                (Ok(_), 2) => tracing::warn!(
                    "statistics are not collected, because their trigger is missing: run `nuncio migrate` as the schema's owner"
                ),
                (_, _) => {}
            }
            let pause;
            (pause, min_age) = match pass {
                Ok(StatsPass::Backfilling) => {
                    let pause = began.elapsed() * BACKFILL_PAUSE_FACTOR;
                    let pause = pause.clamp(MIN_BACKFILL_PAUSE, MAX_BACKFILL_PAUSE);
                    (pause, Duration::ZERO)
                }
                Ok(StatsPass::Disabled) => (ENABLE_INTERVAL, MIN_AGE),
                Ok(StatsPass::Current(_) | StatsPass::Skipped) | Err(_) => (INTERVAL, MIN_AGE),
            };
            tokio::time::sleep(pause).await;
        }
    };
    stop.run_until_cancelled(collecting).await;
}

async fn run_once(
    ledger: &Ledger,
    channels: &[String],
    min_age: Duration,
    last_current: &mut Option<DateTime<Utc>>,
) -> Result<StatsPass, LedgerError> {
    let mut pass = ledger.collect_stats(min_age).await?;
    if pass == StatsPass::Disabled && ledger.enable_stats(1).await? {
        pass = ledger.collect_stats(min_age).await?;
    }
    if let StatsPass::Current(as_of) = pass {
        let last = last_current.replace(as_of);
        let began = |seconds| last < Some(period::floor(as_of, seconds));
        if began(MINUTE.seconds) {
            ledger.record_samples(channels).await?;
        }
        if began(HOUR.seconds) {
            ledger.prune_stats().await?;
        }
    }
    Ok(pass)
}
