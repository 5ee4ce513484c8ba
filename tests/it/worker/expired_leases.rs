//! Workers that stand still past their lease, and then go on as if nothing had happened.

use std::time::{Duration, Instant};

use nuncio::domain::phase::Phase::{Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::wording::stable;
use crate::harness::{Channel, Gives, Proxy, Row, Worker, World, wait_until};

/// Longer than a lease here. It ends for the ledger only, which is what fences a late write; the worker, whose
/// own clock stands where it was, would have written within its lease.
const PAST_THE_LEASE: Duration = Duration::from_secs(61);

/// Total time of a request that is to run out of it, and is still in flight when its worker is made to stand still.
const LIMIT: Duration = Duration::from_secs(8);

#[tokio::test]
async fn a_worker_that_wakes_up_after_its_lease_cannot_touch_the_attempt_of_another() {
    let world = World::new().await;
    let hasty = Channel::new("sms", AtLeastOnce, Gives::Nothing).times("8s", "60s");
    let patient = Channel::new("sms", AtLeastOnce, Gives::Nothing).times("50s", "60s");
    let first_config = world.config().channel(hasty);
    let second_config = world.config().channel(patient).grace("55s");
    let reference = World::reference("sms", "order-1");
    world
        .sandbox
        .script([(reference, vec![Fault::Hang, Fault::Hang])])
        .await;
    let mut first = world.start_as(&first_config, "worker").await;
    let publisher = world.publisher(&first_config).await;
    publisher.send("sms", "order-1").await;
    world.sandbox.sent(reference, 1).await;
    first.stand_still();
    world.let_pass(PAST_THE_LEASE).await;

    // Another takes over when the lease is past, and sends again.
    let second = world.start(&second_config).await;
    world.sandbox.sent(reference, 2).await;
    let taken = world.row("sms", "order-1").await;
    assert_eq!((taken.phase, taken.attempt), (Sending, 3));
    assert_eq!(taken.possible_duplicates, 1);

    // The first wakes up, finds its request timed out, and writes that down.
    first.go_on();
    late_write(&mut first).await;
    assert_eq!(world.row("sms", "order-1").await, taken);

    world.sandbox.release().await;
    world.rest(1).await;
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
    let channel = Channel::new("sms", AtMostOnce, Gives::Nothing).times("8s", "60s");
    let config = world.config().channel(channel);
    let reference = World::reference("sms", "order-1");
    world.sandbox.script([(reference, vec![Fault::Hang])]).await;
    let mut first = world.start_as(&config, "worker").await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world.sandbox.sent(reference, 1).await;
    let asked = Instant::now();
    first.stand_still();
    world.sandbox.release().await;
    world.let_pass(PAST_THE_LEASE).await;

    let second = world.start(&config).await;
    let parked = parked(&world).await;
    wait_until("the request has run out of time", async || {
        (asked.elapsed() > LIMIT).then_some(())
    })
    .await;
    first.go_on();
    late_write(&mut first).await;
    assert_eq!(world.row("sms", "order-1").await, parked);
    for worker in [first, second] {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn a_worker_that_stood_still_between_claim_and_request_makes_none_after_its_lease() {
    let world = World::new().await;
    let to_the_ledger = Proxy::before_url(&world.database.url).await;
    let channel = Channel::new("sms", AtMostOnce, Gives::Nothing).times("1s", "6100ms");
    let config = world.config().channel(channel);
    let proxied = config.clone().database_through(to_the_ledger.address);
    let worker = world.start_as(&proxied, "worker").await;
    to_the_ledger.hold_after("order-1");
    world.publisher(&config).await.send("sms", "order-1").await;
    // The claim is committed, and the worker does not know it yet.
    to_the_ledger.has_caught().await;
    worker.stand_still();
    to_the_ledger.let_go();
    let is_over = |row: &Row| row.lease_ends().is_some_and(|end| end < chrono::Utc::now());
    world
        .row_when("past its lease", "sms", "order-1", is_over)
        .await;

    // Nobody has taken it over: only its own clock keeps the worker from making the request.
    worker.go_on();
    let row = &world.rest(1).await[0];
    assert_eq!((row.phase, row.attempt, row.sends), (Sent, 2, 1));
    let told = &world.history("sms", "order-1").await[0];
    insta::assert_snapshot!(stable(&told.detail), @"not sent, no request was made: the lease would have expired during the request");
    assert_eq!(worker.stop().await.code, Some(0));
    world.audit(&config).await;
}

#[tokio::test]
async fn one_message_published_twenty_times_to_four_workers_is_sent_once() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Gives::Nothing));
    let publisher = world.publisher(&config).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        workers.push(world.start_as(&config, "worker").await);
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
    let rows = world.rest(1).await;
    for worker in workers {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    assert_eq!(world.sandbox.so_far(rows[0].id).await.requests.len(), 1);
    world.audit(&config).await;
}

async fn parked(world: &World) -> Row {
    world
        .row_when("parked", "sms", "order-1", |row| row.phase == Parked)
        .await
}

/// Waits until a worker has tried to write an outcome and changed no row.
async fn late_write(worker: &mut Worker) {
    wait_until("the late write is counted as lost", async || {
        let lost = worker.metrics().await.sum("nuncio_moves_lost_total", "");
        (lost == 1.0).then_some(())
    })
    .await;
}
