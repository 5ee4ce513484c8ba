//! One `basic.consume` on a channel's queue, and its unclaimed deliveries.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use lapin::message::{Delivery, DeliveryResult};
use lapin::options::{BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::FieldTable;
use lapin::{Channel as AmqpChannel, Connection, Consumer};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::connection::{BrokerError, is_unreadable, with_timeout};
use super::envelope;
use super::pool::{CLOSE_TIMEOUT, release};
use super::topology::{OnMismatch, Topology, TopologyClient, explain_consume, find_queue};
use super::watermark::DeliveryProgress;
use crate::intake::raw::RawMessage;
use nuncio_config::Channel;

/// How long to wait for the error that ends a stream.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Subscription {
    channel: Arc<Channel>,
    pub(crate) connection: Arc<Connection>,
    pub(crate) amqp: AmqpChannel,
    pub(crate) progress: Arc<DeliveryProgress>,
    consumer: Consumer,
    inbox: Inbox,
    /// Unclaimed deliveries, in tag order.
    pub(crate) waiting: VecDeque<ReceivedDelivery>,
    /// The most consumers that the queue has had since the last [check](Self::check). It is 0 until the broker has
    /// permitted an inspection, and at least 1 afterwards, so that a queue without consumers is always below its peak.
    peak_consumers: Arc<AtomicU32>,
    /// lapin reports the end of the stream only once.
    ended: bool,
    /// The stream ended on a message that lapin cannot parse.
    unreadable: bool,
}

impl Subscription {
    /// Subscribes, after declaring the topology unless it `is_declared`.
    pub(crate) async fn open(
        connection: Arc<Connection>,
        topology: &Topology,
        channel: &Channel,
        prefetch: u16,
        is_declared: bool,
    ) -> Result<Self, BrokerError> {
        let amqp = with_timeout(async {
            // A refusal becomes a finding. The queue may still be there to consume.
            if !is_declared
                && let Err(error) = topology
                    .declare_channel(&connection, channel, OnMismatch::Continue)
                    .await
                && error.code().is_none()
            {
                return Err(error);
            }
            Ok(connection.create_channel().await?)
        });
        let amqp = amqp.await?;
        let progress = Arc::<DeliveryProgress>::default();
        let channel = Arc::new(channel.clone());
        let consuming = with_timeout(async {
            amqp.basic_qos(prefetch, BasicQosOptions::default()).await?;
            Ok(consume(&amqp, channel.clone(), progress.clone()).await?)
        });
        match consuming.await {
            Ok((consumer, inbox)) => Ok(Self {
                channel,
                connection,
                amqp,
                progress,
                consumer,
                inbox,
                waiting: VecDeque::new(),
                peak_consumers: Arc::default(),
                ended: false,
                unreadable: false,
            }),
            Err(error) => {
                // Otherwise the subscription may still start, with no reader.
                let closed = amqp.close(200, "done".into());
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
                Err(explain_consume(error, &channel.queue))
            }
        }
    }

    /// The next delivery, or the error that ends the stream; then always `None`. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<lapin::Result<ReceivedDelivery>> {
        if self.ended {
            return None;
        }
        let next = self.inbox.recv().await.and_then(Result::transpose);
        self.ended = !matches!(next, Some(Ok(_)));
        self.unreadable |= matches!(&next, Some(Err(error)) if is_unreadable(error));
        next
    }

    /// Counts the queue's consumers at this interval, even while the subscription is busy. It has its own AMQP channel,
    /// which a refusal closes.
    pub(crate) fn count_consumers(
        &self,
        interval: Duration,
    ) -> impl Future<Output = Infallible> + use<> {
        let (connection, channel) = (self.connection.clone(), self.channel.clone());
        let peak = self.peak_consumers.clone();
        async move {
            let mut client = TopologyClient::new(&connection);
            loop {
                if let Ok(queue) = client.find_queue(&channel.queue).await {
                    peak.fetch_max(queue.consumer_count().max(1), Relaxed);
                }
                tokio::time::sleep(interval).await;
            }
        }
    }

    /// Resubscribes on the same AMQP channel if the broker [may have dropped](may_be_dropped) this idle subscription, or
    /// if the queue cannot be inspected. Fails if the queue is missing.
    ///
    /// It does not always resubscribe, because a quorum queue marks a message that it is delivering during a cancel as
    /// redelivered. After a gap, such a message would be in doubt.
    pub(crate) async fn check(&mut self) -> Result<(), BrokerError> {
        let checked = async {
            if self.peak_consumers.load(Relaxed) > 0 {
                let queue = with_timeout(find_queue(&self.amqp, &self.channel.queue)).await?;
                let consumers = queue.consumer_count();
                let peak = self.peak_consumers.swap(consumers.max(1), Relaxed);
                if !may_be_dropped(queue.message_count(), consumers, peak) {
                    return Ok(());
                }
            }
            // An ack covers all lower tags, so two subscriptions must not interleave.
            self.cancel().await?;
            with_timeout(async {
                (self.consumer, self.inbox) =
                    consume(&self.amqp, self.channel.clone(), self.progress.clone()).await?;
                self.ended = false;
                Ok(())
            })
            .await
        };
        let checked = checked.await;
        self.unreadable |= checked.as_ref().is_err_and(BrokerError::is_unreadable);
        checked
    }

    /// Cancels the subscription. Remaining deliveries are added to `waiting` and can still be acked.
    pub(crate) async fn cancel(&mut self) -> Result<(), BrokerError> {
        with_timeout(async {
            let tag = self.consumer.tag();
            self.amqp
                .basic_cancel(tag, BasicCancelOptions::default())
                .await?;
            while let Some(delivery) = self.next().await {
                self.waiting.push_back(delivery?);
            }
            // Deliveries between the cancel and its confirmation bypass the inbox. All have arrived by now.
            while let Some(Some(delivery)) = self.consumer.next().now_or_never() {
                self.waiting
                    .push_back(ReceivedDelivery::new(delivery?, &self.channel));
            }
            Ok(())
        })
        .await
    }

    /// Acks all deliveries up to this tag with one frame. Tags are valid only on their own AMQP channel.
    pub(crate) async fn ack_up_to(&self, last: u64) -> lapin::Result<()> {
        self.progress.acked.store(last, Relaxed);
        self.amqp
            .basic_ack(last, BasicAckOptions { multiple: true })
            .await
    }

    /// Reads until the stream ends, to learn why it did.
    pub(crate) async fn drain(&mut self) {
        let end = async { while self.next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, end).await;
    }

    /// Closes with a timeout, ignoring errors. Returns whether the stream ended on an unparsable message.
    pub(crate) async fn close(self) -> bool {
        let close = async {
            let tag = self.consumer.tag();
            let options = BasicCancelOptions::default();
            let _ = self.amqp.basic_cancel(tag, options).await;
            let _ = self.amqp.close(200, "done".into()).await;
            release(self.connection).await;
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
        self.unreadable
    }
}

