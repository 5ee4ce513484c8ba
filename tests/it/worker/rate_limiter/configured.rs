//! Providers with a configured `rate`, which all workers together must not exceed.
//!
//! These tests assert only upper bounds on counts. `scripts/bench --limits` measures the achieved rate, the bursts and
//! each worker's share.

use std::time::{Duration, Instant};

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Config, Supports, World, wait_until};

const RATE: f64 = 40.0;

/// 15 seconds' worth.
const MESSAGES: usize = 600;

/// Requests allowed on top of the rate, since a turn reserved before the start may be used a little late.
const BURST: f64 = RATE / 2.0;

fn with_rate(world: &World, rate: &str) -> Config {
    // So many slots that a disk which is busy for seconds does not bound the speed.
    let channel = Channel::new("sms", AtLeastOnce, Supports::ReplayAndLookup);
    let mut channel = channel.concurrency(64);
    channel.provider_extra = format!("rate = \"{rate}\"");
    world.config().channel(channel)
}

fn messages(count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(|n| ("sms".into(), format!("order-{n}")))
}

/// Waits for this many requests, and asserts meanwhile that no more have arrived than the rate allows since `start`.
/// The clock is read after the count, so any delay only raises the bound.
async fn wait_within_rate(world: &World, start: Instant, requests: usize) {
    wait_until(&format!("{requests} requests arrive"), async || {
        let summary = world.sandbox.summary().await;
        let received = summary["requests"].as_f64().expect("a count");
        let allowed = RATE * start.elapsed().as_secs_f64() + BURST;
        assert!(
            received <= allowed,
            "{received} requests, {allowed} allowed"
        );
        (received >= requests as f64).then_some(())
    })
    .await;
}

#[tokio::test]
async fn four_workers_share_the_rate_of_one_account() {
    let world = World::new().await;
    let config = with_rate(&world, "40/s");
    let publisher = world.publisher(&config).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        workers.push(world.start_with_roles(&config, "worker").await);
    }
    let start = Instant::now();
    publisher.send_all(messages(MESSAGES)).await;
    wait_within_rate(&world, start, MESSAGES).await;
    world.wait_until_terminal(MESSAGES).await;
    for mut worker in workers {
        let metrics = worker.metrics().await;
        let of_provider = |name| metrics.sum(name, "provider=\"sms\"");
        assert_eq!(of_provider("nuncio_provider_rate"), RATE);
        assert!(of_provider("nuncio_provider_turns_total") > 0.0);
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn the_rate_holds_while_workers_crash_freeze_resume_and_join() {
    let world = World::new().await;
    let config = with_rate(&world, "40/s");
    let publisher = world.publisher(&config).await;
    let mut killed = world.start_with_roles(&config, "worker").await;
    let frozen = world.start_with_roles(&config, "worker").await;
    let survivor = world.start_with_roles(&config, "worker").await;
    let start = Instant::now();
    publisher.send_all(messages(MESSAGES + 40)).await;
    wait_within_rate(&world, start, 100).await;
    killed.kill().await;
    wait_within_rate(&world, start, 200).await;
    frozen.suspend();
    wait_within_rate(&world, start, 300).await;
    let newcomer = world.start_with_roles(&config, "worker").await;
    wait_within_rate(&world, start, 400).await;
    frozen.resume();
    wait_within_rate(&world, start, MESSAGES).await;
    for worker in [frozen, survivor, newcomer] {
        assert_eq!(worker.stop().await.code, Some(0));
    }

    // Resolve the killed worker's claims.
    world.advance_time(Duration::from_mins(1)).await;
    let last = world.start(&config).await;
    let rows = world.wait_until_terminal(MESSAGES + 40).await;
    assert!(rows.iter().all(|row| row.phase == Sent));
    last.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn replays_count_against_the_rate_but_duplicates_and_invalid_messages_do_not() {
    let world = World::new().await;
    let config = with_rate(&world, "20/s");
    let publisher = world.publisher(&config).await;
    world
        .sandbox
        .script([("*", vec![Fault::CutAfterAccept; 5])])
        .await;
    let mut worker = world.start(&config).await;
    publisher.send_all(messages(5)).await;
    world.wait_until_terminal(5).await;
    publisher.send_all(messages(5)).await;
    publisher.raw("sms", b"no JSON", None).await;
    wait_until("all are dropped or quarantined", async || {
        let metrics = worker.metrics().await;
        let dropped = metrics.sum("nuncio_duplicates_dropped_total", "");
        let quarantined = metrics.sum("nuncio_quarantined_total", "");
        (dropped + quarantined == 6.0).then_some(())
    })
    .await;
    let requests = world.sandbox.summary().await["requests"].as_f64();
    let turns = worker
        .metrics()
        .await
        .sum("nuncio_provider_turns_total", "");
    assert_eq!((requests, turns), (Some(10.0), 10.0));
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn messages_over_the_rate_stay_unclaimed_and_do_not_delay_shutdown() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    channel.provider_extra = "rate = \"60/h\"".into();
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    publisher.send_all(messages(5)).await;
    world.wait_until_terminal(1).await;
    wait_until("the others wait", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_provider_wait_seconds_total", "provider=\"sms\"") > 0.0).then_some(())
    })
    .await;
    let ended = worker.stop().await;
    assert_eq!(ended.code, Some(0));
    assert!(
        !ended.stderr.contains("shutdown_grace is over"),
        "{}",
        ended.stderr
    );
    assert_eq!(world.rows().await.len(), 1);
    // The broker requeues unacked deliveries shortly after the connection closes.
    wait_until("the others are in the queue", async || {
        (world.broker.ready(&config.queue("sms")).await.0 == 4).then_some(())
    })
    .await;
}
