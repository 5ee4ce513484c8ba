//! Providers that throttle. These tests count requests.
//!
//! The control laws are tested on simulated time in `domain::limit`, and `scripts/bench --limits` measures rates.

use std::time::Duration;

use futures_util::future::join_all;
use nuncio::domain::limit::{RateControl, Sample};
use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::Ledger;
use nuncio::simulation::sandbox::Settings;

use crate::harness::{
    Channel, RelayLimits, Sandbox, SmtpRelay, Supports, World, body, execute, wait_until,
};

async fn world_limited_to(limit: &str) -> World {
    World::with_sandbox(Settings {
        send_limit: limit.parse().expect("a limit"),
        latency: Duration::from_millis(100),
        ..Settings::default()
    })
    .await
}

fn channel(name: &str) -> Channel {
    Channel::new(name, AtMostOnce, Supports::Nothing)
        .concurrency(64)
        .max_sends(1)
}

fn messages(channel: &str, count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(move |n| (channel.to_owned(), format!("order-{n}")))
}

async fn count(world: &World, field: &str) -> u64 {
    world.sandbox.summary().await[field]
        .as_u64()
        .expect("a count")
}

async fn wait_for_sent(world: &World, messages: u64) {
    let is_reached = async || (count(world, "sent").await >= messages).then_some(());
    wait_until("the provider has sent enough", is_reached).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_learn_a_rate_limit_without_making_the_provider_unavailable() {
    const BACKLOG: usize = 60;
    // Low enough that workers exceed it even on a busy machine.
    let world = world_limited_to("10/s").await;
    let config = world.config().channel(channel("sms"));
    let publisher = world.publisher(&config).await;
    let mut workers = [world.start(&config).await, world.start(&config).await];
    let mut published = 0;
    for worker in &mut workers {
        wait_until(
            "the worker paces its requests at a learned rate",
            async || {
                let wanted = count(&world, "sent").await as usize + BACKLOG;
                publisher
                    .send_all(messages("sms", wanted).skip(published))
                    .await;
                published = wanted;
                let metrics = worker.metrics().await;
                let has_rate = metrics.sum("nuncio_provider_rate_limit", "api=\"send\"") > 0.0;
                (has_rate && metrics.sum("nuncio_provider_turns_total", "") > 0.0).then_some(())
            },
        )
        .await;
    }
    let rows = world.wait_until_terminal(published).await;
    assert!(rows.iter().all(|row| row.phase == Sent));
    for worker in workers {
        let log = worker.stop().await.stderr;
        assert!(!log.contains("channel paused"), "{log}");
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_share_the_connections_of_a_relay_without_lowering_the_rate() {
    let world = World::new().await;
    let relay = SmtpRelay::serve(RelayLimits {
        connections: Some(3),
        mails_per_connection: None,
        latency: Duration::from_millis(100),
    })
    .await;
    let mut mail = channel("mail");
    (mail.kind, mail.service) = ("email", Some(relay.provider()));
    let config = world
        .config()
        .channel(mail.setting("from = \"shop@example.com\""));
    let publisher = world.publisher(&config).await;
    let workers = join_all((0..4).map(|_| world.start(&config))).await;
    for (channel, key) in messages("mail", 150) {
        let mut mail = body(&channel, &key);
        (mail["to"], mail["subject"]) = ("customer@example.com".into(), "Order".into());
        publisher.json(&channel, &mail).await;
    }
    assert!(
        world
            .wait_until_terminal(150)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    let counts = relay.counts();
    assert_eq!(counts.mails, 150);
    assert!(counts.refused < 2 * 150, "{} refused", counts.refused);
    for mut worker in workers {
        let metrics = worker.metrics().await;
        assert!(metrics.sum("nuncio_provider_concurrency_limit", "") > 0.0);
        assert_eq!(metrics.sum("nuncio_provider_rate_limit", ""), 0.0);
        worker.stop().await;
    }
}

/// How many offers of a running campaign go out between the first and the last of 9 codes.
async fn offers_among_codes(priority: &str) -> usize {
    let world = World::new().await;
    let mut offers = channel("offers");
    // Priority applies only while the rate is the bottleneck, which on a busy machine takes a low one.
    offers.provider_extra = "rate = \"2/s\"".into();
    let codes = channel("codes").setting(&format!("priority = {priority:?}"));
    let mut config = world.config().channel(offers).channel(codes);
    config.whole = Some(config.toml().replace("[\"codes\"]", "[\"offers\"]"));
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    publisher.send_all(messages("offers", 200)).await;
    wait_for_sent(&world, 2).await;
    // Offers would rightly fill the pauses of a slow publisher.
    worker.suspend();
    publisher.send_all(messages("codes", 9)).await;
    worker.resume();
    let mut codes = Vec::new();
    for (channel, key) in messages("codes", 9) {
        let arrived = world
            .sandbox
            .wait_for_sends(World::reference(&channel, &key), 1)
            .await;
        codes.extend(arrived.requests[0]["at"].as_str().map(str::to_owned));
    }
    worker.stop().await;
    codes.sort();
    let mut among = 0;
    for (channel, key) in messages("offers", 200) {
        let requests = world
            .sandbox
            .requests_for(World::reference(&channel, &key))
            .await
            .requests;
        let times = requests.iter().filter_map(|request| request["at"].as_str());
        among += times
            .filter(|at| (&*codes[0]..&*codes[8]).contains(at))
            .count();
    }
    among
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_that_share_a_limit_take_turns() {
    let offers = offers_among_codes("normal").await;
    assert!(offers >= 3, "the codes starved the campaign: {offers}");
    assert!(offers <= 27, "{offers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_high_priority_channel_overtakes_a_campaign() {
    let offers = offers_among_codes("high").await;
    assert!(offers < 3, "{offers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_fails_over_when_every_request_is_throttled() {
    let world = world_limited_to("60/h").await;
    let second = Sandbox::serve(Settings::default()).await;
    let config = world.config().channel(
        channel("sms")
            .concurrency(4)
            .fallback("second", second.address),
    );
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    publisher.send_all(messages("sms", 300)).await;
    assert!(
        world
            .wait_until_terminal(300)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    assert_eq!(
        second.summary().await["sent"],
        300 - count(&world, "sent").await
    );
    let rejected = count(&world, "throttled").await;
    assert!(rejected < 50, "{rejected} of 300 were rejected first");
    worker.stop().await;
}

#[tokio::test]
async fn samples_add_up_and_one_process_adjusts_the_rate_until_it_is_forgotten() {
    let world = World::new().await;
    let ledger: Ledger = crate::harness::ledger::open(&world, 1);
    let add = async |throttled, pause| {
        let sample = Sample {
            requests: 10,
            throttled,
            served: 5,
        };
        ledger
            .add_limit_sample("p", sample, Duration::from_secs(pause))
            .await
            .expect("added")
    };
    let (first, second) = (add(2, 3600).await, add(3, 0).await);
    assert_eq!((second.sample.requests, second.sample.throttled), (20, 5));
    let control = RateControl {
        rate: Some(7.0),
        tested_rate: Some(6.0),
        ..RateControl::default()
    };
    assert!(
        ledger
            .adjust_limit("p", &second, control)
            .await
            .expect("run")
    );
    assert!(
        !ledger
            .adjust_limit("p", &first, control)
            .await
            .expect("run")
    );

    let paused = add(1, 0).await;
    assert_eq!(
        (paused.control, paused.elapsed, paused.sample),
        (control, None, Sample::default())
    );
    assert!(!paused.paused_for.is_zero());

    execute(
        &world,
        "update provider_limit set adjusted_at = now() + interval '1 day'",
    )
    .await;
    assert!(
        add(0, 0).await.paused_for.is_zero(),
        "the clock was set back"
    );
    execute(
        &world,
        "update provider_limit set throttled_at = now() - interval '6 min'",
    )
    .await;
    assert_eq!(add(0, 0).await.control.rate, None);
}
