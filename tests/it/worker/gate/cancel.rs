//! A bulk cancel stops a whole campaign, or reports how to stop the rest.

use futures_util::StreamExt as _;
use nuncio::domain::phase::Phase::{Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::{count, delivered, lose_requests, message, run};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Supports, World, wait_until};

const CANCEL: &str = "cancel --channel sms --metadata campaign=spring";

fn offer(key: &str) -> Value {
    message(key, json!({ "metadata": { "campaign": "spring" } }))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_stops_rows_in_doubt_and_suggests_commands_for_the_queue() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay));
    lose_requests(&world, &config, &["a", "b"].map(offer)).await;
    let publisher = world.publisher(&config).await;
    for key in ["c", "d", "e"] {
        publisher.json("sms", &offer(key)).await;
    }
    publisher.send("sms", "login code").await;

    let report = run(&world, &config, &format!("{CANCEL} --yes --expect 2")).await;
    insta::assert_snapshot!(lines_with(&report, "RabbitMQ"), @"Not stopped: 4 on sms are still in RabbitMQ, and any of them may match.");
    let again = run(&world, &config, &format!("{CANCEL} --dry-run")).await;
    assert_eq!(
        lines_with(&again, "RabbitMQ"),
        lines_with(&report, "RabbitMQ")
    );
    assert!(!again.contains("No notifications to change"), "{again}");
    let commands = report
        .lines()
        .filter_map(|line| line.strip_prefix("  nuncio "));
    for (command, confirmation) in commands.zip([" --yes", " --yes --expect 3", ""]) {
        run(&world, &config, &format!("{command}{confirmation}")).await;
    }
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(3).await;
    assert_eq!((count(&rows, Unconfirmed), count(&rows, Sent)), (2, 1));
    assert_eq!(delivered(&world).await, 1);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_reports_a_request_in_flight_as_not_stopped() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay));
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    let worker = world.start(&config).await;
    world
        .publisher(&config)
        .await
        .json("sms", &offer("k"))
        .await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "k"), 1)
        .await;
    let report = run(&world, &config, &format!("{CANCEL} --dry-run --json")).await;
    let report: Value = serde_json::from_str(&report).expect("JSON");
    assert_eq!(report["remaining"]["in_ledger"], json!({ "sms": 1 }));
    assert_eq!(report["remaining"]["unpaused"], json!(["sms"]));
    world.sandbox.release().await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_reports_deliveries_that_a_worker_still_holds_on_a_paused_channel() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay));
    world.start(&config).await.stop().await;
    run(&world, &config, "pause --channel sms --reason test --yes").await;
    world
        .publisher(&config)
        .await
        .json("sms", &offer("k"))
        .await;
    let remaining = async || {
        let report = run(&world, &config, &format!("{CANCEL} --dry-run --json")).await;
        serde_json::from_str::<Value>(&report).expect("JSON")["remaining"].take()
    };

    // Like a worker that has unsubscribed, and cannot store its delivery in the ledger.
    let (connection, amqp) = world.broker.channel().await;
    let queue = config.queue("sms");
    let consuming = amqp.basic_consume(
        queue.as_str().into(),
        "".into(),
        Default::default(),
        Default::default(),
    );
    let mut consumer = consuming.await.expect("subscribed");
    consumer
        .next()
        .await
        .expect("a delivery")
        .expect("readable");
    amqp.basic_cancel(consumer.tag(), Default::default())
        .await
        .expect("unsubscribed");
    let held = remaining().await;
    assert_eq!(
        (&held["in_queue"], &held["still_consumed"]),
        (&json!({}), &json!(["sms"]))
    );

    connection.close(200, "done".into()).await.expect("closed");
    wait_until("the delivery is back in the queue", async || {
        (world.broker.ready(&queue).await == (1, 0)).then_some(())
    })
    .await;
    let returned = remaining().await;
    assert_eq!(
        (&returned["in_queue"], &returned["still_consumed"]),
        (&json!({ "sms": 1 }), &json!([]))
    );
}
