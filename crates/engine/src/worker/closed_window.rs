//! Finds the messages of a paced channel that wait for its `send_window` or `per_stream`, so that they need no turn
//! under the rate. On such a channel, it also finds those outside their own `hours`.
//!
//! This only chooses how a message is claimed. The gate still decides, and postpones it. If it finds the window open
//! after all, the request waits for the limiter.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::due::MAX_CLAIM;
use super::lane::Lane;
use nuncio_domain::gate::hours::{AllowedTimes, Opening};
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::time_zone::TimeZone;
use nuncio_ledger::LedgerError;
use nuncio_ledger::transition::due::OwnTimes;

/// The oldest due rows that one search covers. Any behind them are found as the backlog advances, before their turn.
const MAX_SEARCHED: usize = 10_000;

/// The pause after a search of a large backlog that found none.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// The search of one channel's due rows.
#[derive(Default)]
pub(super) struct ClosedWindowSearch {
    /// The own times of the rows last searched. They are part of the content, which is read only once.
    times: HashMap<Uuid, OwnTimes>,
    paused_until: Option<Instant>,
}

impl ClosedWindowSearch {
    /// The due rows that the gate would postpone, oldest first.
    pub async fn run(
        &mut self,
        lane: &Lane,
        unavailable: &[&str],
    ) -> Result<Vec<Uuid>, LedgerError> {
        let (window, quota) = (lane.paced_window(), lane.paced_stream_quota());
        if window.is_none() && quota.is_none() || self.paused_until > Some(Instant::now()) {
            return Ok(Vec::new());
        }
        let (ledger, channel) = (&lane.ledger, &lane.channel.name);
        let due = (ledger.due_sizes(channel, unavailable, MAX_SEARCHED, None)).await?;
        let (mut known, mut unknown) = (std::mem::take(&mut self.times), Vec::new());
        for row in &due {
            match known.remove(&row.id) {
                Some(times) => self.times.extend([(row.id, times)]),
                None => unknown.push(row.id),
            }
        }
        for ids in unknown.chunks(MAX_CLAIM) {
            self.times.extend(ledger.own_times(ids).await?);
        }
        let mut closed = Vec::from_iter(due.iter().map(|row| row.id));
        let mut over_quota = HashSet::new();
        if let Some(quota) = quota.filter(|_| !closed.is_empty()) {
            over_quota.extend(ledger.over_stream_quota(channel, &closed, quota).await?);
        }
        let (now, mut by_zone) = (lane.estimate_clock(), HashMap::new());
        closed.retain(|id| {
            let own = self.times.get(id);
            let times = AllowedTimes {
                window,
                zone: own.and_then(|it| it.zone),
                hours: own.and_then(|it| it.hours.as_deref()),
            };
            let is_closed = || times.next_opening(now) != Opening::Now;
            let is_closed = if times.hours.is_some() {
                is_closed()
            } else {
                *by_zone
                    .entry(times.zone.map(TimeZone::name))
                    .or_insert_with(is_closed)
            };
            is_closed || over_quota.contains(id)
        });
        let pauses = closed.is_empty() && due.len() > MAX_CLAIM;
        self.paused_until = pauses.then(|| Instant::now() + SEARCH_INTERVAL);
        Ok(closed)
    }
}

impl Lane {
    /// The channel's window, if its claims wait for a rate limit.
    #[must_use]
    pub fn paced_window(&self) -> Option<&SendWindow> {
        let window = self.channel.limits.send_window.as_ref();
        window.filter(|_| self.is_paced())
    }

    /// Whether it seems closed for a message with this time zone of its own.
    #[must_use]
    pub fn is_paced_window_closed(&self, zone: Option<TimeZone>) -> bool {
        let now = self.estimate_clock();
        (self.paced_window()).is_some_and(|window| window.next_opening(now, zone).is_some())
    }

    /// The channel's `per_stream`, if its claims wait for a rate limit.
    #[must_use]
    pub fn paced_stream_quota(&self) -> Option<Quota> {
        self.channel.limits.per_stream.filter(|_| self.is_paced())
    }

    fn estimate_clock(&self) -> DateTime<Utc> {
        let clock = self.ledger.last_gate_clock();
        clock.map_or_else(Utc::now, |(clock, read_at)| clock + read_at.elapsed())
    }
}
