//! The circuit breaker state of one provider in this process.

use std::time::{Duration, Instant};

use nuncio_domain::send::attribution::MAX_RUN_PAUSE;
use nuncio_domain::send::breaker::{
    Availability, FAILURE_THRESHOLD, HealthSignal, RECEIPT_WAIT, TripCause, early_probe_pause,
    health_signal, pause,
};
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_domain::send::schedule::Schedule;
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_telemetry::log_throttle::LogThrottle;

/// The permission to make one request.
#[derive(Clone, Copy, Debug)]
pub struct BreakerPermit {
    pub(super) epoch: u64,
    pub(super) issued: Instant,
    /// For a probe: until when it is the only request that may be made.
    pub(super) probe_ends: Option<Instant>,
    /// It is an early probe, whose failure does not prolong the pause: other channels keep their turn to probe.
    pub(super) is_early: bool,
}

#[derive(Default)]
pub(super) struct BreakerState {
    pub(super) trip: Option<Trip>,
    pub(super) failures: u32,
    /// Its latest response came after the timeout, and no request has gone without a response since.
    pub(super) is_slow: bool,
    /// Incremented on every transition, so that outcomes of earlier requests are ignored.
    pub(super) epoch: u64,
    /// A transition is being written, so the ledger may still show the previous state.
    pub(super) is_writing: bool,
    /// For failed requests while the provider is still available.
    pub(super) failure_log: LogThrottle<60>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Trip {
    pub(super) cause: TripCause,
    pub(super) times: u32,
    pub(super) until: Instant,
    pub(super) probed_until: Instant,
    /// Receipts refused the account although requests were accepted, so an accepted probe proves nothing yet.
    pub(super) reported: bool,
    /// `None` while the provider throttles or is paused, and until the ledger has the trip.
    pub(super) early_probe: Option<EarlyProbe>,
}

/// The next probe that a channel with `latest_only` may make before the pause ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct EarlyProbe {
    pub(super) due: Instant,
    /// From the last probe to this one.
    pub(super) pause: Duration,
}

/// A change of availability that is shared with the other workers.
pub(super) enum BreakerTransition {
    Recovered { times: u32 },
    Tripped { trip: Trip, pause: Duration },
}

impl BreakerState {
    /// The availability, and the minimum time for which the provider stays unavailable.
    pub(super) fn availability(&self) -> (Availability, Duration) {
        let Some(trip) = &self.trip else {
            return (Availability::Available, Duration::ZERO);
        };
        let now = Instant::now();
        let until = trip.until.max(trip.probed_until);
        match until.saturating_duration_since(now) {
            Duration::ZERO if trip.cause.needs_probe() => (Availability::ProbeDue, Duration::ZERO),
            Duration::ZERO => (Availability::Available, Duration::ZERO),
            left => (Availability::Unavailable, left),
        }
    }

    pub(super) fn change(&mut self, trip: Option<Trip>) {
        self.trip = trip;
        self.failures = 0;
        self.epoch += 1;
    }

    /// The permit under which a late response is recorded. It can end a trip for failures, which its own timeout may have
    /// caused, but says nothing about a later refusal of the account or a `Retry-After`.
    pub(super) fn late_permit(&self, issued: Instant) -> BreakerPermit {
        let is_outdated = self.availability().0 != Availability::Available
            && self.trip.is_some_and(|it| it.cause != TripCause::Failing);
        BreakerPermit {
            epoch: self.epoch.wrapping_sub(is_outdated.into()),
            issued,
            probe_ends: None,
            is_early: false,
        }
    }

    /// Records an outcome, and returns the transition that it causes.
    pub(super) fn record(
        &mut self,
        permit: BreakerPermit,
        outcome: &Outcome,
        schedule: &Schedule,
    ) -> Option<BreakerTransition> {
        // After the probe's lease, another worker may already have probed successfully.
        let late = permit.probe_ends.is_some_and(|end| end <= Instant::now());
        if permit.epoch != self.epoch || late {
            return None;
        }
        let cause = match health_signal(outcome) {
            HealthSignal::NoSignal => return None,
            HealthSignal::Healthy => {
                (self.failures, self.is_slow) = (0, false);
                let trip = self.trip?;
                if trip.reported && permit.is_early {
                    return None;
                }
                if trip.reported && trip.cause.needs_probe() {
                    return Some(self.trip(TripCause::Throttled, RECEIPT_WAIT));
                }
                self.change(None);
                return Some(BreakerTransition::Recovered { times: trip.times });
            }
            HealthSignal::Failure | HealthSignal::Trips(TripCause::Account) if permit.is_early => {
                return None;
            }
            HealthSignal::Failure => {
                self.failures += 1;
                if self.failures < FAILURE_THRESHOLD && permit.probe_ends.is_none() {
                    return None;
                }
                TripCause::Failing
            }
            HealthSignal::Trips(cause) => cause,
        };
        let requested = match outcome {
            Outcome::NotSent { retry_after, .. } if cause == TripCause::Throttled => *retry_after,
            Outcome::NotSent { .. }
            | Outcome::Accepted { .. }
            | Outcome::Refused { .. }
            | Outcome::Unknown { .. } => None,
        };
        // Throttling is the limiter's job. It makes the provider unavailable only for a `Retry-After`, or to end a probe.
        if cause == TripCause::Throttled && requested.is_none() && permit.probe_ends.is_none() {
            return None;
        }
        let mut pause = pause(self.consecutive_trips(), requested, schedule);
        if matches!(outcome, Outcome::NotSent { cause, .. } if *cause == NotSent::RefusalRun) {
            pause = pause.min(MAX_RUN_PAUSE);
        }
        Some(self.trip(cause, pause))
    }

    /// The number of consecutive trips, including the one being made.
    fn consecutive_trips(&self) -> u32 {
        self.trip.map_or(1, |trip| trip.times.saturating_add(1))
    }

    fn trip(&mut self, cause: TripCause, pause: Duration) -> BreakerTransition {
        let now = Instant::now();
        let trip = Trip {
            cause,
            times: self.consecutive_trips(),
            until: now + pause,
            probed_until: now,
            reported: false,
            early_probe: None,
        };
        self.change(Some(trip));
        BreakerTransition::Tripped { trip, pause }
    }
}

impl Trip {
    pub(super) fn read(row: &UnavailableProvider, now: Instant) -> Self {
        let last_probe = row.probed_at.unwrap_or(row.since);
        let pause = early_probe_pause((last_probe - row.since).to_std().unwrap_or_default());
        let due = now + (last_probe + pause - row.now).to_std().unwrap_or_default();
        Self {
            cause: row.cause,
            times: row.times,
            until: now + row.pause_left,
            probed_until: now + row.probe_left,
            reported: row.awaits_delivery(),
            early_probe: (row.cause.needs_probe() || row.awaits_delivery())
                .then_some(EarlyProbe { due, pause }),
        }
    }
}
