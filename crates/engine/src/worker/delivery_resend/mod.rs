//! Finds the [delivery resends](nuncio_domain::request::delivery_resend) that are due, and starts a task for each.

mod send;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::send::ResendLane;
use super::lane::Lane;
use nuncio_domain::request::Requests;
use nuncio_domain::request::delivery_resend::TURNED_OFF;
use nuncio_ledger::request::delivery_resend::ResendingChannel;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::periodic::{interval, schedule};

/// The pause while the [poll](super::poll) finds work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause while resends are in flight, since a backlog may be waiting for them.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

/// How often the settings are written again. A restore, or a worker with another configuration, may have replaced them.
const SETTINGS_INTERVAL: Duration = Duration::from_mins(1);

/// Runs until `stop`, and then until the resends in flight are recorded.
#[nuncio_runtime::boxed]
pub async fn resend_undelivered(
    lanes: Vec<Arc<Lane>>,
    ledger: Ledger,
    has_work: Arc<Notify>,
    stop: CancellationToken,
) {
    let resending = lanes
        .iter()
        .filter(|lane| lane.channel.has_delivery_resends());
    let mut scheduler = Scheduler {
        resending: resending
            .map(|lane| Arc::new(ResendLane::new(lane.clone(), stop.clone())))
            .collect(),
        lanes,
        ledger,
        settings_due: Instant::now(),
        positions: HashMap::new(),
        running: HashMap::new(),
        tasks: JoinSet::new(),
    };
    let passes = async {
        loop {
            let pause = scheduler.run_once().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot look for undelivered messages to resend");
                POLL_INTERVAL
            });
            tokio::time::sleep(pause).await;
            if pause == POLL_INTERVAL && scheduler.settings_due > Instant::now() {
                let idle = interval(schedule::DELIVERY_RESENDS.period) - pause;
                let _ = tokio::time::timeout(idle, has_work.notified()).await;
            }
        }
    };
    stop.run_until_cancelled(passes).await;
    scheduler.tasks.join_all().await;
}

struct Scheduler {
    lanes: Vec<Arc<Lane>>,
    resending: Vec<Arc<ResendLane>>,
    ledger: Ledger,
    settings_due: Instant,
    /// For each value of `resend.undelivered_after`: the time of the last acceptance that was checked.
    positions: HashMap<Duration, DateTime<Utc>>,
    /// The notifications of `tasks`, with their index in `resending`.
    running: HashMap<Uuid, usize>,
    tasks: JoinSet<Uuid>,
}

impl Scheduler {
    /// Returns the pause before the next pass.
    async fn run_once(&mut self) -> Result<Duration, LedgerError> {
        if self.settings_due <= Instant::now() {
            self.apply_settings().await?;
        }
        if self.resending.is_empty() {
            return Ok(POLL_INTERVAL);
        }
        let is_behind = self.queue_late_resends().await?;
        self.start_due_resends().await?;
        Ok(if is_behind {
            Duration::ZERO
        } else if self.running.is_empty() {
            POLL_INTERVAL
        } else {
            BUSY_INTERVAL
        })
    }

    async fn apply_settings(&mut self) -> Result<(), LedgerError> {
        let settings = self.lanes.iter().map(|lane| {
            let (channel, applies) = (&lane.channel, lane.channel.has_delivery_resends());
            let has_spare = channel.providers.len() > 1;
            ResendingChannel {
                name: &channel.name,
                undelivered: applies && channel.resends.undelivered,
                late: channel.resend_timer().is_some(),
                has_spare,
            }
        });
        let settings: Vec<_> = settings.collect();
        self.ledger.set_resending_channels(&settings).await?;
        let abandoned = self.ledger.abandoned_resends().await?;
        if abandoned.is_empty() {
            self.settings_due = Instant::now() + SETTINGS_INTERVAL;
            return Ok(());
        }
        self.ledger
            .edit_requests(&abandoned, &mut |it| it.close_resend(TURNED_OFF))
            .await
    }

    /// Returns whether more acceptances wait to be checked.
    async fn queue_late_resends(&mut self) -> Result<bool, LedgerError> {
        let mut timers: BTreeMap<Duration, Vec<&str>> = BTreeMap::new();
        for lane in &self.resending {
            if let Some(wait) = lane.channel.resend_timer() {
                timers.entry(wait).or_default().push(&lane.channel.name);
            }
        }
        let mut is_behind = false;
        for (wait, channels) in timers {
            let position = self.positions.get(&wait).copied();
            let mut page = self
                .ledger
                .overdue_receipts(&channels, wait, position)
                .await?;
            if !page.rows.is_empty() {
                let routes = self.ledger.route_profiles().await?;
                page.rows
                    .retain(|(_, provider, to)| routes.usually_reports_within(provider, to, wait));
            }
            let late: Vec<Uuid> = page.rows.iter().map(|(id, ..)| *id).collect();
            if !late.is_empty() {
                self.ledger
                    .edit_requests(&late, &mut Requests::queue_late_resend)
                    .await?;
            }
            self.positions
                .extend(page.position.map(|position| (wait, position)));
            is_behind |= page.has_more;
        }
        Ok(is_behind)
    }

    async fn start_due_resends(&mut self) -> Result<(), LedgerError> {
        while let Some(finished) = self.tasks.try_join_next() {
            // No task is aborted, so an error is a panic, which must stop the process.
            let id = finished.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            self.running.remove(&id);
        }
        // Half of a channel's slots stay free for new messages.
        let mut limits: Vec<(&str, usize)> = self
            .resending
            .iter()
            .map(|lane| (&*lane.channel.name, lane.channel.concurrency.div_ceil(2)))
            .collect();
        for index in self.running.values() {
            limits[*index].1 -= 1;
        }
        let running: Vec<Uuid> = self.running.keys().copied().collect();
        let due = self.ledger.due_resends(&limits, &running).await?;
        // The receipt or command that made a resend due may also have changed its provider's availability.
        if let Some(lane) = self.lanes.first().filter(|_| !due.is_empty()) {
            // If this fails, the gate still enforces pauses, but a trip is missed until the periodic poll succeeds.
            let _ = lane.breakers.poll().await;
        }
        for (index, id) in due {
            let lane = self.resending[index].clone();
            self.running.insert(id, index);
            self.tasks.spawn(async move {
                lane.resend(id).await;
                id
            });
        }
        Ok(())
    }
}
