//! The consumer of one channel's queue. It waits for the ledger and a provider, subscribes, runs a
//! [session](super::session), and starts over when the session ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lapin::Connection;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::connection::BrokerError;
use super::pool::ConnectionPool;
use super::session::{ConsumeMode, ConsumerSession, SessionEnd};
use super::status;
use super::subscription::Subscription;
use super::topology::{Topology, TopologyClient};
use crate::http::probes::ConsumerState;
use crate::intake::batch::Ingester;
use crate::worker::lane::{Lane, Route};
use nuncio_config::Broker;
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::send::breaker::Availability;
use nuncio_ledger::claim::reschedule::RESULTS;
use nuncio_runtime::reconnect::Reconnect;
use nuncio_telemetry::metrics::result;

/// How long the topology is assumed unchanged after it was declared.
const DECLARATION_TTL: Duration = Duration::from_secs(30);

/// How often provider availability is checked while waiting.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// For a rate-limited provider, prefetch covers this long at the full rate. More would wait here while other workers
/// are idle, and could exceed the broker's 30-minute consumer timeout.
const PREFETCH_WINDOW: Duration = Duration::from_secs(10);

/// On a channel with attachments, prefetch is limited to this many bytes of the largest messages. RabbitMQ can only
/// limit their number.
const PREFETCH_BYTES: usize = 64 << 20;

/// Consumes one channel's queue.
pub struct QueueConsumer {
    pub lane: Arc<Lane>,
    pub broker: Arc<Broker>,
    pub topology: Arc<Topology>,
    pub connections: Arc<ConnectionPool>,
    /// This channel's index in the pool.
    pub index: usize,
    /// Decodes and claims deliveries.
    pub intake: Ingester,
    /// Reported in readiness.
    pub state: Arc<ConsumerState>,
    /// When the topology was declared at startup. Declaring it again is slow with many channels.
    pub declared: Option<Instant>,
}

impl QueueConsumer {
    /// Consumes and reconnects until `stop`.
    #[nuncio_runtime::boxed]
    pub async fn run(self, stop: CancellationToken) {
        let name = &self.lane.channel.name;
        self.initialize_metrics();
        let mut reconnect = Reconnect::default();
        let mut one_by_one = 0;
        let mut dedicated = false;
        let mut declared = self.declared;
        let mut was_interrupted = true;
        while self.wait_for_provider(Duration::MAX, &stop).await {
            if self.intake.ledger.is_unavailable() {
                was_interrupted = true;
                stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
                    .await;
                continue;
            }
            let mode = self.choose_mode(one_by_one);
            // A poison message must not close a shared connection, and attachments must not congest one.
            dedicated |= one_by_one > 0 || self.lane.channel.max_attachments.is_some();
            // After a long wait, declare again: a binding may have been removed.
            let is_declared = declared
                .take()
                .is_some_and(|at| at.elapsed() < DECLARATION_TTL);
            let opening = self.open(mode, &mut dedicated, is_declared, was_interrupted);
            let Some(opened) = stop.run_until_cancelled(opening).await else {
                break;
            };
            self.lane.watermark.set_broker_reachable(opened.is_ok());
            match opened {
                Ok(subscription) => {
                    self.set_attached(true);
                    tracing::info!(channel = %name, queue = %self.lane.channel.queue, "reading");
                    let session = ConsumerSession::new(&self, subscription, mode, &stop);
                    let (end, acked) = session.run().await;
                    was_interrupted = end == SessionEnd::LedgerUnavailable;
                    let is_planned = end.is_pause() || end == SessionEnd::Quiet;
                    if acked > 0 || is_planned {
                        reconnect.reset();
                    }
                    // Only in one-by-one mode is the connection not shared with other queues.
                    let is_blocked = end == SessionEnd::Unreadable && one_by_one > 0 && acked == 0;
                    self.state.is_blocked.store(is_blocked, Ordering::Relaxed);
                    one_by_one = self.left_one_by_one(one_by_one, end, acked);
                    if is_planned {
                        continue;
                    }
                    if !stop.is_cancelled() {
                        tracing::warn!(channel = %name, "the subscription ended; subscribing again");
                    }
                }
                Err(error) => {
                    self.set_attached(false);
                    was_interrupted = true;
                    tracing::error!(channel = %name, %error, "cannot read the queue");
                }
            }
            if !reconnect.pause(&stop).await {
                break;
            }
        }
    }

    /// Counters start at zero, so that alerts see the first increase.
    fn initialize_metrics(&self) {
        for what in RESULTS {
            let label = result(&self.lane.channel.name, what);
            let _ = self.lane.metrics.changed_times.get_or_create(&label);
        }
    }

    fn choose_mode(&self, one_by_one: usize) -> ConsumeMode {
        let providers = self.lane.availabilities();
        if !providers.contains(&Availability::Available) && !self.lane.stores_during_outage() {
            ConsumeMode::Probe
        } else if one_by_one > 0 {
            ConsumeMode::OneByOne(one_by_one)
        } else {
            ConsumeMode::Batches
        }
    }

