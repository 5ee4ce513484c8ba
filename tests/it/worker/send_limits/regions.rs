//! The `regions` of channels and providers.

use nuncio::domain::phase::Phase::{Queued, Sending, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::json;

use super::{ANN, config, count, delivered, message};
use crate::harness::{Channel, Sandbox, Supports, World, wait_until};

const GERMAN: &str = "+4915123456789";

#[tokio::test(flavor = "multi_thread")]
async fn other_regions_and_premium_rate_numbers_are_suppressed() {
    let world = World::new().await;
    let config = config(&world, "regions = [\"GB\", \"DE\"]");
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let cases = [
        ("britain", ANN, Sent),
        ("germany", GERMAN, Sent),
        ("jersey", "+447797712345", Suppressed),
        ("france", "+33612345678", Suppressed),
        ("premium", "+449098790000", Suppressed),
        ("satellite", "+881612345678", Suppressed),
    ];
    for (key, to, _) in cases {
        publisher
            .json("sms", &message(key, json!({ "to": to })))
            .await;
    }
    world.wait_until_terminal(cases.len()).await;
    for (key, _, phase) in cases {
        assert_eq!(world.row("sms", key).await.phase, phase, "{key}");
    }
    let reason = world.row("sms", "jersey").await.last_text;
    insta::assert_snapshot!(reason.unwrap_or_default(), @"`regions` of this channel excludes JE");
    assert_eq!(delivered(&world).await, 2);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_routes_by_region_and_never_fails_over_across_regions() {
    let settings = || Settings {
        keep_bodies: true,
        ..Settings::default()
    };
    let world = World::with_sandbox(settings()).await;
    let german = Sandbox::serve(settings()).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Replay)
        .fallback("de", german.address)
        .field("from", "{{ from }}")
        .setting("from = \"Shop\"");
    let mut config = world.config().channel(channel);
    let toml = config
        .toml()
        .replace("[providers.sms]\n", "[providers.sms]\nregions = \"GB\"\n")
        .replace(
            "[providers.de]\n",
            "[providers.de]\nregions = \"DE\"\nfrom = \"Laden\"\n",
        );
    // The harness adds fields only to the first provider's request.
    let (first, second) = toml.split_once("[providers.de]").expect("two providers");
    let second = second.replacen("text = ", "from = \"{{ from }}\", text = ", 1);
    config.whole = Some(format!("{first}[providers.de]{second}"));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let send = async |key: &str, to: &str| {
        publisher
            .json("sms", &message(key, json!({ "to": to })))
            .await;
    };
    for (key, to) in [("gb", ANN), ("de", GERMAN), ("fr", "+33612345678")] {
        send(key, to).await;
    }
    world.wait_until_terminal(3).await;
    assert_eq!(world.row("sms", "fr").await.phase, Suppressed);
    for (key, sandbox, from) in [("gb", &world.sandbox, "Shop"), ("de", &german, "Laden")] {
        assert_eq!(world.row("sms", key).await.attempt, 1, "{key}");
        assert_eq!(
            sandbox.bodies(World::reference("sms", key)).await[0]["from"],
            from
        );
    }

    german.script([(GERMAN, vec![Fault::Refuse503])]).await;
    send("retried", GERMAN).await;
    let row = world
        .wait_for_row("sent", "sms", "retried", |row| row.phase == Sent)
        .await;
    assert_eq!((&*row.provider, row.generation), ("de", 1));

    let pause = [
        "pause",
        "--provider",
        "de",
        "--reason",
        "test",
        "--yes",
        "--by",
        "ann",
    ];
    assert_eq!(world.nuncio(&config, &pause).await.code, Some(0));
    worker.stop().await;
    let mut worker = world.start(&config).await;
    send("waits", GERMAN).await;
    world
        .wait_for_row("retried", "sms", "waits", |row| row.attempt > 1)
        .await;
    send("flows", ANN).await;
    world
        .wait_for_row("sent", "sms", "flows", |row| row.phase == Sent)
        .await;
    assert!(
        worker
            .metrics()
            .await
            .sum("nuncio_outcomes_total", "no_route")
            > 0.0
    );
    let resume = ["resume", "--provider", "de", "--by", "ann"];
    assert_eq!(world.nuncio(&config, &resume).await.code, Some(0));
    world.wait_until_terminal(6).await;
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(german.counts().await.values().sum::<u64>(), 3);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_of_a_rate_limited_region_stays_unclaimed_and_delays_no_other_region() {
    const BACKLOG: usize = 60;
    let world = World::new().await;
    let config = |rate: &str| {
        let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
            .timeouts("20s", "10m")
            .concurrency(32)
            .fallback("other", world.sandbox.address);
        channel.first_provider_extra = format!("regions = \"DE\"\nrate = \"{rate}\"");
        world.config().channel(channel)
    };
    let slow = config("1/m");
    let publisher = world.publisher(&slow).await;
    for n in 0..BACKLOG {
        let german = message(&format!("de-{n}"), json!({ "to": GERMAN }));
        publisher.json("sms", &german).await;
    }
    let british = message("gb", json!({ "to": ANN }));
    publisher.json("sms", &british).await;
    let worker = world.start(&slow).await;
    world
        .wait_for_row("sent", "sms", "gb", |row| row.phase == Sent)
        .await;
    let rows = wait_until("the poller has claimed from the backlog", async || {
        let rows = world.rows().await;
        (rows.len() == BACKLOG + 1 && count(&rows, Sending) > 10).then_some(rows)
    })
    .await;
    // 16 wait for the limiter, and a few may have been admitted.
    assert!(count(&rows, Queued) >= BACKLOG - 20, "{rows:#?}");
    worker.stop().await;

    world.advance_time(std::time::Duration::from_mins(10)).await;
    let worker = world.start(&config("100/s")).await;
    assert_eq!(
        count(&world.wait_until_terminal(BACKLOG + 1).await, Sent),
        BACKLOG + 1
    );
    assert_eq!(delivered(&world).await, BACKLOG as u64 + 1);
    worker.stop().await;
}
