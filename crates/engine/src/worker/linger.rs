//! How long the outcome writer waits for a larger batch.
//!
//! Waiting delays no request, but keeps slots occupied, so it is limited to a fraction of the provider's response time.
//! Slots that are released together are claimed together, which makes claims larger too. Their responses then tend to
//! arrive together, and need no wait.
//!
//! If the provider responds before the next message arrives, no request is in flight to wait for, and each outcome would
//! take a commit of its own. `pace` therefore spaces small batches, for as long as their slots are not needed.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::LINGER;

/// An outcome waits for at most its response time divided by this. A smaller divisor saves more statements, but a channel
/// then needs more slots for the same rate.
const RESPONSE_TIME_DIVISOR: u32 = 3;

/// Bounds the wait behind a slow provider, and so the extra time in which a crash leaves an accepted message in doubt.
const MAX_LINGER: Duration = Duration::from_millis(25);

/// The bound for a batch with an outcome of a channel that has no free slot, because the wait delays that channel's next
/// request. With responses of 100 ms and 64 slots, this gives 8 % more messages a second than [`MAX_LINGER`], and over
/// twice the commits. A lower bound gains almost nothing.
const MAX_SATURATED_LINGER: Duration = Duration::from_millis(5);

/// With fewer requests in flight, a longer wait would rarely add an outcome.
const MIN_IN_FLIGHT: usize = 8;

/// The shortest time between the starts of two small batches. Each commit competes with the claims for the WAL.
pub(super) const SMALL_BATCH_INTERVAL: Duration = MAX_SATURATED_LINGER;

/// This many outcomes are worth a commit at any time.
const LARGE_BATCH: usize = 16;

/// The requests in flight of all channels.
pub struct ExpectedOutcomes {
    in_flight: AtomicUsize,
    /// The shortest response time since the last batch, in microseconds. `u64::MAX` if there was no response.
    fastest: AtomicU64,
    /// The responses of the last batch were slow enough for a wait of [`MAX_SATURATED_LINGER`].
    are_slow: AtomicBool,
}

/// Counts as a request in flight until dropped.
pub struct ExpectedOutcome<'a> {
    all: &'a ExpectedOutcomes,
    began: Instant,
}

impl Default for ExpectedOutcomes {
    fn default() -> Self {
        Self {
            in_flight: AtomicUsize::new(0),
            fastest: AtomicU64::new(u64::MAX),
            are_slow: AtomicBool::new(false),
        }
    }
}

impl ExpectedOutcomes {
    pub(super) fn add(&self) -> ExpectedOutcome<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        ExpectedOutcome {
            all: self,
            began: Instant::now(),
        }
    }

    /// Adds outcomes to `batch`, up to `max`, for as long as waiting for them pays. `is_saturated` says whether all slots of
    /// an outcome's channel are taken.
    pub(super) async fn linger<T>(
        &self,
        inbox: &mut mpsc::Receiver<T>,
        batch: &mut Vec<T>,
        max: usize,
        is_saturated: impl Fn(&T) -> bool,
    ) {
        let began = Instant::now();
        while batch.len() < max {
            let fastest = Some(self.fastest.load(Ordering::Relaxed));
            let fastest = fastest.filter(|micros| *micros < u64::MAX);
            let in_flight = self.in_flight.load(Ordering::Relaxed);
            let fastest = fastest.map(Duration::from_micros);
            let is_saturated = batch.iter().any(&is_saturated);
            let Some(wait) = max_wait(batch.len(), in_flight, fastest, is_saturated) else {
                break;
            };
            let capacity = max - batch.len();
            let received = timeout_at(began + wait, inbox.recv_many(batch, capacity)).await;
            if !matches!(received, Ok(1..)) {
                break;
            }
        }
        let fastest = self.fastest.swap(u64::MAX, Ordering::Relaxed);
        let wait = Duration::from_micros(fastest) / RESPONSE_TIME_DIVISOR;
        let are_slow = fastest < u64::MAX && wait >= MAX_SATURATED_LINGER;
        self.are_slow.store(are_slow, Ordering::Relaxed);
    }

    pub(super) fn are_slow(&self) -> bool {
        self.are_slow.load(Ordering::Relaxed)
    }
}

