//! Decides how many requests the webhook gets at once, and when it gets only probes.
//!
//! No response, 429, 502, 503 and 504 count as unavailable. The probes are then one new event and one retry every 2 s.
//! One accepted event ends any slowdown.

use std::time::{Duration, Instant};

use nuncio_ledger::event::webhook::{Pick, WebhookAttempt};

/// The initial and smallest window, unless `concurrency` is lower.
const MIN_WINDOW: usize = 32;

/// The window grows with each response that is faster than the first, and shrinks with each that is slower than the
/// second. A receiver that queues requests thus stays well within the timeout.
const FAST_RESPONSE: Duration = Duration::from_secs(2);
const SLOW_RESPONSE: Duration = Duration::from_secs(5);

/// After this many consecutive requests that found the webhook unavailable, or this many consecutive failed retries,
/// one request is made per `PROBE_INTERVAL`.
const MAX_FAILURES: u32 = 32;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A webhook that rejects events may accept the next one, so first attempts slow down much later and less.
const MAX_FAILED_FIRST_ATTEMPTS: u32 = 1000;
const SLOWED_INTERVAL: Duration = Duration::from_millis(100);

/// Windows' worth of events per read, so that the window stays full until the next read.
const READ_AHEAD: usize = 4;

/// What a request shows about the webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PostOutcome {
    Accepted,
    /// It is running, and rejected this event.
    Rejected,
    /// It did not respond, or it or its proxy reported overload or an outage.
    Unavailable,
}

impl PostOutcome {
    pub(super) const fn of_status(status: u16) -> Self {
        match status {
            200..=299 => Self::Accepted,
            429 | 502..=504 => Self::Unavailable,
            _ => Self::Rejected,
        }
    }
}

pub(super) struct Pacing {
    window: usize,
    max_window: usize,
    /// Consecutive requests that found the webhook unavailable.
    unavailable: u32,
    /// By [`WebhookAttempt`].
    attempts: [AttemptHistory; 2],
}

#[derive(Default)]
struct AttemptHistory {
    /// Failures since the webhook last accepted an event.
    failures: u32,
    last_probe: Option<Instant>,
    /// Probes alternate between the newest and the oldest event, in case only a run of events fails.
    last_was_newest: bool,
}

impl Pacing {
    pub(super) fn new(concurrency: usize) -> Self {
        Self {
            window: MIN_WINDOW.min(concurrency),
            max_window: concurrency,
            unavailable: 0,
            attempts: Default::default(),
        }
    }

    /// The current limit of concurrent requests.
    pub(super) const fn window(&self) -> usize {
        self.window
    }

    /// Which events to read next.
    pub(super) fn pick(&self, attempt: WebhookAttempt, now: Instant) -> Pick {
        match self.interval(attempt) {
            None => Pick::Oldest(READ_AHEAD * self.window.max(MIN_WINDOW)),
            Some(_) if !self.admits(attempt, now) => Pick::Oldest(0),
            Some(_) if self.attempts[attempt as usize].last_was_newest => Pick::Oldest(1),
            Some(_) => Pick::Newest,
        }
    }

    /// Whether a request may start if the window has room, in which case it counts as started.
    pub(super) fn try_start(&mut self, attempt: WebhookAttempt, now: Instant) -> bool {
        let is_admitted = self.admits(attempt, now);
        if is_admitted && self.interval(attempt).is_some() {
            let history = &mut self.attempts[attempt as usize];
            history.last_probe = Some(now);
            history.last_was_newest = !history.last_was_newest;
        }
        is_admitted
    }

    /// Records a request that `took` this long, and was one of `in_flight` when it ended.
    pub(super) fn record(
        &mut self,
        attempt: WebhookAttempt,
        outcome: PostOutcome,
        took: Duration,
        in_flight: usize,
    ) {
        if outcome == PostOutcome::Unavailable || took > SLOW_RESPONSE {
            self.window = (self.window - 1).max(MIN_WINDOW.min(self.max_window));
        } else if outcome == PostOutcome::Accepted
            && took < FAST_RESPONSE
            // Light traffic shows nothing about the receiver's capacity.
            && 2 * in_flight > self.window
        {
            self.window = (self.window + 1).min(self.max_window);
        }
        self.unavailable = match outcome {
            PostOutcome::Unavailable => self.unavailable.saturating_add(1),
            PostOutcome::Accepted | PostOutcome::Rejected => 0,
        };
        if outcome == PostOutcome::Accepted {
            self.attempts = Default::default();
        } else {
            let failures = &mut self.attempts[attempt as usize].failures;
            *failures = failures.saturating_add(1);
        }
    }

