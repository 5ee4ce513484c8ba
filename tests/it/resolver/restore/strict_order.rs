//! Strictly ordered streams in a restored ledger.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Queued, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{dated, sends};
use crate::harness::{Channel, Row, Supports, World, recipient, wait_until};

const KEYS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_strict_stream_is_sent_once_and_in_order() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Lookup)
        .setting("ordering = \"strict\"")
        .setting("gap_timeout = \"2400h\"");
    let config = world.config().channel(channel);
    // The backup is taken during the first request, and the worker is killed during the third.
    let slow = ["first", "third"].map(|key| (recipient(key), vec![Fault::Hang]));
    world.sandbox.script(slow).await;
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (seq, key) in (1..).zip(KEYS) {
        let mut message = dated("sms", key);
        message["stream"] = json!("order 7");
        message["seq"] = json!(seq);
        publisher.json("sms", &message).await;
    }
    let is_queued = |row: &Row| row.phase == Queued;
    world
        .wait_for_row("waiting", "sms", "fifth", is_queued)
        .await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "first"), 1)
        .await;
    let backup = world.database.dump().await;
    world.sandbox.release().await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "third"), 1)
        .await;
    worker.kill().await;
    world.sandbox.release().await;

    world.database.restore(&backup).await;
    let worker = world.start(&config).await;
    wait_until("all are sent", async || {
        // Absence from the log proves nothing before the settle time.
        world.advance_time(Duration::from_secs(30)).await;
        let rows = world.rows().await;
        let sent = rows.iter().filter(|row| row.phase == Sent);
        (sent.count() == KEYS.len()).then_some(())
    })
    .await;
    let mut arrived = Vec::new();
    for key in KEYS {
        assert_eq!(sends(&world, "sms", key).await, 1, "{key}");
        // Absence from the log proves nothing about a gap, so the two unsent messages count as possible duplicates.
        let counted = world.row("sms", key).await.possible_duplicates;
        assert_eq!(counted, i32::from(KEYS[3..].contains(&key)), "{key}");
        let requests = world
            .sandbox
            .requests_for(World::reference("sms", key))
            .await
            .requests;
        arrived.push(requests[0]["at"].as_str().expect("a time").to_owned());
    }
    assert!(arrived.is_sorted(), "{arrived:?}");
    worker.stop().await;
}
