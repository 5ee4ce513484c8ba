//! Redrive: dead letters are republished to the channel's queue, and acked only after the publisher confirm. A message
//! may briefly be in both queues, never in neither; the ledger drops the duplicate.
//!
//! AMQP has no peek, and RabbitMQ 4 deletes a dead letter that was returned 20 times. So one that stays is not returned
//! but republished to the back of its queue, which resets that count. A full pass restores the order.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicGetOptions};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Channel as AmqpChannel, Connection};
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use super::connection::{BrokerError, connect, is_unreadable};
use super::envelope;
use super::pool::close_connection;
use super::publisher::{PublishError, Publisher};
use super::{alarm, topology};
use crate::intake::raw::RawMessage;
use nuncio_config::{Broker, Channel};
use nuncio_ledger::LedgerError;

/// Also the most messages that an interruption leaves in both queues. RabbitMQ buffers acks to a quorum queue beyond 32
/// outstanding (`quorum_commands_soft_limit`) and drops those when the AMQP channel closes: see `settle` and `close` in
/// its `rabbit_fifo_client`.
const MAX_IN_FLIGHT: usize = 16;

/// The timeout of one `basic.get`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Added by the broker when it dead-letters a message. They are removed, since some versions drop a message whose
/// headers suggest a cycle.
const DEATH_HEADERS: [&str; 7] = [
    "x-death",
    "x-first-death-exchange",
    "x-first-death-queue",
    "x-first-death-reason",
    "x-last-death-exchange",
    "x-last-death-queue",
    "x-last-death-reason",
];

/// Delivery counters, which start again with each copy.
const COUNTERS: [&str; 2] = ["x-delivery-count", "x-acquired-count"];

/// Additional routing keys, whose queues already have the message.
const ROUTING_HEADERS: [&str; 2] = ["CC", "BCC"];

/// Why a redrive or an inspection failed.
#[derive(Debug, Error)]
pub enum RedriveError {
    /// The broker cannot be reached.
    #[error(transparent)]
    Open(#[from] BrokerError),
    /// The broker refused, or the connection was lost.
    #[error("the broker: {0}")]
    Broker(#[from] lapin::Error),
    #[error("the broker did not respond within {} s", RESPONSE_TIMEOUT.as_secs())]
    Timeout,
    /// The next message cannot be parsed, which closes the connection.
    #[error(
        "the next message in {0} cannot be read because its properties are not UTF-8, and blocks that queue. Move or delete it with RabbitMQ's tools first: each run counts towards its delivery limit"
    )]
    Unreadable(String),
    /// A live queue was not read, to protect its messages.
    #[error(
        "{0} was not read: each inspection counts as a delivery, and its messages are close to the delivery limit. The last inspection is reserved for a run with --yes. After that, let the workers drain the queue, or use --force, which moves messages at the limit to the back of the queue"
    )]
    NearDeliveryLimit(String),
    /// The inspection could not be counted.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The channel's queue did not accept a message.
    #[error(transparent)]
    NotPublished(#[from] PublishError),
}

#[derive(Debug, Default)]
pub struct RedriveResult {
    /// The depth of the dead-letter queue at the start.
    pub initial_depth: u64,
    /// Messages that did not match the filter, and remain.
    pub skipped: u64,
    /// Messages moved to the channel's queue.
    pub moved: u64,
    /// The messages that were read, by the reason for which they were dead-lettered.
    pub reasons: BTreeMap<&'static str, u64>,
    /// The error that ended the redrive early.
    pub failed: Option<RedriveError>,
}

/// The depth of a channel's dead-letter queue. Reads no message, since that would count towards its delivery limit.
#[nuncio_runtime::boxed]
pub async fn dead_letter_depth(broker: &Broker, channel: &Channel) -> Result<u64, RedriveError> {
    let connection = connect(broker, "nuncio redrive").await?;
    let count = depth(&connection.create_channel().await?, channel).await?;
    close_connection(&connection).await;
    Ok(count)
}

async fn depth(amqp: &AmqpChannel, channel: &Channel) -> Result<u64, BrokerError> {
    let ready = topology::find_queue(amqp, &topology::dead_queue(channel))
        .await?
        .message_count();
    Ok(ready.into())
}

/// Which dead letters to move.
pub struct RedriveOptions<'c> {
    /// The maximum number to move.
    pub limit: Option<u64>,
    /// A filter; without one, all match.
    pub filter: Option<&'c (dyn Fn(&RawMessage) -> bool + Sync)>,
    /// Count matches without moving them.
    pub dry_run: bool,
}

