//! When channels leave a provider for a spare, and how they return.
//!
//! Leaving costs almost nothing, so two requests in doubt are enough. Returning risks messages, so it takes steps: a
//! wait, tests that send nothing, and single trial messages. The simulation in the tests justifies the thresholds.
//!
//! A worker's crash is no failure. Because background errors are ignored, a busy channel leaves after about six
//! failures. An avoided provider still gets lookups and replays. If all of a channel's providers are avoided, the
//! provider with the fewest failures is used.
//!
//! # The steps of the return
//!
//! - Every 10 to 60 s, a worker runs the credentials test. Three tests in a row must pass, which they do with any
//!   response other than 5xx or 429. An `http` provider has no such test.
//! - After at least 30 s, trials begin on the channels that recover fastest from another failure, which have a
//!   `resend.within` of at most 10 min. Other at-least-once channels join after 2.5 min, and at-most-once channels
//!   after 5 min.
//! - All traffic returns when five trials in a row have succeeded, or when trials have lasted 10 min without a failure.
//!
//! The return starts over if a trial fails, or if the provider is avoided again within 10 min of its return. Each time,
//! the wait before trials is four times as long, up to 10 min.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::breaker::{HealthSignal, health_signal};
use super::outcome::Outcome;
use super::schedule::RelapseWait;
use crate::policy::Policy;

/// Requests in doubt after which a provider is avoided. Each more would cost a message per outage.
const FAILURES_TO_LEAVE: u32 = 2;

/// Consecutive successes that clear earlier failures. With fewer, a partial outage would be noticed late.
const SUCCESSES_TO_CLEAR: u32 = 10;

/// Failures up to this share of a process's recent requests are background errors. Recent are about the last
/// [`RECENT_REQUESTS`] within [`RECENT`].
const BACKGROUND_SHARE: f64 = 0.05;
const RECENT_REQUESTS: f64 = 100.0;
const RECENT: Duration = Duration::from_mins(1);

/// Consecutive trial messages that end the avoidance. A provider that fails 40 % passes one time in thirteen.
const TRIALS_TO_RETURN: u32 = 5;

/// The wait before trials.
const WAIT: RelapseWait = RelapseWait {
    first: Duration::from_secs(30),
    max: MAX_WAIT,
};

/// Also how long trials last without messages for them, and how long after a return a failure is a relapse.
const MAX_WAIT: Duration = Duration::from_mins(10);

/// The bounds of the interval between tests. It grows, because some vendors allow only 100 such requests an hour.
const MIN_TEST_INTERVAL: Duration = Duration::from_secs(10);
const MAX_TEST_INTERVAL: Duration = Duration::from_mins(1);

/// While a provider's test fails, the time between probes that an outage would park. They continue, because the test
/// may be all that fails.
const RISKY_PROBE_INTERVAL: Duration = Duration::from_mins(10);

/// The [penalty](ProviderRecord::penalty) of an avoided provider that may be tried again.
pub const TRIAL_PENALTY: u32 = 1;

/// The penalty of a route that receipts blame. It is the highest, because only some channels resend what it loses.
pub const ROUTE_PENALTY: u32 = u32::MAX;

/// How long a channel leaves the trials to those that have less to lose by a failed one.
#[must_use]
pub fn trial_delay(policy: Policy, deadline: Option<Duration>) -> Duration {
    match policy {
        Policy::AtLeastOnce if deadline.is_some_and(|it| it <= MAX_WAIT) => Duration::ZERO,
        Policy::AtLeastOnce => MAX_WAIT / 4,
        Policy::AtMostOnce => MAX_WAIT / 2,
    }
}

/// Whether a message should rather wait than probe a provider whose test fails: doubt would park it, and waiting loses
/// nothing.
#[must_use]
pub fn is_risky_probe(policy: Policy, expires: bool) -> bool {
    policy == Policy::AtMostOnce && !expires
}

/// Whether the provider's error or timeout has left a request in doubt.
#[must_use]
pub fn is_failure(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Unknown { .. }) && health_signal(outcome) == HealthSignal::Failure
}

