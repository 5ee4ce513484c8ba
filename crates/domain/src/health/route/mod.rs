//! How each route usually delivers, and whether it does so now.
//!
//! Workers follow a [`sample`] of their accepted requests, and add what they observe to the route's [`RouteProfile`].
//! That decides three things: the findings `late_delivery` and `undelivered` (see [`trend`]), whether a missing receipt
//! justifies a resend, and whether channels avoid the route.

pub mod sample;
#[cfg(test)]
mod tests;
pub mod trend;

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use self::sample::{Observation, RouteEvent};
use self::trend::{Tally, Trend};
use super::FindingCode;
use crate::recipient::destination;
use crate::send::route::ROUTE_WAIT;

/// A delivery is prompt if it is reported this soon after the provider accepted the request. Seconds are usual, but
/// some providers post receipts in batches, every half minute.
pub const PROMPT: TimeDelta = TimeDelta::seconds(60);

/// With fewer earlier messages, a route is judged by those of all its provider's routes.
const MIN_HISTORY: u32 = 10;

/// The percentage of messages that may lack a receipt at a time by which a route "usually" has one. Each would be sent
/// twice on a healthy day.
const MAX_UNREPORTED_PERCENT: u32 = 15;

/// A higher share of failures never counts as usual.
const MAX_USUAL_FAILURES: f64 = 0.15;

/// The consecutive recipients whom only a spare must have reached before a route is avoided.
const RESCUE_RUN: usize = 3;

/// A provider with a country or a mailbox domain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeliveryRoute {
    pub provider: String,
    /// See [`destination::of_route`].
    pub destination: String,
}

impl DeliveryRoute {
    fn to(provider: &str, recipient: &str) -> Self {
        Self {
            provider: provider.to_owned(),
            destination: destination::of_route(recipient).to_owned(),
        }
    }
}

/// The profiles of all routes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RouteProfiles(pub BTreeMap<DeliveryRoute, RouteProfile>);

/// What is known of one route. It is stored as JSON, and its size is bounded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteProfile {
    /// Of the requests that did not fail promptly, those without a prompt delivery.
    lateness: Trend,
    /// Of all requests, the failures that a resend could hide from the rates.
    failures: Trend,
    /// When the latest promptly delivered request was accepted.
    prompt_at: DateTime<Utc>,
    /// The later requests whose recipients only a spare reached: their times, by [`Observation::recipient`].
    rescues: BTreeMap<u16, DateTime<Utc>>,
    /// `Ledger::end_avoidance` also writes this field.
    avoided_until: DateTime<Utc>,
    /// The length of that avoidance. Zero once a prompt delivery has ended the run.
    avoided_for: Duration,
    /// [`Detour::was_late`] of that avoidance. `Ledger::availability_snapshot` reads this field.
    was_late: bool,
}

/// The decision to avoid a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detour {
    /// The provider that reached the recipients.
    pub spare: String,
    /// The route gave no final receipt, as opposed to a failed one.
    pub was_late: bool,
    until: DateTime<Utc>,
}

impl Detour {
    /// When a channel returns to the route. One that would resend what the route loses goes first, so that a relapse
    /// shows before the others return.
    #[must_use]
    pub fn until(&self, would_resend: bool) -> DateTime<Utc> {
        if would_resend {
            self.until
        } else {
            self.until + ROUTE_WAIT.first
        }
    }
}

impl RouteProfiles {
    /// Whether the recipient's route confirms deliveries, and usually has a final receipt within `wait`.
    #[must_use]
    pub fn usually_reports_within(&self, provider: &str, recipient: &str, wait: Duration) -> bool {
        let usual = self.usual_lateness(&DeliveryRoute::to(provider, recipient));
        // One more, so that a single phone that was off does not decide in a short history.
        confirms(&usual)
            && usual.slower_than(wait) <= usual.total * MAX_UNREPORTED_PERCENT / 100 + 1
    }

    /// Whether the recipient's route has had too few messages to show how it usually reports.
    #[must_use]
    pub fn lacks_history(&self, provider: &str, recipient: &str) -> bool {
        let profile = self.0.get(&DeliveryRoute::to(provider, recipient));
        profile.is_none_or(|it| it.lateness.usual.total < MIN_HISTORY)
    }

