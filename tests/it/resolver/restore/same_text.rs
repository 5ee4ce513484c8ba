//! `same_text_within` across a gap. `ledger::same_text::gap` has the cases.

use nuncio::domain::phase::Phase::{Queued, Sent, Suppressed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::{Value, json};

use super::{dated, sends, wait_for_gap};
use crate::harness::{Channel, Supports, World, execute};

fn repeat_of(channel: &str, original: &Value) -> Value {
    let mut repeat = dated(channel, "repeat");
    (repeat["to"], repeat["text"]) = (json!(original["to"]), json!(original["text"]));
    repeat
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_that_precedes_its_lost_original_is_counted_or_under_at_most_once_suppressed() {
    let world = World::new().await;
    let channel = |name, policy| {
        Channel::new(name, policy, Supports::Lookup).setting("same_text_within = \"1h\"")
    };
    let config = world
        .config()
        .channel(channel("alo", AtLeastOnce))
        .channel(channel("amo", AtMostOnce));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let backup = world.database.dump().await;
    let originals = ["alo", "amo"].map(|channel| (channel, dated(channel, "lost")));
    for (channel, original) in &originals {
        publisher.json(channel, original).await;
    }
    world.wait_until_terminal(2).await;
    worker.stop().await;

    world.database.restore(&backup).await;
    let worker = world.start(&config).await;
    wait_for_gap(&world).await;
    for (channel, original) in &originals {
        publisher.json(channel, &repeat_of(channel, original)).await;
    }
    for (channel, phase) in [("alo", Sent), ("amo", Queued)] {
        let row = world.wait_for_row("gated", channel, "repeat", |it| it.phase == phase);
        assert_eq!(row.await.possible_duplicates, 0);
    }
    for (channel, original) in &originals {
        publisher.json(channel, original).await;
    }
    world
        .wait_for_row("counted", "alo", "repeat", |it| it.possible_duplicates == 1)
        .await;
    world
        .wait_for_row("found", "amo", "lost", |it| it.phase == Sent)
        .await;
    execute(
        &world,
        "update entry set due_at = now() where key = 'repeat' and phase = 'queued'",
    )
    .await;
    world
        .wait_for_row("stopped", "amo", "repeat", |it| it.phase == Suppressed)
        .await;
    assert_eq!(sends(&world, "amo", "repeat").await, 0);
    worker.stop().await;
}
