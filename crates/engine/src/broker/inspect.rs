//! Removes selected messages from a live queue, or from its dead letters.
//!
//! All messages are consumed, and none is acked before it is stored elsewhere. The others are requeued in order when
//! the connection closes, even if this process is killed. A quorum queue counts that towards its delivery limit, so
//! each inspection is first counted in the ledger, and refused near the limit. No worker drains the dead letters, so
//! those that stay are republished instead, as in a redrive.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::SelectAll;
use futures_util::{FutureExt as _, StreamExt as _};
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel as AmqpChannel, Connection, Consumer};
use uuid::Uuid;

use super::connection::{OPEN_TIMEOUT, connect, is_unreadable, with_timeout};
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

/// After this long without a delivery, the remaining messages must be held by the queue's other consumers. If it has
/// none, the broker is merely slow, and gets [`OPEN_TIMEOUT`].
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

/// Receives a message with its delivery tag. Returns whether the message is certainly going to be acked, so that no
/// copy of it is needed.
pub type Visitor<'a> = dyn FnMut(u64, RawMessage, MessageSummary) -> bool + Send + 'a;

/// A queue's messages, consumed but not acked.
pub struct QueueInspection<'a> {
    broker: &'a Broker,
    channel: &'a Channel,
    ledger: &'a Ledger,
    connection: Connection,
    amqp: AmqpChannel,
    is_dead: bool,
    /// The delivery count up to which it may read, until that is reserved in the ledger.
    unreserved: Option<u32>,
    /// The consumers that it has started.
    consumers: u32,
    /// Those of a classic queue, which stay subscribed. Otherwise the queue would look empty and unused to a cancel.
    subscribed: SelectAll<Consumer>,
    /// The queue that was read.
    pub queue: String,
    /// By delivery tag, which is the order of the queue.
    unacked: BTreeMap<u64, Unacked>,
    /// How many were inspected.
    pub inspected: u64,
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

impl<'a> QueueInspection<'a> {
    /// Connects to the broker. The caller ends the inspection with [`Self::requeue_rest`].
    pub async fn open(
        broker: &'a Broker,
        channel: &'a Channel,
        ledger: &'a Ledger,
        purpose: InspectionPurpose,
    ) -> Result<Self, RedriveError> {
        let connection = connect(broker, "nuncio, choosing messages").await?;
        let amqp = with_timeout(async {
            let amqp = connection.create_channel().await?;
            amqp.tx_select().await?;
            Ok(amqp)
        });
        let amqp = amqp.await?;
        let limit = delivery_limit(channel);
        let (queue, unreserved) = match purpose {
            InspectionPurpose::Preview => (channel.queue.clone(), Some(limit.saturating_sub(2))),
            InspectionPurpose::Confirmed => (channel.queue.clone(), Some(limit.saturating_sub(1))),
            InspectionPurpose::Forced => (channel.queue.clone(), Some(u32::MAX)),
            InspectionPurpose::DeadLetters => (dead_queue(channel), None),
        };
        Ok(Self {
            broker,
            channel,
            ledger,
            connection,
            amqp,
            is_dead: matches!(purpose, InspectionPurpose::DeadLetters),
            unreserved,
            consumers: 0,
            subscribed: SelectAll::new(),
            queue,
            unacked: BTreeMap::new(),
            inspected: 0,
            failed: None,
        })
    }

