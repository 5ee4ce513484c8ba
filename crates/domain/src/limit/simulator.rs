//! Workers, the ledger and a provider that throttles, on simulated time.

use std::ops::Range;
use std::time::Duration;

use super::{Feedback, RateControl, SYNC_EVERY, Sample, Window, WindowTicket};

pub const TICK: Duration = Duration::from_millis(2);
/// Until a response reaches its worker, another one can take the slot at the provider.
const RETURN_TRIP: Duration = Duration::from_millis(6);
pub const SLOTS: usize = 64;

/// What the provider enforces.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// Requests per second, and the burst allowance.
    Bucket(f64, f64),
    /// Requests per so many clock seconds.
    Fixed(u32, u64),
    Concurrency(usize),
    /// As `Concurrency`, but the rejection names its cause, as an SMTP relay does.
    Connections(usize),
    /// Rejects this share at any rate.
    Random(f64),
}

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub limit: Limit,
    /// Replaces `limit` after a minute.
    pub later: Option<Limit>,
    pub retry_after: Option<Duration>,
    pub ceiling: Option<f64>,
    pub workers: usize,
    /// In milliseconds, plus or minus up to `jitter`.
    pub latency: u64,
    pub jitter: u64,
    /// A worker with one slot needs up to this many milliseconds to claim its next message.
    pub claim_time: u64,
    /// Several times a second, the provider stops reading requests for up to this many milliseconds.
    pub stall: u64,
    /// Workers start within this many milliseconds. Their first bursts make stalls four times as long.
    pub startup: u64,
    pub seed: u64,
}

#[derive(Default)]
struct SimulatedProvider {
    /// Tokens missing from the bucket, and when that was computed.
    spent: (f64, Duration),
    /// The current fixed window, and its count.
    window: (u64, u32),
    busy_until: Vec<Duration>,
}

impl SimulatedProvider {
    fn admits(&mut self, limit: Limit, now: Duration, chance: f64) -> bool {
        self.busy_until.retain(|end| *end > now);
        match limit {
            Limit::Bucket(rate, burst) => {
                let spent = (self.spent.0 - (now - self.spent.1).as_secs_f64() * rate).max(0.0);
                let admits = spent + 1.0 <= burst;
                self.spent = (spent + f64::from(admits), now);
                admits
            }
            Limit::Fixed(max, seconds) => {
                let window = now.as_secs() / seconds;
                let before = if self.window.0 == window {
                    self.window.1
                } else {
                    0
                };
                self.window = (window, before + 1);
                before < max
            }
            Limit::Concurrency(max) | Limit::Connections(max) => self.busy_until.len() < max,
            Limit::Random(share) => chance >= share,
        }
    }
}

#[derive(Default)]
struct Worker {
    window: Window,
    rate: Option<f64>,
    sync_at: Duration,
    claimed_at: Duration,
    responses: Vec<(Duration, WindowTicket, Feedback)>,
}

/// What the ledger holds.
#[derive(Default)]
struct Shared {
    control: RateControl,
    sample: Sample,
    since: Duration,
    paused_until: Duration,
    free_at: Duration,
}

impl Shared {
    fn sync(&mut self, worker: &mut Worker, ceiling: Option<f64>, now: Duration) {
        let sample = worker.window.take_sample();
        // Only a `Retry-After` is reported to the other workers.
        let pause = match worker.window.is_locked_out(now) {
            true => Duration::ZERO,
            false => worker.window.paused_for(now),
        };
        self.paused_until = self.paused_until.max(now + pause);
        if let Some(elapsed) = now.checked_sub(self.since) {
            self.sample.requests += sample.requests;
            self.sample.throttled += sample.throttled;
            self.sample.served += sample.served;
            worker.window.record_sync(sample, self.sample, now);
            if let Some(next) =
                self.control
                    .next(self.sample, elapsed, self.paused_until - now, ceiling)
            {
                (self.control, self.sample) = (next, Sample::default());
                worker.window.record_new_sample();
                self.since = self.paused_until.max(now + next.settling_time());
            }
        }
        worker.window.pause(self.paused_until);
        worker.rate = self.control.rate;
        worker.window.is_paced = self.control.rate_below(ceiling).is_some();
        worker.sync_at = now + SYNC_EVERY;
    }
}

/// The second of each request, and whether it was served.
pub struct Requests(Vec<(u64, bool)>);

