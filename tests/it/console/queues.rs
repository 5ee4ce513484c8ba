//! Queue depths in the console, and releasing quarantined messages to RabbitMQ.

use nuncio::ledger::Ledger;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};

use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{World, body, wait_until};

#[tokio::test]
async fn a_quarantined_message_goes_back_to_its_queue_and_is_sent() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let ledger = Ledger::open(world.database.url.as_str()).expect("opened");
    // Quarantined by an older worker that did not support this message version.
    let quarantined = Quarantined {
        queue: config.queue("sms"),
        reason: "unknown_version",
        detail: "version 1; this program knows up to 0".to_owned(),
        detail_without_hashes: None,
        person: None,
        message: StoredMessage {
            body: body("sms", "order-1").to_string().into_bytes(),
            ..StoredMessage::default()
        },
    };
    ledger
        .quarantine(&[quarantined])
        .await
        .expect("the message is quarantined");
    ledger.close().await;

    let ann = [
        ("authorization", "Bearer annann"),
        ("accept", "application/json"),
    ];
    let path = "/quarantine/release";
    let invalid = console.post(path, &ann, &[("id", "--all")]).await;
    assert_eq!(invalid.status, 400, "{}", invalid.text);
    let done = console.post(path, &ann, &[("id", "1"), ("id", "9")]).await;
    assert_eq!(
        done.json()["notice"],
        "There is no quarantined message 9.\nReleased 1 message.\n"
    );
    world.wait_until_terminal(1).await;
    let again = console.post(path, &ann, &[("id", "1")]).await;
    assert!(again.text.contains("already released"), "{}", again.text);
    worker.stop().await;
}

#[tokio::test]
async fn the_overview_reports_waiting_messages_when_no_worker_runs() {
    let world = World::new().await;
    let config = config(&world, &token_config("bob", "read"));
    let publisher = world.publisher(&config).await;
    for key in ["order-1", "order-2"] {
        publisher.send("sms", key).await;
    }
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let bob = [("authorization", "Bearer bobbob")];
    let message = wait_until("the console has seen the queue", async || {
        let page = console.get("/start.json", &bob).await.json();
        let problem = &page["troubles"][0];
        let message = format!(
            "{}: {}",
            problem["headline"].as_str()?,
            problem["told"].as_str()?
        );
        (page["channels"][0]["in_queue"] == 2).then_some(message)
    });
    let message = message.await;
    assert!(
        message.contains("No worker is running for sms") && message.contains("2 in RabbitMQ"),
        "{message}"
    );
    process.stop().await;
}
