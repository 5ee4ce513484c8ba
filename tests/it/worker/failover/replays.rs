//! A replay's refusal is attributed like any other, and fails a message only if it cannot be the account's.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use nuncio::domain::phase::Phase::{Failed, Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use serde_json::json;

use super::breaker::keys;
use crate::harness::fake::{Fake, Fault, Reply};
use crate::harness::{Channel, Config, Supports, World, wait_until};

/// A gateway that checks the account's credit before the idempotency key.
async fn gateway(has_credit: Arc<AtomicBool>) -> Fake {
    Fake::serve(move |state, request| {
        if !has_credit.load(SeqCst) {
            return Reply::json(400, json!({ "message": "Insufficient credit" }));
        }
        let key = request.header("idempotency-key");
        let known = state.accepted.iter().find(|taken| taken.reference == key);
        let id = known.map(|taken| taken.id.clone());
        let id = id.unwrap_or_else(|| state.accept(key, "", request.json()));
        Reply::json(202, json!({ "status": "accepted", "id": id }))
    })
    .await
}

fn config(world: &World, gateway: &Fake, policy: Policy, supports: Supports) -> Config {
    let address = gateway.url.authority().parse().expect("an address");
    let channel = Channel::new("sms", policy, supports).provider_at(address);
    world.config().channel(channel.without_listing())
}

/// Sends `count` messages whose responses are lost, without a resolver.
async fn lose_responses(world: &World, config: &Config, gateway: &Fake, count: usize) {
    (0..count).for_each(|_| gateway.inject(Fault::LoseResponse));
    let worker = world.start_with_roles(config, "worker").await;
    let publisher = world.publisher(config).await;
    publisher.send_all(keys("sms", count)).await;
    wait_until("all are in doubt", async || {
        let rows = world.rows().await;
        let in_doubt = rows.iter().filter(|row| row.doubt_since.is_some());
        (in_doubt.count() == count).then_some(())
    })
    .await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replays_without_credit_trip_the_breaker_and_succeed_later_under_the_same_key() {
    for supports in [Supports::Replay, Supports::Tombstone] {
        let world = World::new().await;
        let has_credit = Arc::new(AtomicBool::new(true));
        let gateway = gateway(has_credit.clone()).await;
        let config = config(&world, &gateway, AtLeastOnce, supports);
        lose_responses(&world, &config, &gateway, 15).await;

        has_credit.store(false, SeqCst);
        let worker = world.start(&config).await;
        wait_until("the breaker trips", async || {
            for row in world.rows().await {
                assert_eq!((row.phase, row.generation), (Sending, 1), "{supports:?}");
            }
            (world.count_log_lines("the provider refuses the account") > 0).then_some(())
        })
        .await;

        has_credit.store(true, SeqCst);
        for row in world.wait_until_terminal(15).await {
            let end = (row.phase, row.generation, row.possible_duplicates);
            assert_eq!(end, (Sent, 1, 0), "{supports:?}");
        }
        assert_eq!(gateway.state().accepted.len(), 15);
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_that_gets_no_credit_within_the_window_leaves_its_row_in_doubt() {
    let world = World::new().await;
    let has_credit = Arc::new(AtomicBool::new(true));
    let gateway = gateway(has_credit.clone()).await;
    let config = config(&world, &gateway, AtMostOnce, Supports::Replay);
    lose_responses(&world, &config, &gateway, 1).await;

    has_credit.store(false, SeqCst);
    let worker = world.start(&config).await;
    let replayed = world.wait_for_row("replayed twice", "sms", "sms 0", |row| {
        row.checks >= 2 || row.phase != Sending
    });
    assert_eq!(replayed.await.phase, Sending);
    worker.stop().await;

    world.advance_time(Duration::from_hours(1)).await;
    let worker = world.start(&config).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Parked);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replayed_refusal_of_the_recipient_fails_the_message() {
    let world = World::new().await;
    let gateway = gateway(Arc::new(AtomicBool::new(true))).await;
    let config = config(&world, &gateway, AtMostOnce, Supports::Replay);
    let refusal = Reply::json(400, json!({ "message": "Invalid phone number" }));
    gateway.inject(Fault::LoseRequest);
    gateway.inject(Fault::Refuse(refusal));
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "code").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Failed);
    worker.stop().await;
}
