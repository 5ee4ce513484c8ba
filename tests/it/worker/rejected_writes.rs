//! Data that the database rejects does not affect the rest of its batch.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;

use crate::harness::{AMPLE_CONCURRENCY, Channel, Supports, World, body, execute, wait_until};

/// The sandbox refuses messages to this number as opted out.
const OPTED_OUT: &str = "+15550000002";

async fn count(world: &World, sql: &'static str) -> i64 {
    let count = sqlx::query_scalar(sql).fetch_one(&world.database.pool);
    count.await.expect(sql)
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_of_a_bisected_batch_are_settled_under_their_own_token() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    channel.concurrency = AMPLE_CONCURRENCY;
    channel.queue_type = "classic";
    let config = world.config().channel(channel).pool(4);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    // An invalid `send_at` would not do: a scheduled message may be claimed apart from the others.
    let reject = "alter table entry add constraint rejects_one check (key <> 'rejected')";
    execute(&world, reject).await;

    // While two claims wait for the lock, further deliveries gather into one batch.
    let mut barrier = world.database.session().await;
    let lock = sqlx::raw_sql("begin; lock table entry in share mode");
    lock.execute(&mut barrier).await.expect("locked");
    for claims in 1..=2 {
        publisher.send("sms", &format!("blocked {claims}")).await;
        world.database.wait_for_blocked_claims(claims).await;
    }
    for key in ["left", "rejected", "right"] {
        publisher.send("sms", key).await;
    }
    wait_until("the worker has every delivery", async || {
        let depths = world.broker.depths().await.expect("queue depths");
        (depths[&config.queue("sms")].unacked == 5).then_some(())
    })
    .await;
    let commit = sqlx::raw_sql("commit").execute(&mut barrier).await;
    commit.expect("committed");

    world.wait_until_terminal(4).await;
    worker.stop().await;
    // Under another token, an acceptance misses its batch and updates the entry instead.
    let accepted =
        "select count(*) from entry e join acceptance a on a.token = e.token and e.id = any(a.ids)";
    assert_eq!(count(&world, accepted).await, 4);
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_opt_out_blocks_no_other_outcome_and_is_stored_later() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("20s", "10m");
    channel.concurrency = 1;
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    let reject = "alter table suppression add constraint rejects_all check (false)";
    execute(&world, reject).await;

    let mut refused = body("sms", "refused");
    refused["to"] = json!(OPTED_OUT);
    publisher.json("sms", &refused).await;
    let error = worker.wait_for_log("cannot add a refused recipient").await;
    publisher.send("sms", "other").await;
    (world.wait_for_row("sent", "sms", "other", |row| row.phase == Phase::Sent)).await;
    let withheld = world.row("sms", "refused").await;
    assert_eq!(withheld.phase, Phase::Sending);
    assert!(error.contains(&withheld.id.to_string()), "{error}");

    let accept = "alter table suppression drop constraint rejects_all";
    execute(&world, accept).await;
    let settled = world.wait_for_row("final", "sms", "refused", |row| row.phase.is_final());
    assert_eq!(settled.await.phase, Phase::Suppressed);
    assert_eq!(count(&world, "select count(*) from suppression").await, 1);
    worker.stop().await;
    assert_eq!(
        world.count_log_lines(OPTED_OUT),
        0,
        "a recipient was logged"
    );
    world.audit(&config).await;
}
