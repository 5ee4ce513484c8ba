//! Finds the messages of a paced channel whose `send_window` is closed, so that they need no turn under the rate.
//!
//! This only chooses how a message is claimed. The gate still decides, and postpones it. If it finds the window open
//! after all, the request waits for the limiter.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use chrono::Utc;
use uuid::Uuid;

use super::due::MAX_CLAIM;
use super::lane::Lane;
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::time_zone::TimeZone;
use nuncio_ledger::LedgerError;

/// The oldest due rows that one search covers. Any behind them are found as the backlog advances, before their turn.
const MAX_SEARCHED: usize = 10_000;

/// The pause after a search of a large backlog that found none.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// The search of one channel's due rows.
#[derive(Default)]
pub(super) struct ClosedWindowSearch {
    /// The own time zones of the rows last searched. They are part of the content, which is read only once.
    zones: HashMap<Uuid, Option<TimeZone>>,
    paused_until: Option<Instant>,
}

impl ClosedWindowSearch {
    /// The due rows whose window is closed, oldest first.
    pub async fn run(
        &mut self,
        lane: &Lane,
        unavailable: &[&str],
    ) -> Result<Vec<Uuid>, LedgerError> {
        if lane.paced_window().is_none() || self.paused_until > Some(Instant::now()) {
            return Ok(Vec::new());
        }
        let (ledger, channel) = (&lane.ledger, &lane.channel.name);
        let due = (ledger.due_sizes(channel, unavailable, MAX_SEARCHED, None)).await?;
        let (known, mut unknown) = (std::mem::take(&mut self.zones), Vec::new());
        for row in &due {
            match known.get(&row.id) {
                Some(zone) => self.zones.extend([(row.id, *zone)]),
                None => unknown.push(row.id),
            }
        }
        for ids in unknown.chunks(MAX_CLAIM) {
            self.zones.extend(ledger.own_time_zones(ids).await?);
        }
        let mut by_zone = HashMap::new();
        let closed = due.iter().map(|row| row.id).filter(|id| {
            let zone = self.zones.get(id).copied().flatten();
            let is_closed = by_zone.entry(zone.map(TimeZone::name));
            *is_closed.or_insert_with(|| lane.is_paced_window_closed(zone))
        });
        let closed = Vec::from_iter(closed);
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
        let clock = self.ledger.last_gate_clock();
        let now = clock.map_or_else(Utc::now, |(clock, read_at)| clock + read_at.elapsed());
        (self.paced_window()).is_some_and(|window| window.next_opening(now, zone).is_some())
    }
}
