//! The concurrency limit of one process.
//!
//! There is none until a request is throttled. Rejections return before acceptances, so the requests still in flight
//! then are what the provider allows. From there on, occasional probes above the limit test whether it can be raised.
//!
//! Processes that share a concurrency limit each keep the slots that they hold, by starting a request whenever one is
//! served. A process loses a slot if such a *successor* is rejected, or any request that leaves it with none. Only
//! frequent losses show a rate limit; other rejections may have met the slots of the other processes.
//! Times are offsets from any fixed instant.

use std::time::Duration;

use super::{FORGET_AFTER, Feedback, SYNC_EVERY, Sample};

/// How long a rejected request keeps its slot. Without this, fast rejections would make the sender speed up.
const MIN_COOLDOWN: Duration = Duration::from_millis(200);

/// The cooldown grows to this while nothing is served.
const MAX_COOLDOWN: Duration = Duration::from_secs(2);

/// The least time between two decreases of the limit. More frequent rejections point to a rate limit.
const DECREASE_EVERY: Duration = Duration::from_secs(3);

/// The wait after a rejected probe. It doubles with each further one.
const MIN_PROBE_DELAY: Duration = Duration::from_millis(330);

/// The longest wait between probes: how long a raised limit may go unnoticed.
const MAX_PROBE_DELAY: Duration = Duration::from_secs(3);

/// How soon after a response a request counts as its successor.
const SUCCESSOR_WITHIN: Duration = Duration::from_millis(50);

/// A lost slot is taken to have gone to another process, if this many requests were served since the last loss.
const SERVED_BETWEEN_LOSSES: u8 = 4;

/// How long other processes count as active. One that holds no slot reports nothing until it gets one.
const SHARED_FOR: Duration = Duration::from_mins(1);

/// Admits requests and learns how many may be in flight.
#[derive(Debug, Default)]
pub struct Window {
    limit: Option<usize>,
    in_flight: usize,
    /// When each recently rejected request gives up its slot.
    cooldowns: Vec<Duration>,
    /// Probes served in a row. Each allows one more at a time, so a limit that is far too low doubles per round trip.
    probes_served: usize,
    /// Probes rejected in a row. Each doubles the wait for the next.
    probes_rejected: u32,
    probe_at: Duration,
    decrease_at: Duration,
    /// The most requests that were in flight when one was served, since a decrease was last considered.
    max_served: usize,
    paused_until: Duration,
    /// The end of a pause that began because other processes hold all connections.
    locked_out_until: Duration,
    throttled_at: Duration,
    /// The first rejection that left nothing in flight, since a request was last served.
    starved_since: Option<Duration>,
    /// Served requests that have no successor yet, and when the last one ended.
    vacated: (usize, Duration),
    /// Requests that must be served before another process can explain a lost slot.
    served_owed: u8,
    /// A learned rate spaces the requests, so they have no successors.
    pub is_paced: bool,
    /// Until when other processes are taken to make requests too.
    shared_until: Duration,
    /// The shared count of requests, if no other process adds to it.
    shared_requests: u32,
    sample: Sample,
}

/// One request in flight.
#[derive(Clone, Copy, Debug)]
pub struct WindowTicket {
    /// The requests in flight when it started, including itself. Cooldowns do not count: the provider cannot see them.
    level: usize,
    /// The limit when it started.
    limit: Option<usize>,
    is_successor: bool,
}

impl Window {
    /// The learned limit, if there is one.
    #[must_use]
    pub fn limit(&self, now: Duration) -> Option<usize> {
        self.limit
            .filter(|_| now < self.throttled_at + FORGET_AFTER)
    }

    /// What is left of a `Retry-After` or a lockout.
    #[must_use]
    pub fn paused_for(&self, now: Duration) -> Duration {
        self.paused_until.saturating_sub(now)
    }

    /// Whether other processes hold all of the provider's connections. They can send a waiting message; this one cannot.
    #[must_use]
    pub fn is_locked_out(&self, now: Duration) -> bool {
        now < self.locked_out_until
    }

