//! The life of one subscription, in three steps:
//!
//! 1. `read`: claims deliveries in batches and acks them after the commit, until a `SessionEnd`.
//! 2. `finish`: completes and acks the claims in flight.
//! 3. `close`: returns unclaimed deliveries to the queue or, if the consumer only pauses, stores them in the ledger.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use lapin::Channel as AmqpChannel;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::consumer::QueueConsumer;
use super::subscription::{ReceivedDelivery, Subscription};
use crate::intake::batch::MAX_BATCH_BYTES;
use crate::intake::peek::PeekedFields;
use crate::intake::raw::RawMessage;
use crate::worker::lane::{Lane, Route};
use crate::worker::slots::Slots;
use nuncio_domain::send::breaker::Availability;
use nuncio_runtime::periodic::interval;

/// An idle consumer [checks its subscription](Subscription::check) after this long, because the broker can delete a
/// queue without notifying its consumers.
const CHECK_AFTER: Duration = Duration::from_secs(15);

/// In one-by-one mode, this long without a delivery means that the poison message is gone: the broker would have sent
/// it at once.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Deliveries per claim. Larger batches are no faster per message and use much memory, since a claim holds several
/// copies of each.
const MAX_BATCH: usize = 500;

/// How long deliveries stay unacked while no provider is available or no slot is free. After that the ledger stores
/// them: every lost connection counts towards their delivery limit.
const MAX_HOLD: Duration = Duration::from_secs(10);

/// Replaces [`MAX_HOLD`] while the channel [needs prompt intake](Lane::needs_prompt_intake).
const PROMPT_MAX_HOLD: Duration = Duration::from_millis(20);

/// How long a consumer that lacks the ledger keeps its deliveries after unsubscribing. Longer than a usual failover,
/// after which a redelivered message may be in doubt. If the outage affects all workers, they have all unsubscribed by
/// then, so a message is returned once and stays within its delivery limit.
const REQUEUE_DELAY: Duration = Duration::from_secs(50);

/// With two, a message that arrives during a commit does not wait for it, and Postgres flushes both together.
const MAX_CONCURRENT_CLAIMS: usize = 2;

/// How a session consumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConsumeMode {
    /// Everything, in batches.
    Batches,
    /// This many messages, one by one.
    OneByOne(usize),
    /// One message, to probe whether a provider has recovered.
    Probe,
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// Provider availability changed: the consumer pauses or switches mode.
    ProvidersChanged,
    /// The ledger is unavailable: the consumer pauses, and leaves the queue to other workers.
    LedgerUnavailable,
    /// A message that lapin cannot parse closed the connection.
    Unreadable,
    /// The queue ran empty in one-by-one mode.
    Quiet,
    /// The stream ended, the one-by-one count was reached, or shutdown began.
    Over,
}

impl SessionEnd {
    /// Whether the subscription still works, and the consumer ends it on purpose.
    pub(crate) fn is_pause(self) -> bool {
        matches!(self, Self::ProvidersChanged | Self::LedgerUnavailable)
    }
}

/// A subscription and the state of its acks.
pub(crate) struct ConsumerSession<'a> {
    consumer: &'a QueueConsumer,
    subscription: Subscription,
    mode: ConsumeMode,
    stop: &'a CancellationToken,
    acked: usize,
    /// Every claim so far was committed and acked. Acks are cumulative, so none may follow a failed batch.
    acking: bool,
}

/// Claims in flight, in ack order.
type Claims<'a> = FuturesOrdered<BoxFuture<'a, ClaimedBatch>>;

/// Deliveries that are claimed together, and acked with one frame.
struct DeliveryBatch {
    messages: Vec<RawMessage>,
    /// One send slot per message. Without slots, the messages are stored in the ledger for later.
    slots: Option<Slots>,
    /// The delivery tag of the last one.
    last: u64,
}

struct ClaimedBatch {
    /// False if shutdown interrupted the claim.
    committed: bool,
    last: u64,
    deliveries: usize,
}

impl<'a> ConsumerSession<'a> {
    pub(crate) fn new(
        consumer: &'a QueueConsumer,
        subscription: Subscription,
        mode: ConsumeMode,
        stop: &'a CancellationToken,
    ) -> Self {
        Self {
            consumer,
            subscription,
            mode,
            stop,
            acked: 0,
            acking: true,
        }
    }

