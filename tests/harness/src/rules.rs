//! An application that publishes events for rules to turn into notifications.

use lapin::options::{BasicPublishOptions, ConfirmSelectOptions, ExchangeDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, ExchangeKind};
use nuncio::simulation::sandbox::Settings;
use serde_json::Value;
use uuid::Uuid;

use crate::{Worker, World, wait_until};

/// An application with its own topic exchange.
pub struct Producer {
    _connection: lapin::Connection,
    pub amqp: lapin::Channel,
    pub exchange: String,
}

impl Producer {
    pub async fn new(world: &World) -> Self {
        let (_connection, amqp) = world.broker.channel().await;
        let exchange = exchange(world);
        let options = ExchangeDeclareOptions {
            auto_delete: true,
            ..Default::default()
        };
        amqp.exchange_declare(
            exchange.as_str().into(),
            ExchangeKind::Topic,
            options,
            FieldTable::default(),
        )
        .await
        .unwrap();
        amqp.confirm_select(ConfirmSelectOptions::default())
            .await
            .unwrap();
        Self {
            _connection,
            amqp,
            exchange,
        }
    }

    /// Like aio-pika, it gives each publish a random `message-id`.
    pub async fn publish(&self, routing_key: &str, event: &Value, headers: &[(&str, &str)]) {
        let mut table = FieldTable::default();
        for (name, value) in headers {
            table.insert((*name).into(), AMQPValue::LongString((*value).into()));
        }
        let properties = BasicProperties::default()
            .with_message_id(Uuid::new_v4().to_string().into())
            .with_headers(table);
        let (options, body) = (BasicPublishOptions::default(), event.to_string());
        let sent = self.amqp.basic_publish(
            self.exchange.as_str().into(),
            routing_key.into(),
            options,
            body.as_bytes(),
            properties,
        );
        assert!(sent.await.unwrap().await.unwrap().is_ack());
    }
}

pub fn exchange(world: &World) -> String {
    format!("{}.shop", world.config().exchange())
}

/// A world whose sandbox keeps the requests' bodies.
pub async fn world() -> World {
    World::with_sandbox(Settings {
        keep_bodies: true,
        ..Settings::default()
    })
    .await
}

pub async fn wait_for_count(worker: &mut Worker, metric: &str, count: f64) {
    wait_until(&format!("{metric} is {count}"), async || {
        (worker.metrics().await.sum(metric, "") == count).then_some(())
    })
    .await;
}
