//! Queues declared by another program, or by an earlier release.

use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;

use super::{IsolatedWorld, add_restricted_user, sms};
use crate::harness::rabbitmqctl::{delete_user, set_permissions};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Proxy, Supports, World};

/// Declares the channel's queue with these arguments.
async fn declare(world: &World, config: &Config, arguments: &[(&str, &str)]) {
    let (_connection, amqp) = world.broker.channel().await;
    let mut table = FieldTable::default();
    for (name, value) in arguments {
        table.insert((*name).into(), AMQPValue::LongString((*value).into()));
    }
    let durable = QueueDeclareOptions::durable();
    amqp.queue_declare(config.queue("sms").into(), durable, table)
        .await
        .expect("declared");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_from_the_first_release_is_consumed_and_passes_check() {
    let world = World::new().await;
    let config = sms(&world);
    let queue = config.queue("sms");
    let dead = format!("{}.dead", config.exchange());
    let first_release = [
        ("x-queue-type", "quorum"),
        ("x-dead-letter-exchange", &dead),
        ("x-dead-letter-routing-key", &queue),
    ];
    declare(&world, &config, &first_release).await;
    let checked = world.nuncio(&config, &["check"]).await;
    assert_eq!(checked.code, Some(0), "{}", checked.stdout);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_quorum_queue_dead_letters_at_least_once() {
    let world = World::new().await;
    let config = sms(&world);
    drop(world.publisher(&config).await); // declares the queue
    let (queue, dead) = (config.queue("sms"), format!("{}.dead", config.exchange()));
    let arguments = [
        ("x-queue-type", "quorum"),
        ("x-dead-letter-exchange", &dead),
        ("x-dead-letter-routing-key", &queue),
        ("x-dead-letter-strategy", "at-least-once"),
        ("x-overflow", "reject-publish"),
    ];
    // The broker refuses this unless the queue has exactly these arguments.
    declare(&world, &config, &arguments).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_explains_a_conflicting_queue_and_declares_nothing() {
    let world = World::new().await;
    let config = sms(&world);
    let checked = world.nuncio(&config, &["check"]).await;
    assert_eq!(checked.code, Some(0), "{}", checked.stdout);
    assert!(
        world.broker.queues().await.is_empty(),
        "check declared a queue"
    );
    declare(&world, &config, &[]).await;
    let checked = world.nuncio(&config, &["check"]).await;
    assert_eq!(checked.code, Some(1), "{}", checked.stdout);
    let failure = "failed   the queue of channel sms: ";
    for part in [failure, "inequivalent arg", "let that program only publish"] {
        assert!(checked.stdout.contains(part), "{part}: {}", checked.stdout);
    }
    // The remedy: delete the queue, and let the worker declare it.
    world.broker.delete_queue(&config.queue("sms")).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_times_out_if_the_broker_stops_responding() {
    let world = World::new().await;
    let config = sms(&world);
    drop(world.publisher(&config).await); // declares the queue
    let proxy = Proxy::for_url(&world.broker.url).await;
    proxy.hold_after(&config.queue("sms"));
    let proxied = config.clone().broker_via(proxy.address);
    let checked = world.nuncio(&proxied, &["check"]).await;
    proxy.wait_for_trap().await;
    assert_eq!(checked.code, Some(1), "{}", checked.stdout);
    insta::assert_snapshot!(lines_with(&checked.stdout, "the broker"), @"failed the broker: it accepts connections, but did not respond within 15 s");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_configure_permission_a_worker_waits_for_its_queue_to_exist() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let config = sms(world);
    let (user, as_reader) = add_restricted_user(world, &config).await;
    set_permissions(world, &user, ["^$", ".*", ".*"]).await;
    let mut worker = world.spawn(&as_reader, &[]);
    let line = worker.wait_for_log("the queue is not available").await;
    assert!(line.contains("ACCESS_REFUSED"), "{line}");
    let line = worker.wait_for_log("cannot read the queue").await;
    assert!(line.contains("NOT_FOUND"), "{line}");
    // An operator declares the queue.
    let publisher = world.publisher(&config).await;
    worker.ready().await;
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    worker.stop().await;
    delete_user(&user).await;
    world.audit(&config).await;
}

#[tokio::test]
async fn an_unavailable_queue_does_not_block_the_others() {
    let world = World::new().await;
    let only = sms(&world);
    let locked = Channel::new("another", AtMostOnce, Supports::Nothing);
    let mut both = only.clone();
    both.channels.insert(0, locked);
    // The queue is exclusive to this connection until it closes.
    let (connection, amqp) = world.broker.channel().await;
    let exclusive = QueueDeclareOptions {
        exclusive: true,
        ..QueueDeclareOptions::default()
    };
    let queue = both.queue("another");
    let declared = amqp.queue_declare(queue.into(), exclusive, FieldTable::default());
    declared.await.expect("declared");
    let mut worker = world.spawn(&both, &[]);
    let line = worker.wait_for_log("the queue is not available").await;
    assert!(line.contains("another"), "{line}");
    world.publisher(&only).await.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    connection.close(200, "done".into()).await.expect("closed");
    // The worker now declares and consumes it.
    worker.ready().await;
    worker.stop().await;
}
