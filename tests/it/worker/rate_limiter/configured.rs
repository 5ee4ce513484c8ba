//! Providers with a rate: all workers together keep to it, and reach it.
//!
//! The only tests that assert a speed, since that is what is promised. At 40 requests a second two busy
//! cores have little to do, and a window of many seconds makes nothing of a moment's delay: it takes a
//! standstill of a second and a half to miss the lower bound. The upper one does not depend on the
//! machine, but for how the sandbox stamps what arrives.

use std::time::Duration;

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Config, Gives, World, wait_until};

const RATE: f64 = 40.0;

/// Enough for a window of 15 seconds.
const WINDOW: usize = 600;

fn with_rate(world: &World, rate: &str) -> Config {
    // So many slots that a disk which is busy for seconds does not bound the speed.
    let channel = Channel::new("sms", AtLeastOnce, Gives::ReplayAndLookUp);
    let mut channel = channel.concurrency(64);
    channel.more_of_provider = format!("rate = \"{rate}\"");
    world.config().channel(channel)
}

fn messages(count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(|n| ("sms".into(), format!("order-{n}")))
}

async fn wait_for_requests(world: &World, requests: usize) {
    wait_until(&format!("{requests} requests arrive"), async || {
        let so_far = world.sandbox.summary().await["requests"].as_u64();
        (so_far >= Some(requests as u64)).then_some(())
    })
    .await;
}

/// Within 5 % above and 10 % below the rate from the first request to the last of the window, and in
/// no second more than half a second's worth above it. `lost` are the seconds whose turns nobody could use:
/// the lower bound does not count them.
async fn keeps_the_rate(world: &World, lost: f64) {
    let arrivals = world.sandbox.arrivals().await;
    let window = &arrivals[..WINDOW];
    let speed = (WINDOW - 1) as f64 / window[WINDOW - 1];
    let without_lost = (WINDOW - 1) as f64 / (window[WINDOW - 1] - lost);
    let in_second = |from: f64| {
        window
            .iter()
            .filter(|at| (0.0..1.0).contains(&(**at - from)))
            .count()
    };
    let densest = window.iter().map(|from| in_second(*from)).max();
    println!("{speed:.2}/s of {RATE}/s, {densest:?} in the densest second");
    assert!(speed <= 1.05 * RATE, "{speed}/s");
    assert!(without_lost >= 0.9 * RATE, "{speed}/s, {lost} s lost");
    assert!(
        densest <= Some((1.5 * RATE) as usize),
        "{densest:?} in a second"
    );
}

#[tokio::test]
async fn four_workers_share_the_rate_of_one_account() {
    let world = World::new().await;
    let config = with_rate(&world, "40/s");
    let publisher = world.publisher(&config).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        workers.push(world.start_as(&config, "worker").await);
    }
    publisher.send_all(messages(WINDOW)).await;
    wait_for_requests(&world, WINDOW).await;
    keeps_the_rate(&world, 0.0).await;
    world.rest(WINDOW).await;
    for mut worker in workers {
        let metrics = worker.metrics().await;
        let of_provider = |name| metrics.sum(name, "provider=\"sms\"");
        assert_eq!(of_provider("nuncio_provider_rate"), RATE);
        let turns = of_provider("nuncio_provider_turns_total");
        assert!(turns >= 0.05 * WINDOW as f64, "{turns} for one of four");
        assert!(of_provider("nuncio_provider_wait_seconds_total") > 0.0);
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn the_rate_holds_while_workers_crash_freeze_resume_and_join() {
    let world = World::new().await;
    let config = with_rate(&world, "40/s");
    let publisher = world.publisher(&config).await;
    let mut killed = world.start_as(&config, "worker").await;
    let frozen = world.start_as(&config, "worker").await;
    let survivor = world.start_as(&config, "worker").await;
    publisher.send_all(messages(WINDOW + 40)).await;
    wait_for_requests(&world, 100).await;
    killed.kill().await;
    wait_for_requests(&world, 200).await;
    frozen.stand_still();
    wait_for_requests(&world, 300).await;
    let newcomer = world.start_as(&config, "worker").await;
    wait_for_requests(&world, 400).await;
    frozen.go_on();
    wait_for_requests(&world, WINDOW).await;
    // The killed one and the one that stood still had taken turns for up to a second each.
    keeps_the_rate(&world, 2.0).await;
    for worker in [frozen, survivor, newcomer] {
        assert_eq!(worker.stop().await.code, Some(0));
    }

    // Resolve the killed worker's claims.
    world.let_pass(Duration::from_secs(60)).await;
    let last = world.start(&config).await;
    let rows = world.rest(WINDOW + 40).await;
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
    world.rest(5).await;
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
    let mut channel = Channel::new("sms", AtMostOnce, Gives::Nothing);
    channel.more_of_provider = "rate = \"60/h\"".into();
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    publisher.send_all(messages(5)).await;
    world.rest(1).await;
    wait_until("the others wait", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_provider_wait_seconds_total", "") > 0.0).then_some(())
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
