//! A circuit breaker for each provider, shared by all workers through the ledger.
//!
//! A provider is *available* (the breaker is closed), *unavailable* (open) or has a *probe due* (half-open). Released
//! names, such as the `closed_provider` table, say "closed" for unavailable.
//!
//! The ledger is authoritative, so no worker has to fail to learn what another one knows. Each process polls it before
//! its first claim and then [at least once a second](super::poll). A local trip applies at once and is written with one statement.
//!
//! The same poll reads operators' pauses. A paused provider counts as unavailable, whatever its breaker says; a paused
//! channel has no route to any provider. The poll also reads the blocked number ranges, and the providers and routes to avoid.

mod avoidance;
mod pauses;
mod probes;
mod refusals;
pub mod route_monitor;
mod slow_provider;
mod stand_in;
mod state;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use self::avoidance::AvoidanceCache;
pub use self::avoidance::needs_watch;
use self::probes::WithheldProbes;
use self::refusals::AcceptanceBuffer;
pub use self::state::BreakerPermit;
use self::state::{BreakerState, BreakerTransition, Trip};
use nuncio_domain::event::Destination;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::recipient::destination::in_range;
use nuncio_domain::send::breaker::{Availability, HealthSignal, TripCause, health_signal};
use nuncio_domain::send::choice::ProviderCandidate;
use nuncio_domain::send::outcome::{NotSent, Outcome, label};
use nuncio_domain::send::schedule::Schedule;
use nuncio_domain::stored_text::{RUN_DETAIL, response_status};
use nuncio_ledger::operator::blocks::BlockedRange;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::process::pending::{PendingWork, PolledChannel};
use nuncio_ledger::suppression::categories::HOLD_LEASE;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::{repeat, schedule};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics::{ByProvider, ByProviderCause, LabelValue, Metrics, channel};
use pauses::PauseCache;

/// The longest pause between two polls, in a process without lanes.
pub(super) const POLL_INTERVAL: Duration = schedule::POLL.period.saturating_mul(2);

/// The time beyond the request timeout for recording a probe's outcome. If its worker dies, another probes after that.
const PROBE_MARGIN: Duration = Duration::from_secs(10);

/// The circuit breakers of all providers, shared by everything in this process that makes requests.
pub struct Breakers {
    ledger: Ledger,
    metrics: Arc<Metrics>,
    states: Mutex<HashMap<Arc<str>, BreakerState>>,
    pauses: PauseCache,
    /// The channels that this process holds, because their category has changed.
    held: Mutex<Vec<String>>,
    blocks: RwLock<Vec<BlockedRange>>,
    avoidance: AvoidanceCache,
    pauses_read_at: Mutex<Option<Instant>>,
    /// Held during a poll, so that an older result cannot replace a newer one.
    polling: tokio::sync::Mutex<()>,
    /// The last poll failed.
    is_cut_off: AtomicBool,
    acceptances: AcceptanceBuffer,
    withheld: WithheldProbes,
}

impl Breakers {
    /// Every provider is available until the ledger is read.
    #[must_use]
    pub fn new(ledger: Ledger, metrics: Arc<Metrics>) -> Self {
        Self {
            ledger,
            metrics,
            states: Mutex::default(),
            pauses: PauseCache::default(),
            held: Mutex::default(),
            blocks: RwLock::default(),
            avoidance: AvoidanceCache::default(),
            pauses_read_at: Mutex::default(),
            polling: tokio::sync::Mutex::default(),
            is_cut_off: false.into(),
            acceptances: AcceptanceBuffer::default(),
            withheld: Mutex::default(),
        }
    }

    /// A provider's availability, and the minimum time for which it stays unavailable.
    #[must_use]
    pub fn availability(&self, provider: &Provider) -> (Availability, Duration) {
        if let Some(left) = self.pauses.left(PauseTarget::Provider, &provider.name) {
            return (Availability::Unavailable, left);
        }
        let states = self.states.lock();
        states.get(&provider.name).map_or(
            (Availability::Available, Duration::ZERO),
            BreakerState::availability,
        )
    }