/// Moves the selected messages from a channel's dead-letter queue to its queue. Reads no more than the initial depth,
/// so a message that is dead-lettered again cannot loop. `progress` receives (done, total). Stops moving on `stop` or
/// the first rejection, after completing the messages in flight.
///
/// # Errors
/// If it could not start. Later errors are in [`RedriveResult::failed`].
pub async fn redrive(
    broker: &Broker,
    channel: &Channel,
    choice: &RedriveOptions<'_>,
    progress: impl Fn(u64, u64),
    stop: &CancellationToken,
) -> Result<RedriveResult, RedriveError> {
    // Two connections, since a resource alarm blocks the publishing one, including its acks.
    let reading = connect(broker, "nuncio redrive").await?;
    let writing = connect(broker, "nuncio redrive, publishing").await?;
    let amqp = reading.create_channel().await?;
    let mover = Mover {
        amqp: &amqp,
        channel,
        live: Publisher::on_connection(&writing, &broker.exchange).await?,
        dead: Publisher::on_connection(&writing, &topology::dead_exchange(broker)).await?,
    };
    let queue = topology::dead_queue(channel);
    let mut done = RedriveResult {
        initial_depth: depth(&amqp, channel).await?,
        ..RedriveResult::default()
    };
    if done.initial_depth > 0 {
        done.failed = choice.probe(&writing, broker).await.err();
    }
    let limit = choice.limit.unwrap_or(u64::MAX);
    let mut wanted = match choice.filter {
        Some(_) => done.initial_depth,
        None => done.initial_depth.min(limit),
    };
    let (mut taken, mut selected, mut acked) = (0, 0, 0);
    let mut refusal = None;
    let mut in_flight = FuturesUnordered::new();
    loop {
        while done.failed.is_none()
            && !stop.is_cancelled()
            && taken < wanted
            && in_flight.len() < max_in_flight(acked)
        {
            match next(&amqp, &queue).await {
                Ok(Some(message)) => {
                    let matches = choice.matches(channel, &message);
                    let is_selected = matches && selected < limit && refusal.is_none();
                    taken += 1;
                    let reason = death_reason(&message.properties).unwrap_or("unknown");
                    *done.reasons.entry(reason).or_default() += 1;
                    selected += u64::from(is_selected);
                    done.skipped += u64::from(!matches);
                    in_flight.push(mover.republish(message, is_selected && !choice.dry_run));
                }
                // Another consumer has taken some.
                Ok(None) => wanted = taken,
                // The connection is gone: messages in flight cannot be acked, so moving them would duplicate them.
                Err(error) => {
                    done.failed = Some(error);
                    in_flight.clear();
                }
            }
        }
        match in_flight.next().await {
            Some(Ok(Republished::Moved)) => done.moved += 1,
            Some(Ok(Republished::Kept)) => {}
            Some(Ok(Republished::Refused(error))) => {
                refusal.get_or_insert(error);
                // It is at the back now, so all others have to follow it.
                wanted = done.initial_depth;
            }
            Some(Err(error)) => {
                done.failed.get_or_insert(error);
                continue;
            }
            None => break,
        }
        acked += 1;
        progress(acked, wanted);
    }
    drop(in_flight);
    // Acks are not confirmed, but a later response on the same AMQP channel proves that they arrived.
    if done.failed.is_none() && acked > 0 {
        let arrived = tokio::time::timeout(RESPONSE_TIMEOUT, depth(&amqp, channel)).await;
        done.failed = match arrived {
            Ok(Ok(_)) => None,
            Ok(Err(error)) => Some(error.into()),
            Err(_) => Some(RedriveError::Timeout),
        };
    }
    done.failed = refusal.map(Into::into).or(done.failed);
    if choice.dry_run {
        done.moved = selected;
    }
    // Closing requeues unacked messages.
    tokio::join!(close_connection(&reading), close_connection(&writing));
    Ok(done)
}