    /// For how long every request has been rejected.
    #[must_use]
    pub fn starved_for(&self) -> Duration {
        self.starved_since.map_or(Duration::ZERO, |since| {
            self.throttled_at.saturating_sub(since)
        })
    }

    /// Admits nothing before `until`.
    pub fn pause(&mut self, until: Duration) {
        self.paused_until = self.paused_until.max(until);
    }

    /// The counts for the rate controller since the last call.
    pub fn take_sample(&mut self) -> Sample {
        std::mem::take(&mut self.sample)
    }

    /// Records that adding `own` to the sample of all processes gave `shared`. Any surplus shows other processes.
    pub fn record_sync(&mut self, own: Sample, shared: Sample, now: Duration) {
        if shared.requests != self.shared_requests.saturating_add(own.requests) {
            self.shared_until = now + SHARED_FOR;
        }
        self.shared_requests = shared.requests;
    }

    /// Records that this process has begun a new shared sample.
    pub fn record_new_sample(&mut self) {
        self.shared_requests = 0;
    }

    /// `None` if a request may start now. Otherwise, when to ask again if no request finishes first.
    pub fn blocked_until(&mut self, now: Duration) -> Option<Duration> {
        if now < self.paused_until {
            return Some(self.paused_until);
        }
        self.cooldowns.retain(|end| *end > now);
        let limit = self.limit(now)?;
        let probes = match now >= self.probe_at && self.starved_for() < MAX_COOLDOWN {
            true => self.probes_served.max(1),
            false => 0,
        };
        let changes = self.cooldowns.iter().copied().chain([self.probe_at]);
        let next = changes.filter(|at| *at > now).min();
        (self.taken() >= limit + probes).then(|| next.unwrap_or(now + FORGET_AFTER))
    }

    /// Starts a request that [`Window::blocked_until`] has admitted.
    pub fn start(&mut self, now: Duration) -> WindowTicket {
        self.in_flight += 1;
        self.sample.requests = self.sample.requests.saturating_add(1);
        let vacated = self.vacated_slots(now);
        self.vacated.0 = vacated.saturating_sub(1);
        WindowTicket {
            is_successor: vacated > 0,
            level: self.in_flight,
            limit: self.limit(now),
        }
    }

    /// Ends a request and learns from its response.
    pub fn finish(&mut self, ticket: WindowTicket, feedback: Feedback, now: Duration) {
        self.in_flight -= 1;
        // A process that claims slowly has no successors.
        let is_last_slot = self.in_flight == 0 && self.starved_since.is_none();
        let holds_slot = ticket.is_successor || is_last_slot;
        let is_frequent = holds_slot && self.served_owed > 0;
        let met_others = ticket.limit.is_some() && self.shares_slots(now) && !is_frequent;
        match feedback {
            Feedback::Served => self.served(ticket, now),
            Feedback::Throttled { retry_after: None } if met_others && !ticket.is_successor => {
                self.connection_refused(ticket, now)
            }
            Feedback::Throttled { retry_after } => {
                self.throttled(ticket, retry_after.unwrap_or_default(), met_others, now)
            }
            Feedback::TooManyConnections => self.connection_refused(ticket, now),
            Feedback::Inconclusive => {}
        }
        if holds_slot && matches!(feedback, Feedback::Throttled { .. }) {
            self.served_owed = SERVED_BETWEEN_LOSSES;
        }
    }

    fn shares_slots(&self, now: Duration) -> bool {
        now < self.shared_until && !self.is_paced
    }

    fn vacated_slots(&self, now: Duration) -> usize {
        let (slots, at) = self.vacated;
        if now < at + SUCCESSOR_WITHIN {
            slots
        } else {
            0
        }
    }

    fn served(&mut self, ticket: WindowTicket, now: Duration) {
        self.vacated = (self.vacated_slots(now) + 1, now);
        self.served_owed = self.served_owed.saturating_sub(1);
        self.max_served = self.max_served.max(self.in_flight + 1);
        self.sample.served = self.sample.served.saturating_add(1);
        if self.starved_for() >= MAX_COOLDOWN {
            self.probe_at = now;
        }
        self.starved_since = None;
        if let Some(limit) = self
            .limit
            .filter(|limit| ticket.is_probe() && ticket.level > *limit && now >= self.probe_at)
        {
            self.limit = Some(limit + 1);
            self.probes_served += 1;
            self.probes_rejected = 0;
        }
    }

