//! Running without a broker, and serving HTTP while it is unreachable.

use std::time::Duration;

use chrono::Utc;
use nuncio::domain::phase::Phase::{Queued, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::sms;
use crate::harness::{
    Channel, Config, Exit, Flow, HttpClient, Proxy, Supports, Worker, World, body, wait_until,
};

const INTAKE: &str = "[intake]\nlisten = \"127.0.0.1:0\"\n";

/// The URL stays in the file, so a test can see that it is not used.
fn without_broker(mut config: Config) -> Config {
    config.end += INTAKE;
    let toml = config.toml();
    config.whole = Some(toml.replace("[broker]\n", "[broker]\nenabled = false\n"));
    config
}

async fn run(world: &World, config: &Config, line: &str, code: i32) -> Exit {
    let arguments: Vec<&str> = line.split(' ').collect();
    let ended = world.nuncio(config, &arguments).await;
    assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
    ended
}

async fn publish(world: &World, config: &Config, key: &str, fields: Value) -> Option<i32> {
    let mut message = body("sms", key);
    for (name, value) in fields.as_object().expect("an object") {
        message[name] = value.clone();
    }
    let message = message.to_string();
    let arguments = ["publish", "--channel", "sms", "--json-body", &message];
    world.nuncio(config, &arguments).await.code
}

async fn wait_for_probe(worker: &mut Worker, path: &str, status: u16) {
    let url = format!("http://{}{path}", worker.address().await);
    wait_until(&format!("{path} is {status}"), async || {
        (HttpClient::new().get(&url).await.status == status).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_works_without_a_broker_or_says_that_it_needs_one() {
    let world = World::new().await;
    let unused = Proxy::for_url(&world.broker.url).await;
    let config = without_broker(sms(&world).broker_via(unused.address));
    for line in ["migrate", "check", "list --stuck", "prune"] {
        run(&world, &config, line, 0).await;
    }
    run(&world, &config, "pause --channel sms --reason a --yes", 0).await;
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,intake")
        .await;
    let mut is_paused = async || {
        let readiness = worker.readiness().await.json();
        (readiness["paused_by_hand"] == json!(["sms"])).then_some(())
    };
    wait_until("the pause is reported", &mut is_paused).await;
    let metrics = worker.metrics().await;
    assert_eq!(metrics.sum("nuncio_consumer_attached", "sms"), 1.0);

    for _ in 0..2 {
        assert_eq!(publish(&world, &config, "a", json!({})).await, Some(0));
    }
    let conflict = json!({ "text": "different" });
    assert_eq!(publish(&world, &config, "a", conflict).await, Some(1));
    assert_eq!(world.row("sms", "a").await.phase, Queued);
    let missing = run(&world, &config, "explain --channel sms b --json", 1).await;
    assert!(missing.stdout.contains("\"queues\""), "{missing:?}");
    for line in [
        "redrive --channel sms",
        "quarantine take --channel sms --all --reason a --yes",
    ] {
        let refused = run(&world, &config, line, 64).await;
        assert!(refused.stderr.contains("no broker"), "{refused:?}");
    }
    run(&world, &config, "resume --channel sms", 0).await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Sent, 1));
    worker.stop().await;
    assert_eq!(unused.connections(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_shows_queues_only_with_a_broker() {
    let world = World::new().await;
    let mut config = sms(&world);
    config.end += "[console]\nlisten = \"127.0.0.1:0\"\n";
    for (config, has_broker) in [(config.clone(), true), (without_broker(config), false)] {
        let mut worker = world.start_with_roles(&config, "console").await;
        let address = crate::harness::console::address(&mut worker).await;
        for path in ["/", "/channels/sms"] {
            let page = HttpClient::new()
                .get(&format!("http://{address}{path}"))
                .await;
            assert_eq!(page.status, 200);
            assert_eq!(page.text.contains("RabbitMQ"), has_broker, "{path}");
        }
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_messages_and_gap_timeouts_do_not_wait_for_a_queue() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .setting("ordering = \"strict\"")
        .setting("gap_timeout = \"1s\"");
    let config = without_broker(world.config().channel(channel));
    let worker = world.start(&config).await;
    let after_gap = json!({ "stream": "s", "seq": 3 });
    let scheduled = json!({ "send_at": Utc::now() + Duration::from_secs(2) });
    for (key, fields) in [("scheduled", scheduled), ("after-gap", after_gap)] {
        assert_eq!(publish(&world, &config, key, fields).await, Some(0));
    }
    assert!(
        world
            .wait_until_terminal(2)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_stores_valid_messages_and_keeps_invalid_ones_held() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).setting("max_segments = 1");
    let before = world.config().channel(channel);
    let worker = world.start(&before).await;
    let publisher = world.publisher(&before).await;
    let (mut long, mut invalid) = (body("sms", "long"), body("sms", "invalid"));
    long["text"] = json!("a".repeat(200));
    invalid["to"] = json!("nobody");
    for message in [long, invalid] {
        publisher.json("sms", &message).await;
    }
    wait_until("both are quarantined", async || {
        (world.quarantine().await.len() == 2).then_some(())
    })
    .await;
    worker.stop().await;

    let config = without_broker(sms(&world));
    let release = "quarantine release --all --yes --by ann";
    let released = run(&world, &config, release, 3).await;
    let quarantine = world.quarantine().await;
    let held = quarantine.iter().find(|message| message.state == "held");
    let cause = &held.expect("one is held").detail;
    assert!(released.stdout.contains(cause), "{cause}: {released:?}");
    let mut states: Vec<_> = (quarantine
        .iter()
        .map(|message| (&*message.reason, &*message.state)))
    .collect();
    states.sort_unstable();
    assert_eq!(
        states,
        [("bad_recipient", "held"), ("too_many_segments", "released")]
    );
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((&*rows[0].key, rows[0].phase), ("long", Sent));
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listeners_are_ready_without_the_broker_but_not_without_the_database() {
    let world = World::new().await;
    let broker = Proxy::for_url(&world.broker.url).await;
    let database = Proxy::for_postgres(&world.database.url).await;
    broker.set_flow(Flow::Refuse);
    let mut config = (sms(&world).receipts())
        .broker_via(broker.address)
        .database_via(database.address);
    config.end += INTAKE;
    let mut worker = world.spawn(&config, &[]);
    let paths = ["/readyz/intake", "/readyz/receipts", "/readyz/listeners"];
    for path in paths {
        wait_for_probe(&mut worker, path, 200).await;
    }
    assert_eq!(worker.readiness().await.status, 503);
    wait_for_probe(&mut worker, "/readyz/console", 404).await;
    database.set_flow(Flow::Refuse);
    database.cut();
    for path in paths {
        wait_for_probe(&mut worker, path, 503).await;
    }
}
