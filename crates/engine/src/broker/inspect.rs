//! Removes selected messages from a live queue, or from its dead letters.
//!
//! All messages are consumed, and none is acked before it is stored elsewhere. The others are requeued in order when
//! the connection closes, even if this process is killed. A quorum queue counts that towards its delivery limit, so
//! each inspection is first counted in the ledger, and refused near the limit. No worker drains the dead letters, so
//! those that stay are republished instead, as in a redrive.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel as AmqpChannel, Connection};
use uuid::Uuid;

use super::connection::{connect, is_unreadable, with_timeout};
use super::dead_letters::{RedriveError, copy_properties};
use super::envelope;
use super::pool::close_connection;
use super::publisher::Publisher;
use super::topology::{dead_exchange, dead_queue, find_queue};
use crate::intake::raw::RawMessage;
use crate::intake::summary::MessageSummary;
use nuncio_config::{Broker, Channel};
use nuncio_domain::message::identity::notification_id;
use nuncio_ledger::Ledger;

/// After this long without a delivery, the remaining messages must be held by workers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Higher than the workers' priority, so that they do not receive the selected messages meanwhile.
const CONSUMER_PRIORITY: i32 = 100;

/// The default of RabbitMQ 4. Earlier versions have no default limit.
const DEFAULT_DELIVERY_LIMIT: u32 = 20;

/// Decides how much of the delivery limit an inspection may use.
#[derive(Clone, Copy, Debug)]
pub enum InspectionPurpose {
    /// A dry run or a prompt: leaves one delivery for a confirmed run and one for the workers.
    Preview,
    /// Leaves one delivery for the workers.
    Confirmed,
    /// Never refused.
    Forced,
    /// Reads the dead-letter queue instead. Never refused.
    DeadLetters,
}

/// A queue's messages, consumed but not acked.
pub struct QueueInspection<'a> {
    broker: &'a Broker,
    channel: &'a Channel,
    ledger: &'a Ledger,
    connection: Connection,
    amqp: AmqpChannel,
    is_dead: bool,
    /// The queue that was read.
    pub queue: String,
    /// By delivery tag, which is the order of the queue.
    unacked: BTreeMap<u64, Unacked>,
    /// How many were inspected.
    pub inspected: u64,
    /// Those that match, with their delivery tags.
    pub matching: Vec<(u64, RawMessage)>,
    /// What ended the inspection early.
    pub failed: Option<RedriveError>,
}

struct Unacked {
    id: Option<Uuid>,
    /// Including this one.
    deliveries: i64,
    /// Present if the message is at the limit, and has to be republished instead of returned.
    copy: Option<Box<(Vec<u8>, BasicProperties)>>,
}

/// Inspects the messages that are in a channel's queue now. `progress` receives how many of how many are done.
///
/// # Errors
/// When the broker or the ledger is unreachable, the queue does not exist, or its messages are near the delivery limit.
pub async fn inspect_queue<'a>(
    broker: &'a Broker,
    channel: &'a Channel,
    ledger: &'a Ledger,
    purpose: InspectionPurpose,
    matches: impl Fn(&RawMessage, &MessageSummary) -> bool,
    progress: impl Fn(u64, u64),
) -> Result<QueueInspection<'a>, RedriveError> {
    let is_dead = matches!(purpose, InspectionPurpose::DeadLetters);
    let queue = if is_dead {
        dead_queue(channel)
    } else {
        channel.queue.clone()
    };
    let queue = &*queue;
    let connection = connect(broker, "nuncio, choosing messages").await?;
    let opened = with_timeout(async {
        let amqp = connection.create_channel().await?;
        amqp.tx_select().await?;
        // All stay unacked until the end. This is the maximum: "no limit" means 2,000 to a quorum queue.
        amqp.basic_qos(u16::MAX, BasicQosOptions::default()).await?;
        Ok((
            u64::from(find_queue(&amqp, queue).await?.message_count()),
            amqp,
        ))
    });
    let (depth, amqp) = opened.await?;
    let mut picked = QueueInspection {
        broker,
        channel,
        ledger,
        connection,
        amqp,
        is_dead,
        queue: queue.to_owned(),
        unacked: BTreeMap::new(),
        inspected: 0,
        matching: Vec::new(),
        failed: None,
    };
    if depth == 0 {
        return Ok(picked);
    }
    let max = match purpose {
        InspectionPurpose::Preview => picked.limit().saturating_sub(2),
        InspectionPurpose::Confirmed => picked.limit().saturating_sub(1),
        InspectionPurpose::Forced | InspectionPurpose::DeadLetters => u32::MAX,
    };
    if !is_dead && !ledger.reserve_inspection(queue, max.max(1)).await? {
        close_connection(&picked.connection).await;
        return Err(RedriveError::NearDeliveryLimit(queue.to_owned()));
    }
    let mut first = FieldTable::default();
    first.insert("x-priority".into(), AMQPValue::LongInt(CONSUMER_PRIORITY));
    let consumer = picked.amqp.basic_consume(
        queue.into(),
        "".into(),
        BasicConsumeOptions::default(),
        first,
    );
    let mut consumer = with_timeout(async { Ok(consumer.await?) }).await?;
    while picked.inspected < depth {
        match tokio::time::timeout(IDLE_TIMEOUT, consumer.next()).await {
            Ok(Some(Ok(delivery))) => picked.inspect(delivery, &matches),
            Ok(Some(Err(error))) => {
                picked.failed = Some(match is_unreadable(&error) {
                    true => RedriveError::Unreadable(queue.to_owned()),
                    false => error.into(),
                });
                return Ok(picked);
            }
            Ok(None) | Err(_) => break,
        }
        progress(picked.inspected, depth);
    }
    let (tag, options) = (consumer.tag(), BasicCancelOptions::default());
    with_timeout(async { Ok(picked.amqp.basic_cancel(tag, options).await?) }).await?;
    // Recorded now, since the process may be killed at the prompt.
    picked.record().await?;
    Ok(picked)
}

