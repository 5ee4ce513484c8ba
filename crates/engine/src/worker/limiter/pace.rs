//! Spreads the requests of all processes evenly at a given rate.
//!
//! The ledger keeps one schedule per limiter. A process takes the next free span of it and makes each request at its own
//! instant, a *turn*. So processes share the rate without knowing of each other, and an idle or dead one takes no share.
//! No time is given out twice, so the rate also holds while the database is unreachable.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use nuncio_domain::limit::Priority;
use nuncio_domain::limit::rate::Rate;
use nuncio_ledger::Ledger;
use nuncio_ledger::availability::pace::{Span, SpanRequest};
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::Metrics;

/// How far ahead normal traffic takes turns. It covers the claim between a reservation and its request.
const AHEAD: Duration = Duration::from_millis(250);

/// The same at a provider with a high-priority channel, whose messages wait behind these turns.
const AHEAD_BESIDE_HIGH: Duration = Duration::from_millis(60);

/// Spreads the retries of processes that found the schedule full at the same time.
const JITTER: Duration = Duration::from_millis(20);

/// How far ahead high-priority traffic takes turns. It finds room when normal traffic does not, in any process.
const AHEAD_HIGH: Duration = Duration::from_secs(1);

/// The most that one statement takes.
const SPAN: Duration = Duration::from_millis(50);

/// Extra turns taken for the next few claims. At a high rate, every claim would otherwise need a second statement.
const SPARE: Duration = Duration::from_millis(10);

/// How late a turn may be used. Catching up after a longer stall would come on top of what other processes send.
const LATE: Duration = Duration::from_millis(250);

/// How long a statement may wait for the schedule's lock. Its clock stands still meanwhile, so after a longer wait it can
/// mistake a full schedule for a stale one.
const LOCK_WAIT: Duration = Duration::from_millis(100);

/// The wait after a database error.
const RETRY: Duration = Duration::from_secs(1);

/// One process's access to a schedule.
pub(super) struct Pace {
    name: String,
    /// How far ahead each priority takes turns.
    ahead: [Duration; 2],
    /// The most turns that one request uses up.
    max_units: u32,
    ledger: Ledger,
    metrics: Arc<Metrics>,
    /// Turns that were taken from the ledger and are not in use.
    spare: Mutex<BinaryHeap<Reverse<Instant>>>,
    /// Notified when an unused turn becomes spare.
    pub(super) returned: Notify,
}

/// The right to make one request at an instant. If dropped unused, it goes to the next caller.
pub(super) struct PacedTurn {
    pub(super) at: Instant,
    pace: Option<Arc<Pace>>,
}

impl Pace {
    /// A provider's schedule. `has_urgent`: a high-priority channel uses it.
    pub(super) fn new(
        name: String,
        has_urgent: bool,
        ledger: Ledger,
        metrics: Arc<Metrics>,
    ) -> Self {
        let normal = if has_urgent { AHEAD_BESIDE_HIGH } else { AHEAD };
        Self {
            name,
            ahead: [normal, AHEAD_HIGH],
            max_units: 1,
            ledger,
            metrics,
            spare: Mutex::default(),
            returned: Notify::new(),
        }
    }

