//! `nuncio explain` for messages that are not in the ledger yet.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;

use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test]
async fn explain_points_to_the_queue_and_the_quarantine_for_unknown_keys() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel("sms"));
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    let invalid = br#"{"version": 1, "channel": "sms", "key": "order/7", "to": 7}"#;
    publisher.raw("sms", invalid, None).await;
    wait_until("the message is quarantined", async || {
        (world.quarantine().await.len() == 1).then_some(())
    })
    .await;
    worker.stop().await;
    publisher.send("sms", "order/8").await;
    let queue = config.queue("sms");
    let explain = async |key| world.nuncio(&config, &["explain", key]).await;
    let queued = explain("order/8").await;
    assert_eq!(queued.code, Some(1));
    let expected = format!("still in the queue {queue} (1 waiting)");
    assert!(queued.stdout.contains(&expected), "{queued:?}");
    let quarantined = explain("order/7").await;
    assert!(
        quarantined.stdout.contains("nuncio quarantine show 1"),
        "{quarantined:?}"
    );
    let json = world.nuncio(&config, &["explain", "x", "--json"]).await;
    assert_eq!(json.code, Some(1));
    let json: Value = serde_json::from_str(&json.stdout).expect("JSON");
    assert_eq!(json["elsewhere"]["queues"][0]["messages"], 1, "{json:#}");
}
