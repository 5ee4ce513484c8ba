//! An application that consumes events from RabbitMQ.

use lapin::options::{BasicAckOptions, BasicGetOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel as AmqpChannel, Connection};
use serde_json::Value;

use crate::harness::{World, openapi, wait_until};

/// A queue bound to the events exchange.
pub struct Listener {
    _connection: Connection,
    amqp: AmqpChannel,
    queue: String,
}

pub struct ReceivedEvent {
    pub routing_key: String,
    pub content_type: String,
    pub event: Value,
}

impl ReceivedEvent {
    /// The notification's key.
    pub fn key(&self) -> String {
        let key = self.event["data"]["key"].as_str();
        key.expect("a key").to_owned()
    }
}

impl Listener {
    /// Declares the exchange too, so it can be called before any process starts.
    pub async fn bound(world: &World, exchange: &str, routing_key: &str) -> Self {
        Self::with_arguments(world, exchange, routing_key, FieldTable::default()).await
    }

    /// A queue that refuses events while it holds one.
    pub async fn with_capacity_one(world: &World, exchange: &str) -> Self {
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
        let durable = lapin::options::ExchangeDeclareOptions {
            durable: true,
            ..Default::default()
        };
        let (topic, none) = (lapin::ExchangeKind::Topic, FieldTable::default());
        let declared = amqp
            .exchange_declare(exchange.into(), topic, durable, none)
            .await;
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
        .expect("the queue can be bound");
        Self {
            _connection: connection,
            amqp,
            queue,
        }
    }

    /// The next event.
    pub async fn next(&self) -> ReceivedEvent {
        wait_until("an event arrives", async || {
            let options = BasicGetOptions::default();
            let got = self.amqp.basic_get(self.queue.as_str().into(), options);
            let message = got.await.expect("the queue exists")?.delivery;
            let acked = message.acker.ack(BasicAckOptions::default()).await;
            acked.expect("acked");
            let content_type = message.properties.content_type().as_ref();
            let event = serde_json::from_slice(&message.data).expect("JSON");
            openapi::assert_event(&event);
            Some(ReceivedEvent {
                routing_key: message.routing_key.to_string(),
                content_type: content_type.expect("a content type").to_string(),
                event,
            })
        })
        .await
    }
}
