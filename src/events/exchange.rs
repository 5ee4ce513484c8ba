//! Publishes events to the topic exchange.

use std::time::{Duration, Instant};

use lapin::{BasicProperties, Connection};
use tokio_util::sync::CancellationToken;

use super::cloud_event::{CONTENT_TYPE, EncodedEvent};
use super::lease::{EventSink, run_with_lease};
use super::{EventDispatcher, EventSendError, label};
use crate::broker::connection::{BrokerError, connect};
use crate::broker::pool::close_connection;
use crate::broker::publisher::Publisher;
use crate::broker::topology::declare_topic;
use crate::config;
use crate::domain::event::Destination::{self, Exchange};

/// The approximate number of events published and confirmed together.
const BATCH_SIZE: u32 = 1000;

/// Notifications have priority on the CPU, the database and the broker, so each pass is followed by a pause of up to
/// this many times its duration.
const PAUSE_FACTOR: f64 = 9.0;

/// The pause shrinks as events age, to zero at this delay.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// No pause is needed with fewer events than this in the last half second.
const BUSY_THRESHOLD: i64 = 500;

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
        is_refused: false,
    };
    run_with_lease(&events.ledger, &mut sink, stop).await;
    if let Some((connection, _)) = sink.connection {
        close_connection(&connection).await;
    }
}

struct ExchangeSink<'e> {
    events: &'e EventDispatcher,
    settings: &'e config::EventsConfig,
    connection: Option<(Connection, Publisher)>,
    /// A queue nacked the last event. Retry with one event only, since the other queues get a duplicate of each retry.
    is_refused: bool,
}

impl EventSink for ExchangeSink<'_> {
    const DESTINATION: Destination = Exchange;

    async fn pass(&mut self) -> Result<Option<Duration>, EventSendError> {
        let current = self.connection.take();
        let current = current.filter(|(connection, _)| connection.status().connected());
        let Some((connection, publisher)) = current else {
            // Connecting can be slow, so the lease is checked again before publishing.
            self.connection = Some(open(self.events, self.settings).await?);
            return Ok(None);
        };
        let limit = if self.is_refused { 1 } else { BATCH_SIZE };
        let sent = pass(self.events, self.settings, &publisher, limit).await;
        self.is_refused = matches!(sent, Err(EventSendError::Refused));
        // After a missing confirm the connection's state is unknown.
        match sent {
            Ok(_) | Err(EventSendError::Refused) => self.connection = Some((connection, publisher)),
            Err(_) => close_connection(&connection).await,
        }
        sent
    }
}

async fn open(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
) -> Result<(Connection, Publisher), EventSendError> {
    let connection = connect(&events.broker, "nuncio events").await?;
    declare_topic(&connection, &settings.exchange).await?;
    let publisher = Publisher::on_connection(&connection, &settings.exchange).await;
    let publisher = publisher.map_err(BrokerError::from)?;
    Ok((connection, publisher))
}

/// Publishes the oldest events and deletes them once confirmed. Returns the pause, or `None` if there were no events.
async fn pass(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    publisher: &Publisher,
    limit: u32,
) -> Result<Option<Duration>, EventSendError> {
    let had_recipient_events = pass_about_recipients(events, settings, publisher, limit).await?;
    let began = Instant::now();
    let (mut rows, encoded) = events.read(Exchange, settings, limit).await?;
    if rows.is_empty() {
        return Ok(had_recipient_events.then_some(Duration::ZERO));
    }
    let refused = publisher
        .publish_batch(messages(&encoded).into_iter())
        .await?;
    let refused = refused.and_then(|index| encoded.get(index));
    if let Some((event, _)) = refused {
        // Earlier events reached every queue.
        let first = rows.iter().position(|row| *row == event.row);
        rows.truncate(first.unwrap_or_default());
    }
    events.ledger.delete_events(Exchange, &rows).await?;
    let sent = events
        .metrics
        .events
        .sent
        .get_or_create_owned(&label(Exchange));
    if refused.is_some() {
        return Err(EventSendError::Refused);
    }
    sent.inc_by(encoded.len() as u64);
    let first = encoded.first().map(|(event, _)| event);
    let busy = first.filter(|event| event.recent >= BUSY_THRESHOLD);
    let pause = busy.map(|event| pause(began.elapsed(), event.age));
    Ok(Some(pause.unwrap_or_default()))
}

/// As [`pass`], for events about recipients. Returns whether there were any.
async fn pass_about_recipients(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    publisher: &Publisher,
    limit: u32,
) -> Result<bool, EventSendError> {
    let encoded = events
        .read_about_recipients(Exchange, settings, limit)
        .await?;
    if encoded.is_empty() {
        return Ok(false);
    }
    let refused = publisher
        .publish_batch(messages(&encoded).into_iter())
        .await?;
    let mut rows: Vec<i64> = encoded.iter().map(|(event, _)| event.row).collect();
    rows.truncate(refused.unwrap_or(encoded.len()));
    events
        .ledger
        .delete_recipient_events(Exchange, &rows)
        .await?;
    let sent = events
        .metrics
        .events
        .sent
        .get_or_create_owned(&label(Exchange));
    sent.inc_by(rows.len() as u64);
    refused.map_or(Ok(true), |_| Err(EventSendError::Refused))
}

fn messages<E>(encoded: &[(E, EncodedEvent)]) -> Vec<(&str, &[u8], BasicProperties)> {
    let messages = encoded.iter().map(|(_, event)| {
        let properties = BasicProperties::default()
            .with_content_type(CONTENT_TYPE.into())
            .with_message_id(event.id.as_str().into());
        (&*event.routing_key, event.body.as_bytes(), properties)
    });
    messages.collect()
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
}
