//! The request rate of all processes together.
//!
//! AIMD with two refinements. The decrease is proportional to the share of requests rejected, as in DCTCP, so a slight
//! overshoot costs little. The increase accelerates while nothing is rejected, as in CUBIC, so a raised limit is found
//! quickly.
//!
//! A concurrency limit can be mistaken for a rate. Evenly spaced requests then meet it at random, and the rate sinks to
//! three quarters of what the provider allows. So a learned rate gets a *trial*: it is suspended for a few seconds, and
//! restored unless more gets through without it. It gets another if the trial was inconclusive, or if it moves far from
//! what the trial confirmed.

use std::time::Duration;

use super::SYNC_EVERY;

/// The shortest measurement. Most providers count requests per second.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The longest measurement, for when there is little traffic.
const MAX_INTERVAL: Duration = Duration::from_secs(20);

/// Requests that make a sample meaningful.
const MIN_REQUESTS: u32 = 15;

/// Rejections that make a sample meaningful. Fewer never introduce a limit.
const MIN_REJECTIONS: u32 = 3;

/// The lowest learned rate, per second. Anything slower needs a configured `rate`.
const MIN_RATE: f64 = 0.2;

/// The share of rejections that does not lower the rate. Some providers reject a few requests at any rate.
const TOLERANCE: f64 = 0.02;

/// The share of rejections that shows a rate limit: it introduces a rate, or ends its trial.
const LIMITED_ABOVE: f64 = 2.0 * TOLERANCE;

/// The share of rejections below which the first sample introduces no rate. The first bursts of several processes take
/// each other's slots at a concurrency limit.
const STARTUP_TOLERANCE: f64 = 0.3;

/// The first increase after a rejection, as a share of the rate.
const MIN_STEP: f64 = 0.01;

/// The first increase after a `Retry-After`. Each one stops all sending, so the next should be 20 s or more away.
const STEP_AFTER_PAUSE: f64 = 0.000_1;

/// The same if increases caused it. The limit is then known, and is tested again after about a minute.
const MIN_STEP_AFTER_PROBE: f64 = 0.000_000_01;

/// Smaller increases are not taken for the cause of a `Retry-After`.
const PROBING_STEP: f64 = 0.001;

/// From this increase on, the limit is only roughly known, and a few served requests justify the next increase: five
/// at this size, and two in slow start.
const SEARCHING_STEP: f64 = 0.05;

/// The increase while the limit is unknown (slow start).
const MAX_STEP: f64 = 1.0;

/// How much larger each increase is than the one before.
const ACCELERATION: f64 = 1.3;

/// The rate grows only while this share of it is used: an unused rate has not been tested.
const SATURATED: f64 = 0.6;

/// A sample with more than this multiple of the requests that the rate allows includes some that ignored the rate.
const UNPACED_ABOVE: f64 = 1.5;

/// A first estimate below this is more likely the provider's burst allowance than its rate.
const MEASURABLE_RATE: f64 = 8.0;

/// The share of a measured limit that leaves room for uneven arrival at the provider.
const BELOW_LIMIT: f64 = 0.96;

/// What remains of [`RateControl::peak`] after a decrease.
const PEAK_DECAY: f64 = 0.99;

/// Above this share of a rate, a measurement differs from it only by noise.
const NEAR: f64 = 0.88;

/// The share of a rate that a token bucket still admits once the rate has used up its burst allowance.
const AFTER_OVERSHOOT: f64 = 0.75;

/// The length of a trial. In a shorter one, the edges of the sample could pass for a gain.
const TRIAL_LENGTH: Duration = Duration::from_secs(4);

/// The multiple of the rate that must get through in its trial, for the rate to be removed.
const TRIAL_GAIN: f64 = 1.05;

/// What was observed during one measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// Requests started.
    pub requests: u32,
    /// Those rejected for their rate.
    pub throttled: u32,
    /// Responses that were within the limits.
    pub served: u32,
}

impl Sample {
    fn share_rejected(self) -> f64 {
        f64::from(self.throttled) / f64::from(self.requests.max(self.throttled).max(1))
    }

    /// Whether it has far more requests than `rate` allows. The edges of a short sample add a few.
    fn exceeds(self, rate: f64, seconds: f64) -> bool {
        f64::from(self.requests.saturating_sub(MIN_REJECTIONS)) > UNPACED_ABOVE * rate * seconds
    }
}

/// The state of the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RateControl {
    /// The learned limit in requests per second, if there is one.
    pub rate: Option<f64>,
    /// The next increase, as a share of the rate.
    pub step: f64,
    /// Whether the previous sample had rejections. Without a `rate`, it marks a trial.
    pub congested: bool,
    /// The highest rate that the provider has admitted. It decays with each decrease.
    pub peak: f64,
    /// The rate that is on trial, or that a trial or a `Retry-After` last confirmed.
    pub tested_rate: Option<f64>,
}

