//! The runtime state of one channel: send slots and claimed jobs.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::LINGER;
use super::attachments::AttachmentBudget;
use super::breakers::Breakers;
use super::breakers::route_monitor::NewAcceptances;
use super::limiter::{ChannelLimiter, Limiter, Limiters, Upload};
pub use super::routing::Route;
use super::settler::Settler;
use super::slots::{Slot, Slots};
use super::streams::{StreamGuard, Streams};
use super::unreserved::Unreserved;
use super::watermark::Watermark;
use nuncio_config::{Channel, Retention};
use nuncio_domain::gate::Path;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::ordering::stream::{Gaps, Ordering};
use nuncio_ledger::Ledger;
use nuncio_ledger::claim::ClaimTerms;
use nuncio_ledger::claim::batch::OwnClaim;
use nuncio_provider::Request;
use nuncio_provider::client::Client;
use nuncio_telemetry::metrics::{Metrics, result};

/// A claim with all that its request needs.
pub struct Job {
    pub claim: OwnClaim,
    /// The provider's index in the channel.
    pub provider: usize,
    pub notification: Arc<Notification>,
    /// The request, whose hash is in the ledger.
    pub request: Request,
    /// How it was claimed.
    pub path: Path,
    /// A moment before the claim, by this process's monotonic clock. The lease counts from here.
    pub claimed_at: Instant,
    /// When the notification expires, if it does, by the same clock.
    pub expires: Option<Instant>,
    /// The send slot.
    pub slot: Slot,
    /// The share of the uplink that was reserved before the claim.
    pub upload: Option<Upload>,
}

/// What all lanes of a process share. [`Lane`] documents the fields.
#[derive(Clone)]
pub struct LaneContext {
    pub settler: Settler,
    pub ledger: Ledger,
    pub client: Client,
    pub breakers: Arc<Breakers>,
    pub limiters: Limiters,
    pub metrics: Arc<Metrics>,
}

/// The runtime state of one channel in this process.
pub struct Lane {
    pub channel: Arc<Channel>,
    /// The parameters of its claims.
    pub terms: ClaimTerms,
    /// Free send slots. A claim needs one, so the concurrency bounds what a crash can leave in doubt.
    pub slots: Arc<Semaphore>,
    /// The limiter of each of the channel's providers.
    pub limiters: Vec<Arc<Limiter>>,
    /// See [`Limiters::channel`].
    pub own_limiter: Option<Arc<ChannelLimiter>>,
    /// Bounds the claims that wait for a limiter without a reservation.
    pub unreserved: Unreserved,
    /// Claimed work on its way to the send tasks.
    pub work: async_channel::Sender<Job>,
    /// The receiving end of `work`.
    pub jobs: async_channel::Receiver<Job>,
    /// Writes outcomes to the ledger.
    pub settler: Settler,
    /// For the checks before a request.
    pub ledger: Ledger,
    /// The HTTP client for providers.
    pub client: Client,
    /// Provider availability and pauses.
    pub breakers: Arc<Breakers>,
    pub metrics: Arc<Metrics>,
    /// Streams to check, on a channel with strict ordering.
    pub streams: Arc<Streams>,
    /// Bounds the memory of requests with attachments.
    pub attachments: AttachmentBudget,
    /// Notified when rows have just become due.
    pub due: Notify,
    /// How far the queue has been read.
    pub watermark: Watermark,
    /// See [`super::budget`].
    pub(super) over_budget: AtomicBool,
    pub(super) acceptances: NewAcceptances,
}

impl Lane {
    /// A channel with all its slots free.
    #[must_use]
    pub fn new(channel: Arc<Channel>, shared: LaneContext, retention: Retention) -> Self {
        let LaneContext {
            settler,
            ledger,
            client,
            breakers,
            metrics,
            limiters,
        } = shared;
        let own_limiter = limiters.channel(&channel.name).cloned();
        let providers = channel.providers.iter();
        let limiters: Vec<_> = providers
            .filter_map(|provider| limiters.send(&provider.name).cloned())
            .collect();
        let (work, jobs) = async_channel::bounded(channel.concurrency);
        Self {
            slots: Arc::new(Semaphore::new(channel.concurrency)),
            terms: ClaimTerms {
                channel: channel.name.clone(),
                provider: channel.providers[0].name.clone(),
                lease: channel.lease,
                suppression: channel.suppression(),
                retention: retention.keep,
                queued: false,
                records_recipients: channel.latest_only || channel.same_text_within.is_some(),
                is_from_caller: false,
                deadline: None,
                diversion_look_back: channel.diversion_look_back(),
            },
            unreserved: Unreserved::new(&limiters, channel.routes_by_region()),
            channel,
            limiters,
            own_limiter,
            work,
            jobs,
            settler,
            ledger,
            client,
            breakers,
            metrics,
            streams: Arc::default(),
            attachments: AttachmentBudget::default(),
            due: Notify::new(),
            watermark: Watermark::default(),
            acceptances: NewAcceptances::default(),
            over_budget: AtomicBool::new(false),
        }
    }