    /// Runs the session. Returns why it ended and how many deliveries it acked.
    pub(crate) async fn run(mut self) -> (SessionEnd, usize) {
        let mut claims = Claims::new();
        let consumer = self.consumer;
        let connection = self.subscription.connection.clone();
        let progress = self.subscription.progress.clone();
        let counting = self.subscription.count_consumers(interval(CHECK_AFTER));
        let end = tokio::select! {
            end = self.read(&mut claims) => end,
            never = counting => match never {},
            never = progress.track(connection, &consumer.lane) => match never {},
        };
        // Finishing may take long, and nothing is consumed meanwhile.
        consumer.set_attached(end.is_pause());
        if end == SessionEnd::LedgerUnavailable {
            tracing::warn!(channel = %self.channel(), "the database is unavailable; leaving the queue to other workers");
            consumer.lane.watermark.stall();
            let cancelled = self.subscription.cancel();
            self.stop.run_until_cancelled(cancelled).await;
        }
        let requeue = requeue_during_outage(consumer, self.subscription.amqp.clone());
        let close = async move {
            self.finish(claims).await;
            let acked = self.acked;
            (self.close(end).await, acked)
        };
        tokio::select! {
            closed = close => closed,
            never = requeue => match never {},
        }
    }

    /// Consumes until the session ends. Deliveries without a slot remain in `waiting`.
    async fn read(&mut self, claims: &mut Claims<'a>) -> SessionEnd {
        let (consumer, stop) = (self.consumer, self.stop);
        let max_claims = match self.mode {
            ConsumeMode::Batches => MAX_CONCURRENT_CLAIMS,
            ConsumeMode::OneByOne(_) | ConsumeMode::Probe => 1,
        };
        let idle = match self.mode {
            ConsumeMode::OneByOne(_) => IDLE_TIMEOUT,
            ConsumeMode::Batches | ConsumeMode::Probe => interval(CHECK_AFTER),
        };
        let mut check_at = Instant::now() + idle;
        loop {
            tokio::select! {
                Some(claimed) = claims.next() => {
                    self.ack(claimed).await;
                    // The next delivery may have waited for this ack.
                    check_at = Instant::now() + idle;
                    match self.mode {
                        _ if !self.acking => return SessionEnd::Over,
                        ConsumeMode::OneByOne(max) if self.acked >= max => return SessionEnd::Over,
                        ConsumeMode::Probe => return SessionEnd::ProvidersChanged,
                        ConsumeMode::OneByOne(_) | ConsumeMode::Batches => {}
                    }
                }
                batch = self.next_batch(), if claims.len() < max_claims => {
                    check_at = Instant::now() + idle;
                    match batch {
                        Ok(batch) => claims.push_back(batch.claim(consumer, stop).boxed()),
                        Err(end) => return end,
                    }
                }
                () = consumer.wait_until(|lane| lane.availabilities().contains(&Availability::Available)),
                    if self.mode == ConsumeMode::Probe && claims.is_empty() =>
                {
                    return SessionEnd::ProvidersChanged;
                }
                () = consumer.wait_for_ledger_outage() => return SessionEnd::LedgerUnavailable,
                () = tokio::time::sleep_until(check_at), if claims.is_empty() => {
                    // This arm restarts the wait for a provider, which must be able to reach `MAX_HOLD`.
                    check_at = Instant::now() + if self.is_quiet() { idle } else { CHECK_AFTER };
                    if matches!(self.mode, ConsumeMode::OneByOne(_)) && self.is_quiet() {
                        return SessionEnd::Quiet;
                    }
                    if !self.check().await {
                        return SessionEnd::Over;
                    }
                }
            }
        }
    }

    async fn finish(&mut self, mut claims: Claims<'a>) {
        while let Some(claimed) = claims.next().await {
            self.ack(claimed).await;
        }
    }

    /// Closes the subscription, which requeues unclaimed deliveries.
    async fn close(mut self, end: SessionEnd) -> SessionEnd {
        if !self.acking {
            // The AMQP channel is lost, and the stream says why.
            let drained = self.subscription.drain();
            self.stop.run_until_cancelled(drained).await;
        } else if end.is_pause() {
            self.store_prefetched().await;
        }
        let unreadable = self.subscription.close().await;
        match end {
            SessionEnd::Over if unreadable => SessionEnd::Unreadable,
            SessionEnd::ProvidersChanged
            | SessionEnd::LedgerUnavailable
            | SessionEnd::Unreadable
            | SessionEnd::Quiet
            | SessionEnd::Over => end,
        }
    }

