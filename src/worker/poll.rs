//! Polls the ledger once for all channels, and wakes those that have work. An idle channel runs no statements.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use super::budget::poll_budgets;
use super::due::POLL_INTERVAL;
use super::lane::Lane;
use crate::ledger::status::pending::StreamCheck;
use crate::ledger::{Ledger, LedgerError};

/// How often channels without strict ordering are checked for rows that wait in a stream. They remain from an earlier
/// configuration, or from a worker that still has it.
const LEFTOVER_INTERVAL: Duration = Duration::from_secs(5);

/// Polls until shutdown.
pub async fn poll_channels(lanes: Vec<Arc<Lane>>, ledger: Ledger, stop: CancellationToken) {
    let polling = async {
        let mut had_due_rows = vec![true; lanes.len()];
        let mut leftovers_at = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let with_leftovers = leftovers_at.elapsed() >= LEFTOVER_INTERVAL;
            if with_leftovers {
                leftovers_at = Instant::now();
            }
            if let Err(error) = poll(&lanes, &ledger, with_leftovers, &mut had_due_rows).await {
                tracing::debug!(%error, "cannot poll the channels");
                // Each channel then tries for itself, reports its own error, and backs off.
                for lane in &lanes {
                    lane.due.notify_one();
                    if lane.is_strict() {
                        lane.streams.record_outage();
                        lane.streams.wake();
                    }
                }
            }
        }
    };
    stop.run_until_cancelled(polling).await;
}

async fn poll(
    lanes: &[Arc<Lane>],
    ledger: &Ledger,
    with_leftovers: bool,
    had_due_rows: &mut [bool],
) -> Result<(), LedgerError> {
    poll_budgets(lanes, ledger).await?;
    let channels = lanes.iter().map(|lane| {
        let check = match (lane.is_strict(), with_leftovers) {
            (true, _) => StreamCheck::Due,
            (false, true) => StreamCheck::Leftovers,
            (false, false) => StreamCheck::Skip,
        };
        (&*lane.channel.name, check)
    });
    let channels: Vec<_> = channels.collect();
    let pending = ledger.pending_work(&channels).await?;
    for ((lane, work), had_due_rows) in lanes.iter().zip(pending).zip(had_due_rows) {
        // One more pass after the last due row, which ends a wait for the queue's watermark.
        if std::mem::replace(had_due_rows, work.has_due_rows) || work.has_due_rows {
            lane.due.notify_one();
        }
        if work.has_streams {
            lane.streams.wake();
        }
    }
    Ok(())
}
