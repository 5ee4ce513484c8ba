//! Channels leave a provider whose requests end in doubt, and return in steps.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::domain::send::avoidance::ProviderEvent;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::breaker::always;
use super::refusals::{config, twilio};
use super::resends::with_spare;
use super::routes::{american, ledger, message, send};
use super::routing::sent;
use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Supports, World, execute, wait_until};

const END_WAIT: &str = "update failing_provider set record = jsonb_set(record, '{avoidance,trials_from}', to_jsonb(now()))";
pub(super) const TEST_NOW: &str = "update failing_provider set record = jsonb_set(record, '{avoidance,next_test}', to_jsonb(now()))";

#[tokio::test(flavor = "multi_thread")]
async fn two_failures_move_all_workers_and_only_messages_with_a_deadline_try_the_provider_again() {
    let world = World::new().await;
    let is_up = Arc::new(AtomicBool::new(false));
    let responds = is_up.clone();
    let first =
        Fake::serve(
            move |state, request| match (responds.load(SeqCst), &*request.method) {
                (false, _) => Reply::text(502, "bad gateway"),
                (true, "GET") => Reply::text(403, "this key may only send"),
                (true, _) => Reply::json(201, json!({ "sid": state.accept("", "", Value::Null) })),
            },
        )
        .await;
    let mut config = config(&world, &[&first, &twilio(0, |_| false).await]);
    let codes = "[channels.codes]\nkind = \"sms\"\npolicy = \"at-most-once\"";
    let with_deadline = codes.replace("most", "least") + "\nexpires_after = \"10m\"";
    config.whole = Some(config.toml().replace(codes, &with_deadline));
    let publisher = world.publisher(&config).await;
    let mut workers = [
        world.start_with_roles(&config, "worker").await,
        world.start_with_roles(&config, "worker").await,
    ];
    let (ledger, number) = (ledger(&world), Cell::new(0));
    let record = async || ledger.availability_snapshot().await.unwrap().failing[0].record;
    let provider_of_next = async |channel| {
        let to = american(number.replace(number.get() + 1));
        let row = send(&world, &publisher, channel, message(&to, &to)).await;
        assert_eq!(row.phase, Sent);
        row.provider
    };

    for key in ["a", "b"] {
        publisher.json("offers", &message(key, &american(0))).await;
    }
    for worker in &mut workers {
        worker.wait_for_log("provider is avoided").await;
    }
    wait_until("a test fails", async || {
        (record().await.failures > 2).then_some(())
    })
    .await;
    execute(&world, END_WAIT).await;
    let stuck = world
        .nuncio(&config, &["list", "--stuck", "--json"])
        .await
        .stdout;
    assert!(stuck.contains("provider_avoided"), "{stuck}");
    let services = world.nuncio(&config, &["providers", "--json"]).await.stdout;
    let services: Vec<Value> = serde_json::from_str(&services).unwrap();
    let service = services.iter().find(|it| it["kind"] == "twilio").unwrap();
    assert_eq!(service["avoided"][0]["provider"], "p0");
    for channel in ["offers", "codes", "offers", "codes"] {
        assert_eq!(provider_of_next(channel).await, "p1");
    }

    is_up.store(true, SeqCst);
    execute(&world, TEST_NOW).await;
    wait_until("a test passes", async || {
        record().await.avoidance.filter(|it| it.responds)
    })
    .await;
    execute(&world, END_WAIT).await;
    wait_until("five codes have tried it", async || {
        assert_eq!(provider_of_next("offers").await, "p1");
        provider_of_next("codes").await;
        (first.state().accepted.len() == 5).then_some(())
    })
    .await;
    for worker in &mut workers {
        worker.wait_for_log("provider is no longer avoided").await;
    }
    assert_eq!(provider_of_next("offers").await, "p0");

    is_up.store(false, SeqCst);
    publisher
        .json("offers", &message("relapse", &american(0)))
        .await;
    wait_until("one failure is enough", async || record().await.avoidance).await;
    let tried = world.nuncio(&config, &["providers", "try", "p0"]).await;
    assert_eq!((tried.code, record().await.avoidance), (Some(0), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_avoided_spare_that_passes_its_tests_takes_what_the_first_provider_does_not_process() {
    let (world, spare, config) =
        with_spare(Channel::new("sms", AtMostOnce, Supports::Nothing)).await;
    world.sandbox.plan(always(Fault::Refuse503)).await;
    let (ledger, publisher) = (ledger(&world), world.publisher(&config).await);
    ledger.migrate().await.unwrap();
    for event in [ProviderEvent::Failed(2), ProviderEvent::TestPassed] {
        ledger.record_provider_event("spare", event).await.unwrap();
    }
    execute(&world, END_WAIT).await;
    let _worker = world.start(&config).await;
    publisher.send("sms", "k").await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.sends, sent(&spare).await), (Sent, 2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_returns_from_a_broken_spare_to_an_avoided_provider_that_passes_its_tests() {
    for fault in [Fault::Unauthorized, Fault::Fail500] {
        let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).max_sends(100);
        let (world, spare, config) = with_spare(channel).await;
        world.sandbox.script([("*", vec![Fault::Fail500])]).await;
        spare.plan(always(fault)).await;
        let mut worker = world.start_with_roles(&config, "worker").await;
        world.publisher(&config).await.send("sms", "k").await;
        let ledger = ledger(&world);
        wait_until("the failure is shared", async || {
            ledger.availability_snapshot().await.unwrap().failing.pop()
        })
        .await;
        for event in [ProviderEvent::Failed(1), ProviderEvent::TestPassed] {
            ledger.record_provider_event("sms", event).await.unwrap();
        }
        execute(&world, END_WAIT).await;
        worker.wait_for_log("provider is avoided").await;
        let _resolver = world.start_with_roles(&config, "resolver").await;
        let row = &world.wait_until_terminal(1).await[0];
        assert_eq!(
            (row.phase, &*row.provider, row.generation),
            (Sent, "sms", 3),
            "{fault:?}"
        );
        assert_eq!(sent(&world.sandbox).await, 1);
    }
}