    /// A provider as it is now for this notification, or for any. Omits refusals and trials.
    #[must_use]
    pub fn candidate(
        &self,
        provider: &Provider,
        notification: Option<&Notification>,
    ) -> ProviderCandidate {
        ProviderCandidate {
            availability: self.availability(provider).0,
            penalty: self.penalty(provider, notification),
            serves: notification.is_none_or(|it| provider.serves(it)),
            ..ProviderCandidate::HEALTHY
        }
    }

    /// The minimum remaining time of a channel's pause, if it is paused.
    #[must_use]
    pub fn channel_paused(&self, channel: &str) -> Option<Duration> {
        let is_held = || self.held.lock().iter().any(|name| name == channel);
        self.pauses
            .left(PauseTarget::Channel, channel)
            .or_else(|| is_held().then_some(HOLD_LEASE))
    }

    /// Treats exactly these channels as paused even if their [holds](nuncio_ledger::suppression::categories) lapse.
    pub fn hold(&self, channels: &[String]) {
        *self.held.lock() = channels.to_vec();
    }

    /// Whether an operator has blocked a range with this recipient.
    #[must_use]
    pub fn is_blocked(&self, recipient: &str) -> bool {
        let blocks = self.blocks.read().unwrap_or_else(PoisonError::into_inner);
        (blocks.iter()).any(|block| in_range(recipient, &block.prefix))
    }

    /// A moment before the pauses and blocks were last read.
    #[must_use]
    pub fn pauses_read_at(&self) -> Option<Instant> {
        *self.pauses_read_at.lock()
    }

    /// Whether an operator has paused a provider.
    #[must_use]
    pub fn is_paused(&self, provider: &Provider) -> bool {
        self.pauses
            .left(PauseTarget::Provider, &provider.name)
            .is_some()
    }

    /// Whether a provider is unavailable for a cause that does not clear by itself.
    #[must_use]
    pub fn needs_recovery(&self, provider: &Provider) -> bool {
        let states = self.states.lock();
        let trip = states.get(&provider.name).and_then(|state| state.trip);
        trip.is_some_and(|trip| trip.cause.needs_probe())
    }

    /// Takes the probe if one is due.
    async fn take_permit(&self, provider: &Provider) -> Option<BreakerPermit> {
        let permit = |epoch, probe_ends| BreakerPermit {
            epoch,
            probe_ends,
            is_early: false,
            issued: Instant::now(),
        };
        if self.is_paused(provider) {
            return None;
        }
        let lease = provider.request_timeout + PROBE_MARGIN;
        let (epoch, times, ends) = match self.states.lock().get_mut(&provider.name) {
            None => return Some(permit(0, None)),
            Some(state) => match (state.availability().0, &mut state.trip) {
                (Availability::Unavailable, _) => return None,
                (Availability::ProbeDue, Some(trip)) => {
                    // Blocks other tasks of this process; the next poll corrects it.
                    trip.probed_until = Instant::now() + lease;
                    trip.early_probe = None;
                    (state.epoch, trip.times, trip.probed_until)
                }
                (Availability::Available | Availability::ProbeDue, _) => {
                    return Some(permit(state.epoch, None));
                }
            },
        };
        let taken = self.ledger.take_probe(&provider.name, times, lease).await;
        if taken.is_err() {
            self.metrics.ledger_errors.inc();
        }
        matches!(taken, Ok(true)).then(|| permit(epoch, Some(ends)))
    }

    /// Records the outcome of a permitted request, and writes any change of availability to the ledger. `schedule` is
    /// that of the message's channel. Returns whether it tripped the breaker.
    async fn record(
        &self,
        provider: &Provider,
        permit: BreakerPermit,
        outcome: &Outcome,
        schedule: &Schedule,
    ) -> bool {
        let change = {
            let mut states = self.states.lock();
            // Most outcomes change nothing and need no entry.
            let state = match states.get_mut(&provider.name) {
                Some(state) => state,
                None if matches!(
                    health_signal(outcome),
                    HealthSignal::Healthy | HealthSignal::NoSignal
                ) =>
                {
                    return false;
                }
                None => states.entry(provider.name.clone()).or_default(),
            };
            let Some(change) = state.record(permit, outcome, schedule) else {
                if health_signal(outcome) == HealthSignal::Failure && state.failure_log.is_due() {
                    tracing::warn!(provider = %provider.name, why = detail(outcome), "provider request failed");
                }
                return false;
            };
            state.is_writing = true;
            change
        };
        self.write_transition(provider, &change, outcome).await;
        if let Some(state) = self.states.lock().get_mut(&provider.name) {
            state.is_writing = false;
        }
        self.update_gauges();
        matches!(change, BreakerTransition::Tripped { .. })
    }