impl RedriveOptions<'_> {
    /// Detects a resource alarm or a missing permission before any message is consumed.
    async fn probe(&self, connection: &Connection, broker: &Broker) -> Result<(), RedriveError> {
        let dead = self.filter.map(|_| topology::dead_exchange(broker));
        for exchange in dead
            .iter()
            .chain((!self.dry_run).then_some(&broker.exchange))
        {
            match alarm::probe(connection, exchange).await {
                Ok(Some(alarm)) => return Err(PublishError::Blocked(alarm).into()),
                Err(error) if !alarm::is_key_refused(&error) => return Err(error.into()),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn matches(&self, channel: &Channel, dead: &Delivery) -> bool {
        self.filter.is_none_or(|filter| {
            let envelope = envelope::of_delivery(channel, dead);
            filter(&RawMessage::new(
                dead.data.clone(),
                usize::MAX,
                envelope,
                dead.redelivered,
            ))
        })
    }
}

/// The first message goes alone, so that an early failure costs only one of them a delivery.
fn max_in_flight(acked: u64) -> usize {
    if acked == 0 { 1 } else { MAX_IN_FLIGHT }
}

/// The next dead letter, if any.
async fn next(amqp: &AmqpChannel, queue: &str) -> Result<Option<Delivery>, RedriveError> {
    let fetch = amqp.basic_get(queue.into(), BasicGetOptions::default());
    match tokio::time::timeout(RESPONSE_TIMEOUT, fetch).await {
        Ok(Ok(fetched)) => Ok(fetched.map(|message| message.delivery)),
        Ok(Err(error)) if is_unreadable(&error) => Err(RedriveError::Unreadable(queue.to_owned())),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(RedriveError::Timeout),
    }
}

/// Publishes a copy of each dead letter to one of the two queues.
struct Mover<'a> {
    amqp: &'a AmqpChannel,
    channel: &'a Channel,
    live: Publisher,
    dead: Publisher,
}

enum Republished {
    Moved,
    Kept,
    /// Kept, because the channel's queue did not take it.
    Refused(PublishError),
}

impl Mover<'_> {
    /// Acks the original only after the broker has confirmed the copy.
    async fn republish(&self, dead: Delivery, moves: bool) -> Result<Republished, RedriveError> {
        let keep = || {
            let properties = copy_properties(self.channel, &dead, &[]);
            self.dead
                .publish_with(&self.channel.queue, &dead.data, properties)
        };
        let result = if moves {
            let properties = copy_properties(self.channel, &dead, &DEATH_HEADERS);
            match self
                .live
                .publish_with(&self.channel.name, &dead.data, properties)
                .await
            {
                Ok(()) => Republished::Moved,
                Err(error) if keep().await.is_ok() => Republished::Refused(error),
                Err(error) => return Err(error.into()),
            }
        } else {
            keep().await?;
            Republished::Kept
        };
        self.amqp
            .basic_ack(dead.delivery_tag, BasicAckOptions::default())
            .await?;
        Ok(result)
    }
}

/// Why the message was last dead-lettered. Producers can set the header too, so only RabbitMQ's values are returned.
fn death_reason(properties: &BasicProperties) -> Option<&'static str> {
    let deaths = properties.headers().as_ref()?.inner().get("x-death")?;
    let latest = deaths.as_array()?.as_slice().first()?.as_field_table()?;
    let reason = latest.inner().get("reason")?.as_long_string()?;
    let mut known = ["delivery_limit", "expired", "maxlen", "rejected"].into_iter();
    known.find(|known| known.as_bytes() == reason.as_bytes())
}

/// When the message was first dead-lettered, as Unix time.
fn died_at(headers: &FieldTable) -> Option<u64> {
    let deaths = headers.inner().get("x-death")?.as_array()?.as_slice();
    let times = deaths.iter().filter_map(|death| {
        let death = death.as_field_table()?;
        death.inner().get("time")?.as_timestamp()
    });
    times.min()
}

/// Properties for a copy, without the `dropped` headers and the user id, which has to be the publisher's. A message without a
/// timestamp gets the time when it was first dead-lettered.
pub(crate) fn copy_properties(
    channel: &Channel,
    delivery: &Delivery,
    dropped: &[&str],
) -> BasicProperties {
    let dead = &delivery.properties;
    let mut new = BasicProperties::default();
    macro_rules! keep {
        ($($get:ident $with:ident),*) => {
            $(if let Some(value) = dead.$get() {
                new = new.$with(value.clone());
            })*
        };
    }
    keep!(
        content_type with_content_type,
        content_encoding with_content_encoding,
        priority with_priority,
        correlation_id with_correlation_id,
        reply_to with_reply_to,
        expiration with_expiration,
        message_id with_message_id,
        timestamp with_timestamp,
        kind with_type,
        app_id with_app_id,
        cluster_id with_cluster_id
    );
    if let Some(headers) = dead.headers() {
        if let (None, Some(died)) = (dead.timestamp(), died_at(headers)) {
            new = new.with_timestamp(died);
        }
        let dropped = [dropped, &COUNTERS, &ROUTING_HEADERS].concat();
        let mut kept = FieldTable::default();
        for (name, value) in headers.inner() {
            if !dropped.contains(&name.as_str()) {
                kept.insert(name.clone(), value.clone());
            }
        }
        new = new.with_headers(kept);
    }
    envelope::with_origin(new, envelope::origin(channel, delivery).as_ref())
}
