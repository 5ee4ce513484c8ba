//! Polls the ledger once for all channels, and wakes those that have work. An idle channel runs no statements.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use super::budget::poll_budgets;
use super::due::POLL_INTERVAL;
use super::lane::Lane;
use crate::ledger::status::pending::StreamCheck;
use crate::ledger::{Ledger, LedgerError};
use crate::periodic::repeat;

/// How often channels without strict ordering are checked for rows that wait in a stream. They remain from an earlier
/// configuration, or from a worker that still has it.
const LEFTOVER_INTERVAL: Duration = Duration::from_secs(5);

/// Polls until shutdown.
pub async fn poll_channels(lanes: Vec<Arc<Lane>>, ledger: Ledger, stop: CancellationToken) {
    let poller = Poller {
        had_due_rows: vec![true; lanes.len()],
        leftovers_at: Instant::now(),
        lanes,
        ledger,
    };
    repeat(stop, POLL_INTERVAL, poller, |it| it.run_once().boxed()).await;
}

struct Poller {
    lanes: Vec<Arc<Lane>>,
    ledger: Ledger,
    /// For each lane, at the previous poll.
    had_due_rows: Vec<bool>,
    leftovers_at: Instant,
}

impl Poller {
    async fn run_once(&mut self) -> Duration {
        if let Err(error) = self.poll().await {
            tracing::debug!(%error, "cannot poll the channels");
            // Each channel then tries for itself, reports its own error, and backs off.
            for lane in &self.lanes {
                lane.due.notify_one();
                if lane.is_strict() {
                    lane.streams.record_outage();
                    lane.streams.wake();
                }
            }
        }
        POLL_INTERVAL
    }

    async fn poll(&mut self) -> Result<(), LedgerError> {
        let with_leftovers = self.leftovers_at.elapsed() >= LEFTOVER_INTERVAL;
        if with_leftovers {
            self.leftovers_at = Instant::now();
        }
        poll_budgets(&self.lanes, &self.ledger).await?;
        let channels = self.lanes.iter().map(|lane| {
            let check = match (lane.is_strict(), with_leftovers) {
                (true, _) => StreamCheck::Due,
                (false, true) => StreamCheck::Leftovers,
                (false, false) => StreamCheck::Skip,
            };
            (&*lane.channel.name, check)
        });
        let channels: Vec<_> = channels.collect();
        let pending = self.ledger.pending_work(&channels).await?;
        let lanes = self.lanes.iter().zip(&mut self.had_due_rows);
        for ((lane, had_due_rows), work) in lanes.zip(pending) {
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
}
