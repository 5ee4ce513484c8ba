//! The resolver lists a provider's log where that is cheaper than lookups.

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::{Value, json};

use super::{count, lookups, seed_sent, wait_for_rows};
use crate::harness::ledger::backlog::seed;
use crate::harness::{Channel, Supports, World, execute};

/// Moves the requests of all rows to the present, where the sandbox's records are.
async fn make_recent(world: &World) {
    execute(
        world,
        "update entry set accepted_at = now(), first_request_at = now(), last_request_at = now()",
    )
    .await;
}

async fn listings(world: &World) -> u64 {
    world.sandbox.summary().await["listings"].as_u64().unwrap()
}

fn channel() -> Channel {
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Lookup);
    channel.retention = "24h".into();
    channel
}

#[tokio::test(flavor = "multi_thread")]
async fn two_thousand_rows_in_doubt_are_settled_by_two_requests() {
    let world = World::new().await;
    seed_sent(&world, "sms", 2000).await;
    make_recent(&world).await;
    let ended = world
        .reconcile(&world.config().channel(channel()), &["--json"])
        .await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(
        count(&world, "phase = 'sent' and provider_id is not null").await,
        2000
    );
    assert_eq!(
        (listings(&world).await, lookups(&world.sandbox).await),
        (2, 0)
    );
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(report["settled_by_listing"], 2000);
}

#[tokio::test]
async fn absence_from_a_listing_causes_neither_a_resend_nor_another_listing() {
    let world = World::new().await;
    // Every lookup fails, so the empty listing is all the evidence there is.
    let mut channel = channel();
    channel.policy = AtLeastOnce;
    let mut config = world.config().channel(channel);
    config.whole = Some(config.toml().replace("/log?reference", "/log?unknown"));
    seed(&world, "sms", 200).await;
    let (first, second) = tokio::join!(
        world.start_with_roles(&config, "resolver"),
        world.start_with_roles(&config, "resolver")
    );
    wait_for_rows(&world, "checks > 0", 6).await;
    first.stop().await;
    second.stop().await;
    assert_eq!(listings(&world).await, 1);
    let untouched =
        "phase = 'sending' and sends = 1 and empty_reads = 0 and possible_duplicates = 0";
    assert_eq!(count(&world, untouched).await, 200);
}

#[tokio::test]
async fn paid_or_expensive_listings_are_skipped_and_underestimated_ones_abandoned() {
    for (more, page_size, foreign, pages) in [
        ("paid = true", 1000, 0, 0),
        ("", 2, 0, 0),
        ("", 10, 100_000, 20),
    ] {
        let world = World::new().await;
        let mut channel = channel();
        (channel.listing_extra, channel.page_size) = (more.into(), page_size);
        world
            .sandbox
            .add_foreign_records(json!({"count": foreign}))
            .await;
        seed_sent(&world, "sms", 40).await;
        make_recent(&world).await;
        let ended = world.reconcile(&world.config().channel(channel), &[]).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert_eq!(count(&world, "phase = 'sent'").await, 40);
        assert_eq!(
            (listings(&world).await, lookups(&world.sandbox).await),
            (pages, 40)
        );
    }
}

#[tokio::test]
async fn a_listing_without_references_does_not_replace_lookups_by_reference() {
    let world = World::new().await;
    let mut config = world.config().channel(channel());
    let with = "retention = \"24h\"\nreference = \"$.reference\"\n";
    let toml = config.toml();
    let (before, after) = toml.rsplit_once(with).expect("the listing has references");
    config.whole = Some(format!("{before}retention = \"24h\"\n{after}"));
    seed_sent(&world, "sms", 40).await;
    make_recent(&world).await;
    let ended = world.reconcile(&config, &[]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(
        (listings(&world).await, lookups(&world.sandbox).await),
        (0, 40)
    );
}
