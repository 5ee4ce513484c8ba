//! Publishes events to the topic exchange.
//!
//! The broker nacks an event if any bound queue refuses it, although the other queues receive it. Such an event is set
//! aside, so that they get later events at once, and is retried sparingly, since each retry is a duplicate for them.

use std::time::{Duration, Instant};

use lapin::{BasicProperties, Connection};
use tokio_util::sync::CancellationToken;

use super::lease::{EventSink, run_with_lease};
use super::{EventDispatcher, EventSendError};
use crate::broker::connection::{BrokerError, connect};
use crate::broker::pool::close_connection;
use crate::broker::publisher::Publisher;
use nuncio_config as config;
use nuncio_domain::event::Destination::Exchange;
use nuncio_domain::event::{CONTENT_TYPE, EncodedEvent};
use nuncio_telemetry::log_throttle::LogThrottle;

/// The approximate number of events published and confirmed together.
const BATCH_SIZE: u32 = 1000;

/// After this long a pass publishes nothing more, because the lease might end before another confirm times out.
const MAX_PASS: Duration = Duration::from_secs(10);

/// Notifications have priority on the CPU, the database and the broker, so each pass is followed by a pause of up to
/// this many times its duration.
const PAUSE_FACTOR: f64 = 9.0;

/// The pause shrinks as events age, to zero at this delay.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// No pause is needed with fewer events than this in the last half second.
const BUSY_THRESHOLD: i64 = 500;

/// How often refused events are polled.
const RETRY_POLL: Duration = Duration::from_secs(1);

/// After a refused retry, all retries pause. The pause doubles from `RETRY_POLL` up to this.
const MAX_RETRY_PAUSE: Duration = Duration::from_mins(5);

/// Publishes until `stop`.
pub(super) async fn publish(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    stop: &CancellationToken,
) {
    let mut sink = ExchangeSink {
        events,
        settings,
        connection: None,
        retries: RetryPacing::new(Instant::now()),
        warning: LogThrottle::default(),
    };
    run_with_lease(events, Exchange, &mut sink, stop).await;
}

struct ExchangeSink<'e> {
    events: &'e EventDispatcher,
    settings: &'e config::EventsConfig,
    connection: Option<(Connection, Publisher)>,
    retries: RetryPacing,
    warning: LogThrottle<60>,
}

impl EventSink for ExchangeSink<'_> {
    async fn pass(&mut self) -> Result<Option<Duration>, EventSendError> {
        let current = self.connection.take();
        let current = current.filter(|(connection, _)| connection.status().connected());
        let Some((connection, publisher)) = current else {
            // Connecting can be slow, so the lease is checked again before publishing.
            self.connection = Some(self.open().await?);
            return Ok(None);
        };
        let sent = self.publish_pending(&publisher).await;
        match sent {
            Ok(_) => self.connection = Some((connection, publisher)),
            // After a missing confirm the connection's state is unknown.
            Err(_) => close_connection(&connection).await,
        }
        sent
    }

    async fn finish(&mut self) {
        if let Some((connection, _)) = self.connection.take() {
            close_connection(&connection).await;
        }
    }
}

