//! Requests in flight hold no ack, connection or row lock.

use nuncio::domain::phase::Phase::{Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test]
async fn a_delivery_is_acked_before_the_provider_responds() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let mut config = world.config().channel(channel);
    // The broker delivers the second message only after the first is acked.
    config.prefetch = 1;
    let first = World::reference("sms", "order-1");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(first, 1).await;
    publisher.send("sms", "order-2").await;

    world
        .wait_for_row("sent", "sms", "order-2", |row| row.phase == Sent)
        .await;
    let row = world.row("sms", "order-1").await;
    assert_eq!(row.phase, Sending);
    assert_eq!(
        row.doubt_since, None,
        "the first request ended before the second was sent"
    );
    world.sandbox.release().await;
    world.wait_until_terminal(2).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_message_waiting_for_a_slot_is_acked_and_sent_from_the_ledger() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(1);
    let config = world.config().channel(channel);
    let first = World::reference("sms", "order-1");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    publisher.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(first, 1).await;
    publisher.send("sms", "order-2").await;
    publisher.send("sms", "order-3").await;
    for key in ["order-2", "order-3"] {
        world
            .wait_for_row("queued", "sms", key, |row| row.phase == Queued)
            .await;
    }
    assert_eq!(world.row("sms", "order-1").await.phase, Sending);
    world.sandbox.release().await;
    let rows = world.wait_until_terminal(3).await;
    assert!(rows.iter().all(|row| row.sends == 1), "{rows:#?}");
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn requests_in_flight_hold_no_connection_or_row_lock() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
        .pool(1);
    let hangs: Vec<_> = (1..=5)
        .map(|n| World::reference("sms", &format!("order-{n}")))
        .collect();
    let script = hangs.iter().map(|id| (*id, vec![Fault::Hang]));
    world.sandbox.script(script).await;
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher
        .send_all((1..=5).map(|n| ("sms".into(), format!("order-{n}"))))
        .await;
    for id in &hangs {
        world.sandbox.wait_for_sends(*id, 1).await;
    }

    // The one connection serves another message from claim to settle, and the readiness check.
    publisher.send("sms", "order-6").await;
    world
        .wait_for_row("sent", "sms", "order-6", |row| row.phase == Sent)
        .await;
    worker.ready().await;
    assert_eq!(world.sandbox.summary().await["holding"], 5);
    let (sessions, transactions): (i64, i64) = sqlx::query_as(
        "select count(*), count(*) filter (where state like 'idle in transaction%')
         from pg_stat_activity
         where datname = current_database() and application_name = 'nuncio'",
    )
    .fetch_one(&world.database.pool)
    .await
    .unwrap();
    assert_eq!((sessions, transactions), (1, 0));
    // None of the five rows is locked.
    let free: Vec<uuid::Uuid> = sqlx::query_scalar(
        "select e.id from entry e join notification n on n.id = e.id where n.phase = 'sending'
         for update of e skip locked",
    )
    .fetch_all(&world.database.pool)
    .await
    .unwrap();
    assert_eq!(free.len(), 5);

    world.sandbox.release().await;
    wait_until("nothing hangs", async || {
        (world.sandbox.summary().await["holding"] == 0).then_some(())
    })
    .await;
    world.wait_until_terminal(6).await;
    worker.stop().await;
    world.audit(&config).await;
}
