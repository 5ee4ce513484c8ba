//! A spare whose account may not send a message returns it to the provider that was skipped.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::evidence::receipt::FailureCause::{Refused, Route};
use nuncio::domain::phase::Phase::{Failed, Queued, Sending, Sent};
use nuncio::domain::send::attribution::RUN_LENGTH;
use nuncio::domain::send::avoidance::ProviderEvent;
use nuncio::ledger::Ledger;
use nuncio::receipts::record::ReceiptRecorder;
use serde_json::json;

use super::breaker::make_unavailable;
use super::refusals::{config, twilio};
use super::requests::requests;
use super::resends::operate;
use super::routes::{american, at_least_once, ledger, message, send};
use crate::harness::fake::{Fake, Reply};
use crate::harness::receipts::receipt;
use crate::harness::{World, execute, wait_until};

const TRIAL_ACCOUNT: u32 = 21608;
const NO_ROUTE: u32 = 21612;
const INVALID_NUMBER: u32 = 21211;

/// A Twilio whose log is down, and which fails this many messages before it accepts the rest.
async fn failing_at_first(failures: usize) -> Fake {
    Fake::serve(move |state, request| {
        if request.method == "GET" {
            return Reply::text(502, "bad gateway");
        }
        let sid = state.accept("", "", json!(null));
        if state.accepted.len() <= failures {
            Reply::text(502, "bad gateway")
        } else {
            Reply::json(201, json!({ "sid": sid }))
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_avoided_provider_gets_what_a_trial_account_refuses_and_after_a_run_gets_it_first() {
    for (code, expected) in [
        (INVALID_NUMBER, (Failed, "p1", 1)),
        (TRIAL_ACCOUNT, (Sent, "p0", 2)),
    ] {
        let world = World::new().await;
        let config = config(
            &world,
            &[&failing_at_first(0).await, &twilio(code, |_| true).await],
        );
        let (ledger, publisher) = (ledger(&world), world.publisher(&config).await);
        ledger.migrate().await.unwrap();
        ledger
            .record_provider_event("p0", ProviderEvent::Failed(2))
            .await
            .unwrap();
        let _worker = world.start(&config).await;
        let mut recipients = (0..).map(american);
        let mut send_next = async || {
            let to = recipients.next().unwrap();
            send(&world, &publisher, "offers", message(&to, &to)).await
        };
        for _ in 0..RUN_LENGTH {
            let row = send_next().await;
            assert_eq!((row.phase, &*row.provider, row.generation), expected);
        }
        if code == TRIAL_ACCOUNT {
            wait_until("the spare is skipped", async || {
                let row = send_next().await;
                assert_eq!(row.phase, Sent);
                (row.attempt == 1).then_some(())
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_returns_from_a_trial_account_unpinned_and_is_counted_once() {
    let world = World::new().await;
    let (first, spare) = (
        failing_at_first(1).await,
        twilio(TRIAL_ACCOUNT, |_| true).await,
    );
    let mut config = at_least_once(config(&world, &[&first, &spare]));
    config.whole = Some(
        config
            .toml()
            .replace("resend = { ", "resend = { within = \"1s\", "),
    );
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    let row = send(&world, &publisher, "codes", message("k", &american(0))).await;
    assert_eq!(
        (
            row.phase,
            &*row.provider,
            row.generation,
            row.possible_duplicates
        ),
        (Sent, "p0", 3, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returned_message_waits_for_an_unavailable_provider_only_until_that_recovers() {
    let world = World::new().await;
    let (first, spare) = (
        failing_at_first(0).await,
        twilio(TRIAL_ACCOUNT, |_| true).await,
    );
    let mut config = config(&world, &[&first, &spare]);
    config.whole = Some(
        config
            .toml()
            .replace("first = \"200ms\", longest = \"1s\"", "first = \"1h\""),
    );
    let publisher = world.publisher(&config).await;
    ledger(&world).migrate().await.unwrap();
    make_unavailable(&world, "p0").await;
    let worker = world.start(&config).await;
    publisher.send("codes", "k").await;
    world
        .wait_for_row("is returned", "codes", "k", |row| {
            row.phase == Queued && row.generation == 2
        })
        .await;
    worker.stop().await;

    execute(&world, "update closed_provider set opens_at = now()").await;
    let _worker = world.start(&config).await;
    publisher.send("offers", "probe").await;
    world.wait_until_terminal(2).await;
    assert_eq!(first.state().accepted.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_resend_stays_with_a_spare_that_refuses_it_for_its_account_or_route() {
    for code in [TRIAL_ACCOUNT, NO_ROUTE] {
        let world = World::new().await;
        let first = failing_at_first(1).await;
        let spare = Fake::serve(move |_, _| {
            Reply::json(400, json!({ "code": code, "message": "Unverified" }))
        })
        .await;
        let config = at_least_once(config(&world, &[&first, &spare]));
        let publisher = world.publisher(&config).await;
        let _worker = world.start_with_roles(&config, "worker").await;
        publisher.send("codes", "k").await;
        world
            .wait_for_row("is in doubt", "codes", "k", |row| row.doubt_cause.is_some())
            .await;
        // As after a refusal, once the resolver has decided on another resend.
        let pin = "update entry set is_pinned = true,
            phase = 'queued', due_at = now(), provider = 'p1', possible_duplicates = 1";
        execute(&world, pin).await;

        // A claimed row is `sending` too, so only the recorded request shows that it has gone to the resolver.
        let ended = "select true from entry where phase = 'sent'
            or exists (select from provider_request where provider = 'p1' and outcome = 'not_sent')";
        wait_until("the resend ends", async || {
            sqlx::query(ended)
                .fetch_optional(&world.database.pool)
                .await
                .unwrap()
        })
        .await;
        let row = world.wait_for_row("exists", "codes", "k", |_| true).await;
        assert_eq!((row.phase, &*row.provider), (Sending, "p1"), "{code}");
        assert_eq!(row.possible_duplicates, 1);
    }
}

/// `p0` serves only the US, and only `p1` has a `validity`.
#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_is_resent_after_the_account_limit_of_a_stand_in_but_not_after_its_validity() {
    let world = World::new().await;
    let (first, spare) = (twilio(0, |_| false).await, twilio(0, |_| false).await);
    let mut config = at_least_once(config(&world, &[&first, &spare]));
    let receipts = "receipts = { secret = \"secret\" }";
    let toml = config
        .toml()
        .replace("channels.codes", "channels.sms")
        .replace("resend = { ", "resend = { undelivered = true, ")
        .replace(
            "[providers.p0]",
            &format!("[providers.p0]\n{receipts}\nregions = [\"US\"]"),
        )
        .replace(
            "[providers.p1]",
            &format!("[providers.p1]\n{receipts}\nvalidity = \"5m\""),
        );
    let toml = toml + "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n";
    config.whole = Some(toml.clone());
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    wait_until("the channel resends", async || {
        let query = sqlx::query("select from resending_channel");
        query.fetch_optional(&world.database.pool).await.unwrap()
    })
    .await;
    let parsed =
        nuncio::config::parse("nuncio.toml", &toml, &|_| None).unwrap_or_else(|it| panic!("{it}"));
    let recorder = ReceiptRecorder {
        ledger: Ledger::open(&parsed).unwrap(),
        metrics: nuncio::telemetry::metrics::Metrics::new().into(),
    };
    // The provider, the request's cause, and whether it is resent.
    let fail = async |key: &str, to: &str, code: &str, cause| {
        let row = send(&world, &publisher, "sms", message(key, to)).await;
        let mut incoming = receipt(Some(row.id), None, Delivery::Undelivered);
        incoming.provider = row.provider.as_str().into();
        (incoming.receipt.error_code, incoming.receipt.cause) = (Some(code.into()), Some(cause));
        recorder.receive(&[incoming]).await.unwrap();
        let all = requests(&world, key).await;
        (row.provider, all[0].cause.unwrap(), all.len() > 1)
    };
    let (p0, p1) = (|| "p0".to_owned(), || "p1".to_owned());
    assert_eq!(
        fail("a", &american(0), "21408", Refused).await,
        (p0(), Refused, false)
    );
    assert_eq!(
        fail("b", "+442079460018", "21408", Refused).await,
        (p1(), Refused, false)
    );
    assert_eq!(
        fail("c", &american(1), "30036", Route).await,
        (p0(), Route, true)
    );
    operate(&world, &config, &["pause", "--provider", "p0"]).await;
    worker.wait_for_log("paused by an operator").await;
    assert_eq!(
        fail("d", &american(2), "30036", Route).await,
        (p1(), Route, false)
    );
    assert_eq!(
        fail("e", &american(3), "30450", Refused).await,
        (p1(), Refused, false)
    );
    assert_eq!(
        fail("f", &american(4), "21408", Refused).await,
        (p1(), Route, true)
    );
    operate(&world, &config, &["resume", "--provider", "p0"]).await;
    wait_until("the first provider gets the resend", async || {
        let resend = requests(&world, "f").await.remove(1);
        resend.provider_id.filter(|_| resend.provider == Some(p0()))
    })
    .await;
}
