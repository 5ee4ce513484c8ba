//! Publishing with publisher confirms. Messages are `mandatory`, since the broker also confirms unroutable ones.

use std::time::Duration;

use futures_util::future::{maybe_done, poll_immediate};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Channel as AmqpChannel, Confirmation, Connection, ConnectionStatus};
use thiserror::Error;

use super::alarm::UNKNOWN_ALARM;

/// The delivery mode of messages that survive a broker restart.
const PERSISTENT: u8 = 2;

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);

/// How often to check for `connection.blocked` while waiting for a confirm.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Why a message is not known to be in a queue.
#[derive(Debug, Error)]
pub enum PublishError {
    /// The broker or the connection failed. The outcome is unknown.
    #[error("the broker: {0}")]
    Broker(#[from] lapin::Error),
    /// No queue is bound for this channel name.
    #[error(
        "there is no queue for channel {0:?}: start a worker with this channel first, or bind its queue"
    )]
    Unroutable(String),
    /// No confirm arrived. The outcome is unknown.
    #[error("the broker did not confirm the message within {} s", CONFIRM_TIMEOUT.as_secs())]
    Timeout,
    /// A resource alarm blocks publishers. The message may still arrive later.
    #[error(
        "the broker blocks publishing, because it is {0}: check `rabbitmqctl status`, and retry when the alarm clears"
    )]
    Blocked(String),
    /// The queue refused it, for example because it is full.
    #[error("the queue of channel {0:?} refused the message; it may be full")]
    Refused(String),
}

/// A publisher on its own AMQP channel.
pub struct Publisher {
    amqp: AmqpChannel,
    exchange: String,
    connection: Option<ConnectionStatus>,
}

impl Publisher {
    /// Puts an AMQP channel into confirm mode.
    pub async fn new(amqp: AmqpChannel, exchange: &str) -> lapin::Result<Self> {
        amqp.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok(Self {
            amqp,
            exchange: exchange.to_owned(),
            connection: None,
        })
    }

    /// Opens an AMQP channel and watches the connection: RabbitMQ reports blocking to the connection, not to a pending
    /// confirm.
    #[nuncio_runtime::boxed]
    pub async fn on_connection(connection: &Connection, exchange: &str) -> lapin::Result<Self> {
        let publisher = Self::new(connection.create_channel().await?, exchange).await?;
        Ok(Self {
            connection: Some(connection.status().clone()),
            ..publisher
        })
    }

    /// Publishes one JSON message to a channel's queue and waits for the confirm.
    #[nuncio_runtime::boxed]
    pub async fn publish(
        &self,
        channel: &str,
        body: &[u8],
        message_id: Option<&str>,
    ) -> Result<(), PublishError> {
        let mut properties =
            BasicProperties::default().with_content_type("application/json".into());
        if let Some(id) = message_id {
            properties = properties.with_message_id(id.into());
        }
        self.publish_with(channel, body, properties).await
    }

    /// Like [`Publisher::publish`], with custom properties. The message is always persistent.
    #[nuncio_runtime::boxed]
    pub async fn publish_with(
        &self,
        channel: &str,
        body: &[u8],
        properties: BasicProperties,
    ) -> Result<(), PublishError> {
        let mandatory = BasicPublishOptions {
            mandatory: true,
            ..BasicPublishOptions::default()
        };
        let publish = async {
            self.amqp
                .basic_publish(
                    self.exchange.as_str().into(),
                    channel.into(),
                    mandatory,
                    body,
                    properties.with_delivery_mode(PERSISTENT),
                )
                .await?
                .await
        };
        match self.with_timeout(publish).await? {
            Confirmation::Ack(None) => Ok(()),
            Confirmation::Ack(Some(_)) => Err(PublishError::Unroutable(channel.to_owned())),
            Confirmation::Nack(_) | Confirmation::NotRequested => {
                Err(PublishError::Refused(channel.to_owned()))
            }
        }
    }

    /// Publishes (routing key, body, properties) in order, without `mandatory`, and waits for all confirms. Returns for
    /// each message whether it was acked.
    ///
    /// # Errors
    /// If a confirm is missing. Any of the messages may have been published.
    pub async fn publish_batch<'m>(
        &self,
        messages: impl Iterator<Item = (&'m str, &'m [u8], BasicProperties)>,
    ) -> Result<Vec<bool>, PublishError> {
        let publish = async {
            let mut publishing = Vec::new();
            for (key, body, properties) in messages {
                let properties = properties.with_delivery_mode(PERSISTENT);
                let options = BasicPublishOptions::default();
                let exchange = self.exchange.as_str().into();
                let one = self
                    .amqp
                    .basic_publish(exchange, key.into(), options, body, properties);
                let mut one = Box::pin(maybe_done(one));
                // The first poll fixes the order. Awaiting each write would cost a packet and two thread switches per
                // message.
                let _ = poll_immediate(one.as_mut()).await;
                publishing.push(one);
            }
            let mut confirms = Vec::new();
            for mut one in publishing {
                one.as_mut().await;
                if let Some(confirm) = one.as_mut().take_output() {
                    confirms.push(confirm?);
                }
            }
            let mut acks = Vec::with_capacity(confirms.len());
            for confirm in confirms {
                acks.push(!matches!(confirm.await?, Confirmation::Nack(_)));
            }
            Ok(acks)
        };
        self.with_timeout(publish).await
    }

    async fn with_timeout<T>(
        &self,
        publish: impl Future<Output = lapin::Result<T>>,
    ) -> Result<T, PublishError> {
        tokio::select! {
            biased;
            done = publish => Ok(done?),
            () = self.wait_until_blocked() => Err(PublishError::Blocked(UNKNOWN_ALARM.to_owned())),
            () = tokio::time::sleep(CONFIRM_TIMEOUT) => Err(PublishError::Timeout),
        }
    }

    async fn wait_until_blocked(&self) {
        let blocked = || {
            self.connection
                .as_ref()
                .is_some_and(ConnectionStatus::blocked)
        };
        while !blocked() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