    fn admits(&self, attempt: WebhookAttempt, now: Instant) -> bool {
        let last_probe = self.attempts[attempt as usize].last_probe;
        (self.interval(attempt).zip(last_probe))
            .is_none_or(|(interval, last)| now.saturating_duration_since(last) >= interval)
    }

    /// The time between requests, while only probes are made.
    fn interval(&self, attempt: WebhookAttempt) -> Option<Duration> {
        let failures = self.attempts[attempt as usize].failures;
        match attempt {
            _ if self.unavailable >= MAX_FAILURES => Some(PROBE_INTERVAL),
            WebhookAttempt::Retry => (failures >= MAX_FAILURES).then_some(PROBE_INTERVAL),
            WebhookAttempt::First => {
                (failures >= MAX_FAILED_FIRST_ATTEMPTS).then_some(SLOWED_INTERVAL)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PostOutcome::{Accepted, Rejected, Unavailable};
    use super::WebhookAttempt::{First, Retry};
    use super::*;

    const QUICK: Duration = Duration::from_millis(50);

    /// The requests that start in a minute if each ends at once with `outcome`, given one chance per millisecond.
    fn requests_in_a_minute(
        pacing: &mut Pacing,
        attempt: WebhookAttempt,
        outcome: PostOutcome,
    ) -> u32 {
        let (start, mut requests) = (Instant::now(), 0);
        for millis in 0..60_000 {
            if pacing.try_start(attempt, start + Duration::from_millis(millis)) {
                pacing.record(attempt, outcome, QUICK, 1);
                requests += 1;
            }
        }
        requests
    }

    #[test]
    fn an_unavailable_webhook_gets_only_probes_until_one_succeeds() {
        let mut pacing = Pacing::new(200);
        assert_eq!(requests_in_a_minute(&mut pacing, First, Unavailable), 62);
        assert_eq!(requests_in_a_minute(&mut pacing, Retry, Unavailable), 30);
        pacing.record(First, Accepted, QUICK, 1);
        assert_eq!(requests_in_a_minute(&mut pacing, Retry, Accepted), 60_000);
    }

    #[test]
    fn rejected_retries_do_not_slow_first_attempts() {
        let mut pacing = Pacing::new(200);
        assert_eq!(requests_in_a_minute(&mut pacing, Retry, Rejected), 62);
        assert_eq!(pacing.pick(First, Instant::now()), Pick::Oldest(128));
        assert_eq!(requests_in_a_minute(&mut pacing, First, Rejected), 1590);
    }

    #[test]
    fn probes_alternate_between_the_newest_and_the_oldest_event() {
        let (mut pacing, now) = (Pacing::new(200), Instant::now());
        (0..MAX_FAILURES).for_each(|_| pacing.record(First, Unavailable, QUICK, 1));
        assert_eq!(pacing.pick(First, now), Pick::Newest);
        assert!(pacing.try_start(First, now));
        assert_eq!(pacing.pick(First, now), Pick::Oldest(0));
        assert_eq!(pacing.pick(First, now + PROBE_INTERVAL), Pick::Oldest(1));
    }

    #[test]
    fn the_window_grows_only_under_load_and_shrinks_when_responses_are_slow() {
        let mut pacing = Pacing::new(200);
        let mut window_after = |took, in_flight| {
            (0..500).for_each(|_| pacing.record(First, Accepted, took, in_flight));
            pacing.window()
        };
        assert_eq!(window_after(QUICK, 1), 32);
        assert_eq!(window_after(QUICK, 200), 200);
        assert_eq!(window_after(2 * SLOW_RESPONSE, 200), 32);
        assert_eq!(Pacing::new(4).window(), 4);
    }
}