impl RateControl {
    /// The state after a sample that covers `elapsed`, or `None` if it is too early to tell. `paused_for` is what is left
    /// of a `Retry-After`. `ceiling` is the configured rate.
    #[must_use]
    pub fn next(
        self,
        sample: Sample,
        elapsed: Duration,
        paused_for: Duration,
        ceiling: Option<f64>,
    ) -> Option<Self> {
        // Wait for the end of a pause, by when every process has reported.
        if paused_for > 3 * SYNC_EVERY {
            return None;
        }
        let paused = !paused_for.is_zero();
        if let Some(rate) = self.suspended_rate() {
            return self.end_trial(rate, sample, elapsed, paused);
        }
        let is_significant = sample.throttled >= if paused { 1 } else { MIN_REJECTIONS };
        // At one request a second, full samples would take minutes to recover from a decrease that was too large.
        let is_searching = self.step >= SEARCHING_STEP
            && sample.throttled == 0
            && f64::from(sample.requests) * self.step.sqrt() > 1.0;
        // A steady trickle of rejections would never introduce a limit if each short sample were discarded.
        let is_undecided = self.rate.is_none()
            && f64::from(sample.throttled) > LIMITED_ABOVE * f64::from(sample.requests);
        let is_enough =
            is_significant || is_searching || (sample.requests >= MIN_REQUESTS && !is_undecided);
        if !paused
            && elapsed
                < if is_enough {
                    MIN_INTERVAL
                } else {
                    MAX_INTERVAL
                }
        {
            return None;
        }
        let seconds = elapsed.max(MIN_INTERVAL).as_secs_f64();
        let admitted = sample.requests.saturating_sub(sample.throttled);
        let count = f64::from(admitted.max(sample.served));
        let admitted = count / seconds;
        let accelerated = (self.step * ACCELERATION).min(MAX_STEP);
        let rejected = sample.share_rejected();
        // The first report of each process includes requests from before the sample, which inflate `admitted`.
        let possible = self.rate.map_or(f64::MAX, |rate| rate * (1.0 - rejected));
        let peak = self.peak.max(admitted.min(possible));
        // A pause cuts the sample short.
        let used = if paused && is_significant {
            peak
        } else {
            f64::from(sample.requests + 1) / seconds
        };
        let binding = self
            .rate_below(ceiling)
            .or(ceiling)
            .filter(|rate| used >= SATURATED * rate);
        // An earlier backlog may have left a small peak. A long sample covers more than the first bursts.
        let is_startup = self.rate.is_none()
            && self.peak < peak / 10.0
            && elapsed < 2 * MIN_INTERVAL
            && rejected < STARTUP_TOLERANCE;
        let (rate, step) = match binding {
            Some(rate) if paused && is_significant => self.decrease_after_pause(rate),
            // A process that has just started knows no rate yet. The rejections that its burst causes do not test the rate.
            Some(rate) if sample.throttled > 0 && sample.exceeds(rate, seconds) => {
                (rate, self.step)
            }
            Some(rate) if sample.throttled > 0 && self.needs_trial(admitted, ceiling) => {
                return Some(Self {
                    rate: None,
                    congested: true,
                    tested_rate: Some(rate),
                    ..self
                });
            }
            Some(rate) if sample.throttled > 0 => {
                // The edges of a sample can hide one admitted request.
                self.decrease(rate, rejected, (count + 1.0) / seconds)
            }
            Some(rate) => (rate * (1.0 + self.step), accelerated),
            // The current rate says nothing about the limit: start from what got through.
            None if is_significant && (paused || (rejected > LIMITED_ABOVE && !is_startup)) => {
                let rate = match self.rate {
                    Some(rate) => admitted.max(rate / 2.0).min(rate),
                    // The first bursts of several workers are often spread over two of the provider's windows.
                    None if paused => BELOW_LIMIT * count.clamp(peak / 2.0, peak),
                    None => peak,
                };
                // Earlier samples admitted as much, so slow start would only overshoot.
                let is_repeated = self.rate.is_none() && self.peak > NEAR * peak;
                let is_measured = (paused || is_repeated) && rate >= MEASURABLE_RATE;
                (rate.max(1.0), if is_measured { MIN_STEP } else { MAX_STEP })
            }
            None => {
                return Some(Self {
                    step: accelerated,
                    congested: false,
                    peak,
                    ..self
                });
            }
        };
        Some(Self {
            rate: Some(rate.max(MIN_RATE).min(ceiling.unwrap_or(f64::MAX))),
            step,
            peak: if is_significant {
                peak * PEAK_DECAY
            } else {
                peak
            },
            congested: sample.throttled > 0,
            tested_rate: paused.then_some(rate).or(self.rate.and(self.tested_rate)),
        })
    }

    /// Like [`RateControl::next`], if the rates count `units` for each request of the sample, such as SMS segments.
    #[must_use]
    pub fn next_in_units(
        self,
        units: f64,
        sample: Sample,
        elapsed: Duration,
        paused_for: Duration,
        ceiling: Option<f64>,
    ) -> Option<Self> {
        let scale = |control: Self, factor: f64| Self {
            rate: control.rate.map(|rate| rate * factor),
            peak: control.peak * factor,
            tested_rate: control.tested_rate.map(|rate| rate * factor),
            ..control
        };
        let ceiling = ceiling.map(|ceiling| ceiling / units);
        let next = scale(self, units.recip()).next(sample, elapsed, paused_for, ceiling)?;
        Some(scale(next, units))
    }

