//! A replay is recorded before it is made. If the resolver dies during it, the log's settle time then counts from the
//! replay.

use chrono::{DateTime, Utc};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World, execute};

#[tokio::test]
async fn a_replay_is_recorded_while_it_is_in_flight() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::ReplayAndLookup));
    let reference = World::reference("sms", "order-1");
    world
        .sandbox
        .script([(reference, vec![Fault::Drop, Fault::Hang])])
        .await;
    let mut worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;

    // The first request is lost. The replay is accepted, but gets no response.
    let arrived = world.sandbox.wait_for_sends(reference, 1).await;
    let replayed_at = arrived.requests[1]["at"].as_str().expect("a time");
    let replayed_at: DateTime<Utc> = replayed_at.parse().expect("a time");
    worker.kill().await;

    let last_request_at: DateTime<Utc> =
        sqlx::query_scalar("select last_request_at from notification where id = $1")
            .bind(reference)
            .fetch_one(&world.database.pool)
            .await
            .expect("the row exists");
    assert!(
        last_request_at >= replayed_at,
        "replayed at {replayed_at}, but the last recorded request is at {last_request_at}"
    );
}

#[tokio::test]
async fn a_receipt_during_a_refused_replay_settles_the_message_without_a_lost_claim() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Replay).timeouts("3s", "10m");
    let config = world.config().channel(channel);
    let receipt = "create function deliver() returns trigger language plpgsql as $$
            begin new.delivery = 'delivered'; new.delivery_at = now(); return new; end $$;
        create trigger deliver before update on entry for each row
            when (new.attempt > 1 and new.last_request_at = new.due_at) execute function deliver()";
    execute(&world, receipt).await;
    let faults = vec![Fault::Drop, Fault::BadNumber];
    world.sandbox.script([("*", faults)]).await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;

    let rows = world.wait_until_terminal(1).await;
    assert_eq!(rows[0].settled_by.as_deref(), Some("receipt"));
    let lost = sqlx::query_scalar::<_, i64>("select count(*) from lost_claim");
    assert_eq!(lost.fetch_one(&world.database.pool).await.unwrap(), 0);
}