impl ExchangeSink<'_> {
    async fn open(&self) -> Result<(Connection, Publisher), EventSendError> {
        let connection = connect(&self.events.broker, "nuncio events").await?;
        let (topology, exchange) = (&self.events.topology, &self.settings.exchange);
        topology.declare_topic(&connection, exchange).await?;
        let publisher = Publisher::on_connection(&connection, exchange).await;
        let publisher = publisher.map_err(BrokerError::from)?;
        Ok((connection, publisher))
    }

    /// Publishes the oldest events and deletes them. Returns the pause, or `None` if there were no events.
    async fn publish_pending(
        &mut self,
        publisher: &Publisher,
    ) -> Result<Option<Duration>, EventSendError> {
        let (events, settings) = (self.events, self.settings);
        let pass = Instant::now();
        let has_retried = self.retry_refused(publisher).await?;
        if has_retried && pass.elapsed() > MAX_PASS {
            return Ok(Some(Duration::ZERO));
        }
        let topical = events.read_topics(Exchange, settings, BATCH_SIZE).await?;
        let topical = topical
            .into_iter()
            .map(|(pending, event)| (pending.row, event));
        let (topical_rows, topical): (Vec<i64>, Vec<EncodedEvent>) = topical.unzip();
        if !topical.is_empty() {
            self.publish_new(publisher, &topical).await?;
            (events
                .ledger
                .delete_recipient_events(Exchange, &topical_rows))
            .await?;
            if pass.elapsed() > MAX_PASS {
                return Ok(Some(Duration::ZERO));
            }
        }
        let began = Instant::now();
        let (rows, encoded) = events.read(Exchange, settings, BATCH_SIZE).await?;
        if rows.is_empty() {
            return Ok((has_retried || !topical.is_empty()).then_some(Duration::ZERO));
        }
        let (pending, encoded): (Vec<_>, Vec<EncodedEvent>) = encoded.into_iter().unzip();
        self.publish_new(publisher, &encoded).await?;
        events.ledger.delete_events(Exchange, &rows).await?;
        let busy = pending
            .first()
            .filter(|event| event.recent >= BUSY_THRESHOLD);
        let pause = busy.map(|event| pause(began.elapsed(), event.age));
        Ok(Some(pause.unwrap_or_default()))
    }

    /// Publishes events for the first time, and sets aside those that are refused.
    async fn publish_new(
        &mut self,
        publisher: &Publisher,
        batch: &[EncodedEvent],
    ) -> Result<(), EventSendError> {
        let (_, refused) = self.publish_batch(publisher, batch).await?;
        if !refused.is_empty() {
            self.events.ledger.store_refused_events(&refused).await?;
        }
        Ok(())
    }

    /// Retries refused events if it is time. Returns whether any were confirmed.
    async fn retry_refused(&mut self, publisher: &Publisher) -> Result<bool, EventSendError> {
        let (events, now) = (self.events, Instant::now());
        if now < self.retries.poll_at {
            return Ok(false);
        }
        let is_paused = now < self.retries.resume_at;
        let due = (events.ledger).due_refused_events(self.retries.batch, is_paused);
        let due = due.await?;
        let (confirmed, refused) = self.publish_batch(publisher, &due).await?;
        if !due.is_empty() {
            (events.ledger.record_refused_retries(&confirmed, &refused)).await?;
        }
        self.retries.record(due.len(), refused.len(), now);
        Ok(!confirmed.is_empty())
    }

    /// Returns the confirmed events and the refused ones.
    async fn publish_batch<'b>(
        &mut self,
        publisher: &Publisher,
        batch: &'b [EncodedEvent],
    ) -> Result<(Vec<&'b EncodedEvent>, Vec<&'b EncodedEvent>), EventSendError> {
        let messages = batch.iter().map(|event| {
            let properties = BasicProperties::default()
                .with_content_type(CONTENT_TYPE.into())
                .with_message_id(event.id.as_str().into());
            (&*event.routing_key, event.body.as_bytes(), properties)
        });
        let messages: Vec<_> = messages.collect();
        let acks = publisher.publish_batch(messages.into_iter()).await?;
        let (mut confirmed, mut refused) = (Vec::new(), Vec::new());
        for (event, is_acked) in batch.iter().zip(acks) {
            match is_acked {
                true => confirmed.push(event),
                false => refused.push(event),
            }
        }
        self.events.count_sent(Exchange, confirmed.len());
        if let Some(event) = refused.first()
            && self.warning.is_due()
        {
            tracing::warn!(
                routing_key = event.routing_key, destination = %Exchange,
                "cannot send events to a queue bound to the exchange, which may be full; see `nuncio events list`"
            );
        }
        Ok((confirmed, refused))
    }
}

/// Retries start with one event, and double while the broker confirms them all.
struct RetryPacing {
    batch: u32,
    poll_at: Instant,
    /// Until then, only events that an operator has retried are published.
    resume_at: Instant,
    next_pause: Duration,
}

impl RetryPacing {
    const fn new(now: Instant) -> Self {
        Self {
            batch: 1,
            poll_at: now,
            resume_at: now,
            next_pause: RETRY_POLL,
        }
    }

    fn record(&mut self, retried: usize, refused: usize, now: Instant) {
        if retried > 0 && refused == 0 {
            let batch = (2 * self.batch).min(BATCH_SIZE);
            *self = Self {
                batch,
                ..Self::new(now)
            };
            return;
        }
        (self.batch, self.poll_at) = (1, now + RETRY_POLL);
        if refused > 0 {
            self.resume_at = now + self.next_pause;
            self.next_pause = (2 * self.next_pause).min(MAX_RETRY_PAUSE);
        }
    }
}

/// The pause after a pass that `took` this long and whose first event was this `late`.
fn pause(took: Duration, late: Duration) -> Duration {
    let left = MAX_DELAY.saturating_sub(late + took);
    took.mul_f64(PAUSE_FACTOR * left.as_secs_f64() / MAX_DELAY.as_secs_f64())
        .min(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn publishing_yields_to_notifications_until_events_are_late() {
        let pass = Duration::from_millis(10);
        assert!(pause(pass, Duration::ZERO) > 8 * pass);
        assert!(pause(pass, MAX_DELAY / 2) < 5 * pass);
        assert_eq!(pause(pass, 2 * MAX_DELAY), Duration::ZERO);
        // The broker may take long to confirm.
        let long = MAX_DELAY / 3;
        assert!(pause(long, Duration::ZERO) + long <= MAX_DELAY);
    }

    #[test]
    fn retries_back_off_while_refused_and_speed_up_when_confirmed() {
        let now = Instant::now();
        let mut retries = RetryPacing::new(now);
        (0..20).for_each(|_| retries.record(1, 1, now));
        assert_eq!(
            (retries.batch, retries.resume_at),
            (1, now + MAX_RETRY_PAUSE)
        );
        (0..20).for_each(|_| retries.record(1, 0, now));
        assert_eq!((retries.batch, retries.resume_at), (BATCH_SIZE, now));
        retries.record(1000, 1, now);
        assert_eq!((retries.batch, retries.resume_at), (1, now + RETRY_POLL));
    }
}