    /// Shows `visit` each message that waits in the queue now, with its delivery tag. A further call reads only those that
    /// have arrived since. `progress` receives how many of how many are done. Returns how many were not delivered.
    ///
    /// # Errors
    /// When the broker or the ledger is unreachable, the queue does not exist, or its messages are near the delivery limit.
    pub async fn read(
        &mut self,
        visit: &mut Visitor<'_>,
        progress: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<u64, RedriveError> {
        // Acks have let the broker deliver these.
        while let Some(Some(delivery)) = self.subscribed.next().now_or_never() {
            self.inspect(delivery?, visit);
        }
        let found = with_timeout(find_queue(&self.amqp, &self.queue)).await?;
        if found.message_count() == 0 {
            return Ok(0);
        }
        if let Some(max) = self.unreserved.take()
            && !self
                .ledger
                .reserve_inspection(&self.queue, max.max(1))
                .await?
        {
            return Err(RedriveError::NearDeliveryLimit(self.queue.clone()));
        }
        let idle_timeout = if found.consumer_count() > self.consumers {
            IDLE_TIMEOUT
        } else {
            OPEN_TIMEOUT
        };
        let total = self.inspected + u64::from(found.message_count());
        let mut is_idle = false;
        while self.inspected < total && !is_idle {
            // All stay unacked, and one consumer can hold only this many: "no limit" means 2,000 to a quorum queue.
            let prefetch = u16::try_from(total - self.inspected).unwrap_or(u16::MAX);
            let mut consumer = self.subscribe(prefetch).await?;
            for _ in 0..prefetch {
                match tokio::time::timeout(idle_timeout, consumer.next()).await {
                    Ok(Some(Ok(delivery))) => self.inspect(delivery, visit),
                    Ok(Some(Err(error))) => {
                        self.failed = Some(if is_unreadable(&error) {
                            RedriveError::Unreadable(self.queue.clone())
                        } else {
                            error.into()
                        });
                        return Ok(total - self.inspected);
                    }
                    Ok(None) | Err(_) => {
                        is_idle = true;
                        break;
                    }
                }
                progress(self.inspected, total);
            }
            if !self.channel.quorum {
                self.subscribed.push(consumer);
                continue;
            }
            let (tag, options) = (consumer.tag(), BasicCancelOptions::default());
            with_timeout(async { Ok(self.amqp.basic_cancel(tag, options).await?) }).await?;
        }
        // Recorded now, since the process may be killed at the prompt.
        self.record().await?;
        Ok(total - self.inspected)
    }

    async fn subscribe(&mut self, prefetch: u16) -> Result<Consumer, RedriveError> {
        self.consumers += 1;
        // A quorum queue takes the messages back in the order of their consumers' tags.
        let tag = format!("inspection-{:04}", self.consumers);
        let mut arguments = FieldTable::default();
        arguments.insert("x-priority".into(), AMQPValue::LongInt(CONSUMER_PRIORITY));
        let (amqp, queue) = (&self.amqp, self.queue.as_str());
        let subscribed = with_timeout(async {
            amqp.basic_qos(prefetch, BasicQosOptions::default()).await?;
            let options = BasicConsumeOptions::default();
            let consumer =
                amqp.basic_consume(queue.into(), tag.as_str().into(), options, arguments);
            Ok(consumer.await?)
        });
        Ok(subscribed.await?)
    }

    /// Removes these from the queue, and returns when the broker has done so.
    ///
    /// # Errors
    /// When the broker was lost: some of them are then in the queue again.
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

    fn inspect(&mut self, mut delivery: Delivery, visit: &mut Visitor<'_>) {
        let (tag, properties) = (delivery.delivery_tag, &delivery.properties);
        let headers = properties.headers().as_ref();
        let earlier =
            headers.and_then(|headers| headers.inner().get("x-delivery-count")?.as_long_long_int());
        let deliveries = earlier.unwrap_or(0).saturating_add(1);
        let copy = (self.is_dead || deliveries >= delivery_limit(self.channel).into()).then(|| {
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
        let is_taken = visit(tag, message, seen);
        let copy = copy.filter(|_| !is_taken);
        self.unacked.insert(
            tag,
            Unacked {
                id,
                deliveries,
                copy,
            },
        );
        self.inspected += 1;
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

fn delivery_limit(channel: &Channel) -> u32 {
    if channel.quorum {
        channel.delivery_limit.unwrap_or(DEFAULT_DELIVERY_LIMIT)
    } else {
        u32::MAX
    }
}
