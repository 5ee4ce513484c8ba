//! A bulk cancel stops a whole campaign, or reports how to stop the rest.

use futures_util::StreamExt as _;
use nuncio::domain::phase::Phase::{Cancelled, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::{count, delivered, lose_requests, message, run};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Supports, World, wait_until};

const CANCEL: &str = "cancel --channel sms --metadata campaign=spring";

fn offer(key: &str) -> Value {
    message(key, json!({ "metadata": { "campaign": "spring" } }))
}

/// Runs a cancel that must exit with 3.
async fn incomplete(world: &World, config: &Config, flags: &str) -> String {
    let line = format!("{CANCEL} {flags} --by ann");
    let ended = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(ended.code, Some(3), "{line}: {ended:?}");
    ended.stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_on_a_paused_channel_takes_its_matches_out_of_rabbitmq_for_good() {
    for queue_type in ["quorum", "classic"] {
        let world = World::new().await;
        let mut channel = Channel::new("sms", AtLeastOnce, Supports::Replay);
        channel.queue_type = queue_type;
        if queue_type == "quorum" {
            // Allows one reading, so a preview must not use it.
            channel.more += "delivery_limit = 2\n";
        }
        let config = world.config().channel(channel);
        let publisher = world.publisher(&config).await;
        publisher.json("sms", &offer("dead")).await;
        crate::harness::dead_letters::dead_letter(&world, &config, 1).await;
        let dead_queue = format!("{}.dead", config.queue("sms"));
        wait_until("the dead letter waits", async || {
            (world.broker.ready(&dead_queue).await.0 == 1).then_some(())
        })
        .await;
        for n in 0..2 {
            publisher.json("sms", &offer(&format!("offer/{n}"))).await;
            publisher.send("sms", &format!("order/{n}")).await;
        }
        run(&world, &config, "pause --channel sms --reason test --yes").await;

        for (flags, taken) in [("--dry-run", 0), ("--yes --expect 0", 3)] {
            let report = run(&world, &config, &format!("{CANCEL} {flags} --json")).await;
            let report: Value = serde_json::from_str(&report).expect("JSON");
            let counts = json!([report["in_broker"], report["taken_from_queue"]]);
            assert_eq!(counts, json!([5, taken]), "{report}");
        }
        if queue_type == "quorum" {
            let refused = incomplete(&world, &config, "--yes --expect 0").await;
            assert!(
                refused.contains("close to their delivery limit"),
                "{refused}"
            );
        } else {
            run(&world, &config, &format!("{CANCEL} --yes --expect 0")).await;
        }

        let (_connection, amqp) = world.broker.channel().await;
        for key in ["order/0", "order/1"] {
            let next = wait_until("the orders are back", async || {
                let options = lapin::options::BasicGetOptions { no_ack: true };
                amqp.basic_get(config.queue("sms").into(), options)
                    .await
                    .expect("a queue")
            })
            .await;
            let body: Value = serde_json::from_slice(&next.delivery.data).expect("JSON");
            assert_eq!(body["key"], key);
        }
        for key in ["order/0", "order/1"] {
            publisher.send("sms", key).await;
        }
        publisher.json("sms", &offer("offer/0")).await;
        publisher.send("sms", "order/last").await;
        run(&world, &config, "resume --channel sms").await;
        let worker = world.start(&config).await;
        let rows = world.wait_until_terminal(6).await;
        assert_eq!((count(&rows, Cancelled), count(&rows, Sent)), (3, 3));
        assert_eq!(delivered(&world).await, 3);
        assert_eq!(world.broker.ready(&dead_queue).await.0, 0);
        assert!(world.quarantine().await.is_empty());
        worker.stop().await;
        world.audit(&config).await;
    }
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

    let report = incomplete(&world, &config, "--yes --expect 2").await;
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
    let [pause, resume] = Vec::from_iter(commands)[..] else {
        panic!("{report}");
    };
    run(&world, &config, &format!("{pause} --yes")).await;
    run(&world, &config, &format!("{CANCEL} --yes --expect 0")).await;
    run(&world, &config, resume).await;
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(6).await;
    let phases = [Unconfirmed, Cancelled, Sent];
    assert_eq!(phases.map(|phase| count(&rows, phase)), [2, 3, 1]);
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
    assert_eq!(report["remaining"]["still_consumed"], json!(["sms"]));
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
    let preview = async || {
        let report = run(&world, &config, &format!("{CANCEL} --dry-run --json")).await;
        serde_json::from_str::<Value>(&report).expect("JSON")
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
    let held = preview().await["remaining"].take();
    assert_eq!(
        (&held["in_queue"], &held["still_consumed"]),
        (&json!({}), &json!(["sms"]))
    );

    connection.close(200, "done".into()).await.expect("closed");
    wait_until("the delivery is back in the queue", async || {
        (world.broker.ready(&queue).await == (1, 0)).then_some(())
    })
    .await;
    let returned = preview().await;
    assert_eq!(
        (
            &returned["in_broker"],
            &returned["remaining"]["still_consumed"]
        ),
        (&json!(1), &json!([]))
    );
}