    /// `met_others`: the requests of other processes can explain the rejection.
    fn throttled(
        &mut self,
        ticket: WindowTicket,
        pause: Duration,
        met_others: bool,
        now: Duration,
    ) {
        let limit = self.limit(now).unwrap_or_else(|| {
            // The requests before the first rejection include the provider's burst allowance.
            self.sample = Sample::default();
            (self.starved_since, self.probes_rejected) = (None, 0);
            // Until the others have reported.
            self.shared_until = now + 3 * SYNC_EVERY;
            usize::MAX
        });
        self.throttled_at = now;
        // A provider that takes seconds to respond has not rejected the requests in flight.
        if self.in_flight == 0 {
            self.starved_since.get_or_insert(now);
        }
        if !pause.is_zero() {
            self.pause(now + pause);
        }
        let cooldown = self.cooldown();
        // A `Retry-After` is about time, and so is a rejection while slots are free.
        let may_be_concurrency = pause.is_zero() && self.cooldowns.is_empty();
        let limit = if ticket.limit.is_none() || limit == usize::MAX {
            self.probe_at = now + MIN_COOLDOWN;
            limit.min(self.in_flight)
        } else if cooldown == MAX_COOLDOWN {
            // A quota is used up, or other processes hold all connections. A lower shared rate helps with neither.
            self.cooldowns.push(now + cooldown);
            limit - 1
        } else if may_be_concurrency && ticket.is_probe() {
            self.delay_probes(now);
            limit
        } else if may_be_concurrency
            && limit > 1
            && now >= self.decrease_at
            && self.check_concurrency(limit)
        {
            self.decrease_at = now + DECREASE_EVERY;
            self.delay_probes(now);
            self.in_flight.clamp(limit / 2, limit - 1)
        } else {
            self.cooldowns.push(now + cooldown);
            self.sample.throttled += u32::from(!(met_others && pause.is_zero()));
            return;
        };
        self.limit = Some(limit.clamp(1, usize::MAX / 2));
        self.probes_served = 0;
        self.sample.requests = self.sample.requests.saturating_sub(1);
    }

    /// Whether the rejected request filled the window, or met more concurrent requests than any that was served since
    /// the last check. The latter corrects a limit that is so high that it is never reached.
    fn check_concurrency(&mut self, limit: usize) -> bool {
        let max_served = std::mem::take(&mut self.max_served);
        self.in_flight + 1 >= limit || (1..=self.in_flight).contains(&max_served)
    }

    fn connection_refused(&mut self, ticket: WindowTicket, now: Duration) {
        self.throttled_at = now;
        // A refused probe only confirms the limit. Other requests may have ended since it started.
        let confirmed = self.limit.filter(|_| ticket.is_probe());
        self.limit = Some(confirmed.unwrap_or(self.in_flight.max(1)));
        self.probes_served = 0;
        self.sample.requests = self.sample.requests.saturating_sub(1);
        self.delay_probes(now);
        if self.in_flight == 0 {
            self.starved_since.get_or_insert(now);
            self.locked_out_until = now + self.cooldown();
            self.pause(self.locked_out_until);
        }
    }

    fn cooldown(&self) -> Duration {
        self.starved_for().clamp(MIN_COOLDOWN, MAX_COOLDOWN)
    }

    fn delay_probes(&mut self, now: Duration) {
        if now >= self.probe_at {
            let delay = MIN_PROBE_DELAY * 2_u32.saturating_pow(self.probes_rejected);
            // Every process probes, and a probe that is served has often only taken the slot of another.
            let factor = if self.shares_slots(now) { 2 } else { 1 };
            self.probe_at = now + factor * delay.min(MAX_PROBE_DELAY);
            self.probes_rejected += 1;
        }
    }

    fn taken(&self) -> usize {
        self.in_flight + self.cooldowns.len()
    }
}

impl WindowTicket {
    fn is_probe(self) -> bool {
        self.limit.is_some_and(|limit| self.level > limit)
    }
}
