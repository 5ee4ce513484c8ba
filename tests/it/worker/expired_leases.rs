//! Workers that freeze until their lease has expired, and then resume.

use std::time::{Duration, Instant};

use nuncio::domain::phase::Phase::{Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::wording::normalize;
use crate::harness::{Channel, Proxy, Row, Supports, Worker, World, wait_until};

/// Longer than these tests' lease. Only the ledger's clock advances, so the worker still considers its lease valid and
/// only the ledger can fence its late write.
const PAST_THE_LEASE: Duration = Duration::from_secs(61);

/// The timeout of the request that is in flight when its worker is frozen.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

#[tokio::test]
async fn a_worker_with_an_expired_lease_cannot_overwrite_a_newer_attempt() {
    let world = World::new().await;
    let short_timeout = Channel::new("sms", AtLeastOnce, Supports::Nothing).timeouts("8s", "60s");
    let long_timeout = Channel::new("sms", AtLeastOnce, Supports::Nothing).timeouts("50s", "60s");
    let first_config = world.config().channel(short_timeout);
    let second_config = world.config().channel(long_timeout).grace("55s");
    let reference = World::reference("sms", "order-1");
    world
        .sandbox
        .script([(reference, vec![Fault::Hang, Fault::Hang])])
        .await;
    let mut first = world.start_with_roles(&first_config, "worker").await;
    let publisher = world.publisher(&first_config).await;
    publisher.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(reference, 1).await;
    first.suspend();
    world.advance_time(PAST_THE_LEASE).await;

    // Another worker takes over the expired lease and resends.
    let second = world.start(&second_config).await;
    world.sandbox.wait_for_sends(reference, 2).await;
    let taken = world.row("sms", "order-1").await;
    assert_eq!((taken.phase, taken.attempt), (Sending, 3));
    assert_eq!(taken.possible_duplicates, 1);

    // The first worker resumes and tries to record its timeout.
    first.resume();
    wait_for_late_write(&mut first).await;
    assert_eq!(world.row("sms", "order-1").await, taken);

    world.sandbox.release().await;
    world.wait_until_terminal(1).await;
    let row = world.row("sms", "order-1").await;
    assert_eq!((row.phase, row.attempt), (Sent, 3));
    for worker in [first, second] {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&second_config).await;
}

#[tokio::test]
async fn a_late_response_does_not_move_a_row_that_was_parked_meanwhile() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("8s", "60s");
    let config = world.config().channel(channel);
    let reference = World::reference("sms", "order-1");
    world.sandbox.script([(reference, vec![Fault::Hang])]).await;
    let mut first = world.start_with_roles(&config, "worker").await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(reference, 1).await;
    let requested = Instant::now();
    first.suspend();
    world.sandbox.release().await;
    world.advance_time(PAST_THE_LEASE).await;

    let second = world.start(&config).await;
    let parked = wait_for_parked(&world).await;
    wait_until("the request has timed out", async || {
        (requested.elapsed() > REQUEST_TIMEOUT).then_some(())
    })
    .await;
    first.resume();
    wait_for_late_write(&mut first).await;
    assert_eq!(world.row("sms", "order-1").await, parked);
    for worker in [first, second] {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn a_worker_frozen_after_its_claim_makes_no_request_on_an_expired_lease() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("3s", "8100ms");
    let config = world.config().channel(channel);
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    ledger_proxy.hold_after("order-1");
    world.publisher(&config).await.send("sms", "order-1").await;
    // The claim is committed, and the worker does not know it yet.
    ledger_proxy.wait_for_trap().await;
    worker.suspend();
    ledger_proxy.release();
    let has_expired = |row: &Row| row.lease_ends().is_some_and(|end| end < chrono::Utc::now());
    world
        .wait_for_row("past its lease", "sms", "order-1", has_expired)
        .await;

    // No other process has taken over, so only the worker's own clock prevents the request.
    worker.resume();
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.attempt, row.sends), (Sent, 2, 1));
    let entry = &world.history("sms", "order-1").await[0];
    insta::assert_snapshot!(normalize(&entry.detail), @"not sent, no request was made: the lease would have expired during the request");
    assert_eq!(worker.stop().await.code, Some(0));
    world.audit(&config).await;
}

#[tokio::test]
async fn one_message_published_twenty_times_to_four_workers_is_sent_once() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        workers.push(world.start_with_roles(&config, "worker").await);
    }
    publisher
        .send_all((0..20).map(|_| ("sms".into(), "order-1".into())))
        .await;
    wait_until("nineteen are dropped", async || {
        let mut dropped = 0.0;
        for worker in &mut workers {
            let metrics = worker.metrics().await;
            dropped += metrics.sum("nuncio_duplicates_dropped_total", "");
        }
        (dropped == 19.0).then_some(())
    })
    .await;
    let rows = world.wait_until_terminal(1).await;
    for worker in workers {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    assert_eq!(
        world.sandbox.requests_for(rows[0].id).await.requests.len(),
        1
    );
    world.audit(&config).await;
}

async fn wait_for_parked(world: &World) -> Row {
    world
        .wait_for_row("parked", "sms", "order-1", |row| row.phase == Parked)
        .await
}

/// Waits until a worker has tried to write an outcome and changed no row.
async fn wait_for_late_write(worker: &mut Worker) {
    wait_until("the late write is counted as lost", async || {
        let lost = worker.metrics().await.sum("nuncio_moves_lost_total", "");
        (lost == 1.0).then_some(())
    })
    .await;
}
