//! A channel's `budget`.

use std::time::Duration;

use chrono::{DateTime, Utc};
use nuncio::domain::gate::quota::Quota;
use nuncio::domain::phase::Phase::{Failed, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::ledger::claim::gate::BudgetState;
use nuncio::ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio::ledger::claim::quota::RequestId;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{ANN, BAD_NUMBER, config, count, delivered, message, send};
use crate::harness::{Channel, Flow, Proxy, Row, Supports, World, execute, wait_until};

/// The units used and the units of a rejected message.
async fn usage(world: &World) -> Option<(i64, i64)> {
    let usage = sqlx::query_as("select used, rejected_units from budget_usage");
    usage
        .fetch_optional(&world.database.pool)
        .await
        .expect("readable")
}

async fn wait_for_exhaustion(world: &World, sent: usize) {
    wait_until("the budget is exhausted", async || {
        let (_, rejected) = usage(world).await?;
        (rejected > 0 && count(&world.rows().await, Sent) >= sent).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_over_the_budget_wait_until_it_is_raised_or_the_period_ends() {
    let world = World::new().await;
    let small = config(&world, "budget = \"11/d\"");
    let workers = [world.start(&small).await, world.start(&small).await];
    let publisher = world.publisher(&small).await;
    for number in 0..20 {
        let two_segments = message(&format!("k{number}"), json!({ "text": "x".repeat(200) }));
        publisher.json("sms", &two_segments).await;
    }
    wait_for_exhaustion(&world, 5).await;
    for mut worker in workers {
        worker.ready().await;
        worker.stop().await;
    }
    assert_eq!(
        (delivered(&world).await, usage(&world).await),
        (5, Some((10, 2)))
    );

    let stuck = world.nuncio(&small, &["list", "--stuck", "--json"]).await;
    let stuck: serde_json::Value = serde_json::from_str(&stuck.stdout).expect("JSON");
    let finding = &stuck["health"][0];
    assert_eq!(
        json!([finding["code"], finding["level"], finding["count"]]),
        json!(["budget", "critical", 10])
    );

    let rows = world.rows().await;
    let waiting = rows.iter().find(|row| row.phase == Queued).expect("a row");
    let explained = world.nuncio(&small, &["explain", &waiting.key]).await;
    assert!(
        explained.stdout.contains("`budget` is exhausted"),
        "{explained:?}"
    );

    let raised = config(&world, "budget = \"20/d\"");
    let worker = world.start(&raised).await;
    wait_for_exhaustion(&world, 10).await;
    assert_eq!(delivered(&world).await, 10);

    execute(
        &world,
        "update budget_usage set period_start = period_start - interval '1 day'",
    )
    .await;
    let rows = world.wait_until_terminal(20).await;
    assert_eq!((count(&rows, Sent), delivered(&world).await), (20, 20));
    // A held channel does not claim its rows again and again.
    assert!(
        rows.iter().all(|row| row.attempt < 10 && row.sends == 1),
        "{rows:#?}"
    );
    worker.stop().await;
    world.audit(&raised).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_possibly_sent_messages_are_charged_and_replays_are_free() {
    let world = World::new().await;
    let config = config(&world, "budget = \"2/d\"\nmax_segments = 1");
    let faults = vec![Fault::Refuse503, Fault::Ok, Fault::Drop];
    world.sandbox.script([(ANN, faults)]).await;
    let worker = world.start(&config).await;
    for (key, to, phase) in [
        ("refused", BAD_NUMBER, Failed),
        ("retried", ANN, Sent),
        ("replayed", ANN, Sent),
    ] {
        assert_eq!(send(&world, &config, key, to).await.phase, phase, "{key}");
    }
    assert_eq!(usage(&world).await, Some((2, 0)));
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replays_of_uncharged_claims_stay_within_the_budget() {
    let world = World::new().await;
    let proxy = Proxy::for_address(world.sandbox.address).await;
    proxy.set_flow(Flow::Hold);
    let mut unlimited = config(&world, "");
    unlimited.channels[0].provider = Some(proxy.address);
    let mut worker = world.start_with_roles(&unlimited, "worker").await;
    let publisher = world.publisher(&unlimited).await;
    for number in 0..12 {
        publisher.send("sms", &format!("k{number}")).await;
    }
    wait_until("all are claimed", async || {
        (count(&world.rows().await, Sending) == 12).then_some(())
    })
    .await;
    worker.kill().await;
    proxy.cut();
    proxy.set_flow(Flow::Pass);
    world.advance_time(Duration::from_mins(1)).await;

    let mut limited = config(&world, "budget = \"5/d\"\nmax_segments = 1");
    limited.channels[0].provider = Some(proxy.address);
    let worker = world.start(&limited).await;
    wait_until("each was checked", async || {
        let rows = world.rows().await;
        let is_checked = |row: &Row| row.phase == Sent || row.checks > 0;
        (rows.iter().all(is_checked) && count(&rows, Sent) >= 5).then_some(())
    })
    .await;
    assert_eq!(delivered(&world).await, 5);
    assert_eq!(usage(&world).await, Some((5, 1)));
    worker.stop().await;

    limited.channels[0].more = "budget = \"12/d\"\nmax_segments = 1\n".into();
    let worker = world.start(&limited).await;
    let rows = world.wait_until_terminal(12).await;
    assert_eq!((count(&rows, Sent), delivered(&world).await), (12, 12));
    worker.stop().await;
}

#[tokio::test]
async fn a_stalled_worker_cannot_refund_a_charge_that_a_replay_relies_on() {
    let world = World::new().await;
    let ledger = crate::harness::ledger::open(&world, 1);
    let period = Duration::from_hours(24);
    let budget = Quota { limit: 1, period };
    let request = |sends, attempt| RequestId {
        notification: World::reference("sms", "k"),
        sends,
        attempt,
    };
    let charge = async |request| {
        let terms = GateTerms {
            channel: "sms".into(),
            budget: Some(budget),
            keep_charge: period,
            ..GateTerms::default()
        };
        let query = GateQuery {
            request,
            to: ANN.into(),
            position: None,
            reserves: false,
            units: Some(1),
        };
        let snapshot = ledger.query_gate(terms, query).await;
        snapshot.expect("the ledger can be written").budget
    };
    let (original, replay, resend) = (request(1, 1), request(1, 2), request(2, 3));
    let BudgetState::Charged(unused) = charge(original).await else {
        panic!("the first request is within the budget");
    };
    assert_eq!(charge(replay).await, BudgetState::Spent);
    let refund = ledger.refund_budget("sms", budget, original, unused);
    refund.await.expect("the ledger can be written");
    assert_eq!(charge(resend).await, BudgetState::Exhausted);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_the_budget_does_not_use_up_the_dedupe_window() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Replay);
    let channel = channel.setting("budget = \"1/d\"\nmax_segments = 1");
    let config = world.config().channel(channel);
    let reference = World::reference("sms", "waits");
    let lost_response = vec![Fault::CutAfterAccept];
    world.sandbox.script([(reference, lost_response)]).await;
    let mut worker = world.start(&config).await;
    send(&world, &config, "fits", ANN).await;
    world.publisher(&config).await.send("sms", "waits").await;
    // Both its first claim and, after a restart, the claim of the due row are blocked.
    for attempt in [1, 2] {
        let is_blocked = |row: &Row| row.phase == Queued && row.attempt >= attempt;
        world
            .wait_for_row("blocked", "sms", "waits", is_blocked)
            .await;
        worker.stop().await;
        worker = world.start(&config).await;
    }
    execute(
        &world,
        "with waited as (
            update entry set accepted_at = accepted_at - interval '1 day',
                first_request_at = first_request_at - interval '1 day'
            where phase = 'queued')
         update budget_usage set period_start = period_start - interval '1 day'",
    )
    .await;
    let row = world.wait_for_row("final", "sms", "waits", |row| row.phase.is_final());
    assert_eq!(row.await.settled_by.as_deref(), Some("replay"));
    assert_eq!(world.sandbox.requests_for(reference).await.accepted, 1);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_claim_keeps_the_window_that_an_earlier_request_started() {
    let world = World::new().await;
    let retry = "retry = { first = \"10m\", longest = \"10m\" }";
    let config = config(
        &world,
        &format!("budget = \"1/d\"\nmax_segments = 1\n{retry}"),
    );
    let reference = World::reference("sms", "retried");
    let busy = vec![Fault::Refuse503];
    world.sandbox.script([(reference, busy)]).await;
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "retried").await;
    let window_start = async |attempt| -> Option<DateTime<Utc>> {
        let is_queued = |row: &Row| row.phase == Queued && row.attempt >= attempt;
        world
            .wait_for_row("queued", "sms", "retried", is_queued)
            .await;
        let start = sqlx::query_scalar("select first_request_at from entry where id = $1");
        let start = start.bind(reference).fetch_one(&world.database.pool);
        start.await.expect("readable")
    };
    let started = window_start(1).await;
    assert!(started.is_some());

    send(&world, &config, "fits", ANN).await;
    let retry_now = "update entry set due_at = now() where phase = 'queued'";
    execute(&world, retry_now).await;
    assert_eq!(window_start(2).await, started);
    worker.stop().await;
}
