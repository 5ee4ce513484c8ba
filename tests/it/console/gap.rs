//! Sending the rest after a gap.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Parked, Queued};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{Channel, Supports, World, body, execute, wait_until};

const ANN: [(&str, &str); 2] = [
    ("authorization", "Bearer annann"),
    ("accept", "application/json"),
];

/// Confirms a plan for two notifications, and returns how many it has changed.
async fn confirm(console: &ConsoleClient, plan: &Value) -> Value {
    let path = format!("/decisions/{}", plan["id"]);
    console.post(&path, &ANN, &[("expect", "2")]).await;
    wait_until("the decision is applied", async || {
        let decision = console.get(&path, &ANN).await.json();
        (decision["left"] == 0).then(|| decision["done"].clone())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_for_a_gap_survives_the_parking_of_its_messages_but_not_a_second_gap() {
    let world = World::new().await;
    let mut config = config(&world, &token_config("ann", "act"));
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    config.channels[0] = channel.timeouts("2s", "8s").without_listing();
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for key in ["due", "later"] {
        let mut message = body("sms", key);
        message["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
        publisher.json("sms", &message).await;
        let stored = world.wait_for_row("stored", "sms", key, |it| it.phase == Queued);
        stored.await;
    }
    worker.stop().await;
    let declare = ["restored", "--since", "1s", "--yes", "--by", "ann"];
    world.nuncio(&config, &declare).await;

    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let page = console.get("/", &ANN[..1]).await.text;
    assert!(page.contains(r#"name="without_log""#), "{page}");
    let preview = async |without_log: &str| {
        let form = [
            ("decision", "gap"),
            ("reason", "restore"),
            ("without_log", without_log),
        ];
        console.post("/decisions/listing", &ANN, &form).await.json()
    };
    let plan = wait_until("the gap's lease has ended", async || {
        Some(preview("").await).filter(|it| it["gap"]["unchecked"]["sms"] == 2)
    })
    .await;
    assert_eq!(plan["count"], 0, "{plan}");

    let plans = [preview("sms").await, preview("sms").await];
    let due = "update entry set due_at = now(), send_at = now() where key = 'due'";
    execute(&world, due).await;
    let worker = world.start(&config).await;
    let parked = world.wait_for_row("parked", "sms", "due", |it| it.phase == Parked);
    parked.await;
    worker.stop().await;
    assert_eq!(confirm(&console, &plans[0]).await, 2);

    world.nuncio(&config, &declare).await;
    assert_eq!(confirm(&console, &plans[1]).await, 0);
    assert_eq!(world.row("sms", "later").await.possible_duplicates, 0);
}
