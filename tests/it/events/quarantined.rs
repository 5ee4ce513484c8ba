//! The application learns of quarantined messages through an event and through GET.

use serde_json::{Value, json};

use super::{Listener, config, count, exchange, sent};
use crate::harness::{HttpClient, World, body, execute, wait_until};

async fn wait_for_links(world: &World, expected: i64) {
    wait_until("the messages are linked to their keys", async || {
        (count(world, "select count(*) from quarantined_key").await == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_message_is_reported_once_and_never_masks_a_notification() {
    let world = World::new().await;
    let config = config(&world, "[intake]\nlisten = \"127.0.0.1:0\"");
    let listener = Listener::bound(&world, &exchange(&config), "sms.*").await;
    let mut worker = world
        .start_with_roles(&config, "worker,intake,events")
        .await;
    let line = worker.wait_for_log("listening for notifications").await;
    let address = line.split_once("address=").unwrap().1.trim();
    let url = format!("http://{address}/v1/notifications?channel=sms&key=one");
    let publisher = world.publisher(&config).await;

    let invalid =
        json!({ "key": "one", "to": "nobody", "text": "secret", "metadata": { "order": "7" } });
    publisher.json("sms", &invalid).await;
    let received = listener.next().await;
    assert_eq!(received.routing_key, "sms.quarantined");
    assert_eq!(received.event["type"], "nuncio.notification.quarantined");
    let (mut data, time) = (received.event["data"].clone(), &received.event["time"]);
    assert!(data["reason_text"].take().is_string());
    assert_eq!(
        data,
        json!({
            "id": World::reference("sms", "one"), "channel": "sms", "key": "one", "metadata": { "order": "7" },
            "phase": "failed", "reason": "bad_recipient", "reason_text": null, "accepted_at": time, "settled_at": time,
        })
    );
    let problem = HttpClient::new().get(&url).await.json();
    let fields = ["status", "reason", "quarantine_reason", "quarantine_state"];
    assert_eq!(
        json!(fields.map(|field| &problem[field])),
        json!([404, "not_found", "bad_recipient", "held"])
    );

    publisher.json("sms", &invalid).await;
    let mut valid = body("sms", "one");
    publisher.json("sms", &valid).await;
    assert_eq!(listener.next().await.routing_key, "sms.sent");
    valid["text"] = json!("a conflict");
    publisher.json("sms", &valid).await;
    publisher.json("sms", &json!({ "key": "a marker" })).await;
    assert_eq!(listener.next().await.key(), "a marker");
    let with_plus = HttpClient::new()
        .get(&url.replace("=one", "=a+marker"))
        .await;
    assert_eq!(with_plus.json()["quarantine_state"], "held");
    assert_eq!(world.quarantine().await.len(), 3);
    assert_eq!(HttpClient::new().get(&url).await.json()["phase"], "sent");
    worker.stop().await;

    // The conflict has a link too, for its own event.
    wait_for_links(&world, 3).await;
    execute(
        &world,
        "update quarantine set last_at = now() - interval '2 days'",
    )
    .await;
    world
        .prune(&config, &["--quarantine-older-than", "1d"])
        .await;
    wait_for_links(&world, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn key_reuse_or_erasure_discards_a_pending_quarantine_event() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    world.start_with_roles(&config, "events").await.stop().await;
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for (key, to) in [
        ("used", Value::Null),
        ("erased", json!("+442079460999")),
        ("kept", Value::Null),
    ] {
        publisher
            .json("sms", &json!({ "key": key, "to": to }))
            .await;
    }
    wait_for_links(&world, 3).await;
    worker.stop().await;
    sent(&world, "used").await;
    let forget = [
        "forget",
        "+442079460999",
        "--by",
        "ann",
        "--reason",
        "request",
        "--yes",
    ];
    let forgotten = world.nuncio(&config, &forget).await;
    assert_eq!(forgotten.code, Some(0), "{forgotten:?}");

    let sender = world.start_with_roles(&config, "events").await;
    for expected in [("kept", "sms.quarantined"), ("used", "sms.sent")] {
        let received = listener.next().await;
        assert_eq!((&*received.key(), &*received.routing_key), expected);
    }
    sender.stop().await;
}