    /// Cancels the subscription and stores prefetched deliveries in the ledger. Requeuing them would count towards
    /// their delivery limit.
    async fn store_prefetched(&mut self) {
        if self.subscription.cancel().await.is_err() {
            return; // closing requeues them
        }
        while self.acking {
            let next = self.batch_len(MAX_BATCH);
            let next = self.subscription.waiting.drain(..next).collect();
            let Some(batch) = DeliveryBatch::new(next, None) else {
                return;
            };
            let claimed = batch.claim(self.consumer, self.stop).await;
            self.ack(claimed).await;
        }
    }

    async fn ack(&mut self, claimed: ClaimedBatch) {
        self.acking = self.acking && claimed.committed;
        if !self.acking {
            return;
        }
        match self.subscription.ack_up_to(claimed.last).await {
            Ok(()) => self.acked += claimed.deliveries,
            Err(error) => {
                self.acking = false;
                tracing::warn!(channel = %self.channel(), %error, "cannot ack; the messages will be delivered again and dropped as duplicates");
            }
        }
    }

    /// Whether the queue appears to be empty.
    fn is_quiet(&self) -> bool {
        let closed = matches!(self.consumer.lane.route(), Route::Unavailable(_));
        !closed && self.subscription.waiting.is_empty()
    }

    /// Checks the subscription if the queue appears to be empty. Returns `false` if that fails.
    async fn check(&mut self) -> bool {
        if !self.is_quiet() {
            return true;
        }
        let checked = self.subscription.check();
        match self.stop.run_until_cancelled(checked).await {
            Some(Err(error)) => {
                tracing::warn!(channel = %self.channel(), %error, "cannot subscribe to the queue again");
                false
            }
            Some(Ok(())) | None => true,
        }
    }

    /// The next deliveries, as many as there are free slots. Cancel safe: received deliveries stay in `waiting`.
    async fn next_batch(&mut self) -> Result<DeliveryBatch, SessionEnd> {
        self.fill().await?;
        let lane = &self.consumer.lane;
        // With `per_stream`, only the ledger knows which of them need a turn under the rate.
        if lane.stores_during_outage() || lane.has_own_rate() || lane.paced_stream_quota().is_some()
        {
            let count = self.batch_len(MAX_BATCH);
            let deliveries = self.subscription.waiting.drain(..count).collect();
            return DeliveryBatch::new(deliveries, None).ok_or(SessionEnd::Over);
        }
        let max = match lane.route() {
            Route::Probe(_) => 1,
            Route::Available(_) | Route::Unavailable(_) => self.batch_len(MAX_BATCH),
        };
        // They are stored at once, and the poller postpones them without waiting for the rate.
        let waiting = self.subscription.waiting.iter().take(max);
        let closed = waiting.take_while(|one| awaits_window(lane, &one.message));
        if let closed @ 1.. = closed.count() {
            let deliveries = self.subscription.waiting.drain(..closed).collect();
            return DeliveryBatch::new(deliveries, None).ok_or(SessionEnd::Over);
        }
        let slots = lane.take_slots_for(max, self.stop);
        let max_hold = self.max_hold();
        let received = self
            .subscription
            .waiting
            .front()
            .map(|first| first.received);
        let received = received.ok_or(SessionEnd::Over)?;
        let consumer = self.consumer;
        let prompt = async {
            consumer.wait_until(Lane::needs_prompt_intake).await;
            tokio::time::sleep_until(received + PROMPT_MAX_HOLD).await;
        };
        let slots = tokio::select! {
            biased;
            slots = slots => Ok(slots),
            () = tokio::time::sleep_until(received + max_hold) => Err(max_hold),
            () = prompt => Err(Duration::ZERO),
        };
        let waiting = &mut self.subscription.waiting;
        let (next, slots) = match slots {
            Ok(slots) => {
                let slots = slots.ok_or(SessionEnd::Over)?;
                (slots.count(), Some(slots))
            }
            Err(max_hold) => {
                let old = waiting.iter().take(max);
                let old = old.take_while(|one| one.received.elapsed() >= max_hold);
                (old.count().max(1), None)
            }
        };
        let deliveries = waiting.drain(..next).collect();
        DeliveryBatch::new(deliveries, slots).ok_or(SessionEnd::Over)
    }

