//! The request rate of all processes together.
//!
//! AIMD with two refinements. The decrease is proportional to the share of requests rejected, as in DCTCP, so a slight
//! overshoot costs little. The increase accelerates while nothing is rejected, as in CUBIC, so a raised limit is found
//! quickly.
//!
//! A concurrency limit can be mistaken for a rate. Evenly spaced requests then meet it at random, and the rate sinks to
//! three quarters of what the provider allows. So a rate that meets rejections far below its peak is put on *trial*: it
//! is suspended for a few seconds, and restored unless more gets through without it.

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

/// The increase while the limit is unknown (slow start).
const MAX_STEP: f64 = 1.0;

/// How much larger each increase is than the one before.
const ACCELERATION: f64 = 1.3;

/// The rate grows only while this share of it is used: an unused rate has not been tested.
const SATURATED: f64 = 0.6;

/// A first estimate below this is more likely the provider's burst allowance than its rate.
const MEASURABLE_RATE: f64 = 8.0;

/// The share of a measured limit that leaves room for uneven arrival at the provider.
const BELOW_LIMIT: f64 = 0.96;

/// What remains of [`RateControl::peak`] after a decrease.
const PEAK_DECAY: f64 = 0.99;

/// A rate that meets rejections below this share of its peak is put on trial.
const TRIAL_BELOW: f64 = 0.88;

/// The length of a trial. In a shorter one, the edges of the sample could pass for a gain.
const TRIAL_LENGTH: Duration = Duration::from_secs(4);

/// The multiple of the rate that must get through in its trial, for the rate to be removed.
const TRIAL_GAIN: f64 = 1.1;

/// The peak that is assumed for a rate that no trial has confirmed, as a multiple of it. It makes the rate suspect.
const UNCONFIRMED_PEAK: f64 = TRIAL_GAIN / TRIAL_BELOW;

/// The share of rejections that ends a trial early.
const MAX_TRIAL_REJECTIONS: f64 = 0.15;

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

/// The state of the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RateControl {
    /// The learned limit in requests per second, if there is one.
    pub rate: Option<f64>,
    /// The next increase, as a share of the rate.
    pub step: f64,
    /// Whether the previous sample had rejections. Without a `rate`, it marks a trial.
    pub congested: bool,
    /// The highest rate that the provider is known or assumed to admit. It decays with each decrease. In a trial, the
    /// suspended rate.
    pub peak: f64,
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
        let is_significant = sample.throttled >= if paused { 1 } else { MIN_REJECTIONS };
        let is_slow_start = self.step >= MAX_STEP && sample.throttled == 0 && sample.requests > 1;
        // A steady trickle of rejections would never introduce a limit if each short sample were discarded.
        let is_undecided = self.rate.is_none()
            && f64::from(sample.throttled) > 2.0 * TOLERANCE * f64::from(sample.requests);
        let is_enough = is_significant
            || self.is_on_trial()
            || is_slow_start
            || (sample.requests >= MIN_REQUESTS && !is_undecided);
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
        let rejected =
            f64::from(sample.throttled) / f64::from(sample.requests.max(sample.throttled).max(1));
        if self.is_on_trial() {
            let has_failed = paused || (is_significant && rejected > MAX_TRIAL_REJECTIONS);
            if !has_failed && elapsed < TRIAL_LENGTH {
                return None;
            }
            if !has_failed && admitted >= TRIAL_GAIN * self.peak {
                return Some(Self {
                    congested: false,
                    ..self
                });
            }
            // Less traffic than before shows a stall or the end of the backlog, and nothing about the limit.
            let is_confirmed = has_failed || admitted >= TRIAL_BELOW * self.peak;
            return Some(self.restore(is_confirmed, paused));
        }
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
            Some(rate) if sample.throttled > 0 && self.is_suspect() => {
                return Some(Self::trial_of(rate));
            }
            Some(rate) if sample.throttled > 0 => self.decrease(rate, rejected),
            Some(rate) => (rate * (1.0 + self.step), accelerated),
            // The current rate says nothing about the limit: start from what got through.
            None if is_significant && (paused || (rejected > 2.0 * TOLERANCE && !is_startup)) => {
                let rate = match self.rate {
                    Some(rate) => admitted.max(rate / 2.0).min(rate),
                    // The first bursts of several workers are often spread over two of the provider's windows.
                    None if paused => BELOW_LIMIT * count.clamp(peak / 2.0, peak),
                    None => peak,
                };
                let is_measured = paused && rate >= MEASURABLE_RATE;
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
            peak: if binding.is_none() && self.rate.is_none() && !paused {
                UNCONFIRMED_PEAK * peak
            } else if is_significant {
                peak * PEAK_DECAY
            } else {
                peak
            },
            congested: sample.throttled > 0,
        })
    }

    /// Whether the rate is suspended for a trial.
    #[must_use]
    pub fn is_on_trial(self) -> bool {
        self.rate.is_none() && self.congested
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

    /// Whether a rejection now suggests a concurrency limit. Samples of a low rate are too small to tell.
    fn is_suspect(self) -> bool {
        let suspect = MEASURABLE_RATE..TRIAL_BELOW * self.peak;
        !self.congested && self.rate.is_some_and(|rate| suspect.contains(&rate))
    }

    fn trial_of(rate: f64) -> Self {
        Self {
            rate: None,
            step: MIN_STEP,
            congested: true,
            peak: rate,
        }
    }

    /// A rate that the trial confirmed becomes its own peak, so it has no further trial unless it sinks again.
    fn restore(self, is_confirmed: bool, paused: bool) -> Self {
        Self {
            rate: Some(self.peak),
            step: if paused { STEP_AFTER_PAUSE } else { MIN_STEP },
            congested: true,
            peak: match is_confirmed {
                true => self.peak,
                false => UNCONFIRMED_PEAK * self.peak,
            },
        }
    }

    fn decrease(self, rate: f64, rejected: f64) -> (f64, f64) {
        let admitted = 1.0 - rejected + TOLERANCE;
        match self.congested {
            // So much is rejected that the limit itself has changed, and it may change back.
            true if admitted < 0.4 => (rate * admitted.max(0.25), MAX_STEP),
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
