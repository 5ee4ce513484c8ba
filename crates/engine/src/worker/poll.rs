//! Polls the ledger once for the whole process, and wakes the tasks that have work. An idle channel runs no statements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::breakers::{self, Breakers};
use super::budget::poll_budgets;
use super::lane::Lane;
use nuncio_domain::event::Destination;
use nuncio_ledger::LedgerError;
use nuncio_ledger::process::pending::{PolledChannel, StreamCheck};
use nuncio_runtime::periodic::repeat;
use nuncio_runtime::periodic::schedule::POLL;

/// How often channels without strict ordering are checked for rows that wait in a stream. They remain from an earlier
/// configuration, or from a worker that still has it.
const LEFTOVER_INTERVAL: Duration = Duration::from_secs(5);

/// How the poll wakes the tasks that belong to no channel.
#[derive(Clone, Default)]
pub struct Wakeups {
    pub delivery_resends: Arc<Notify>,
    pub unmatched_receipts: Arc<Notify>,
    /// The destinations that this process sends events to.
    pub events: BTreeMap<Destination, Arc<Notify>>,
}

/// Polls until `stop`. `lanes` are those that this process sends for.
#[nuncio_runtime::boxed]
pub async fn keep_polling(
    breakers: Arc<Breakers>,
    lanes: Vec<Arc<Lane>>,
    wakeups: Wakeups,
    stop: CancellationToken,
) {
    let poller = Poller {
        had_due_rows: vec![true; lanes.len()],
        leftovers_at: Instant::now(),
        breakers,
        lanes,
        wakeups,
    };
    repeat(stop, POLL.period, poller, |it| it.run_once().boxed()).await;
}

struct Poller {
    breakers: Arc<Breakers>,
    lanes: Vec<Arc<Lane>>,
    wakeups: Wakeups,
    /// For each lane, at the previous poll.
    had_due_rows: Vec<bool>,
    leftovers_at: Instant,
}

impl Poller {
    async fn run_once(&mut self) -> Duration {
        if let Err(error) = self.poll().await {
            // Readiness reports an unreachable ledger.
            tracing::debug!(%error, "cannot poll the ledger");
            if let Some(lane) = self.lanes.first() {
                lane.metrics.ledger_errors.inc();
            }
            for lane in &self.lanes {
                lane.streams.record_outage();
                // If only this statement is at fault, each channel tries for itself and reports its own error.
                if !error.is_connection_failure() {
                    lane.due.notify_one();
                    if lane.is_strict() {
                        lane.streams.wake();
                    }
                }
            }
        }
        if self.lanes.is_empty() {
            breakers::POLL_INTERVAL
        } else {
            POLL.period
        }
    }

    async fn poll(&mut self) -> Result<(), LedgerError> {
        let with_leftovers = self.leftovers_at.elapsed() >= LEFTOVER_INTERVAL;
        if with_leftovers {
            self.leftovers_at = Instant::now();
        }
        let channels = Vec::from_iter(self.lanes.iter().map(|lane| PolledChannel {
            name: &lane.channel.name,
            streams: match (lane.is_strict(), with_leftovers) {
                (true, _) => StreamCheck::Due,
                (false, true) => StreamCheck::Leftovers,
                (false, false) => StreamCheck::Skip,
            },
            resend_timer: lane.channel.resend_timer(),
        }));
        let destinations = Vec::from_iter(self.wakeups.events.keys().copied());
        let work = self.breakers.poll_with(&channels, &destinations).await?;
        for (lane, had_due_rows) in self.lanes.iter().zip(&mut self.had_due_rows) {
            let is_in = |names: &[String]| names.iter().any(|it| **it == *lane.channel.name);
            // One more pass after the last due row, which ends a wait for the queue's watermark.
            if std::mem::replace(had_due_rows, is_in(&work.due_rows)) || *had_due_rows {
                lane.due.notify_one();
            }
            if is_in(&work.streams) {
                lane.streams.wake();
            }
        }
        if work.has_resends {
            self.wakeups.delivery_resends.notify_one();
        }
        if work.has_receipts {
            self.wakeups.unmatched_receipts.notify_one();
        }
        for (destination, wakeup) in &self.wakeups.events {
            if work.events.contains(destination) {
                wakeup.notify_one();
            }
        }
        match self.lanes.first() {
            Some(lane) => poll_budgets(&self.lanes, &lane.ledger).await,
            None => Ok(()),
        }
    }
}
