//! The queue: declared by nuncio's own code, filled before a run.

use std::sync::Arc;

use anyhow::Context as _;
use lapin::options::{
    BasicConsumeOptions, BasicPublishOptions, BasicQosOptions, ConfirmSelectOptions,
    ExchangeDeleteOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::FieldTable;
use lapin::{
    BasicProperties, Channel, Connection, ConnectionProperties, Consumer, PublisherConfirm,
};
use nuncio::config::Config;
use nuncio_harness::releases::declare_previous_queues;

use crate::message::{CHANNEL, NEIGHBOUR, body};

/// The prefix of every exchange and queue of the benchmark.
pub(crate) const EXCHANGE: &str = "nuncio_bench";

/// The queue that every worker reads.
pub(crate) const QUEUE: &str = "nuncio_bench.bench";

/// The queue of a channel.
pub(crate) fn queue(channel: &str) -> String {
    format!("{EXCHANGE}.{channel}")
}

/// Confirms that may be outstanding while a queue is filled.
const WINDOW: usize = 2000;

/// Subscribes a worker.
pub(crate) async fn consume(
    url: &str,
    queue: &str,
    prefetch: u16,
) -> lapin::Result<(Channel, Consumer)> {
    let (_, channel) = open(url).await?;
    channel
        .basic_qos(prefetch, BasicQosOptions::default())
        .await?;
    let consumer = channel
        .basic_consume(
            queue.into(),
            "".into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        )
        .await?;
    Ok((channel, consumer))
}

async fn open(url: &str) -> lapin::Result<(Connection, Channel)> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    Ok((connection, channel))
}

/// The producer's side.
pub(crate) struct Producer {
    connection: Connection,
    channel: Channel,
    config: Arc<Config>,
    in_streams: bool,
}

impl Producer {
    pub(crate) async fn open(
        url: &str,
        config: Arc<Config>,
        in_streams: bool,
    ) -> anyhow::Result<Self> {
        let (connection, channel) = open(url).await.context("RabbitMQ")?;
        channel
            .confirm_select(ConfirmSelectOptions::default())
            .await?;
        Ok(Self {
            connection,
            channel,
            config,
            in_streams,
        })
    }

    /// An empty durable quorum queue, new for every run.
    pub(crate) async fn empty_queue(&self) -> anyhow::Result<()> {
        self.delete_queue().await?;
        declare_previous_queues(&self.connection, &self.config).await;
        Ok(())
    }

    /// Puts messages into a channel's queue and waits until the broker has them all on disk.
    pub(crate) async fn fill(&self, channel: &str, messages: u64) -> anyhow::Result<()> {
        let bodies = (0..messages).map(|number| body(channel, number, self.in_streams));
        self.fill_with(
            channel,
            bodies.map(|body| (body, BasicProperties::default())),
        )
        .await
    }

    /// As [`Self::fill`], with the given bodies and properties.
    pub(crate) async fn fill_with(
        &self,
        channel: &str,
        messages: impl Iterator<Item = (Vec<u8>, BasicProperties)>,
    ) -> anyhow::Result<()> {
        let mut outstanding = Vec::with_capacity(WINDOW);
        for (body, properties) in messages {
            outstanding.push(self.publish_body(channel, &body, properties).await?);
            if outstanding.len() == WINDOW {
                confirmed(outstanding.drain(..)).await?;
            }
        }
        confirmed(outstanding.drain(..)).await
    }

    /// Publishes one message; the caller awaits the confirm.
    pub(crate) async fn publish(
        &self,
        channel: &str,
        number: u64,
    ) -> lapin::Result<PublisherConfirm> {
        let body = body(channel, number, self.in_streams);
        self.publish_body(channel, &body, BasicProperties::default())
            .await
    }

    async fn publish_body(
        &self,
        channel: &str,
        body: &[u8],
        properties: BasicProperties,
    ) -> lapin::Result<PublisherConfirm> {
        self.channel
            .basic_publish(
                EXCHANGE.into(),
                channel.into(),
                BasicPublishOptions::default(),
                body,
                properties.with_delivery_mode(2),
            )
            .await
    }

    /// Replaces the quorum queue with a durable classic queue.
    pub(crate) async fn use_classic_queue(&self) -> lapin::Result<()> {
        self.delete_queue().await?;
        let (durable, none) = (QueueDeclareOptions::durable(), FieldTable::default);
        self.channel
            .queue_declare(QUEUE.into(), durable, none())
            .await?;
        let options = QueueBindOptions::default();
        self.channel
            .queue_bind(
                QUEUE.into(),
                EXCHANGE.into(),
                CHANNEL.into(),
                options,
                none(),
            )
            .await
    }

    async fn delete_queue(&self) -> lapin::Result<()> {
        self.delete_queues_of(&[CHANNEL, NEIGHBOUR]).await
    }

    pub(crate) async fn delete_queues_of(&self, channels: &[impl AsRef<str>]) -> lapin::Result<()> {
        for queue in channels.iter().map(|channel| queue(channel.as_ref())) {
            for queue in [format!("{queue}.dead"), queue] {
                self.channel
                    .queue_delete(queue.into(), QueueDeleteOptions::default())
                    .await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn delete_all(&self) -> lapin::Result<()> {
        self.delete_queue().await?;
        for exchange in ["", ".dead", ".events"].map(|end| format!("{EXCHANGE}{end}")) {
            self.channel
                .exchange_delete(exchange.into(), ExchangeDeleteOptions::default())
                .await?;
        }
        Ok(())
    }
}

/// Waits until the broker has confirmed every message.
pub(crate) async fn confirmed(
    outstanding: impl IntoIterator<Item = PublisherConfirm>,
) -> anyhow::Result<()> {
    for confirm in outstanding {
        anyhow::ensure!(confirm.await?.is_ack(), "the broker refused a message");
    }
    Ok(())
}
