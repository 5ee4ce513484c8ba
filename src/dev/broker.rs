//! Temporary queues on the broker of `--amqp-url`.
//!
//! They are bound to the file's exchanges, so applications publish as usual. What nuncio publishes, such as an event or a
//! released message, goes to exchanges of its own, and so never reaches a real worker or consumer.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use lapin::options::{ExchangeDeleteOptions, QueueDeleteOptions};
use lapin::types::FieldTable;

use nuncio_config::{Binding, Broker, Channel};
use nuncio_engine::broker::connection::connect;
use nuncio_engine::broker::pool::close_connection;
use nuncio_engine::broker::topology::{
    BrokerObject, DeclareMode, TopologyClient, dead_exchange, dead_queue,
};

pub(super) struct TemporaryQueues {
    pub broker: Broker,
    /// Those of every configuration so far.
    queues: BTreeSet<String>,
    /// The queue, exchange and routing key of the last configuration's bindings.
    bindings: BTreeSet<[String; 3]>,
    /// The exchanges that did not exist.
    created_exchanges: BTreeSet<String>,
}

impl TemporaryQueues {
    /// `name` begins the names of its queues and exchanges.
    pub fn new(url: String, name: &str) -> anyhow::Result<Self> {
        ensure!(
            url::Url::parse(&url).is_ok_and(|url| matches!(url.scheme(), "amqp" | "amqps")),
            "--amqp-url is not a URL such as amqp://guest:guest@localhost"
        );
        Ok(Self {
            broker: Broker {
                urls: vec![url.into()],
                exchange: name.to_owned(),
                declare: true,
                has_temporary_queues: true,
                ..Broker::default()
            },
            queues: BTreeSet::new(),
            bindings: BTreeSet::new(),
            created_exchanges: BTreeSet::new(),
        })
    }

    pub fn events_exchange(&self) -> String {
        format!("{}.events", self.broker.exchange)
    }

    /// Creates its own exchange and that of `file`, and removes the bindings that `channels` no longer have. The worker
    /// declares the rest.
    pub async fn prepare(
        &mut self,
        file: &Broker,
        channels: &[Arc<Channel>],
    ) -> anyhow::Result<()> {
        let bindings = BTreeSet::from_iter(channels.iter().flat_map(|channel| {
            channel
                .bind
                .iter()
                .map(|it| [&channel.queue, &it.exchange, &it.routing_key].map(String::clone))
        }));
        let prepare = async {
            let connection = connect(&self.broker, "nuncio dev").await?;
            let mut client = TopologyClient::new(&connection);
            // With `declare = false` the exchange is the application's, and may have another type.
            for broker in [&self.broker, file].into_iter().filter(|it| it.declare) {
                let [exchange, _] = BrokerObject::exchanges(broker);
                if !client.exists(&exchange).await? {
                    client.declare(&exchange, DeclareMode::Active).await?;
                    self.created_exchanges.insert(broker.exchange.clone());
                }
            }
            let amqp = connection.create_channel().await?;
            for [queue, exchange, key] in self.bindings.difference(&bindings).cloned() {
                amqp.queue_unbind(
                    queue.into(),
                    exchange.into(),
                    key.into(),
                    FieldTable::default(),
                )
                .await?;
            }
            self.bindings = bindings;
            self.queues.extend(
                channels
                    .iter()
                    .flat_map(|it| [it.queue.clone(), dead_queue(it)]),
            );
            close_connection(&connection).await;
            Ok(())
        };
        prepare
            .await
            .map_err(|error: anyhow::Error| anyhow!("cannot use the broker at --amqp-url: {error}"))
    }

    /// Gives a channel a temporary queue, which gets a copy of what producers publish to `exchange`.
    pub fn assign(&self, channel: &mut Channel, exchange: &str) {
        let settings = &mut channel.settings;
        settings.queue = format!("{}.{}", self.broker.exchange, settings.name);
        (settings.quorum, settings.delivery_limit) = (false, None);
        settings.bind.push(Binding {
            exchange: exchange.to_owned(),
            routing_key: settings.name.to_string(),
        });
    }

    pub async fn remove(self) -> anyhow::Result<()> {
        if self.created_exchanges.is_empty() {
            return Ok(());
        }
        self.delete().await.map_err(|error| {
            anyhow!(
                "cannot delete the queues and exchanges {}*: {error}. Delete them by hand",
                self.broker.exchange
            )
        })
    }

    /// Deletes the queues with their messages. The next worker declares them again.
    pub async fn delete_queues(&self) -> anyhow::Result<()> {
        let connection = connect(&self.broker, "nuncio dev").await?;
        let amqp = connection.create_channel().await?;
        for queue in &self.queues {
            amqp.queue_delete(queue.as_str().into(), QueueDeleteOptions::default())
                .await?;
        }
        close_connection(&connection).await;
        Ok(())
    }

    async fn delete(&self) -> anyhow::Result<()> {
        self.delete_queues().await?;
        let connection = connect(&self.broker, "nuncio dev").await?;
        let amqp = connection.create_channel().await?;
        for exchange in [dead_exchange(&self.broker), self.events_exchange()] {
            amqp.exchange_delete(exchange.into(), ExchangeDeleteOptions::default())
                .await?;
        }
        for exchange in &self.created_exchanges {
            let if_unused = ExchangeDeleteOptions {
                if_unused: true,
                nowait: false,
            };
            // The broker refuses if somebody else has bound a queue since, and closes the AMQP channel.
            let amqp = connection.create_channel().await?;
            let _ = amqp
                .exchange_delete(exchange.as_str().into(), if_unused)
                .await;
        }
        close_connection(&connection).await;
        Ok(())
    }
}