/// One process's requests to a provider.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestTally {
    /// Since the last report.
    failed: u32,
    served: u32,
    has_tripped: bool,
    recent_requests: f64,
    recent_failures: f64,
}

impl RequestTally {
    /// Counts a request. `has_tripped`: its outcome has tripped the circuit breaker.
    pub fn count(&mut self, outcome: &Outcome, has_tripped: bool) {
        self.failed += u32::from(is_failure(outcome));
        self.served += u32::from(health_signal(outcome) == HealthSignal::Healthy);
        self.has_tripped |= has_tripped && is_failure(outcome);
    }

    /// What to share of the requests since the last report, `elapsed` ago.
    pub fn report(&mut self, elapsed: Duration) -> Option<ProviderEvent> {
        let old = std::mem::take(self);
        let kept = (-elapsed.div_duration_f64(RECENT))
            .exp()
            .min(RECENT_REQUESTS / old.recent_requests);
        self.recent_requests = old.recent_requests * kept + f64::from(old.failed + old.served);
        self.recent_failures = old.recent_failures * kept + f64::from(old.failed);
        if old.has_tripped {
            Some(ProviderEvent::Failed(FAILURES_TO_LEAVE))
        } else if old.failed > 0 && self.recent_failures > BACKGROUND_SHARE * self.recent_requests {
            // Includes those that passed as background errors at first.
            Some(ProviderEvent::Failed(
                FAILURES_TO_LEAVE.min(self.recent_failures as u32),
            ))
        } else {
            (old.served > 0).then_some(ProviderEvent::Served(old.served))
        }
    }
}

/// What can change a [`ProviderRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderEvent {
    /// This many requests ended in doubt.
    Failed(u32),
    /// This many got a conclusive response.
    Served(u32),
    /// A process takes the test, if it is due, for at most this long.
    TestStarted(Duration),
    TestPassed,
    TestFailed,
    /// A channel with this [`trial_delay`] takes the trial, if it is due, for at most `lease`.
    TrialStarted {
        delay: Duration,
        lease: Duration,
    },
    /// A process takes the [risky probe](is_risky_probe), if it is due.
    RiskyProbeStarted,
    /// An operator ends the avoidance.
    Ended,
}

/// What all processes know of a provider's failures. The default is a healthy provider. It is stored as JSON, so the
/// field names are part of the ledger's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProviderRecord {
    /// Failed requests and tests that no run of successes has cleared.
    pub failures: u32,
    successes: u32,
    /// How often it was left without a lasting return.
    times: u32,
    returned_at: Option<DateTime<Utc>>,
    pub avoidance: Option<Avoidance>,
}

/// The progress of an avoided provider's return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Avoidance {
    pub since: DateTime<Utc>,
    /// Its last test passed.
    pub responds: bool,
    /// When trials begin, if it responds then.
    pub trials_from: DateTime<Utc>,
    next_test: DateTime<Utc>,
    /// The end of the lease of the trial in flight.
    next_trial: DateTime<Utc>,
    /// Set while its test fails: when the next [risky probe](is_risky_probe) is due.
    pub next_risky_probe: Option<DateTime<Utc>>,
}

impl Avoidance {
    /// Whether trials have been allowed for at least `time`.
    #[must_use]
    pub fn is_on_trial(&self, time: Duration, now: DateTime<Utc>) -> bool {
        self.responds && self.trials_from + time <= now
    }

    /// Whether a channel with this [`trial_delay`] may send one message.
    #[must_use]
    pub fn is_trial_due(&self, delay: Duration, now: DateTime<Utc>) -> bool {
        self.is_on_trial(delay, now) && self.next_trial <= now
    }

    fn record_test(&mut self, passed: bool, now: DateTime<Utc>) {
        let age = (now - self.since).to_std().unwrap_or_default();
        let interval = (age / 10).clamp(MIN_TEST_INTERVAL, MAX_TEST_INTERVAL);
        if !self.responds {
            // The next two must pass too.
            self.trials_from = self.trials_from.max(now + interval * 5 / 2);
        }
        (self.responds, self.next_test) = (passed, now + interval);
        self.next_risky_probe =
            (!passed).then(|| self.next_risky_probe.unwrap_or(now + RISKY_PROBE_INTERVAL));
    }
}