    /// A channel's schedule. It gives out turns late, because [`Pace::skip_turns`] cannot delay those already taken.
    pub(super) fn for_channel(
        name: String,
        max_units: u32,
        ledger: Ledger,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            ahead: [AHEAD_BESIDE_HIGH, AHEAD],
            max_units,
            ..Self::new(name, false, ledger, metrics)
        }
    }

    /// Uses up the next free turns, however full the schedule is. Waits for the database. Cancel safe.
    pub(super) async fn skip_turns(self: &Arc<Self>, rate: Rate, turns: usize) {
        let wanted = SpanRequest {
            span: rate.time_for(turns),
            ahead: horizon(rate) * self.max_units,
            longest: Duration::ZERO,
        };
        loop {
            let pace = self.clone();
            let taking = tokio::spawn(async move { pace.take_span(wanted).await });
            if let Ok(Span::Granted(_)) = taking.await {
                return;
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Takes 1 to `max` turns, or says when to try again. Cancel safe.
    pub(super) async fn try_take(
        self: &Arc<Self>,
        rate: Rate,
        max: usize,
        priority: Priority,
    ) -> Result<Vec<PacedTurn>, Duration> {
        // In its own task, since a running statement must not be dropped.
        let fetching = tokio::spawn(self.clone().fetch(rate, max, priority));
        let retry_in = fetching.await.unwrap_or(RETRY);
        let turns = self.take_spare(rate, max);
        if turns.is_empty() {
            Err(retry_in)
        } else {
            Ok(turns)
        }
    }

    /// Takes spans until there are `max` spare turns or the schedule is full. Returns when to try again.
    async fn fetch(self: Arc<Self>, rate: Rate, max: usize, priority: Priority) -> Duration {
        let per_span = rate.requests_in(SPAN);
        let extra = (rate.requests_in(SPARE) - 1).min(3 * max);
        let ahead = self.ahead[priority as usize];
        // With a slow database the schedule never fills, and the first turns would be missed.
        let deadline = Instant::now() + SPAN;
        loop {
            let spare = self.spare.lock().len();
            if spare >= max || Instant::now() > deadline {
                return Duration::ZERO;
            }
            let missing = (max - spare + extra).min(per_span);
            let wanted = SpanRequest {
                span: rate.time_for(missing),
                ahead,
                longest: horizon(rate) * self.max_units - ahead,
            };
            match self.take_span(wanted).await {
                Span::Granted(begins_in) => {
                    let begins = Instant::now() + begins_in;
                    let times = (0..missing).map(|nth| Reverse(begins + rate.time_for(nth)));
                    self.spare.lock().extend(times);
                }
                // With jitter, since every process gets the same response.
                Span::Full(free_in) => return free_in + JITTER.mul_f64(fastrand::f64()),
            }
        }
    }

    /// After a database error, the schedule counts as full.
    async fn take_span(&self, wanted: SpanRequest) -> Span {
        self.ledger.take_span(&self.name, wanted).await.unwrap_or_else(|error| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(provider = %self.name, %error, "cannot reserve requests under the rate limit yet");
            Span::Full(RETRY)
        })
    }

    /// Up to `max` spare turns, earliest first.
    fn take_spare(self: &Arc<Self>, rate: Rate, max: usize) -> Vec<PacedTurn> {
        let mut spare = self.spare.lock();
        let times = std::iter::from_fn(|| spare.pop()).filter(|Reverse(at)| !is_missed(*at, rate));
        let turn = |Reverse(at)| PacedTurn {
            at,
            pace: Some(self.clone()),
        };
        times.take(max).map(turn).collect()
    }
}

/// A schedule that ends later than this is stale, and is reset. Another process may take a span at half of this rate.
fn horizon(rate: Rate) -> Duration {
    AHEAD_HIGH + LOCK_WAIT + 2 * rate.time_for(rate.requests_in(SPAN))
}

/// Whether it is too late for a turn. At a low rate, a turn lasts until the next one.
pub(super) fn is_missed(at: Instant, rate: Rate) -> bool {
    at.elapsed() > LATE.max(rate.time_for(1))
}

impl PacedTurn {
    pub(super) fn consume(mut self) {
        self.pace = None;
    }
}

impl Drop for PacedTurn {
    fn drop(&mut self) {
        if let Some(pace) = &self.pace {
            pace.spare.lock().push(Reverse(self.at));
            pace.returned.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_schedule_is_not_stale_for_a_statement_that_waited_for_its_lock() {
        for per_second in 1..1000 {
            let rate: Rate = format!("{per_second}/s").parse().expect("a rate");
            let full = AHEAD_HIGH + rate.time_for(rate.requests_in(SPAN));
            assert!(horizon(rate) > full + LOCK_WAIT, "{rate}");
        }
    }

    #[tokio::test]
    async fn turns_missed_in_a_stall_are_lost_but_a_late_claim_at_a_low_rate_is_not() {
        for (rate, left) in [("40/s", 1), ("60/h", 2)] {
            // Connects when first used, which is never.
            let unreachable = "postgres://127.0.0.1:1/none";
            let ledger = Ledger::open(unreachable).expect("a URL");
            let pace = Arc::new(Pace::new("p".into(), false, ledger, Arc::default()));
            let now = Instant::now();
            let missed = now - Duration::from_millis(300);
            let soon = now + Duration::from_mins(1);
            pace.spare.lock().extend([Reverse(soon), Reverse(missed)]);
            let turns = pace.take_spare(rate.parse().expect("a rate"), 3);
            assert_eq!(turns.len(), left, "{rate}");
            assert_eq!(turns.last().map(|turn| turn.at), Some(soon));
            drop(turns);
            assert_eq!(pace.spare.lock().len(), left, "unused turns are returned");
        }
    }
}