impl Requests {
    pub fn per_second(&self, seconds: Range<u64>, served: bool) -> f64 {
        let matching = self
            .0
            .iter()
            .filter(|r| seconds.contains(&r.0) && r.1 == served);
        matching.count() as f64 / (seconds.end - seconds.start) as f64
    }

    pub fn served(&self, seconds: Range<u64>) -> f64 {
        self.per_second(seconds, true)
    }

    pub fn share_rejected(&self, seconds: Range<u64>) -> f64 {
        let rejected = self.per_second(seconds.clone(), false);
        rejected / (rejected + self.served(seconds))
    }
}

impl Scenario {
    /// With one and four workers, and with constant and varying latency.
    pub fn variants(limit: Limit) -> impl Iterator<Item = Self> {
        let variants = [(1, 0), (1, 100), (4, 0), (4, 100)].into_iter().zip(1..);
        variants.map(move |((workers, jitter), seed)| Self {
            limit,
            later: None,
            retry_after: None,
            ceiling: None,
            workers,
            latency: 200,
            jitter,
            claim_time: 0,
            stall: 0,
            startup: 0,
            seed,
        })
    }

    /// Sends an endless backlog.
    pub fn run(self, seconds: u64) -> Requests {
        let mut random = fastrand::Rng::with_seed(self.seed);
        let (mut provider, mut shared) = (SimulatedProvider::default(), Shared::default());
        let mut workers: Vec<Worker> = (0..self.workers).map(|_| Worker::default()).collect();
        let clock_offset = Duration::from_millis(random.u64(0..1000));
        let (mut requests, mut now) = (Vec::new(), Duration::ZERO);
        let mut arrival = now;
        for worker in workers.iter_mut().filter(|_| self.startup > 0) {
            worker.claimed_at = Duration::from_millis(random.u64(0..self.startup));
        }
        while now.as_secs() < seconds {
            if self.stall > 0 && arrival < now && random.u64(0..100) == 0 {
                let is_starting = now < Duration::from_millis(self.startup);
                let stall = self.stall * if is_starting { 4 } else { 1 };
                arrival = now + Duration::from_millis(random.u64(0..stall));
            }
            arrival = arrival.max(now);
            let limit = self
                .later
                .filter(|_| now.as_secs() >= 60)
                .unwrap_or(self.limit);
            workers.rotate_left(random.u64(0..self.workers as u64) as usize);
            for worker in &mut workers {
                for (_, ticket, feedback) in worker.responses.extract_if(.., |r| r.0 <= now) {
                    worker.window.finish(ticket, feedback, now);
                    if self.claim_time > 0 && worker.window.limit(now) == Some(1) {
                        let claim_time = random.u64(self.claim_time / 2..self.claim_time);
                        worker.claimed_at = now + Duration::from_millis(claim_time);
                    }
                }
                if now >= worker.sync_at && worker.window.limit(now).is_some() {
                    shared.sync(worker, self.ceiling, now);
                    worker.sync_at += TICK * random.u64(0..10) as u32;
                }
                while now >= worker.claimed_at
                    && worker.responses.len() < SLOTS
                    && worker.window.blocked_until(now).is_none()
                {
                    match worker.rate.or(self.ceiling) {
                        Some(_) if shared.free_at > now => break,
                        Some(rate) => {
                            shared.free_at = shared.free_at.max(now.saturating_sub(TICK))
                                + Duration::from_secs_f64(1.0 / rate)
                        }
                        None => {}
                    }
                    let ticket = worker.window.start(now);
                    let served = provider.admits(limit, arrival + clock_offset, random.f64());
                    requests.push((now.as_secs(), served));
                    worker.responses.push(if served {
                        let latency = self.latency - self.jitter..self.latency + self.jitter + 1;
                        let end = arrival + Duration::from_millis(random.u64(latency));
                        provider.busy_until.push(end - RETURN_TRIP + clock_offset);
                        (end, ticket, Feedback::Served)
                    } else if matches!(limit, Limit::Connections(_)) {
                        (arrival + 5 * TICK, ticket, Feedback::TooManyConnections)
                    } else {
                        (
                            arrival + 5 * TICK,
                            ticket,
                            Feedback::Throttled {
                                retry_after: self.retry_after,
                            },
                        )
                    });
                }
            }
            now += TICK;
        }
        Requests(requests)
    }
}
