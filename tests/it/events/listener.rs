//! An application that hears events.

use lapin::options::{BasicAckOptions, BasicGetOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel as AmqpChannel, Connection};
use nuncio::broker::topology::declare_topic;
use serde_json::Value;

use crate::harness::{World, wait_until};

/// A queue that is bound to the exchange of events.
pub struct Listener {
    _connection: Connection,
    amqp: AmqpChannel,
    queue: String,
}

/// An event as it came.
pub struct Heard {
    pub routing_key: String,
    pub content_type: String,
    pub event: Value,
}

impl Heard {
    /// Of the notification.
    pub fn key(&self) -> String {
        let key = self.event["data"]["key"].as_str();
        key.expect("a key").to_owned()
    }
}

impl Listener {
    /// Before any process runs.
    pub async fn bound(world: &World, exchange: &str, routing_key: &str) -> Self {
        Self::with_arguments(world, exchange, routing_key, FieldTable::default()).await
    }

    /// A queue that refuses events while it holds one.
    pub async fn with_room_for_one(world: &World, exchange: &str) -> Self {
        let mut arguments = FieldTable::default();
        arguments.insert("x-max-length".into(), AMQPValue::LongInt(1));
        let overflow = AMQPValue::LongString("reject-publish".into());
        arguments.insert("x-overflow".into(), overflow);
        Self::with_arguments(world, exchange, "#", arguments).await
    }

    async fn with_arguments(
        world: &World,
        exchange: &str,
        routing_key: &str,
        arguments: FieldTable,
    ) -> Self {
        let (connection, amqp) = world.broker.channel().await;
        let declared = declare_topic(&connection, exchange).await;
        declared.expect("the exchange can be declared");
        let exclusive = QueueDeclareOptions {
            exclusive: true,
            ..QueueDeclareOptions::default()
        };
        let queue = amqp
            .queue_declare("".into(), exclusive, arguments)
            .await
            .expect("a queue can be declared");
        let queue = queue.name().to_string();
        amqp.queue_bind(
            queue.as_str().into(),
            exchange.into(),
            routing_key.into(),
            QueueBindOptions::default(),
            FieldTable::default(),
        )
        .await
        .expect("it can be bound");
        Self {
            _connection: connection,
            amqp,
            queue,
        }
    }

    /// The next event.
    pub async fn next(&self) -> Heard {
        wait_until("an event comes", async || {
            let options = BasicGetOptions::default();
            let got = self.amqp.basic_get(self.queue.as_str().into(), options);
            let message = got.await.expect("the queue is there")?.delivery;
            let acked = message.acker.ack(BasicAckOptions::default()).await;
            acked.expect("acked");
            let content_type = message.properties.content_type().as_ref();
            Some(Heard {
                routing_key: message.routing_key.to_string(),
                content_type: content_type.expect("it has a type").to_string(),
                event: serde_json::from_slice(&message.data).expect("it is JSON"),
            })
        })
        .await
    }
}