    /// Adds a worker's observations of a route. Returns a detour if they complete a run of rescues.
    pub fn record(
        &mut self,
        route: &DeliveryRoute,
        observations: &[Observation],
        now: DateTime<Utc>,
    ) -> Option<Detour> {
        for observation in observations {
            let usual = self.usual_lateness(route);
            self.0
                .entry(route.clone())
                .or_default()
                .record(observation, &usual);
        }
        let profile = self.0.get_mut(route)?;
        observations
            .iter()
            .find_map(|observation| profile.detour(observation, now))
    }

    /// The routes that are doing much worse than usual.
    pub fn incidents(
        &self,
        now: DateTime<Utc>,
    ) -> impl Iterator<Item = (FindingCode, &DeliveryRoute, &trend::Episode)> {
        self.0.iter().flat_map(move |(route, profile)| {
            let trends = [
                (FindingCode::LateDelivery, &profile.lateness),
                (FindingCode::Undelivered, &profile.failures),
            ];
            trends
                .into_iter()
                .filter_map(move |(code, trend)| Some((code, route, trend.incident(now)?)))
        })
    }

    fn usual_lateness(&self, route: &DeliveryRoute) -> Tally {
        if let Some(own) = self.0.get(route)
            && own.lateness.usual.total >= MIN_HISTORY
        {
            return own.lateness.usual.clone();
        }
        let mut inherited = Tally::default();
        for (_, profile) in self
            .0
            .iter()
            .filter(|(it, _)| it.provider == route.provider)
        {
            inherited.add(&profile.lateness.usual);
        }
        inherited
    }
}

fn confirms(usual: &Tally) -> bool {
    usual.total >= MIN_HISTORY && usual.is_mostly_good()
}

impl RouteProfile {
    /// `usual` is the route's usual lateness, which may be inherited.
    fn record(&mut self, observation: &Observation, usual: &Tally) {
        let at = observation.accepted_at;
        let (lateness, failure) = match observation.event {
            RouteEvent::Prompt(latency) => (Some(Tally::timed(latency)), Tally::one(false)),
            RouteEvent::Late => (Some(Tally::one(true)), Tally::one(false)),
            RouteEvent::Failed { blames_route } => (None, Tally::one(blames_route)),
            RouteEvent::FailedLater => (None, Tally::correction()),
            RouteEvent::Reached => return self.end_run(at),
            RouteEvent::Rescued { .. } => return self.extend_run(observation),
        };
        if let Some(lateness) = lateness {
            // A new route that has not confirmed anything itself may be one that never does.
            let is_judged = confirms(usual) && self.lateness.usual.is_mostly_good();
            self.lateness
                .record(&lateness, observation, is_judged.then(|| usual.bad_share()));
            self.lateness.accept_lasting_change();
        }
        let usual = &self.failures.usual;
        let share = if usual.total < MIN_HISTORY {
            MAX_USUAL_FAILURES
        } else {
            usual.bad_share().min(MAX_USUAL_FAILURES)
        };
        self.failures.record(&failure, observation, Some(share));
    }

    /// A run is in the order of sending. In the order of receipts, one batch from the spare would complete it.
    fn end_run(&mut self, at: DateTime<Utc>) {
        self.prompt_at = self.prompt_at.max(at);
        self.rescues.retain(|_, rescued| *rescued > at);
        if self.rescues.len() < RESCUE_RUN {
            self.avoided_for = Duration::ZERO;
        }
    }

    fn extend_run(&mut self, rescue: &Observation) {
        if rescue.accepted_at > self.prompt_at {
            self.rescues.insert(rescue.recipient, rescue.accepted_at);
        }
        if self.rescues.len() > RESCUE_RUN
            && let Some((&oldest, _)) = self.rescues.iter().min_by_key(|(_, at)| **at)
        {
            self.rescues.remove(&oldest);
        }
    }

    /// The run outlasts the avoidance, so one rescue after the return renews it, for longer.
    fn detour(&mut self, observation: &Observation, now: DateTime<Utc>) -> Option<Detour> {
        let RouteEvent::Rescued { spare, was_late } = &observation.event else {
            return None;
        };
        if self.rescues.len() < RESCUE_RUN
            || observation.accepted_at <= self.avoided_until.max(self.prompt_at)
        {
            return None;
        }
        self.avoided_for = ROUTE_WAIT.after(self.avoided_for);
        self.avoided_until = now + self.avoided_for;
        self.was_late = *was_late;
        Some(Detour {
            spare: spare.clone(),
            was_late: *was_late,
            until: self.avoided_until,
        })
    }
}