    /// Writes a transition to the ledger. If that fails or another worker was first, the next poll corrects the local
    /// state.
    async fn write_transition(
        &self,
        provider: &Provider,
        change: &BreakerTransition,
        outcome: &Outcome,
    ) {
        let name = &provider.name;
        let written = match change {
            BreakerTransition::Recovered { times } => {
                self.ledger.mark_available(name, *times).await
            }
            BreakerTransition::Tripped { trip, pause } => {
                let detail = detail(outcome);
                let (cause, times) = (trip.cause, trip.times);
                self.ledger
                    .mark_unavailable(name, cause, detail, *pause, times)
                    .await
            }
        };
        match (&written, change) {
            (Err(error), _) => {
                self.metrics.ledger_errors.inc();
                tracing::warn!(provider = %name, %error, "cannot record the provider's availability in the ledger");
            }
            (Ok(true), BreakerTransition::Recovered { .. }) => {
                tracing::info!(provider = %name, "provider is available again");
                if let Err(error) = Box::pin(self.ledger.wake_retries(name)).await {
                    self.metrics.ledger_errors.inc();
                    tracing::warn!(provider = %name, %error, "cannot wake its retries; they keep their schedule");
                }
            }
            (Ok(true), BreakerTransition::Tripped { trip, pause }) => {
                let (why, seconds) = (detail(outcome), pause.as_secs());
                match trip.cause {
                    TripCause::Account => {
                        tracing::error!(provider = %name, why, seconds, "the provider refuses the account: marked unavailable for all workers");
                    }
                    TripCause::Failing => {
                        tracing::error!(provider = %name, why, seconds, "provider requests keep failing: marked unavailable for all workers");
                    }
                    TripCause::Throttled if health_signal(outcome) == HealthSignal::Healthy => {
                        tracing::info!(provider = %name, seconds, "provider accepted a probe; it becomes available unless a receipt refuses the account again");
                    }
                    TripCause::Throttled => {
                        tracing::warn!(provider = %name, seconds, "provider is rate limiting: marked unavailable for all workers");
                    }
                }
            }
            (Ok(false), _) => {} // another worker was first and has logged it
        }
    }

    /// Reloads availability and pauses from the ledger.
    ///
    /// # Errors
    /// When the database is unreachable; the local state is unchanged.
    #[nuncio_runtime::boxed]
    pub async fn poll(&self) -> Result<(), LedgerError> {
        self.poll_with(&[], &[]).await.map(drop)
    }

    /// Like [`Breakers::poll`]. The same statement finds the pending work of these channels and event destinations.
    pub(super) async fn poll_with(
        &self,
        channels: &[PolledChannel<'_>],
        destinations: &[Destination],
    ) -> Result<PendingWork, LedgerError> {
        let _polling = self.polling.lock().await;
        let before: HashMap<Arc<str>, u64> = {
            let states = self.states.lock();
            let settled = states.iter().filter(|(_, state)| !state.is_writing);
            settled
                .map(|(name, state)| (name.clone(), state.epoch))
                .collect()
        };
        let began = Instant::now();
        let polled = self.ledger.poll(channels, destinations).await;
        self.is_cut_off.store(polled.is_err(), Ordering::Relaxed);
        // Timed pauses still end.
        let (found, work) = polled.inspect_err(|_| self.update_gauges())?;
        let rows = found.unavailable;
        let changes = self.pauses.read(&found.pauses);
        *self.blocks.write().unwrap_or_else(PoisonError::into_inner) = found.blocks;
        self.avoidance.replace(found.avoided, found.failing);
        *self.pauses_read_at.lock() = Some(began);
        // A hold has its own log line.
        let is_hold = |name: &str| {
            found
                .pauses
                .iter()
                .any(|it| it.name == name && it.category_change.is_some())
        };
        for (part, name) in changes
            .paused
            .into_iter()
            .filter(|(_, name)| !is_hold(name))
        {
            let channel = (part == PauseTarget::Channel).then(|| tracing::field::display(&name));
            tracing::info!(%name, channel, "{} paused by an operator", part.as_str());
        }
        for (part, name) in changes.resumed {
            let channel = (part == PauseTarget::Channel).then(|| tracing::field::display(&name));
            tracing::info!(%name, channel, "{} resumed", part.as_str());
        }
        let now = Instant::now();
        let mut states = self.states.lock();
        for row in &rows {
            if !states.contains_key(&*row.provider) {
                states.insert(row.provider.as_str().into(), BreakerState::default());
            }
        }
        for (name, state) in states.iter_mut() {
            // A local change since the poll began is newer than its result.
            if state.is_writing || state.epoch != before.get(name).copied().unwrap_or_default() {
                continue;
            }
            let row = rows.iter().find(|row| *row.provider == **name);
            let trip = row.map(|row| Trip::read(row, now));
            let times = |trip: Option<Trip>| trip.map(|trip| trip.times);
            if times(trip) == times(state.trip) {
                state.trip = trip;
            } else {
                state.change(trip);
            }
        }
        drop(states);
        self.update_gauges();
        Ok(work)
    }

    /// Retries the first poll until it succeeds: nothing may be claimed before. Returns `false` on shutdown.
    #[nuncio_runtime::boxed]
    pub async fn poll_first(&self, stop: &CancellationToken) -> bool {
        let report = |error: &LedgerError| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(%error, "waiting for the database, to read provider availability");
            true
        };
        retry(stop, || self.poll().boxed(), report).await.is_some()
    }

