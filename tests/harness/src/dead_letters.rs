//! Messages in the dead-letter queue of the channel `sms`.

use lapin::Channel as AmqpChannel;
use lapin::options::{BasicGetOptions, BasicRejectOptions};

use crate::{Config, World, wait_until};

/// Publishes messages and dead-letters them, as the broker does at the delivery limit.
pub async fn dead(world: &World, config: &Config, keys: &[&str]) {
    let publisher = world.publisher(config).await;
    for key in keys {
        publisher.send("sms", key).await;
    }
    dead_letter(world, config, keys.len()).await;
}

/// Rejects this many messages from the channel's queue.
pub async fn dead_letter(world: &World, config: &Config, messages: usize) {
    let (_connection, amqp) = world.broker.channel().await;
    for _ in 0..messages {
        let message = take(&amqp, &config.queue("sms")).await;
        let no_requeue = BasicRejectOptions { requeue: false };
        message.reject(no_requeue).await.expect("rejected");
    }
    wait_until("they are dead letters", async || {
        (depths(world, config).await.1 as usize >= messages).then_some(())
    })
    .await;
}

pub async fn take(amqp: &AmqpChannel, queue: &str) -> lapin::message::Delivery {
    wait_until("a message is available", async || {
        let got = amqp.basic_get(queue.into(), BasicGetOptions::default());
        got.await.expect("the queue exists")
    })
    .await
    .delivery
}

/// Messages ready in the channel's queue, and in its dead-letter queue.
pub async fn depths(world: &World, config: &Config) -> (u32, u32) {
    let queue = config.queue("sms");
    let dead = format!("{queue}.dead");
    (
        world.broker.ready(&queue).await.0,
        world.broker.ready(&dead).await.0,
    )
}
