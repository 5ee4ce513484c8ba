//! What this process has seen of one provider's log, and how many lookups it may therefore start. No I/O.

use std::time::{Duration, Instant};

/// The window after a success. Each further success adds one and each failure halves it.
const INITIAL_WINDOW: usize = 16;

/// The pause between two lookups at a failing log.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// After this many failed probes in a row, a single run leaves the log to the next run.
const MAX_PROBES: u32 = 5;

/// How long a response says something about the log. Longer than the common rate limit window of one minute.
const RECENT: Duration = Duration::from_secs(90);

/// How often successes are written to the ledger.
const SHARE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct LogHealth {
    /// Lookups in progress, including those that wait for a permit.
    pub(super) active: usize,
    /// The duration of the last request that was not throttled.
    pub(super) latency: Duration,
    /// The last lookup before a replay ran out of time.
    pub(super) is_slow: bool,
    /// Zero while the log is untested or failing. It is then probed with one lookup at a time.
    window: usize,
    failed_probes: u32,
    next_probe: Option<Instant>,
    succeeded_at: Option<Instant>,
    shared_at: Option<Instant>,
    /// How long the log has been failing according to the ledger, and when that reading expires.
    failing: Option<(Duration, Instant)>,
}

impl LogHealth {
    /// Records a success. Returns whether to write it to the ledger.
    pub(super) fn record_success(&mut self, now: Instant, max_window: usize) -> bool {
        self.window = (self.window + 1).max(INITIAL_WINDOW).min(max_window);
        (self.failed_probes, self.next_probe) = (0, None);
        self.succeeded_at = Some(now);
        let share = self.failing.take().is_some()
            || self.shared_at.is_none_or(|at| now >= at + SHARE_INTERVAL);
        if share {
            self.shared_at = Some(now);
        }
        share
    }

    /// Records that an untested log responds. That is no success yet: it may still lack other controls.
    pub(super) fn open_window(&mut self, max_window: usize) {
        if self.window == 0 && !self.is_probing() {
            self.window = INITIAL_WINDOW.min(max_window);
        }
    }

    /// Records a failure, after which the limiter allows no request for `pause`.
    pub(super) fn record_failure(&mut self, now: Instant, failing_for: Duration, pause: Duration) {
        self.window /= 2;
        // A success may have overtaken the write that returned `failing_for`.
        let since_success = self.succeeded_at.map_or(Duration::MAX, |at| now - at);
        self.failing = Some((failing_for.min(since_success), now + pause + RECENT));
        if self.window == 0 && self.next_probe.is_none_or(|at| now >= at) {
            self.failed_probes += 1;
            self.next_probe = Some(now + PROBE_INTERVAL);
        }
    }

    /// How many lookups may be in progress.
    pub(super) fn window(&self, now: Instant) -> usize {
        let may_probe = self.next_probe.is_none_or(|at| now >= at);
        self.window.max(may_probe.into())
    }

    /// How long the log has been failing. Zero unless this process has just seen it fail.
    pub(super) fn failing_for(&self, now: Instant) -> Duration {
        let current = self.failing.filter(|(_, expires)| now < *expires);
        current.map_or(Duration::ZERO, |(duration, _)| duration)
    }

    /// Whether a lookup has succeeded recently, and no more than `within` ago.
    pub(super) fn makes_progress(&self, now: Instant, within: Duration) -> bool {
        self.succeeded_at
            .is_some_and(|at| now < at + RECENT.min(within))
    }

    pub(super) fn is_probing(&self) -> bool {
        self.failed_probes > 0
    }

    pub(super) fn is_unavailable(&self) -> bool {
        self.failed_probes >= MAX_PROBES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_failing_log_is_probed_one_lookup_at_a_time_until_one_succeeds() {
        let (mut log, mut now) = (LogHealth::default(), Instant::now());
        assert_eq!(log.window(now), 1);
        for _ in 0..500 {
            log.record_success(now, 200);
        }
        assert_eq!(log.window(now), 200);
        for _ in 0..200 {
            log.record_failure(now, Duration::ZERO, Duration::ZERO);
        }
        for _ in 1..MAX_PROBES {
            assert_eq!((log.window(now), log.is_unavailable()), (0, false));
            now += PROBE_INTERVAL;
            assert_eq!(log.window(now), 1);
            log.record_failure(now, Duration::ZERO, Duration::ZERO);
        }
        assert!(log.is_unavailable());
        assert!(log.record_success(now, 200));
        assert_eq!(
            (log.window(now), log.is_unavailable()),
            (INITIAL_WINDOW, false)
        );
    }

    #[test]
    fn an_outage_counts_only_while_its_last_failure_is_recent_and_nothing_succeeded() {
        let (mut log, now) = (LogHealth::default(), Instant::now());
        log.record_failure(now, HOUR, Duration::ZERO);
        assert_eq!(log.failing_for(now), HOUR);
        assert_eq!(log.failing_for(now + RECENT), Duration::ZERO);
        log.record_success(now, 200);
        assert_eq!(log.failing_for(now), Duration::ZERO);
        log.record_failure(now, HOUR, Duration::ZERO);
        assert_eq!(log.failing_for(now), Duration::ZERO);
    }
}