/// Whether an idle subscription may no longer exist. Fewer consumers than at the `peak` may mean that the queue was
/// replaced, and that only other workers have subscribed to the new one.
fn may_be_dropped(ready: u32, consumers: u32, peak: u32) -> bool {
    ready > 0 || consumers < peak
}

async fn consume(
    amqp: &AmqpChannel,
    channel: Arc<Channel>,
    progress: Arc<DeliveryProgress>,
) -> lapin::Result<(Consumer, Inbox)> {
    let consumer = amqp
        .basic_consume(
            channel.queue.as_str().into(),
            "".into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        )
        .await?;
    let (deliver, inbox) = inbox(channel);
    consumer.set_delegate(move |result: DeliveryResult| {
        if let Ok(Some(delivery)) = &result {
            progress.delivered.fetch_max(delivery.delivery_tag, Relaxed);
        }
        deliver(result)
    });
    Ok((consumer, inbox))
}

/// A delivery that has not been claimed yet.
pub(crate) struct ReceivedDelivery {
    pub message: RawMessage,
    pub tag: u64,
    pub received: Instant,
}

impl ReceivedDelivery {
    fn new(delivery: Delivery, channel: &Channel) -> Self {
        let envelope = envelope::of_delivery(channel, &delivery);
        Self {
            message: RawMessage::new(
                delivery.data,
                channel.max_body_bytes(),
                envelope,
                delivery.redelivered,
            ),
            tag: delivery.delivery_tag,
            received: Instant::now(),
        }
    }
}

/// Deliveries, followed by the error that ended the stream, if any.
type Inbox = UnboundedReceiver<lapin::Result<Option<ReceivedDelivery>>>;

/// A delegate for lapin and the inbox that it fills. lapin stops reading the socket while it calls the delegate, so at
/// most one oversized body is in memory.
fn inbox(
    channel: Arc<Channel>,
) -> (
    impl Fn(DeliveryResult) -> Ready<()> + Send + Sync + 'static,
    Inbox,
) {
    let (sender, inbox): (UnboundedSender<_>, _) = unbounded_channel();
    let deliver = move |result: DeliveryResult| {
        let receive = |delivery| ReceivedDelivery::new(delivery, &channel);
        // Without a receiver, the broker requeues the delivery when the AMQP channel closes.
        let _ = sender.send(result.map(|delivery| delivery.map(receive)));
        ready(())
    };
    (deliver, inbox)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::intake::decode::MAX_BODY_BYTES;
    use nuncio_ledger::quarantine::BodyDigest;

    fn delivery(bytes: usize) -> Delivery {
        let (exchange, key) = ("nuncio".into(), "sms".into());
        Delivery::mock(1, exchange, key, false, vec![b'x'; bytes])
    }

    #[test]
    fn an_idle_subscription_is_suspect_if_messages_wait_or_a_consumer_is_missing() {
        for (ready, consumers, peak, expected) in [
            (0, 1, 1, false),
            (0, 3, 2, false),
            (0, 0, 1, true),
            (0, 2, 3, true),
            (1, 2, 2, true),
        ] {
            let is_suspect = may_be_dropped(ready, consumers, peak);
            assert_eq!(is_suspect, expected, "{ready} ready, {consumers} of {peak}");
        }
    }

    #[test]
    fn an_oversized_body_is_replaced_by_its_size_and_hash() {
        let (deliver, mut inbox) = inbox(crate::intake::rules_tests::channel("sms", ""));
        for bytes in [MAX_BODY_BYTES, MAX_BODY_BYTES + 1] {
            drop(deliver(Ok(Some(delivery(bytes)))));
        }
        let mut next = || inbox.try_recv().unwrap().unwrap().unwrap().message;
        let whole = next();
        assert_eq!((whole.body.len(), whole.large), (MAX_BODY_BYTES, None));
        let large = next();
        assert_eq!(large.body.capacity(), 0);
        assert_eq!(
            large.large,
            Some(BodyDigest::of(&vec![b'x'; MAX_BODY_BYTES + 1]))
        );
    }
}
