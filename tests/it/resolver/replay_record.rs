//! A replay is recorded before it is made. If the resolver dies during it, the log's settle time then counts from the
//! replay.

use chrono::{DateTime, Utc};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World};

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