    /// How many waiting deliveries fit into one claim, up to `max`. A larger one is claimed alone.
    fn batch_len(&self, max: usize) -> usize {
        let mut bytes = 0;
        let first = self.subscription.waiting.iter().take(max);
        let fitting = first.take_while(|one| {
            bytes += one.message.body.len();
            bytes <= MAX_BATCH_BYTES
        });
        fitting.count().max(self.subscription.waiting.len().min(1))
    }

    /// How long a delivery may wait for a slot. Longer for a rate-limited provider, whose rate other workers may share.
    fn max_hold(&self) -> Duration {
        match self
            .consumer
            .lane
            .limiter()
            .and_then(|limiter| limiter.rate())
        {
            Some(rate) => 3 * MAX_HOLD + Duration::from_secs_f64(rate.recip()),
            None => MAX_HOLD,
        }
    }

    /// Waits for a delivery and an available provider, then collects the other deliveries that have arrived.
    async fn fill(&mut self) -> Result<(), SessionEnd> {
        loop {
            if !self.consumer.wait_for_provider(MAX_HOLD, self.stop).await {
                return Err(match self.stop.is_cancelled() {
                    true => SessionEnd::Over,
                    false => SessionEnd::ProvidersChanged,
                });
            }
            if !self.subscription.waiting.is_empty() {
                break;
            }
            let (consumer, stop) = (self.consumer, self.stop);
            tokio::select! {
                () = stop.cancelled() => return Err(SessionEnd::Over),
                () = consumer.wait_for_route_change() => {}
                received = self.receive() => if !received {
                    return Err(SessionEnd::Over);
                }
            }
        }
        while self.subscription.waiting.len() < MAX_BATCH {
            if self.receive().now_or_never() != Some(true) {
                break;
            }
        }
        Ok(())
    }

    /// Waits for the next delivery. Returns `false` when the stream ends, for example after a consumer timeout, a
    /// connection closed by an operator, or an unparsable message.
    async fn receive(&mut self) -> bool {
        match self.subscription.next().await {
            Some(Ok(delivery)) => {
                self.subscription.waiting.push_back(delivery);
                true
            }
            Some(Err(error)) => {
                tracing::warn!(channel = %self.channel(), %error, "the subscription ended");
                false
            }
            None => false,
        }
    }

    fn channel(&self) -> &'a str {
        &self.consumer.lane.channel.name
    }
}

/// Whether the message is for a paced channel whose send window seems closed.
fn awaits_window(lane: &Lane, message: &RawMessage) -> bool {
    let zone = || {
        let (body, origin) = (&message.body, message.envelope.event.as_deref());
        let mapped = lane
            .channel
            .rules
            .as_ref()
            .map(|it| it.identify(body, origin));
        PeekedFields::read(mapped.as_ref().unwrap_or(body))
            .ok()?
            .time_zone()
    };
    lane.paced_window().is_some() && lane.is_paced_window_closed(zone())
}

/// Closes the AMQP channel if the ledger stays unavailable, so that other workers get its deliveries. Claims in flight
/// are still retried: one that was committed would otherwise be left in doubt, although nothing was sent.
async fn requeue_during_outage(consumer: &QueueConsumer, amqp: AmqpChannel) -> Infallible {
    consumer.wait_for_ledger_outage().await;
    tokio::time::sleep(interval(REQUEUE_DELAY)).await;
    consumer.wait_for_ledger_outage().await;
    let _ = amqp.close(200, "the database is unavailable".into()).await;
    pending().await
}

impl DeliveryBatch {
    /// Returns `None` without deliveries: a multiple ack of tag 0 would cover everything outstanding.
    fn new(deliveries: Vec<ReceivedDelivery>, slots: Option<Slots>) -> Option<Self> {
        let last = deliveries.last()?.tag;
        Some(Self {
            messages: deliveries.into_iter().map(|one| one.message).collect(),
            slots,
            last,
        })
    }

    async fn claim(mut self, consumer: &QueueConsumer, stop: &CancellationToken) -> ClaimedBatch {
        let (last, deliveries) = (self.last, self.messages.len());
        let (intake, lane) = (&consumer.intake, &consumer.lane);
        let kept = intake.ingest_deliveries(lane, &mut self.messages, self.slots, stop);
        ClaimedBatch {
            committed: kept.await,
            last,
            deliveries,
        }
    }
}
