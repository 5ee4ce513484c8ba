//! An outage without a spare: which messages probe the provider, and what follows its recovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use chrono::Utc;
use nuncio::domain::phase::Phase::{Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::send::avoidance::ProviderEvent;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::avoidance::TEST_NOW;
use super::breaker::make_unavailable;
use super::refusals::config;
use super::routes::ledger;
use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Row, Supports, World, body, execute, wait_until};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test(flavor = "multi_thread")]
async fn a_later_acceptance_wakes_a_further_resend_but_never_ends_a_lease() {
    let world = World::new().await;
    let channel = Channel {
        settle: "30m".into(),
        ..Channel::new("sms", AtLeastOnce, Supports::FuzzyLookup)
    };
    let config = world.config().channel(
        channel.setting("retry.first = \"10m\"\nresend = { first = \"100ms\", within = \"1s\" }"),
    );
    let keys = ["waiting", "held"];
    world
        .sandbox
        .script(keys.map(|key| (World::reference("sms", key), vec![Fault::Fail500; 2])))
        .await;
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    publisher.send("sms", "earlier").await;
    world.wait_until_terminal(1).await;
    for key in keys {
        publisher.send("sms", key).await;
    }
    let awaits_log =
        |row: &Row| row.possible_duplicates == 1 && row.due_at > Some(Utc::now() + HOUR / 3);
    for key in keys {
        world
            .wait_for_row("waits for the log", "sms", key, awaits_log)
            .await;
    }
    // As before its resolver wrote the wait.
    execute(
        &world,
        "update entry set checks = checks - 1 where key = 'held'",
    )
    .await;

    publisher.send("sms", "later").await;
    let row = world
        .wait_for_row("is sent", "sms", "waiting", |row| row.phase == Sent)
        .await;
    assert_eq!(row.possible_duplicates, 2);
    assert!(awaits_log(&world.row("sms", "held").await));
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_test_fails_at_most_once_probes_only_with_an_expiry_or_after_ten_minutes() {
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
    let config = config(&world, &[&provider]);
    let (ledger, publisher) = (ledger(&world), world.publisher(&config).await);
    ledger.migrate().await.unwrap();
    ledger
        .record_provider_event("p0", ProviderEvent::Failed(2))
        .await
        .unwrap();
    make_unavailable(&world, "p0").await;
    let _worker = world.start_with_roles(&config, "worker").await;
    wait_until("its test fails", async || {
        ledger.availability_snapshot().await.unwrap().failing[0]
            .record
            .avoidance?
            .next_risky_probe
    })
    .await;
    let after_attempt = async |channel, key| {
        ledger.probe_now("p0").await.unwrap();
        let has_ended =
            |row: &Row| row.attempt > 0 && row.phase == Queued || row.doubt_since.is_some();
        let row = world
            .wait_for_row("was tried", channel, key, has_ended)
            .await;
        (row.phase, row.sends)
    };

    publisher.send("offers", "first").await;
    assert_eq!(after_attempt("offers", "first").await, (Queued, 0));
    let mut code = body("codes", "expires");
    code["expires_at"] = json!(Utc::now() + HOUR);
    publisher.json("codes", &code).await;
    assert_eq!(after_attempt("codes", "expires").await, (Sending, 1));

    execute(&world, "update failing_provider set record = jsonb_set(record, '{avoidance,next_risky_probe}', to_jsonb(now()))").await;
    world
        .wait_for_row("has probed", "offers", "first", |row| {
            row.doubt_since.is_some()
        })
        .await;
    publisher.send("codes", "second").await;
    assert_eq!(after_attempt("codes", "second").await, (Queued, 0));

    is_up.store(true, SeqCst);
    execute(&world, TEST_NOW).await;
    world
        .wait_for_row("is sent", "codes", "second", |row| row.phase == Sent)
        .await;
}
