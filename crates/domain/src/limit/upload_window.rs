//! How many bytes may be in flight to one provider, learned from how long its uploads take.
//!
//! Only a response proves that bytes have left: a write returns once the kernel has buffered them. Connections share a
//! link evenly, so the *load* of an upload is its size times the number in flight. The window is the load that would
//! take the target duration. Other workers on the same link prolong the uploads, and so need no coordination.

use std::time::Duration;

use super::FORGET_AFTER;

/// The link assumed until uploads have shown more, in bytes per second. On 2 Mbit/s, several workers can start at once.
const INITIAL_RATE: f64 = 40_000.0;

/// How much of the time between the fastest response and the timeout may go to sharing the link. The rest absorbs
/// unfair sharing and slow responses.
const QUEUE_SHARE: f64 = 0.25;

/// The longest target, as a share of the timeout.
const MAX_TARGET: f64 = 0.7;

/// The most that the window grows per round trip. A traffic shaper lets the first bytes through at any rate.
const MAX_GROWTH: f64 = 4.0;

/// Durations that differ by less than this share may differ by chance.
const NOISE: f64 = 0.1;

/// The window of one provider. Loads are in bytes and durations in seconds.
#[derive(Debug)]
pub(super) struct UploadWindow {
    timeout: Duration,
    limit: f64,
    /// The duration of the fastest upload, which stands for the provider's own latency.
    base_duration: f64,
    base_load: f64,
    /// The latest start of an upload that was accepted.
    accepted_start: Duration,
    finished_at: Duration,
    /// An upload has timed out, and none was accepted since.
    pub(super) is_stalled: bool,
}

/// A finished upload.
#[derive(Clone, Copy)]
pub(super) struct UploadSample {
    pub(super) bytes: usize,
    /// The mean number of uploads in flight during it, to any provider.
    pub(super) concurrency: f64,
    pub(super) started: Duration,
    pub(super) finished: Duration,
}

impl UploadWindow {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            limit: INITIAL_RATE * timeout.as_secs_f64(),
            base_duration: f64::INFINITY,
            base_load: 0.0,
            accepted_start: Duration::ZERO,
            finished_at: Duration::ZERO,
            is_stalled: false,
        }
    }

    /// Whether an upload of this size ends in time beside `others`. Rounds, so that the window can grow past one.
    pub(super) fn allows(&self, bytes: usize, others: usize) -> bool {
        others == 0 || (others as f64 + 0.5) * bytes as f64 <= self.limit
    }

    /// Starts over after a pause, in which the link may have changed.
    pub(super) fn forget_if_idle(&mut self, now: Duration) {
        if now.saturating_sub(self.finished_at) > self.timeout.saturating_add(FORGET_AFTER) {
            *self = Self::new(self.timeout);
        }
    }

    pub(super) fn record_accepted(&mut self, sample: UploadSample) {
        self.accepted_start = self.accepted_start.max(sample.started);
        self.finished_at = sample.finished;
        self.is_stalled = false;
        let (timeout, initial) = (self.timeout.as_secs_f64(), Self::new(self.timeout).limit);
        let duration = (sample.finished - sample.started).as_secs_f64().max(1e-6);
        let load = sample.bytes as f64 * sample.concurrency;
        // If less load did not help, it is the provider that has become slow.
        let has_slowed = self.limit <= initial && duration > 2.0 * self.base_duration;
        let is_faster = duration < (1.0 - 2.0 * NOISE) * self.base_duration;
        if is_faster || has_slowed || sample.concurrency < 1.5 {
            (self.base_duration, self.base_load) = (duration, load);
        }
        let target = self.base_duration + QUEUE_SHARE * (timeout - self.base_duration);
        let target = target.min(MAX_TARGET * timeout);
        // The link achieves at least the first rate. The second is higher if more load took no longer: then the time
        // was the provider's.
        let delay = (duration - self.base_duration).max(0.0) + NOISE * duration;
        let rate = match duration < target {
            true => (load / duration).max((load - self.base_load) / delay),
            false => load / duration,
        };
        let ideal = (load + rate * (target - duration)).min(MAX_GROWTH * load);
        // A round trip's samples move the window most of the way, and a single one does not.
        let weight = (2.0 / sample.concurrency).min(1.0);
        if ideal > self.limit {
            self.limit *= (ideal / self.limit).powf(weight);
        } else if duration > target {
            let weight = weight * (load / self.limit).min(1.0);
            let lowered = self.limit * (ideal / self.limit).powf(weight);
            self.limit = lowered.max(self.limit.min(initial));
        }
    }

    /// Returns whether the upload timed out. That lowers the window, unless a later upload was accepted meanwhile.
    pub(super) fn record_failed(&mut self, sample: UploadSample) -> bool {
        self.finished_at = sample.finished;
        let timed_out = sample.finished - sample.started >= self.timeout;
        if timed_out && self.accepted_start <= sample.started {
            let half = sample.bytes as f64 * sample.concurrency / 2.0;
            self.limit = self.limit.min(half).min(Self::new(self.timeout).limit);
            self.is_stalled = true;
        }
        timed_out
    }
}
