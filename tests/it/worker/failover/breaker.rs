//! The circuit breaker: one worker detects a provider's failure, and all workers react.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, FaultPlan};

use crate::harness::{Channel, Row, Supports, Worker, World, body, wait_until};

/// A plan that applies this fault to every request.
pub(super) fn always(fault: Fault) -> FaultPlan {
    FaultPlan {
        rates: [(fault, 1.0)].into(),
        ..FaultPlan::default()
    }
}

pub(super) fn keys(channel: &str, count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(move |n| (channel.to_owned(), format!("{channel} {n}")))
}

/// Waits until the worker reports a provider as unavailable for this cause.
pub(super) async fn wait_for_breaker(worker: &mut Worker, cause: &str) {
    let cause = format!("cause=\"{cause}\"");
    wait_until(
        "the worker reports the provider as unavailable",
        async || {
            let metrics = worker.metrics().await;
            (metrics.sum("nuncio_provider_closed", &cause) == 1.0).then_some(())
        },
    )
    .await;
}

async fn requests(world: &World) -> u64 {
    let summary = world.sandbox.summary().await;
    summary["requests"].as_u64().expect("a count")
}

/// Simulates another worker tripping the breaker for an hour.
pub(super) async fn make_unavailable(world: &World, provider: &str) {
    sqlx::query(
        "insert into closed_provider (provider, cause, detail, opens_at, times)
         values ($1, 'account_refused', 'HTTP 401', now() + interval '1 hour', 1)",
    )
    .bind(provider)
    .execute(&world.database.pool)
    .await
    .expect("the statement succeeds");
}

/// Simulates a successful probe by another worker.
pub(super) async fn make_available(world: &World) {
    sqlx::query("delete from closed_provider")
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
}