impl Drop for ExpectedOutcome<'_> {
    fn drop(&mut self) {
        let micros = u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.all.fastest.fetch_min(micros, Ordering::Relaxed);
        self.all.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Adds outcomes to a small batch, at most `until` then. `spare_slots` is the number of free slots of an outcome's channel,
/// or zero if something waits for the outcome. The wait ends before the batch holds as many slots as are free.
pub(super) async fn pace<T>(
    inbox: &mut mpsc::Receiver<T>,
    batch: &mut Vec<T>,
    max: usize,
    until: Instant,
    spare_slots: impl Fn(&T) -> usize,
) {
    while Instant::now() < until
        && batch.len() < LARGE_BATCH.min(max)
        && batch.iter().all(|it| spare_slots(it) > batch.len())
    {
        let capacity = max - batch.len();
        let received = timeout_at(until, inbox.recv_many(batch, capacity)).await;
        if !matches!(received, Ok(1..)) {
            break;
        }
    }
}

/// How long a batch of `gathered` outcomes may wait for more. A quarter of all requests is large enough.
fn max_wait(
    gathered: usize,
    in_flight: usize,
    fastest: Option<Duration>,
    is_saturated: bool,
) -> Option<Duration> {
    let max = if is_saturated {
        MAX_SATURATED_LINGER
    } else {
        MAX_LINGER
    };
    match fastest {
        Some(fastest) if in_flight >= MIN_IN_FLIGHT && in_flight > 3 * gathered => {
            Some((fastest / RESPONSE_TIME_DIVISOR).clamp(LINGER, max))
        }
        Some(_) | None => (in_flight > gathered).then_some(LINGER),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::join;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn scattered_responses_of_a_slow_provider_share_a_batch() {
        let expected = ExpectedOutcomes::default();
        let _in_flight: Vec<_> = (0..63).map(|_| expected.add()).collect();
        let mut slow = expected.add();
        slow.began -= Duration::from_secs(1);
        drop(slow);
        let (outcomes, mut inbox) = mpsc::channel(1);
        // Its timer starts first and is polled first, so the order does not depend on the machine's speed.
        let later = async move {
            sleep(5 * LINGER).await;
            outcomes.try_send("second").expect("capacity");
        };
        let mut batch = vec!["first"];
        join(
            later,
            expected.linger(&mut inbox, &mut batch, 64, |_| false),
        )
        .await;
        assert_eq!(batch, ["first", "second"]);
        assert!(expected.are_slow());
        expected.linger(&mut inbox, &mut batch, 2, |_| false).await;
        assert!(!expected.are_slow(), "that batch had no response");
    }

    #[tokio::test]
    async fn an_outcome_of_a_channel_without_a_free_slot_does_not_wait_for_a_late_one() {
        let expected = ExpectedOutcomes::default();
        let _in_flight: Vec<_> = (0..63).map(|_| expected.add()).collect();
        expected.fastest.store(1_000_000, Ordering::Relaxed);
        let (outcomes, mut inbox) = mpsc::channel(1);
        let later = async {
            sleep(2 * MAX_SATURATED_LINGER).await;
            outcomes.try_send("late").expect("capacity");
        };
        let mut batch = vec!["idle", "saturated"];
        // The wait starts first and is polled first, so the order does not depend on the machine's speed.
        let linger = expected.linger(&mut inbox, &mut batch, 64, |it| *it == "saturated");
        join(linger, later).await;
        assert_eq!(batch, ["idle", "saturated"]);
    }

    #[tokio::test]
    async fn a_small_batch_waits_for_its_turn_only_while_its_channels_have_spare_slots() {
        let hour = Duration::from_hours(1);
        // Each outcome is the number of its channel's spare slots.
        for (mut batch, turn_in, waits) in [
            (vec![63], hour, true),
            (vec![63], Duration::ZERO, false),
            (vec![63, 0], hour, false),
            (vec![3; 2], hour, true),
            (vec![3; 3], hour, false),
            (vec![63; LARGE_BATCH - 1], hour, true),
            (vec![63; LARGE_BATCH], hour, false),
        ] {
            let (_outcomes, mut inbox) = mpsc::channel::<usize>(1);
            let until = Instant::now() + turn_in;
            let ended = pace(&mut inbox, &mut batch, 64, until, |it| *it).now_or_never();
            assert_eq!(ended.is_none(), waits, "{batch:?}, {turn_in:?}");
        }
    }

    #[test]
    fn an_outcome_waits_long_only_for_a_small_batch_of_slow_responses() {
        let millis = |count| Some(Duration::from_millis(count));
        for (gathered, in_flight, fastest, wait) in [
            (1, 63, millis(60), millis(20)),
            (1, 63, millis(5000), Some(MAX_LINGER)),
            (1, 4096, millis(2), Some(LINGER)),
            (1, 63, None, Some(LINGER)),
            (16, 48, millis(80), Some(LINGER)),
            (1, 8, millis(60), millis(20)),
            (1, 7, millis(80), Some(LINGER)),
            (32, 32, millis(80), None),
            (1, 0, millis(80), None),
        ] {
            let found = max_wait(gathered, in_flight, fastest, false);
            assert_eq!(found, wait, "{gathered} of {in_flight}, {fastest:?}");
        }
    }

    #[test]
    fn a_channel_without_a_free_slot_shortens_only_a_long_wait() {
        let wait = |millis| max_wait(1, 63, Some(Duration::from_millis(millis)), true);
        assert_eq!(wait(60), Some(MAX_SATURATED_LINGER));
        assert_eq!(wait(2), Some(LINGER));
    }
}
