//! A provider that cannot carry a sender to a country leaves those messages to a spare.

use std::ops::Range;

use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::ledger::Ledger;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox;
use serde_json::{Value, json};

use super::breaker::always;
use super::refusals::{config, twilio};
use super::resends::{operate, with_spare};
use crate::harness::fake::Fault;
use crate::harness::receipts::receipt;
use crate::harness::{Channel, Config, Publisher, Row, Supports, World, execute, wait_until};
use crate::providers::account::json_fault;

/// Logged by each process that learns of a route to avoid.
const AVOIDED: &str = "the channel prefers its other providers";

pub(super) fn ledger(world: &World) -> Ledger {
    Ledger::open(world.database.url.as_str()).unwrap()
}

pub(super) fn american(index: u32) -> String {
    format!("+1415555{}", 2000 + index)
}

pub(super) fn message(key: &str, to: &str) -> Value {
    json!({ "version": 1, "key": key, "to": to, "text": key })
}

pub(super) async fn send(
    world: &World,
    publisher: &Publisher,
    channel: &str,
    message: Value,
) -> Row {
    publisher.json(channel, &message).await;
    let key = message["key"].as_str().unwrap();
    world
        .wait_for_row("is final", channel, key, |row| row.phase.is_final())
        .await
}

/// Records the receipts of `p0` for these rows, one at a time. `Undelivered` blames the route.
async fn report(world: &World, rows: &[Row], delivery: Delivery) {
    let recorder = ReceiptRecorder {
        ledger: ledger(world),
        metrics: nuncio::telemetry::metrics::Metrics::new().into(),
    };
    for row in rows {
        let mut incoming = receipt(Some(row.id), None, delivery);
        incoming.provider = "p0".into();
        if delivery == Delivery::Undelivered {
            incoming.receipt.beyond = ReceiptScope::Route;
        }
        recorder.receive(&[incoming]).await.unwrap();
    }
}

async fn send_offers(world: &World, publisher: &Publisher, recipients: Range<u32>) -> Vec<Row> {
    let mut rows = Vec::new();
    for index in recipients {
        let offer = message(&format!("offer {index}"), &american(index));
        rows.push(send(world, publisher, "offers", offer).await);
    }
    rows
}

/// Makes `p0` the route to avoid for offers to the US.
async fn avoid_first_provider(world: &World) {
    let insert = "insert into failing_route values ('offers', 'p0', 'US', '{}', now(), now() + interval '1 hour')";
    execute(world, insert).await;
}

