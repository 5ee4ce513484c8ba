//! The incident of a gap: its post, and what ends it.

use std::sync::{Arc, Mutex};

use axum::{Router, routing::post};
use nuncio::health::findings::gaps::POSSIBLE_LOSSES;
use serde_json::{Value, json};

use super::{config, schedule};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::age;
use crate::harness::{Config, World, execute, wait_until};

const ACK: &str = "ack ledger_gap --reason repeated --by ann";
const DECLARE: &str = "restored --since 1s --yes --by ann";

/// Starts a webhook. Returns its URL, and the bodies that it receives.
async fn serve_chat() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/chat", listener.local_addr().unwrap());
    let posts = Arc::<Mutex<Vec<String>>>::default();
    let received = posts.clone();
    let receive = move |body: String| async move { received.lock().unwrap().push(body) };
    let router = Router::new().route("/chat", post(receive));
    tokio::spawn(axum::serve(listener, router).into_future());
    (url, posts)
}

/// Returns the command's exit code.
async fn run(world: &World, config: &Config, command: &str) -> Option<i32> {
    let arguments = Vec::from_iter(command.split(' '));
    world.nuncio(config, &arguments).await.code
}

/// The channel, count and cause of each finding `ledger_gap`.
async fn gap_findings(world: &World, config: &Config) -> Value {
    let status = world.nuncio(config, &["status", "--json"]).await;
    let status: Value = serde_json::from_str(&status.stdout).expect(&status.stderr);
    let findings = status["health"].as_array().expect("findings").iter();
    findings
        .filter(|it| it["code"] == "ledger_gap")
        .map(|it| json!([it["channel"], it["count"], it["cause"]]))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_without_messages_is_posted_and_stays_open_until_it_is_acknowledged() {
    let (world, (url, posts)) = tokio::join!(World::new(), serve_chat());
    let mut config = config(&world);
    world.start(&config).await.stop().await;
    let declare =
        "restored --since 2026-02-11T04:12:03Z --until 2026-02-11T04:12:08Z --yes --by ann";
    assert_eq!(run(&world, &config, declare).await, Some(0));
    config.end = format!("[alerts]\nurl = '{url}'\nformat = 'slack'\n");

    let (worker, h) = (world.start(&config).await, harness(&world));
    let text = wait_until("the gap is posted", async || {
        age(&h, 1).await;
        let mut texts = posts.lock().unwrap().clone().into_iter();
        texts.find(|text| text.contains("WARNING: The ledger has a gap"))
    })
    .await;
    worker.stop().await;
    for part in [
        "from 2026-02-11 04:12:03 to 2026-02-11 04:12:08 UTC",
        POSSIBLE_LOSSES,
    ] {
        assert!(text.contains(part), "{part:?}: {text}");
    }

    let open = json!([[null, 0, "unacknowledged"]]);
    assert_eq!(gap_findings(&world, &config).await, open);
    assert_eq!(run(&world, &config, ACK).await, Some(0));
    assert_eq!(gap_findings(&world, &config).await, json!([]));

    // As when a worker that was cut off reconnects.
    execute(&world, "update gap set until = until + interval '1 minute'").await;
    assert_eq!(gap_findings(&world, &config).await, open);
    let release = "restored --nothing-lost --yes --by ann";
    assert_eq!(run(&world, &config, release).await, Some(0));
    assert_eq!(gap_findings(&world, &config).await, json!([]));

    assert_eq!(run(&world, &config, DECLARE).await, Some(0));
    assert_eq!(gap_findings(&world, &config).await, open);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_gap_stays_open_until_the_messages_of_all_channels_are_decided() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    for channel in ["amo", "alo-log"] {
        schedule(&world, &config, channel, ["later"]).await;
    }
    worker.stop().await;
    assert_eq!(run(&world, &config, DECLARE).await, Some(0));
    let open = json!([[null, 2, "unacknowledged"]]);
    assert_eq!(gap_findings(&world, &config).await, open);

    assert_eq!(run(&world, &config, ACK).await, Some(0));
    let held = json!([[null, 2, null]]);
    assert_eq!(gap_findings(&world, &config).await, held);
    assert_eq!(run(&world, &config, ACK).await, Some(3));
    let status = world.nuncio(&config, &["status"]).await.stdout;
    assert!(
        status.contains("  nuncio restored --send-rest\n"),
        "{status}"
    );
    assert!(!status.contains("acknowledge it"), "{status}");

    let release = "restored --nothing-rescheduled --yes --by ann";
    assert_eq!(run(&world, &config, release).await, Some(0));
    assert_eq!(gap_findings(&world, &config).await, json!([]));
}