    /// Whether the rate is suspended for a trial.
    #[must_use]
    pub fn is_on_trial(self) -> bool {
        self.suspended_rate().is_some()
    }

    /// The learned rate, unless the configured one is lower.
    #[must_use]
    pub fn rate_below(self, ceiling: Option<f64>) -> Option<f64> {
        self.rate
            .filter(|rate| ceiling.is_none_or(|ceiling| *rate < ceiling))
    }

    /// How long to wait before measuring again. Requests already scheduled at a higher rate must not lower it twice.
    #[must_use]
    pub fn settling_time(self) -> Duration {
        if self.congested {
            2 * SYNC_EVERY
        } else {
            Duration::ZERO
        }
    }

    fn suspended_rate(self) -> Option<f64> {
        self.tested_rate
            .filter(|_| self.rate.is_none() && self.congested)
    }

    /// A trial needs a rate that mostly gets through, gives a meaningful sample, and leaves room for a gain.
    fn needs_trial(self, admitted: f64, ceiling: Option<f64>) -> bool {
        let Some(rate) = self.rate_below(ceiling.map(|ceiling| ceiling / TRIAL_GAIN)) else {
            return false;
        };
        let covers_rate = |tested: f64| (NEAR * tested..2.0 * tested).contains(&rate);
        !self.congested
            && admitted >= NEAR * rate
            && rate >= MEASURABLE_RATE
            && !self.tested_rate.is_some_and(covers_rate)
    }

    /// The state after the trial of `rate`, or `None` while it lasts.
    fn end_trial(self, rate: f64, sample: Sample, elapsed: Duration, paused: bool) -> Option<Self> {
        let rejected = sample.share_rejected();
        let is_significant = sample.throttled >= MIN_REJECTIONS;
        let is_limited = is_significant && rejected > LIMITED_ABOVE;
        let length = if is_limited {
            MIN_INTERVAL
        } else {
            TRIAL_LENGTH
        };
        if !paused && elapsed < length {
            return None;
        }
        // `requests` includes some that only fill the windows, and `served` lacks those that failed or are slow.
        let admitted = f64::from(sample.requests.saturating_sub(sample.throttled));
        let count = f64::from(sample.served).max(NEAR * admitted);
        let reached = count / elapsed.max(MIN_INTERVAL).as_secs_f64();
        let has_gained = !paused && !is_limited && reached >= TRIAL_GAIN * rate;
        if has_gained && rejected <= TOLERANCE {
            return Some(Self {
                peak: reached,
                ..Self::default()
            });
        }
        // Less traffic without rejections shows a stall or the end of the backlog, and nothing about the limit.
        let is_confirmed =
            !has_gained && (paused || is_significant || reached >= AFTER_OVERSHOOT * rate);
        Some(Self {
            rate: Some(rate),
            step: if paused { STEP_AFTER_PAUSE } else { MIN_STEP },
            tested_rate: is_confirmed.then(|| reached.max(AFTER_OVERSHOOT * rate).min(rate)),
            ..self
        })
    }

    /// `got_through` is the highest rate of admitted requests that the sample allows.
    fn decrease(self, rate: f64, rejected: f64, got_through: f64) -> (f64, f64) {
        let admitted = 1.0 - rejected + TOLERANCE;
        match self.congested {
            // So much is rejected that the limit itself has changed, and it may change back.
            // At a low rate, three bunched requests look the same, and samples at a quarter of it would take 20 s each.
            true if admitted < 0.4 => {
                (got_through.clamp(rate * admitted.max(0.25), rate), MAX_STEP)
            }
            true => (
                rate * admitted.max(0.7),
                MIN_STEP.max(rejected.max(self.step) / 8.0),
            ),
            // A provider without a burst allowance rejects every other request at the slightest excess.
            false => (
                rate * admitted.max(self.undo()),
                MIN_STEP.max(self.step / 16.0),
            ),
        }
    }

    /// The first rejection stopped all requests, so the share rejected says nothing about the excess.
    fn decrease_after_pause(self, rate: f64) -> (f64, f64) {
        let factor = match self.congested {
            true => 0.85,
            // A window may end before it shows an excess, so the increase before the last may be to blame too.
            false => self.undo() / (1.0 + self.step / 3.0),
        };
        // Large increases locate the limit only roughly. At a low rate, samples take so long that probes are rare anyway.
        let step = match self.step >= PROBING_STEP && rate >= MEASURABLE_RATE {
            true => MIN_STEP_AFTER_PROBE.max(self.step.powi(4) / 32.0),
            false => STEP_AFTER_PAUSE.max(self.step.powi(2) / 32.0),
        };
        // A provider that rejects a few requests at any rate would otherwise drive the rate to zero.
        let floor = rate.min(self.peak / 3.0);
        ((rate * factor).max(floor), step)
    }

    /// The factor that returns to just below the rate before the last increase.
    fn undo(self) -> f64 {
        BELOW_LIMIT / (1.0 + self.step / ACCELERATION)
    }
}