    /// Records acceptances and failures until shutdown, and then the last ones: one may end an incident.
    #[nuncio_runtime::boxed]
    pub async fn keep_recording(self: Arc<Self>, stop: CancellationToken) {
        repeat(
            stop,
            schedule::PROVIDER_RESULTS.period,
            self.clone(),
            |this| this.record_results().boxed(),
        )
        .await;
        let _ =
            tokio::time::timeout(schedule::PROVIDER_RESULTS.period, self.flush_acceptances()).await;
    }

    async fn record_results(&self) -> Duration {
        // A failed write loses them, so they wait while polls fail.
        if !self.is_cut_off.load(Ordering::Relaxed) && self.flush_acceptances().await.is_err() {
            self.metrics.ledger_errors.inc();
        }
        schedule::PROVIDER_RESULTS.period
    }

    /// Updates the gauges. A paused provider counts as paused only, even if it was unavailable before.
    fn update_gauges(&self) {
        let paused = self.pauses.names(PauseTarget::Provider);
        let states = self.states.lock();
        let trip = states.iter().filter_map(|(name, state)| {
            let is_unavailable = state.availability().0 != Availability::Available;
            let trip = state.trip.filter(|_| is_unavailable)?;
            let label = ByProviderCause {
                provider: LabelValue::Configured(name.clone()),
                cause: trip.cause.as_str().into(),
            };
            let is_paused = paused.iter().any(|paused| **paused == **name);
            (!is_paused).then_some((label, 1))
        });
        self.metrics.provider_closed.replace(trip);
        let provider = |name: String| ByProvider {
            provider: LabelValue::Configured(name.into()),
        };
        let paused = paused.into_iter().map(|name| (provider(name), 1));
        self.metrics.provider_paused_by_hand.replace(paused);
        let paused = self.pauses.names(PauseTarget::Channel).into_iter();
        let paused = paused.map(|name| (channel(&name.into()), 1));
        self.metrics.channel_paused_by_hand.replace(paused);
    }
}

/// The outcome of an attempt that got no permit. The provider stays unavailable for at least `left`.
#[must_use]
pub fn provider_unavailable(left: Duration) -> Outcome {
    Outcome::NotSent {
        cause: NotSent::Unavailable,
        retry_after: Some(left),
        text: String::new(),
    }
}

/// What tripped the breaker: the status of a response that refuses the account, or the kind of failure. Never the
/// provider's message.
fn detail(outcome: &Outcome) -> &str {
    let Outcome::NotSent { cause, text, .. } = outcome else {
        return label(outcome);
    };
    match response_status(text) {
        _ if *cause == NotSent::RefusalRun => RUN_DETAIL,
        Some(status) if *cause == NotSent::Account => status,
        Some(_) | None => label(outcome),
    }
}

#[cfg(test)]
mod tests;
