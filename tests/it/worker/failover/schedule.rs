//! The schedule of resends for a lone message: listed times, an API that is down, and a crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::ledger::availability::api_outage::ApiTest;
use nuncio::ledger::operator::pauses::PauseTarget;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::breaker::always;
use super::routes::ledger;
use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Supports, World, execute, wait_until};

const HOUR: Duration = Duration::from_hours(1);

pub(super) async fn wait_for_any(world: &World, query: &'static str) {
    wait_until(query, async || {
        sqlx::query(query)
            .fetch_optional(&world.database.pool)
            .await
            .unwrap()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_listed_time_makes_one_counted_resend_and_then_the_message_is_parked() {
    let world = World::new().await;
    let resend =
        r#"resend = { first = "1h", within = "100ms", again_at = ["200ms", "300ms", "400ms"] }"#;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing).setting(resend));
    world.sandbox.plan(always(Fault::Fail500)).await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "k").await;
    let row = world
        .wait_for_row("is parked", "sms", "k", |row| row.phase == Parked)
        .await;
    assert_eq!((row.sends, row.possible_duplicates), (5, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_is_held_while_the_api_is_down_and_released_when_it_returns() {
    let world = World::new().await;
    let is_up = Arc::new(AtomicBool::new(false));
    let responds = is_up.clone();
    let provider =
        Fake::serve(
            move |state, request| match (responds.load(SeqCst), &*request.method) {
                (false, _) => Reply::text(502, "bad gateway"),
                (true, "GET") => Reply::json(200, json!({ "messages": [] })),
                (true, _) => Reply::json(201, json!({ "sid": state.accept("", "", json!(null)) })),
            },
        )
        .await;
    let mut config = super::refusals::config(&world, &[&provider]);
    let resend = r#"resend = { within = "100ms", again_at = ["10m", "5h"],"#;
    config.whole = Some(
        config
            .toml()
            .replace("at-most-once", "at-least-once")
            .replace("max_sends = 2", "")
            .replace("max_possible_duplicates = 100", "")
            .replace("resend = {", resend),
    );
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("codes", "k").await;
    let held = "select from history where detail like '%resend is held%'";
    wait_for_any(&world, held).await;
    // Only the API's return can end this wait. `checks` shows that no resolver holds the row.
    let postpone = "update entry e set due_at = now() + interval '1 h' from recovery_wait w
        where w.attempt = e.attempt and e.checks > w.checks and w.deadline > now() + interval '1 h' returning e.id";
    wait_for_any(&world, postpone).await;
    let explained = world.nuncio(&config, &["explain", "k"]).await.stdout;
    assert!(explained.contains("nuncio resends at "), "{explained}");

    is_up.store(true, SeqCst);
    let row = world
        .wait_for_row("is sent", "codes", "k", |row| row.phase == Sent)
        .await;
    assert_eq!((row.sends, row.possible_duplicates), (3, 2));
    wait_for_any(
        &world,
        "select where not exists (select from recovery_wait)",
    )
    .await;
    execute(&world, "update credentials_test set api_test_due_at = null").await;
    let tests = ledger(&world)
        .claim_api_tests(&["p0"], &["codes"], HOUR)
        .await;
    assert!(tests.unwrap().is_empty(), "no message waits");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_pause_wakes_the_resend_that_it_held() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let lost = (crate::harness::recipient("k"), vec![Fault::Drop]);
    world.sandbox.script([lost]).await;
    let worker = world.start_with_roles(&config, "worker").await;
    world.publisher(&config).await.send("sms", "k").await;
    world
        .wait_for_row("in doubt", "sms", "k", |row| row.doubt_since.is_some())
        .await;
    worker.stop().await;
    world.advance_time(HOUR).await;
    let (ledger, part) = (ledger(&world), PauseTarget::Channel);
    ledger
        .pause(part, "sms", None, "ann", "test")
        .await
        .unwrap();

    let _worker = world.start(&config).await;
    // Only the end of the pause can end this wait.
    let postpone = "update entry e set due_at = now() + interval '1 h' from recovery_wait w
        where w.attempt = e.attempt and e.checks > w.checks and w.is_paused returning e.id";
    wait_for_any(&world, postpone).await;
    ledger
        .resume((part, "sms"), None, "ann", None)
        .await
        .unwrap();
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
}

#[tokio::test]
async fn an_api_counts_as_down_until_three_tests_pass_in_a_row_or_the_tests_stop() {
    let world = World::new().await;
    let ledger = ledger(&world);
    ledger.migrate().await.unwrap();
    execute(
        &world,
        "insert into credentials_test (provider) values ('p')",
    )
    .await;
    let mut states = String::new();
    // `+` passes, `-` fails, and `x` failed long ago.
    for result in "+-++-++++x+".chars() {
        let valid_for = if result == 'x' { Duration::ZERO } else { HOUR };
        let test = ApiTest {
            responds: result == '+',
            interval: HOUR,
            valid_for,
        };
        ledger.record_api_test("p", &test, HOUR).await.unwrap();
        let record = ledger.api_record("p").await.unwrap();
        states.push(match (record.is_down, record.up_since) {
            (true, _) => 'd',
            (false, Some(_)) => 'u',
            (false, None) => '.',
        });
    }
    assert_eq!(states, ".dddddduu..");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lease_of_a_killed_worker_counts_towards_the_deadline_and_it_gets_no_quick_resend() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
        .timeouts("20s", "10m")
        .setting(r#"resend = { first = "1h", within = "10m", after_error = "1s" }"#)
        .setting("max_possible_duplicates = 1");
    let config = world.config().channel(channel);
    world.sandbox.plan(always(Fault::Hang)).await;
    let mut worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "k").await;
    wait_for_any(&world, "select from entry where phase = 'sending'").await;
    worker.kill().await;
    world.advance_time(HOUR / 6).await;
    world.sandbox.plan(always(Fault::Fail500)).await;
    let _worker = world.start(&config).await;
    let row = world
        .wait_for_row("is parked", "sms", "k", |row| row.phase == Parked)
        .await;
    assert_eq!(row.possible_duplicates, 1);
}
