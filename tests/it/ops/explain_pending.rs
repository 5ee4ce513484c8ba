//! `explain` knows that a message may not be in the ledger yet.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;

use crate::harness::{Channel, Gives, World, wait_until};

#[tokio::test]
async fn a_message_that_no_worker_has_read_is_not_called_missing() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtMostOnce, Gives::Nothing);
    let config = world.config().channel(channel("sms"));
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    let wrong = br#"{"version": 1, "channel": "sms", "key": "order/7", "to": 7}"#;
    publisher.raw("sms", wrong, None).await;
    wait_until("it is in quarantine", async || {
        (world.quarantine().await.len() == 1).then_some(())
    })
    .await;
    worker.stop().await;
    publisher.send("sms", "order/8").await;
    let queue = config.queue("sms");
    let explain = async |key| world.nuncio(&config, &["explain", key]).await;
    let waits = explain("order/8").await;
    assert_eq!(waits.code, Some(1));
    let told = format!("still in the queue {queue} (1 waiting)");
    assert!(waits.stdout.contains(&told), "{waits:?}");
    let held = explain("order/7").await;
    assert!(held.stdout.contains("nuncio quarantine show 1"), "{held:?}");
    let json = world.nuncio(&config, &["explain", "x", "--json"]).await;
    assert_eq!(json.code, Some(1));
    let json: Value = serde_json::from_str(&json.stdout).expect("JSON");
    assert_eq!(json["elsewhere"]["queues"][0]["messages"], 1, "{json:#}");
}
