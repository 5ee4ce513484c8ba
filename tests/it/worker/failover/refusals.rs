//! Refusals are attributed to the account or the message by what the provider does with other messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::attribution::RUN_LENGTH;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::breaker::{keys, wait_for_breaker};
use crate::harness::fake::{Fake, Reply};
use crate::harness::wording::normalize;
use crate::harness::{Channel, Config, Publisher, Row, Supports, World, body, wait_until};

/// A Twilio error code that the adapter does not know.
const UNKNOWN: u32 = 99_999;

/// Logged each time that the breaker trips.
const TRIPPED: &str = "the provider refuses the account";

/// A Twilio that responds with `code` to the texts for which `refuses` holds.
pub(super) async fn twilio(
    code: u32,
    refuses: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Fake {
    Fake::serve(move |state, request| {
        if request.is_credentials_test() {
            return Reply::json(200, json!({ "messages": [] }));
        }
        let (_, text) = request
            .form()
            .into_iter()
            .find(|(name, _)| name == "Body")
            .expect("a text");
        match refuses(&text) {
            true => Reply::json(
                400,
                json!({ "code": code, "message": format!("No (trace {})", fastrand::u64(..)) }),
            ),
            false => Reply::json(201, json!({ "sid": state.accept("", "", text.into()) })),
        }
    })
    .await
}

/// The channels `offers` and `codes`, which share these providers.
pub(super) fn config(world: &World, providers: &[&Fake]) -> Config {
    let names: Vec<_> = (0..providers.len())
        .map(|index| format!("p{index}"))
        .collect();
    let channel = |name| {
        Channel::new(name, AtMostOnce, Supports::Nothing)
            .max_sends(2)
            .setting("from = \"+442079460000\"")
    };
    let mut config = world
        .config()
        .channel(channel("offers"))
        .channel(channel("codes"));
    for (name, fake) in names.iter().zip(providers) {
        config.end += &format!(
            "[providers.{name}]\nkind = \"twilio\"\ntest_url = \"{}\"\nrequest_timeout = \"{}\"\n\
             account_sid = \"AC0123\"\nsecret = \"secret\"\n",
            fake.url, config.channels[0].request_timeout
        );
    }
    let shared = format!("providers = {names:?}");
    let toml = config.toml().replace("providers = [\"offers\"]", &shared);
    config.whole = Some(toml.replace("providers = [\"codes\"]", &shared));
    config
}

fn count(rows: &[Row], phase: Phase) -> u32 {
    rows.iter().map(|row| u32::from(row.phase == phase)).sum()
}

async fn send_and_wait(world: &World, publisher: &Publisher, channel: &str, key: &str) {
    publisher.send(channel, key).await;
    world
        .wait_for_row("sent", channel, key, |row| row.phase == Phase::Sent)
        .await;
}

/// Sends one code after another until `failed` other messages have failed.
async fn send_codes_until_failed(world: &World, publisher: &Publisher, failed: u32) {
    let mut codes = keys("codes", usize::MAX);
    wait_until("the refused messages fail", async || {
        let (channel, key) = codes.next()?;
        send_and_wait(world, publisher, &channel, &key).await;
        (count(&world.rows().await, Phase::Failed) == failed).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_of_unknown_refusals_across_workers_triggers_failover() {
    let world = World::new().await;
    let (first, second) = (twilio(UNKNOWN, |_| true).await, twilio(0, |_| false).await);
    let config = config(&world, &[&first, &second]);
    let publisher = world.publisher(&config).await;
    let mut workers = [world.start(&config).await, world.start(&config).await];
    publisher.send_all(keys("offers", 80)).await;
    let rows = world.wait_until_terminal(80).await;
    let failed = count(&rows, Phase::Failed);
    assert!(failed < RUN_LENGTH, "{failed} failed");
    assert_eq!(second.state().accepted.len(), 80 - failed as usize);
    wait_for_breaker(&mut workers[0], "account_refused").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_run_of_refusals_holds_later_messages_and_failures_can_be_resent() {
    let world = World::new().await;
    let exhausted = Arc::new(AtomicBool::new(true));
    let quota = exhausted.clone();
    let provider = twilio(UNKNOWN, move |_| quota.load(SeqCst)).await;
    let config = config(&world, &[&provider]);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    for (index, (channel, key)) in keys("offers", 4).enumerate() {
        publisher.send(&channel, &key).await;
        world.wait_until_terminal(index + 1).await;
    }
    publisher.send("offers", "held").await;
    wait_for_breaker(&mut worker, "account_refused").await;
    exhausted.store(false, SeqCst);
    assert_eq!(count(&world.wait_until_terminal(5).await, Phase::Failed), 4);

    let resend = [
        "resolve",
        "--channel=offers",
        "--resend",
        "--reason=quota",
        "--by=ann",
        "--yes",
    ];
    let unselected = world
        .nuncio(&config, &[&resend[..], &["--expect=4"]].concat())
        .await;
    insta::assert_snapshot!(normalize(&unselected.stdout), @"No notifications to change.");
    for selection in [&["offers 0"][..], &["--phase=failed", "--expect=3"]] {
        let resent = world
            .nuncio(&config, &[&resend[..], selection].concat())
            .await;
        assert_eq!(resent.code, Some(0), "{}{}", resent.stdout, resent.stderr);
        assert!(
            resent.stdout.contains("may have resent"),
            "{}",
            resent.stdout
        );
    }
    for row in world.wait_until_terminal(5).await {
        assert!(row.phase == Phase::Sent && row.generation > 1, "{row:#?}");
    }
    assert_eq!(provider.state().accepted.len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_numbers_and_refusals_for_one_recipient_never_trip_the_breaker() {
    for code in [21211, UNKNOWN] {
        let world = World::new().await;
        let config = config(&world, &[&twilio(code, |_| true).await]);
        let publisher = world.publisher(&config).await;
        let worker = world.start(&config).await;
        for (channel, key) in keys("offers", 20) {
            let mut message = body(&channel, &key);
            if code == UNKNOWN {
                message["to"] = "+447900000001".into();
            }
            publisher.json(&channel, &message).await;
        }
        for row in world.wait_until_terminal(20).await {
            assert_eq!((row.phase, row.attempt), (Phase::Failed, 1));
        }
        worker.stop().await;
        assert_eq!(world.count_log_lines(TRIPPED), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_campaign_fails_and_does_not_hold_back_other_messages() {
    for channel in ["codes", "offers"] {
        let world = World::new().await;
        let config = config(
            &world,
            &[&twilio(UNKNOWN, |text| text.contains("offers")).await],
        );
        let publisher = world.publisher(&config).await;
        let mut worker = world.start(&config).await;
        publisher.send_all(keys("offers", 100)).await;
        wait_for_breaker(&mut worker, "account_refused").await;
        send_and_wait(&world, &publisher, channel, "other content").await;
        let trips = world.count_log_lines(TRIPPED);
        send_codes_until_failed(&world, &publisher, 100).await;
        assert_eq!(world.count_log_lines(TRIPPED), trips);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endless_run_of_refusals_fails_its_messages_after_a_bounded_time() {
    let world = World::new().await;
    let config = config(&world, &[&twilio(UNKNOWN, |_| true).await]);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    publisher.send_all(keys("offers", 40)).await;
    wait_for_breaker(&mut worker, "account_refused").await;
    wait_until("all have failed", async || {
        sqlx::query("update refusal_run set started_at = now() - interval '15 minutes'")
            .execute(&world.database.pool)
            .await
            .expect("the run is aged");
        (count(&world.rows().await, Phase::Failed) == 40).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_destinations_fail_over_or_fail_without_tripping_the_breaker() {
    let world = World::new().await;
    let first = twilio(21606, |text| text.contains("offers")).await;
    let second = twilio(21659, |text| text.ends_with("offers 0")).await;
    let config = config(&world, &[&first, &second]);
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    send_and_wait(&world, &publisher, "codes", "first").await;
    publisher.send_all(keys("offers", 20)).await;
    // A refusal is the message's own only once that provider has accepted a later request.
    let mut later = 0;
    wait_until("the refused message fails", async || {
        later += 1;
        send_and_wait(&world, &publisher, "codes", &format!("codes {later}")).await;
        send_and_wait(
            &world,
            &publisher,
            "offers",
            &format!("offers later/{later}"),
        )
        .await;
        (count(&world.rows().await, Phase::Failed) == 1).then_some(())
    })
    .await;
    wait_until("the others are sent", async || {
        (second.state().accepted.len() == 19 + later).then_some(())
    })
    .await;
    let codes = "select reason || ' ' || code from error_detail";
    let codes: Vec<String> = sqlx::query_scalar(codes)
        .fetch_all(&world.database.pool)
        .await
        .unwrap();
    assert!(
        matches!(&codes[..], [only] if only.starts_with("refused 216")),
        "{codes:?}"
    );
    assert_eq!(world.count_log_lines(TRIPPED), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_error_for_only_one_message_fails_that_message() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("codes", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let refusals = (
        World::reference("codes", "bad"),
        vec![Fault::Unauthorized; 100],
    );
    world.sandbox.script([refusals]).await;
    let _workers = [world.start(&config).await, world.start(&config).await];
    publisher.send("codes", "bad").await;
    send_codes_until_failed(&world, &publisher, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intermittent_account_error_fails_no_message() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("codes", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let refuse = |key, times| {
        (
            World::reference("codes", key),
            vec![Fault::Unauthorized; times],
        )
    };
    world
        .sandbox
        .script([refuse("lucky", 1), refuse("unlucky", 4)])
        .await;
    let _worker = world.start(&config).await;
    send_and_wait(&world, &publisher, "codes", "lucky").await;
    publisher.send("codes", "unlucky").await;
    let mut codes = keys("codes", usize::MAX);
    let phase = wait_until("it is final", async || {
        send_and_wait(&world, &publisher, "codes", &codes.next()?.1).await;
        Some(world.find("codes", "unlucky").await?.phase).filter(|phase| phase.is_final())
    });
    assert_eq!(phase.await, Phase::Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_message_fails_if_the_other_provider_does_not_serve_its_region() {
    let world = World::new().await;
    let first = twilio(21606, |text| text.contains("offers")).await;
    let second = twilio(0, |_| false).await;
    let mut config = config(&world, &[&first, &second]);
    let limited = "[providers.p1]\nregions = \"JP\"\n";
    config.whole = Some(config.toml().replace("[providers.p1]\n", limited));
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    publisher.send("offers", "offers 0").await;
    send_codes_until_failed(&world, &publisher, 1).await;
    assert!(second.state().accepted.is_empty());
}