    /// Whether sending nothing is intended: operators have paused the channel or all its providers, or its budget is
    /// exhausted.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        let mut providers = self.channel.providers.iter();
        self.breakers.channel_paused(&self.channel.name).is_some()
            || self.is_over_budget()
            || providers.all(|provider| self.breakers.is_paused(provider))
    }

    /// The limiter of the provider that a new notification would go to, if it has a limit. `None` if the provider
    /// depends on the recipient, in which case [`Unreserved`] applies.
    #[must_use]
    pub fn limiter(&self) -> Option<&Arc<Limiter>> {
        if self.channel.routes_by_region() {
            return None;
        }
        match self.route() {
            Route::Available(provider) | Route::Probe(provider) => {
                Some(&self.limiters[provider]).filter(|limiter| limiter.is_limiting())
            }
            Route::Unavailable(_) => None,
        }
    }

    /// Whether the channel has a rate of its own, configured or learned. New messages then get no slots: they wait in
    /// the ledger, where the send window, their expiry and a cancel apply.
    #[must_use]
    pub fn has_own_rate(&self) -> bool {
        self.own_limiter.as_ref().is_some_and(|it| it.is_limiting())
    }

    /// Whether claims wait for the channel's rate or the provider's limit.
    pub(super) fn is_paced(&self) -> bool {
        self.has_own_rate() || self.limiter().is_some()
    }

    /// Whether the channel has `ordering = "strict"`.
    #[must_use]
    pub fn is_strict(&self) -> bool {
        matches!(self.channel.ordering, Some(Ordering::Strict { .. }))
    }

    /// Whether deliveries go to the ledger instead of waiting for a slot: rows may depend on the [`Watermark`], or the
    /// channel has its own rate.
    #[must_use]
    pub fn needs_prompt_intake(&self) -> bool {
        self.is_strict() || self.watermark.is_awaited() || self.has_own_rate()
    }

    /// A guard that schedules a check of the notification's stream when dropped. `None` without strict ordering.
    #[must_use]
    pub fn stream_guard(&self, notification: &Notification) -> Option<StreamGuard> {
        let stream = notification
            .stream
            .as_deref()
            .filter(|_| self.is_strict())?;
        Some(StreamGuard::new(&self.streams, stream))
    }

    /// Counts gaps in streams.
    pub fn count_gaps(&self, gaps: Gaps) {
        for (what, count) in [("opened", gaps.opened), ("filled", gaps.filled)] {
            if count > 0 {
                let label = result(&self.channel.name, what);
                let counter = self.metrics.stream_gaps.get_or_create_owned(&label);
                counter.inc_by(count);
            }
        }
    }

    /// Waits for at least one and at most `max` slots. `None` on shutdown.
    pub async fn take_slots(&self, max: usize, stop: &CancellationToken) -> Option<Slots> {
        let taking = async {
            let mut permits = self.slots.clone().acquire_owned().await.ok()?;
            // Hold only one permit while waiting: the others go to whoever gets a reservation first.
            let wanted = |max: usize| max.min(1 + self.slots.available_permits());
            // The channel's rate comes first, so that its wait holds nothing that other channels need.
            let at_channel = match &self.own_limiter {
                Some(own) if own.is_limiting() => Some(own.reserve(wanted(max)).await),
                Some(_) | None => None,
            };
            let max = at_channel.as_ref().map_or(max, Vec::len);
            let at_provider = match self.limiter() {
                Some(limiter) => Some(limiter.reserve(wanted(max), self.channel.priority).await),
                None => None,
            };
            self.fill_up(&mut permits, at_provider.as_ref().map_or(max, Vec::len));
            Some(Slots::new(permits, at_provider, at_channel))
        };
        stop.run_until_cancelled(taking).await?
    }

    /// As [`Lane::take_slots`], for `max` waiting messages. If few slots are free the messages must wait anyway, so
    /// linger briefly to make one claim instead of several. Behind a slow provider, no slot would come back in that time.
    pub async fn take_slots_for(&self, max: usize, stop: &CancellationToken) -> Option<Slots> {
        let mut slots = self.take_slots(max, stop).await?;
        let enough = max.min(self.channel.concurrency / 4);
        if self.top_up(&mut slots, enough, LINGER).await {
            self.fill_up(&mut slots.permits, max);
        }
        Some(slots)
    }

    /// Waits at most `wait` until there are `enough` slots. Returns `false` at once if there are, or if no more are to be
    /// expected in that time.
    pub(crate) async fn top_up(&self, slots: &mut Slots, enough: usize, wait: Duration) -> bool {
        let missing = u32::try_from(enough.saturating_sub(slots.count())).unwrap_or(u32::MAX);
        if missing == 0 || slots.are_reserved() || self.settler.has_slow_responses() {
            return false;
        }
        let more = self.slots.clone().acquire_many_owned(missing);
        if let Ok(Ok(more)) = tokio::time::timeout(wait, more).await {
            slots.permits.merge(more);
        }
        true
    }

    /// Like [`Lane::take_slots`], without reservations: for claims that will make no request.
    pub(super) async fn take_unpaced_slots(&self, max: usize) -> Option<Slots> {
        let mut permits = self.slots.clone().acquire_owned().await.ok()?;
        self.fill_up(&mut permits, max);
        Some(Slots::new(permits, None, None))
    }

    /// Adds free slots without waiting.
    fn fill_up(&self, permits: &mut OwnedSemaphorePermit, max: usize) {
        let capacity = max.saturating_sub(permits.num_permits());
        let free = self.slots.available_permits().min(capacity);
        let free = u32::try_from(free).unwrap_or(u32::MAX);
        // It is harmless if another task was faster.
        if let Ok(more) = self.slots.clone().try_acquire_many_owned(free) {
            permits.merge(more);
        }
    }
}