impl QueueInspection<'_> {
    /// Removes these from the queue, and returns when the broker has done so.
    ///
    /// # Errors
    /// When the broker was lost: some of them are then in the queue again.
    #[nuncio_runtime::boxed]
    pub async fn ack(&mut self, tags: &[u64]) -> Result<(), RedriveError> {
        for tag in tags {
            let one = BasicAckOptions { multiple: false };
            self.amqp.basic_ack(*tag, one).await?;
        }
        // One transaction. On a busy broker, separate acks could be buffered and dropped: see `MAX_IN_FLIGHT` in
        // `dead_letters`.
        with_timeout(async { Ok(self.amqp.tx_commit().await?) }).await?;
        for tag in tags {
            self.unacked.remove(tag);
        }
        Ok(())
    }

    /// Returns all others to the queue.
    ///
    /// # Errors
    /// When a message at the limit could not be republished, or the ledger is unreachable.
    pub async fn requeue_rest(mut self) -> Result<(), RedriveError> {
        let republished = self.republish_at_limit().await;
        let recorded = self.record().await;
        close_connection(&self.connection).await;
        republished.and(recorded)
    }

    fn limit(&self) -> u32 {
        match self.channel.quorum {
            true => self
                .channel
                .delivery_limit
                .unwrap_or(DEFAULT_DELIVERY_LIMIT),
            false => u32::MAX,
        }
    }

    fn inspect(
        &mut self,
        mut delivery: Delivery,
        matches: impl Fn(&RawMessage, &MessageSummary) -> bool,
    ) {
        let (tag, properties) = (delivery.delivery_tag, &delivery.properties);
        let headers = properties.headers().as_ref();
        let earlier =
            headers.and_then(|headers| headers.inner().get("x-delivery-count")?.as_long_long_int());
        let deliveries = earlier.unwrap_or(0).saturating_add(1);
        let copy = (self.is_dead || deliveries >= self.limit().into()).then(|| {
            Box::new((
                delivery.data.clone(),
                copy_properties(self.channel, &delivery, &[]),
            ))
        });
        if self.is_dead {
            // Dates a message without a timestamp, so that a release does not take it for new.
            delivery.properties = copy_properties(self.channel, &delivery, &[]);
        }
        let envelope = envelope::of_delivery(self.channel, &delivery);
        let message = RawMessage::new(
            delivery.data,
            self.channel.max_body_bytes(),
            envelope,
            delivery.redelivered,
        );
        let seen = MessageSummary::of(Some(self.channel), &message);
        let id = seen
            .key
            .as_ref()
            .map(|key| notification_id(&self.channel.name, key));
        self.unacked.insert(
            tag,
            Unacked {
                id,
                deliveries,
                copy,
            },
        );
        self.inspected += 1;
        if matches(&message, &seen) {
            self.matching.push((tag, message));
        }
    }

    /// Covers forced runs, and deliveries to workers, which the ledger has not counted.
    async fn republish_at_limit(&mut self) -> Result<(), RedriveError> {
        let copies = self
            .unacked
            .iter_mut()
            .filter_map(|(tag, one)| Some((*tag, one.copy.take()?)));
        let copies: Vec<_> = copies.collect();
        if copies.is_empty() || self.failed.is_some() {
            return Ok(());
        }
        let (exchange, key) = if self.is_dead {
            (dead_exchange(self.broker), &*self.channel.queue)
        } else {
            (self.broker.exchange.clone(), &*self.channel.name)
        };
        let publisher = Publisher::on_connection(&self.connection, &exchange).await?;
        let mut tags = Vec::new();
        for (tag, copy) in copies {
            let (body, properties) = *copy;
            publisher.publish_with(key, &body, properties).await?;
            tags.push(tag);
        }
        self.ack(&tags).await
    }

    async fn record(&self) -> Result<(), RedriveError> {
        if self.is_dead || self.inspected == 0 || self.failed.is_some() {
            return Ok(());
        }
        let deliveries = self.unacked.values().map(|one| one.deliveries).max();
        let last_id = self.unacked.values().rev().find_map(|one| one.id);
        let recorded =
            self.ledger
                .record_inspection(&self.channel.queue, deliveries.unwrap_or(0), last_id);
        Ok(recorded.await?)
    }
}
