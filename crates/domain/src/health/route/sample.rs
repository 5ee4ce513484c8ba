//! Follows some of a route's accepted requests, and turns their receipts into [`Observation`]s.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::PROMPT;
use crate::evidence::receipt::{Delivery, FailureCause};

/// The most requests that join a sample in one pass: 4 a second, for each worker, channel and route.
pub const MAX_NEW_REQUESTS: usize = 20;

/// A sample of this size grows by one request per pass, which bounds the reads for a busy route without receipts.
const FULL_SAMPLE: usize = 100;

/// How long a request is followed for a late failure, or for the result of its resend.
const FOLLOWED_FOR: TimeDelta = TimeDelta::hours(1);

/// An older request is polled again after a quarter of its age, and a younger one in every pass.
const BACKOFF_AFTER: TimeDelta = TimeDelta::minutes(2);

/// Something that became of an accepted request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    pub accepted_at: DateTime<Utc>,
    /// Two bytes of a keyed hash: enough to tell a few recipients apart, and too little to identify one.
    pub recipient: u16,
    pub event: RouteEvent,
}

/// Each request has one of the first three, as its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteEvent {
    /// Delivered promptly, with this latency.
    Prompt(Duration),
    /// Neither delivered nor failed within [`PROMPT`]. A deferred email is late too.
    Late,
    /// See [`FailureCause::allows_resend`].
    Failed { blames_route: bool },
    /// A late request has failed, and blames the route.
    FailedLater,
    /// Delivered promptly. Unlike the verdict, this does not wait for earlier requests.
    Reached,
    /// Not delivered, while a spare promptly delivered its resend, or the recipient's next message.
    Rescued { spare: String, was_late: bool },
}

/// What the ledger knows of an accepted request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestProgress {
    pub accepted_at: DateTime<Utc>,
    pub delivery: Option<Delivery>,
    /// By the provider's clock, if its receipt has a time.
    pub delivery_at: Option<DateTime<Utc>>,
    pub cause: Option<FailureCause>,
    /// The spare that has delivered a resend or a diverted message, and how long it took.
    pub resent_by: Option<(String, TimeDelta)>,
}

/// The requests of one channel and route that a process follows, oldest first.
#[derive(Debug, Default)]
pub struct RouteSample(Vec<SampledRequest>);

#[derive(Debug, Default)]
struct SampledRequest {
    id: Uuid,
    recipient: u16,
    accepted_at: DateTime<Utc>,
    /// `None` once nothing more can be learned.
    poll_at: Option<DateTime<Utc>>,
    /// Its age at the last poll without a final receipt. A receipt's own time does not show that it arrived late.
    silent_for: TimeDelta,
    verdict: SampleState,
    has_failed: bool,
    is_rescued: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum SampleState {
    /// The ledger does not have the acceptance yet.
    #[default]
    Unrecorded,
    Open,
    Ready(RouteEvent),
    Reported,
}

impl RouteSample {
    /// Adds notifications that were just accepted, each with its [`Observation::recipient`].
    pub fn extend(&mut self, accepted: impl Iterator<Item = (Uuid, u16)>, now: DateTime<Utc>) {
        let capacity = FULL_SAMPLE.saturating_sub(self.0.len()).max(1);
        self.0.extend(
            accepted
                .take(capacity)
                .map(|(id, recipient)| SampledRequest {
                    id,
                    recipient,
                    accepted_at: now,
                    poll_at: Some(now),
                    ..SampledRequest::default()
                }),
        );
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The notifications whose progress [`Self::observe`] needs.
    pub fn due(&self, now: DateTime<Utc>) -> impl Iterator<Item = Uuid> {
        self.0
            .iter()
            .filter(move |it| it.is_due(now))
            .map(|it| it.id)
    }

    /// What is new in `progress`. Verdicts come in the order of sending: prompt ones are known first, and a burst would
    /// otherwise end in a run of late ones.
    pub fn observe(
        &mut self,
        progress: &HashMap<Uuid, RequestProgress>,
        now: DateTime<Utc>,
    ) -> Vec<Observation> {
        let mut observations = Vec::new();
        let mut is_next = true;
        for request in &mut self.0 {
            let mut events = Vec::new();
            if request.is_due(now) {
                match progress.get(&request.id) {
                    Some(progress) => events = request.update(progress, now),
                    None if now - request.accepted_at > PROMPT => request.poll_at = None,
                    None => {}
                }
            }
            is_next &= request.verdict != SampleState::Open;
            if is_next && let SampleState::Ready(verdict) = &request.verdict {
                events.push(verdict.clone());
                request.verdict = SampleState::Reported;
            }
            observations.extend(events.into_iter().map(|event| Observation {
                accepted_at: request.accepted_at,
                recipient: request.recipient,
                event,
            }));
        }
        self.0
            .retain(|it| it.poll_at.is_some() || matches!(it.verdict, SampleState::Ready(_)));
        observations
    }
}

impl SampledRequest {
    fn is_due(&self, now: DateTime<Utc>) -> bool {
        self.poll_at.is_some_and(|at| at <= now)
    }

    /// Decides the verdict if it can, and returns the other events.
    fn update(&mut self, progress: &RequestProgress, now: DateTime<Utc>) -> Vec<RouteEvent> {
        self.accepted_at = progress.accepted_at;
        let age = now - self.accepted_at;
        let is_final = progress.delivery >= Some(Delivery::Undelivered);
        let blames_route = progress.delivery == Some(Delivery::Undelivered)
            && progress.cause.is_some_and(FailureCause::allows_resend);
        let mut events = Vec::new();
        if matches!(self.verdict, SampleState::Unrecorded | SampleState::Open) {
            let reported_at = progress.delivery_at.filter(|_| is_final).unwrap_or(now);
            let latency = (reported_at - self.accepted_at)
                .min(age)
                .max(self.silent_for);
            self.verdict = if progress.delivery.is_some_and(Delivery::is_failure) {
                SampleState::Ready(RouteEvent::Failed { blames_route })
            } else if latency > PROMPT {
                SampleState::Ready(RouteEvent::Late)
            } else if is_final {
                events.push(RouteEvent::Reached);
                SampleState::Ready(RouteEvent::Prompt(latency.to_std().unwrap_or_default()))
            } else {
                self.silent_for = age;
                SampleState::Open
            };
        } else if blames_route && !self.has_failed {
            events.push(RouteEvent::FailedLater);
        }
        self.has_failed |= blames_route;
        if let Some((spare, latency)) = &progress.resent_by
            && *latency <= PROMPT
            && (!is_final || blames_route)
            && !self.is_rescued
        {
            self.is_rescued = true;
            events.push(RouteEvent::Rescued {
                spare: spare.clone(),
                was_late: !is_final,
            });
        }
        let is_open = !is_final || blames_route && progress.resent_by.is_none();
        let next = if age > BACKOFF_AFTER {
            now + age / 4
        } else {
            now
        };
        self.poll_at = (is_open && age < FOLLOWED_FOR).then_some(next);
        events
    }
}
