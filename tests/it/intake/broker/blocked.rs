//! A broker that is low on memory or disk space stops reading from publishers, and notifies them.

use super::{assert_output, sms, wait_for_findings};
use crate::harness::private_broker::PrivateBroker;
use crate::harness::{WAIT_TIMEOUT, World};

const BLOCKED_MESSAGE: &str = "the broker blocks publishing";

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_is_reported_by_commands_and_as_a_finding_and_loses_nothing() {
    let (broker, mut world) = tokio::join!(PrivateBroker::start(), World::new());
    world.broker.url = broker.url.clone();
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    publisher.raw("sms", b"not JSON", None).await;
    let worker = world.start(&config).await;
    let quarantined =
        crate::harness::wait_until("it is quarantined", async || world.quarantine().await.pop());
    assert_eq!(quarantined.await.seen, 1);
    worker.stop().await;
    let dead = format!("{}.dead", config.queue("sms"));
    let (_connection, amqp) = world.broker.channel().await;
    amqp.basic_publish(
        "".into(),
        dead.as_str().into(),
        lapin::options::BasicPublishOptions::default(),
        b"{}",
        lapin::BasicProperties::default(),
    )
    .await
    .expect("published");
    crate::harness::wait_until("it is a dead letter", async || {
        (world.broker.ready(&dead).await.0 == 1).then_some(())
    })
    .await;

    publisher.send("sms", "before the alarm").await;
    broker.ctl(&["set_disk_free_limit", "1000000GB"]).await;
    let mut worker = world.start(&config).await;
    world.wait_until_terminal(1).await;
    let found = wait_for_findings(&world, &config, "broker_blocked", 1).await;
    assert_eq!(found[0]["level"], "critical");
    assert_output(
        &world.nuncio(&config, &["check"]).await,
        1,
        &["low on disk"],
    );

    let assert_blocked = async |line: &[&str], code| {
        let ended = tokio::time::timeout(WAIT_TIMEOUT, world.nuncio(&config, line)).await;
        let ended = ended.unwrap_or_else(|_| panic!("{line:?} does not exit"));
        let output = ended.stdout + &ended.stderr;
        assert!(output.contains(BLOCKED_MESSAGE), "{line:?}: {output}");
        assert_eq!(ended.code, Some(code), "{line:?}: {output}");
    };
    let message = ["--key", "a", "--to", "+442079460018", "--text", "Hello"];
    let publish = ["publish", "--channel", "sms"];
    assert_blocked(&[&publish[..], &message].concat(), 1).await;
    assert_blocked(&["redrive", "--channel", "sms"], 2).await;
    let release = ["quarantine", "release", "--all", "--yes", "--by", "anna"];
    assert_blocked(&release, 2).await;

    crate::harness::wait_until("the dead letter is still there", async || {
        (world.broker.ready(&dead).await.0 == 1).then_some(())
    })
    .await;
    assert!(!world.quarantine().await[0].body.is_empty());

    broker
        .ctl(&["set_vm_memory_high_watermark", "0.0001"])
        .await;
    crate::harness::wait_until("check names the memory alarm", async || {
        let checked = world.nuncio(&config, &["check"]).await;
        (checked.code == Some(1) && checked.stdout.contains("memory")).then_some(())
    })
    .await;
    worker.ready().await;
    let connections = broker.ctl(&["list_connections", "client_properties"]).await;
    assert_eq!(connections.matches("nuncio probe").count(), 1);

    broker.ctl(&["set_disk_free_limit", "1MB"]).await;
    broker.ctl(&["set_vm_memory_high_watermark", "0.9"]).await;
    worker
        .wait_for_log("the broker accepts messages again")
        .await;
    wait_for_findings(&world, &config, "broker_blocked", 0).await;
    assert_output(&world.nuncio(&config, &["check"]).await, 0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_probe_reaches_no_queue_even_through_a_fanout_exchange() {
    let world = World::new().await;
    let mut config = sms(&world);
    let publisher = world.publisher(&config).await;
    let (queue, exchange) = (config.queue("sms"), config.exchange());
    super::replace_exchange(&world, &exchange, lapin::ExchangeKind::Fanout).await;
    let (_connection, amqp) = world.broker.channel().await;
    let (options, arguments) = Default::default();
    amqp.queue_bind(
        queue.as_str().into(),
        exchange.into(),
        "".into(),
        options,
        arguments,
    )
    .await
    .expect("bound");
    config.declare = false;
    assert_output(&world.nuncio(&config, &["check"]).await, 0, &[]);
    publisher.send("sms", "order-1").await;
    assert_eq!(world.broker.ready(&queue).await.0, 1);
}