    /// How many messages must still be read one by one after a session.
    ///
    /// A message with non-UTF-8 properties closes the connection, and the broker counts a delivery for everything
    /// prefetched. The next `prefetch` messages are then read one by one, so that only the poison message reaches
    /// the delivery limit and is dead-lettered.
    fn left_one_by_one(&self, one_by_one: usize, end: SessionEnd, acked: usize) -> usize {
        match end {
            SessionEnd::Quiet => 0,
            SessionEnd::Unreadable if one_by_one == 0 => {
                tracing::error!(channel = %self.lane.channel.name, "unparsable message in this queue or another on the same connection; reading one by one until the broker dead-letters it at its delivery limit");
                usize::from(self.prefetch(ConsumeMode::Batches))
            }
            SessionEnd::Unreadable
            | SessionEnd::Over
            | SessionEnd::LedgerUnavailable
            | SessionEnd::ProvidersChanged => one_by_one.saturating_sub(acked),
        }
    }

    /// Waits until a provider is available or due for a probe, unless the channel
    /// [keeps reading](Lane::stores_during_outage). Returns `false` on timeout or `stop`.
    pub(crate) async fn wait_for_provider(
        &self,
        timeout: Duration,
        stop: &CancellationToken,
    ) -> bool {
        let began = Instant::now();
        while let Route::Unavailable(left) = self.lane.route() {
            status::set_paused(&self.lane, &self.state, true);
            self.lane.watermark.stall();
            if self.lane.stores_during_outage() {
                return !stop.is_cancelled();
            }
            // An operator's pause will not end soon.
            let is_over = timeout < Duration::MAX && self.lane.is_paused();
            if stop.is_cancelled() || is_over || began.elapsed() >= timeout {
                return false;
            }
            let pause = tokio::time::sleep(left.min(POLL_INTERVAL));
            stop.run_until_cancelled(pause).await;
        }
        status::set_paused(&self.lane, &self.state, false);
        !stop.is_cancelled()
    }

    /// Waits until [`Self::wait_for_provider`] must be called again.
    pub(crate) async fn wait_for_route_change(&self) {
        if self.lane.stores_during_outage() || self.state.is_outage_logged.load(Ordering::Relaxed) {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            self.wait_until(|lane| matches!(lane.route(), Route::Unavailable(_)))
                .await;
        }
    }

    pub(crate) async fn wait_until(&self, condition: impl Fn(&Lane) -> bool) {
        while !condition(&self.lane) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn wait_for_ledger_outage(&self) {
        let ledger = &self.intake.ledger;
        self.wait_until(|_| ledger.is_unavailable()).await;
    }

    pub(crate) fn set_attached(&self, yes: bool) {
        status::set_attached(&self.lane, &self.state, yes);
    }

    /// The configured rate of the provider that the next message goes to, if it has one.
    fn rate(&self) -> Option<Rate> {
        match self.lane.route() {
            Route::Available(provider) | Route::Probe(provider) => {
                self.lane.channel.providers[provider].rate
            }
            Route::Unavailable(_) => None,
        }
    }

    /// The prefetch count: how many unacked deliveries the broker may send.
    fn prefetch(&self, mode: ConsumeMode) -> u16 {
        // Twice the slots, so that a free slot finds a message at once. The rest stays at the broker for other workers.
        let channel = &self.lane.channel;
        let mut prefetch = 2 * channel.concurrency;
        if channel.max_attachments.is_some() {
            prefetch = prefetch
                .min(PREFETCH_BYTES / channel.max_body_bytes())
                .max(1);
        }
        let prefetch = match self.rate() {
            _ if mode != ConsumeMode::Batches => 1,
            Some(rate) if channel.rate.is_none() => prefetch.min(rate.requests_in(PREFETCH_WINDOW)),
            Some(_) | None => prefetch,
        };
        let max = self.broker.prefetch;
        u16::try_from(prefetch).map_or(max, |prefetch| prefetch.min(max))
    }

    /// Records what the queue holds before it is read again, which an outage's incident counts as late.
    async fn measure_backlog(&self, connection: &Connection) -> Result<(), BrokerError> {
        let mut client = TopologyClient::new(connection);
        match client.find_queue(&self.lane.channel.queue).await {
            Ok(queue) if queue.message_count() > 0 => {
                *self.state.backlog.lock() = Some((queue.message_count(), Instant::now()))
            }
            Err(error) if error.code().is_none() => return Err(error),
            // Subscribing repairs or explains a refusal.
            Ok(_) | Err(_) => {}
        }
        client.close().await;
        Ok(())
    }

    /// `dedicated` selects an unshared connection, and is set for the next attempt if this one fails.
    async fn open(
        &self,
        mode: ConsumeMode,
        dedicated: &mut bool,
        is_declared: bool,
        was_interrupted: bool,
    ) -> Result<Subscription, BrokerError> {
        let (connections, channel) = (&self.connections, &self.lane.channel);
        let connection = match std::mem::take(dedicated) {
            true => Arc::new(connections.dedicated(&channel.name).await?),
            false => connections.get(self.index, &channel.name).await?,
        };
        let prefetch = self.prefetch(mode);
        let opening = async {
            if was_interrupted {
                self.measure_backlog(&connection).await?;
            }
            Subscription::open(connection, &self.topology, channel, prefetch, is_declared).await
        };
        let opened = opening.await;
        match &opened {
            // A dead connection can appear connected for minutes.
            Err(BrokerError::Timeout) => connections.invalidate(self.index).await,
            // The broker may close the connection on every attempt to consume an unavailable queue.
            Err(_) => *dedicated = true,
            Ok(_) => {}
        }
        opened
    }
}
