//! Features of 0d731e0 survive an upgrade: events, outbox, pauses and erasure.

use std::collections::BTreeSet;

use nuncio::domain::phase::Phase::{Sent, Suppressed};
use serde_json::{Value, json};

use super::ledger::{entries, message};
use super::upgraded::{Receiver, assert_outcome_fields};
use crate::harness::releases::SECOND;
use crate::harness::{World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn phases_keys_and_guards_survive_the_upgrade() {
    let world = World::new().await;
    SECOND.restore(&world).await;
    let config = SECOND.config(&world);
    let entries = entries(&world).await;
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for entry in &entries {
        let mut repeat = message(entry);
        if repeat["to"] == "" {
            // Erased, or cancelled before it arrived.
            repeat =
                json!({ "key": repeat["key"], "to": "+442079460207", "text": "Hello 7, ünïcode" });
        }
        repeat["metadata"] = Value::Null;
        publisher
            .json(sqlx::Row::get(entry, "channel"), &repeat)
            .await;
    }
    wait_until("each is dropped as a duplicate", async || {
        let dropped = worker
            .metrics()
            .await
            .sum("nuncio_duplicates_dropped_total", "");
        (dropped as usize == entries.len()).then_some(())
    })
    .await;
    let rows = world.rows().await;
    let phases: BTreeSet<_> = rows
        .iter()
        .map(|row| format!("{}|{}|{}", row.channel, row.key, row.phase))
        .collect();
    assert_eq!(
        phases,
        SECOND.read("rows.txt").lines().map(str::to_owned).collect()
    );

    for (key, to) in [
        ("opted out", "+442079460600"),
        ("same text", "+442079460201"),
    ] {
        publisher
            .json(
                "amo",
                &json!({ "key": key, "to": to, "text": "Hello 1, ünïcode" }),
            )
            .await;
        let row = world
            .wait_for_row("final", "amo", key, |row| row.phase.is_final())
            .await;
        assert_eq!(row.phase, Suppressed, "{key}");
    }
    wait_until("the pause is still active", async || {
        let paused = worker
            .metrics()
            .await
            .sum("nuncio_channel_paused_by_hand", "held");
        (paused > 0.0).then_some(())
    })
    .await;
    worker.stop().await;
    assert!(world.sandbox.counts().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_work_is_finished_and_every_outcome_is_reported() {
    let world = World::new().await;
    SECOND.restore(&world).await;
    let webhook = Receiver::serve().await;
    let mut config = SECOND.config(&world);
    config.whole = Some(config.toml().replace("127.0.0.1:20027", &webhook.address));
    let worker = world
        .start_with_roles(&config, "worker,resolver,intake,outbox,events")
        .await;

    let due = sqlx::query("update entry set due_at = now() where key = 'later/1'");
    due.execute(&world.database.pool).await.unwrap();
    for key in ["outbox/1", "later/1"] {
        world
            .wait_for_row("sent", "mail", key, |row| row.phase == Sent)
            .await;
    }
    for row in world.rows().await {
        let reports = |event: &Value| {
            event["data"]["key"] == row.key && event["data"]["phase"] == row.phase.as_str()
        };
        let arrived = async || webhook.bodies("hook").iter().any(reports).then_some(());
        wait_until(&format!("the event of {}", row.key), arrived).await;
    }
    assert_outcome_fields(&webhook.bodies("hook"), &["metadata.order"]);
    worker.stop().await;
    assert_eq!(world.sandbox.summary().await["sent"], 2);
}