impl ProviderRecord {
    /// The record after an event. A test or trial that is not due changes nothing.
    #[must_use]
    pub fn after(mut self, event: ProviderEvent, now: DateTime<Utc>) -> Self {
        let is_on_trial = self
            .avoidance
            .is_some_and(|it| it.is_on_trial(Duration::ZERO, now));
        match (event, &mut self.avoidance) {
            (ProviderEvent::Failed(count), avoidance) => {
                (self.failures, self.successes) = (self.failures.saturating_add(count), 0);
                // Requests that fail during the wait were in flight, or had no other provider.
                if is_on_trial || (avoidance.is_none() && self.failures >= FAILURES_TO_LEAVE) {
                    self.leave(now);
                }
            }
            (ProviderEvent::Served(count), None) if self.failures > 0 => {
                self.successes += count;
                if self.successes >= SUCCESSES_TO_CLEAR {
                    (self.failures, self.successes) = (0, 0);
                }
            }
            (ProviderEvent::Served(count), Some(avoidance)) if is_on_trial => {
                (self.successes, avoidance.next_trial) = (self.successes + count, now);
                if self.successes >= TRIALS_TO_RETURN {
                    self.end_avoidance(now);
                }
            }
            (ProviderEvent::TestStarted(lease), Some(avoidance)) if avoidance.next_test <= now => {
                avoidance.next_test = now + lease;
            }
            // A spare gets no trials, and a quiet provider too few.
            (ProviderEvent::TestPassed, Some(avoidance))
                if avoidance.is_on_trial(MAX_WAIT, now) =>
            {
                self.end_avoidance(now)
            }
            (ProviderEvent::TestPassed, Some(avoidance)) => avoidance.record_test(true, now),
            (ProviderEvent::TestFailed, Some(avoidance)) => {
                avoidance.record_test(false, now);
                (self.failures, self.successes) = (self.failures.saturating_add(1), 0);
            }
            (ProviderEvent::TrialStarted { delay, lease }, Some(avoidance))
                if avoidance.is_trial_due(delay, now) =>
            {
                avoidance.next_trial = now + lease;
            }
            (ProviderEvent::RiskyProbeStarted, Some(avoidance))
                if avoidance.next_risky_probe.is_some_and(|due| due <= now) =>
            {
                avoidance.next_risky_probe = Some(now + RISKY_PROBE_INTERVAL);
            }
            (ProviderEvent::Ended, Some(_)) => self.end_avoidance(now),
            (_, _) => {}
        }
        self
    }

    fn leave(&mut self, now: DateTime<Utc>) {
        let has_recovered = self
            .returned_at
            .take()
            .is_some_and(|at| at + MAX_WAIT <= now);
        let relapses = if has_recovered { 0 } else { self.times };
        let wait = (0..relapses.min(u32::BITS)).fold(WAIT.first, |wait, _| WAIT.after(wait));
        self.times = relapses.saturating_add(1);
        self.avoidance = Some(Avoidance {
            since: self.avoidance.map_or(now, |it| it.since),
            responds: false,
            trials_from: now + wait,
            next_test: now,
            next_trial: now,
            next_risky_probe: None,
        });
    }

    /// Until a run of successes, one failure is enough to leave again.
    fn end_avoidance(&mut self, now: DateTime<Utc>) {
        (self.failures, self.successes) = (FAILURES_TO_LEAVE - 1, 0);
        (self.avoidance, self.returned_at) = (None, Some(now));
    }

    /// Its rank for [`super::route::prefer`]: 0 unless it is avoided, and the higher the more it fails.
    #[must_use]
    pub fn penalty(&self, now: DateTime<Utc>) -> u32 {
        match self.avoidance {
            None => 0,
            Some(avoidance) if avoidance.is_on_trial(Duration::ZERO, now) => TRIAL_PENALTY,
            Some(_) => self.failures,
        }
    }
}

#[cfg(test)]
#[path = "avoidance_tests.rs"]
mod tests;