/// Ends every pause, so that a probe is due.
async fn end_pauses(world: &World) {
    sqlx::query("update closed_provider set opens_at = now()")
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_held_by_an_account_refusal_are_sent_once_after_recovery() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel.max_sends(1).concurrency(4));
    let publisher = world.publisher(&config).await;
    world
        .sandbox
        .plan(FaultPlan {
            rates: [(Fault::Unauthorized, 0.5), (Fault::Redirect, 0.5)].into(),
            ..FaultPlan::default()
        })
        .await;
    let mut first = world.start(&config).await;
    let mut second = world.start(&config).await;
    publisher.send_all(keys("sms", 50)).await;
    for worker in [&mut first, &mut second] {
        wait_for_breaker(worker, "account_refused").await;
        worker
            .wait_for_log("all its providers are unavailable channel=sms")
            .await;
        assert_eq!(
            worker.readiness().await.status,
            200,
            "a paused worker is still ready"
        );
    }
    let refused = requests(&world).await;
    assert!(refused < 25, "{refused} of 50 messages were attempted");
    world.sandbox.plan(FaultPlan::default()).await;

    for row in world.wait_until_terminal(50).await {
        let state = (row.phase, row.sends, row.generation);
        assert_eq!(state, (Phase::Sent, 1, 1), "{row:#?}");
    }
    let summary = world.sandbox.summary().await;
    assert_eq!(
        (&summary["sent"], &summary["redirects_followed"]),
        (&50.into(), &0.into())
    );
    wait_until("both workers resume", async || {
        let paused = first.metrics().await.sum("nuncio_channel_paused", "")
            + second.metrics().await.sum("nuncio_channel_paused", "");
        (paused == 0.0).then_some(())
    })
    .await;
    first.stop().await;
    second.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_started_during_an_outage_makes_no_request_and_claims_nothing() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    publisher.send_all(keys("sms", 20)).await;
    make_unavailable(&world, "sms").await;
    let mut worker = world.start(&config).await;
    worker
        .wait_for_log("all its providers are unavailable channel=sms")
        .await;
    assert_eq!(requests(&world).await, 0);
    assert!(
        world.rows().await.is_empty(),
        "the backlog stays in the broker"
    );
    let ready = worker.readiness().await.json();
    assert_eq!(ready["paused"], serde_json::json!(["sms"]), "{ready}");
    make_available(&world).await;
    world.wait_until_terminal(20).await;
    assert_eq!(requests(&world).await, 20);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_consecutive_failures_a_single_probe_restores_the_provider_for_all_workers() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay).max_sends(50));
    let publisher = world.publisher(&config).await;
    world.sandbox.plan(always(Fault::Refuse503)).await;
    let mut first = world.start(&config).await;
    let mut second = world.start(&config).await;
    publisher.send_all(keys("sms", 60)).await;
    for worker in [&mut first, &mut second] {
        wait_for_breaker(worker, "failing").await;
        worker.wait_for_log("channel paused").await;
    }
    // From now on, requests hang until the test releases them.
    world.sandbox.plan(always(Fault::HangBefore)).await;
    end_pauses(&world).await;
    let holding = async || world.sandbox.summary().await["holding"].as_u64();
    wait_until("the probe is in flight", async || {
        (holding().await == Some(1)).then_some(())
    })
    .await;
    // Give both workers time to see that the pause is over and that the probe is taken.
    let began = chrono::Utc::now();
    wait_until("both workers have polled", async || {
        (chrono::Utc::now() - began > chrono::TimeDelta::seconds(3)).then_some(())
    })
    .await;
    assert_eq!(holding().await, Some(1), "one probe");
    world.sandbox.plan(FaultPlan::default()).await;
    world.sandbox.release().await;
    world.wait_until_terminal(60).await;
    assert_eq!(world.sandbox.summary().await["sent"], 60);
    first.stop().await;
    second.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_pauses_every_worker_until_it_expires() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let throttled = World::reference("sms", "throttled");
    // Longer than the test, so that both workers see the pause however slow they are.
    let wait = std::time::Duration::from_mins(10);
    world
        .sandbox
        .script([(throttled, vec![Fault::Throttle(wait)])])
        .await;
    let mut first = world.start(&config).await;
    let mut second = world.start(&config).await;
    publisher.send("sms", "throttled").await;
    for worker in [&mut first, &mut second] {
        wait_for_breaker(worker, "throttled").await;
    }
    let is_queued = |row: &Row| row.phase == Phase::Queued;
    world
        .wait_for_row("queued", "sms", "throttled", is_queued)
        .await;
    publisher.send_all(keys("sms", 20)).await;

    // Skip all but 5 s of the pause.
    let opens_at: chrono::DateTime<chrono::Utc> = sqlx::query_scalar(
        "with retry as (update entry set due_at = now() where key = 'throttled')
         update closed_provider set opens_at = opens_at - interval '595 s' returning opens_at",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("the provider is unavailable");
    world.wait_until_terminal(21).await;
    for (_, key) in keys("sms", 20) {
        let arrived = world
            .sandbox
            .requests_for(World::reference("sms", &key))
            .await;
        let at = arrived.requests[0]["at"].as_str().expect("a time");
        let at: chrono::DateTime<chrono::Utc> = at.parse().expect("a time");
        assert!(at >= opens_at, "{key} went out at {at}, before {opens_at}");
        assert_eq!(arrived.requests.len(), 1);
    }
    let requests = world.sandbox.requests_for(throttled).await.requests;
    assert_eq!(requests.len(), 2);
    let throttled_at: chrono::DateTime<chrono::Utc> =
        serde_json::from_value(requests[0]["at"].clone()).expect("a time");
    assert!(opens_at > throttled_at, "the pause was too short");
    first.stop().await;
    second.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prefetched_messages_are_stored_in_the_ledger_during_a_long_pause() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    make_unavailable(&world, "sms").await;
    wait_for_breaker(&mut worker, "account_refused").await;
    // More than the prefetch limit.
    publisher.send_all(keys("sms", 150)).await;
    let held = wait_until("the worker unsubscribes", async || {
        let rows = world.rows().await;
        let consumers: i64 = world
            .broker
            .queues()
            .await
            .values()
            .map(|q| q.1 as i64)
            .sum();
        // The worker unsubscribes before it stores its prefetched messages.
        (consumers == 0 && !rows.is_empty()).then_some(rows)
    })
    .await;
    assert!(
        held.iter()
            .all(|row| row.phase == Phase::Queued && row.attempt == 0)
    );
    assert!(held.len() <= 100, "{} held", held.len());
    assert_eq!(requests(&world).await, 0);
    make_available(&world).await;
    for row in world.wait_until_terminal(150).await {
        assert_eq!((row.phase, row.attempt), (Phase::Sent, 1), "{row:#?}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_avoids_the_message_that_tripped_the_breaker() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let bad = World::reference("sms", "bad");
    let refusals = vec![Fault::Unauthorized; 100];
    world.sandbox.script([(bad, refusals)]).await;
    let mut good = body("sms", "good");
    good["send_at"] = "9999-12-31T23:59:59Z".into();
    let mut worker = world.start(&config).await;
    publisher.json("sms", &good).await;
    let is_queued = |row: &Row| row.phase == Phase::Queued;
    world.wait_for_row("queued", "sms", "good", is_queued).await;
    publisher.send("sms", "bad").await;
    wait_for_breaker(&mut worker, "account_refused").await;
    let tried = |row: &Row| row.phase == Phase::Queued && row.attempt > 0;
    world.wait_for_row("attempted", "sms", "bad", tried).await;
    // The bad message has been due for longer.
    sqlx::query(
        "update entry set due_at = now() - make_interval(mins => case when key = 'bad' then 9 else 1 end)",
    )
    .execute(&world.database.pool)
    .await
    .expect("both are due");
    let before = world.sandbox.requests_for(bad).await.requests.len();
    end_pauses(&world).await;
    let is_sent = |row: &Row| row.phase == Phase::Sent;
    world.wait_for_row("sent", "sms", "good", is_sent).await;
    let first = |requests: &[serde_json::Value], index: usize| {
        let request = requests.get(index)?;
        Some(request["at"].as_str().expect("a time").to_owned())
    };
    let good = world
        .sandbox
        .requests_for(World::reference("sms", "good"))
        .await;
    let bad = world.sandbox.requests_for(bad).await;
    let sent = first(&good.requests, 0).expect("it was sent");
    assert!(first(&bad.requests, before).is_none_or(|next| next > sent));
    worker.stop().await;
}