pub(super) fn at_least_once(mut config: Config) -> Config {
    config.whole = Some(config.toml().replace("at-most-once", "at-least-once"));
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_route_or_own_sender_tries_the_spare_then_fails_and_trips_no_breaker() {
    for (code, spare_tries) in [(21612, true), (21606, true), (21408, false)] {
        let world = World::new().await;
        let first = twilio(code, |_| true).await;
        let second = twilio(21612, |text| text == "offer 0").await;
        let config = config(&world, &[&first, &second]);
        let publisher = world.publisher(&config).await;
        let _worker = world.start(&config).await;
        for index in 0..7 {
            let mut offer = message(&format!("offer {index}"), &american(index));
            offer["from"] = "SHOP".into();
            let row = send(&world, &publisher, "offers", offer).await;
            let expected = match spare_tries {
                true if index == 0 => (Phase::Failed, "p1", 2),
                true => (Phase::Sent, "p1", 2),
                false => (Phase::Failed, "p0", 1),
            };
            assert_eq!(
                (row.phase, &*row.provider, row.generation),
                expected,
                "{code}"
            );
        }
        assert_eq!(ledger(&world).unavailable_providers().await.unwrap(), []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn receipts_for_five_recipients_move_only_that_channel_and_country_to_the_spare() {
    let world = World::new().await;
    let (first, second) = (twilio(0, |_| false).await, twilio(0, |_| false).await);
    let config = config(&world, &[&first, &second]);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    let ledger = ledger(&world);
    let is_avoided = async || {
        !ledger
            .availability_snapshot()
            .await
            .unwrap()
            .avoided
            .is_empty()
    };
    let rows = send_offers(&world, &publisher, 0..10).await;
    report(&world, &rows[..4], Delivery::Undelivered).await;
    report(&world, &rows[4..5], Delivery::Delivered).await;
    for _ in 0..2 {
        report(&world, &rows[5..9], Delivery::Undelivered).await;
    }
    assert!(!is_avoided().await, "four recipients since the delivery");
    report(&world, &rows[9..], Delivery::Undelivered).await;
    assert!(is_avoided().await);
    worker.wait_for_log(AVOIDED).await;

    for (channel, to, provider) in [
        ("offers", "+14155552100", "p1"),
        ("offers", "+447400123456", "p0"),
        ("codes", "+14155552100", "p0"),
    ] {
        let row = send(&world, &publisher, channel, message(to, to)).await;
        assert_eq!(row.provider, provider, "{channel} {to}");
    }
    assert_eq!(second.state().accepted.len(), 1, "nothing is resent");
    assert_eq!(ledger.unavailable_providers().await.unwrap(), []);

    execute(
        &world,
        "update failing_route set avoided_until = avoided_until - interval '5 minutes', last_at = last_at - interval '5 minutes'",
    )
    .await;
    let next = std::cell::Cell::new(200);
    let returned = wait_until("the first provider is used again", async || {
        let index = next.replace(next.get() + 1);
        let rows = send_offers(&world, &publisher, index..index + 1).await;
        (rows[0].provider == "p0").then_some(rows)
    });
    report(&world, &returned.await, Delivery::Undelivered).await;
    assert!(is_avoided().await, "still no delivery");
    let wait = sqlx::query_scalar::<_, String>(
        "select (avoided_until - last_at)::text from failing_route",
    );
    assert_eq!(
        wait.fetch_one(&world.database.pool).await.unwrap(),
        "00:20:00"
    );

    let listed = world.nuncio(&config, &["providers"]).await.stdout;
    assert!(
        listed.contains("Provider p0 is avoided on offers to US"),
        "{listed}"
    );
    world.nuncio(&config, &["providers", "try", "p0"]).await;
    assert!(!is_avoided().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_avoided_provider_gets_what_the_spare_refuses_but_not_what_it_throttles() {
    let world = World::new().await;
    let first = twilio(0, |_| false).await;
    let second = twilio(21612, |text| text == "offer 0").await;
    let config = config(&world, &[&first, &second]);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    avoid_first_provider(&world).await;
    worker.wait_for_log(AVOIDED).await;
    let refused = &send_offers(&world, &publisher, 0..1).await[0];
    assert_eq!((refused.phase, &*refused.provider), (Phase::Sent, "p0"));
    second.inject(json_fault(429, json!({ "code": 20429 })));
    let throttled = &send_offers(&world, &publisher, 1..2).await[0];
    assert_eq!((throttled.phase, &*throttled.provider), (Phase::Sent, "p1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_spare_an_avoided_provider_still_sends() {
    let world = World::new().await;
    let config = config(&world, &[&twilio(0, |_| false).await]);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    avoid_first_provider(&world).await;
    worker.wait_for_log(AVOIDED).await;
    let row = &send_offers(&world, &publisher, 0..1).await[0];
    assert_eq!((row.phase, row.attempt), (Phase::Sent, 1));
}

/// Invariant 11, for each way to a spare. 21408 is a fraud guard.
#[tokio::test(flavor = "multi_thread")]
async fn a_counted_resend_leaves_a_provider_that_is_avoided_or_refuses_its_route_or_sender() {
    for (code, counted, provider) in [
        (0, 1, "p1"),
        (21612, 1, "p1"),
        (21606, 1, "p1"),
        (21408, 1, "p0"),
        (0, 0, "p0"),
    ] {
        let world = World::new().await;
        let (first, second) = (twilio(0, |_| false).await, twilio(0, |_| false).await);
        let config = at_least_once(config(&world, &[&first, &second]));
        let publisher = world.publisher(&config).await;
        let mut worker = world.start_with_roles(&config, "worker").await;
        first.inject(Fault::LoseResponse);
        let mut offer = message("k", &american(0));
        offer["from"] = "SHOP".into();
        publisher.json("offers", &offer).await;
        world
            .wait_for_row("is in doubt", "offers", "k", |row| {
                row.doubt_cause.is_some()
            })
            .await;
        // As the resolver decides after a crash, which is no reason to move.
        let resend = async || {
            let update = "update entry set phase = 'queued', due_at = now(), doubt_cause = 'worker_lost', possible_duplicates = $1";
            sqlx::query(update)
                .bind(counted)
                .execute(&world.database.pool)
                .await
                .unwrap();
        };
        if code != 0 {
            first.inject(json_fault(400, json!({ "code": code })));
            resend().await;
        }
        if code == 21408 {
            let is_refused = |row: &Row| {
                row.last_text
                    .as_ref()
                    .is_some_and(|text| text.contains("HTTP 400"))
            };
            world
                .wait_for_row("is refused", "offers", "k", is_refused)
                .await;
        }
        if matches!(code, 0 | 21408) {
            avoid_first_provider(&world).await;
            worker.wait_for_log(AVOIDED).await;
            resend().await;
        }
        let row = &world.wait_until_terminal(1).await[0];
        let moves = u8::from(provider == "p1");
        assert_eq!(
            (row.phase, &*row.provider),
            (Phase::Sent, provider),
            "{code}"
        );
        // Both providers get identical bytes.
        assert_eq!(
            (row.generation, row.possible_duplicates),
            ((1 + moves).into(), counted)
        );
        assert_eq!(second.state().accepted.len(), usize::from(moves));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_resend_of_a_refused_message_tries_every_provider_again() {
    for (refusals, provider) in [(1, "p0"), (2, "p1")] {
        let world = World::new().await;
        let (first, second) = (twilio(0, |_| false).await, twilio(0, |_| false).await);
        for fake in std::iter::repeat_n(&first, refusals).chain([&second]) {
            fake.inject(json_fault(400, json!({ "code": 21612 })));
        }
        let mut config = config(&world, &[&first, &second]);
        config.whole = Some(config.toml().replace("max_sends = 2", "max_sends = 8"));
        let publisher = world.publisher(&config).await;
        let _worker = world.start(&config).await;
        assert_eq!(
            send_offers(&world, &publisher, 0..1).await[0].phase,
            Phase::Failed
        );
        operate(
            &world,
            &config,
            &["resolve", "offer 0", "--channel", "offers", "--resend"],
        )
        .await;
        let row = &world.wait_until_terminal(1).await[0];
        assert_eq!((row.phase, &*row.provider), (Phase::Sent, provider));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_leaves_a_failing_spare_for_a_route_that_is_only_late() {
    let (world, spare, config) =
        with_spare(Channel::new("sms", AtLeastOnce, Supports::Nothing).max_sends(100)).await;
    spare.plan(always(sandbox::Fault::Fail500)).await;
    let (ledger, publisher) = (ledger(&world), world.publisher(&config).await);
    ledger.migrate().await.unwrap();
    for (statement, is_only_late) in [
        (
            "insert into failing_route values ('sms', 'sms', 'US', '{}', now(), now() + interval '1 hour')",
            false,
        ),
        (
            r#"insert into route_profile (provider, destination, record) values ('sms', 'US', '{"was_late": true}')"#,
            true,
        ),
        ("update failing_route set recipients = '{a,b,c,d,e}'", false),
        ("update failing_route set recipients = '{}'", true),
    ] {
        execute(&world, statement).await;
        let avoided = ledger.availability_snapshot().await.unwrap().avoided;
        assert_eq!(avoided[0].is_only_late, is_only_late, "{statement}");
    }
    let _worker = world.start(&config).await;
    let row = send(&world, &publisher, "sms", message("k", &american(0))).await;
    assert_eq!(
        (row.phase, &*row.provider, row.generation),
        (Phase::Sent, "sms", 2)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_email_ends_the_run_of_its_route() {
    let world = World::new().await;
    let config = config(&world, &[&twilio(0, |_| false).await]);
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    let rows = send_offers(&world, &publisher, 0..1).await;
    execute(&world, "update entry set recipient = 'made-up@outlook.com'").await;
    execute(
        &world,
        "insert into failing_route values ('offers', 'p0', 'outlook.com', '{a}')",
    )
    .await;
    report(&world, &rows, Delivery::Delivered).await;
    let run = sqlx::query_scalar::<_, i32>("select cardinality(recipients) from failing_route");
    assert_eq!(run.fetch_one(&world.database.pool).await.unwrap(), 0);
}
