//! Detection of a restored ledger, and recovery from the gap.

mod aurora;
mod command;
mod deadline;
mod early_worker;
mod incident;
mod logs;
mod lost_changes;
mod lost_resends;
mod marks;
mod new_messages;
mod release;
mod same_text;
mod send_rest;
mod strict_order;
mod switchover;

use chrono::Utc;
use nuncio::domain::phase::Phase::{Parked, Queued, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::{Value, json};

use crate::harness::{Channel, Config, Row, Supports, Worker, World, body, execute, wait_until};

/// One channel for each source of evidence: none, a log, and replays.
const CHANNELS: [&str; 4] = ["amo", "amo-log", "alo-log", "alo-replay"];

fn config(world: &World) -> Config {
    world
        .config()
        .channel(Channel::new("amo", AtMostOnce, Supports::Nothing).without_listing())
        .channel(Channel::new("amo-log", AtMostOnce, Supports::Lookup))
        .channel(Channel::new("alo-log", AtLeastOnce, Supports::Lookup))
        .channel(Channel::new("alo-replay", AtLeastOnce, Supports::Replay).without_listing())
}

/// A message with `occurred_at`, which stays the same when it is published again.
fn dated(channel: &str, key: &str) -> Value {
    let mut message = body(channel, key);
    message["occurred_at"] = json!(Utc::now());
    message
}

/// Publishes notifications for an hour from now, and waits until the ledger has them.
async fn schedule(
    world: &World,
    config: &Config,
    channel: &str,
    keys: impl IntoIterator<Item: AsRef<str>>,
) {
    let publisher = world.publisher(config).await;
    let keys: Vec<_> = keys.into_iter().collect();
    for key in &keys {
        let mut message = dated(channel, key.as_ref());
        message["send_at"] = json!(Utc::now() + chrono::TimeDelta::hours(1));
        publisher.json(channel, &message).await;
    }
    for key in &keys {
        world
            .wait_for_row("waiting", channel, key.as_ref(), |row| row.phase == Queued)
            .await;
    }
}

/// Makes all scheduled rows due, as if their time had come.
async fn make_due(world: &World) {
    execute(
        world,
        "update entry set due_at = now(), send_at = now() where phase = 'queued'",
    )
    .await;
}

/// Waits until a gap is recorded and all possibly sent rows are marked as in doubt.
async fn wait_for_gap(world: &World) {
    wait_until("the restore is detected", async || {
        let gaps: i64 = sqlx::query_scalar("select count(*) from gap where done")
            .fetch_one(&world.database.pool)
            .await
            .ok()?;
        (gaps > 0).then_some(())
    })
    .await;
}

/// How often the provider has sent a message.
async fn sends(world: &World, channel: &str, key: &str) -> u64 {
    let reference = World::reference(channel, key);
    world.sandbox.requests_for(reference).await.accepted
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_came_due_since_the_backup_are_resolved_and_not_resent() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for channel in CHANNELS {
        let mut later = dated(channel, "later");
        later["send_at"] = json!(Utc::now() + chrono::TimeDelta::hours(1));
        publisher.json(channel, &later).await;
        let is_queued = |row: &Row| row.phase == Queued;
        world
            .wait_for_row("waiting", channel, "later", is_queued)
            .await;
    }
    let backup = world.database.dump().await;
    make_due(&world).await;
    world.wait_until_terminal(CHANNELS.len()).await;
    worker.stop().await;

    world.database.restore(&backup).await;
    make_due(&world).await;
    let worker = world.start(&config).await;
    for row in world.wait_until_terminal(CHANNELS.len()).await {
        let parked = row.channel == "amo";
        assert_eq!(row.phase, if parked { Parked } else { Sent }, "{row:?}");
        assert_eq!(sends(&world, &row.channel, "later").await, 1, "{row:?}");
        if parked {
            assert_eq!(row.doubt_cause.as_deref(), Some("ledger_restored"));
        }
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_republished_messages_are_resolved_and_new_ones_sent_directly() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let backup = world.database.dump().await;
    let messages = CHANNELS.map(|channel| (channel, dated(channel, "lost")));
    for (channel, message) in &messages {
        publisher.json(channel, message).await;
    }
    world.wait_until_terminal(CHANNELS.len()).await;
    worker.stop().await;

    world.database.restore(&backup).await;
    let worker = world.start(&config).await;
    for (channel, message) in &messages {
        publisher.json(channel, message).await;
        publisher.json(channel, &dated(channel, "new")).await;
    }
    for row in world.wait_until_terminal(2 * CHANNELS.len()).await {
        let (channel, key) = (&*row.channel, &*row.key);
        let parked = (channel, key) == ("amo", "lost");
        assert_eq!(row.phase, if parked { Parked } else { Sent }, "{row:?}");
        assert_eq!(sends(&world, channel, key).await, 1, "{row:?}");
        let is_sent_directly = row.settled_by.as_deref() == Some("answer") && row.attempt == 1;
        assert_eq!(is_sent_directly, key == "new", "{row:?}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_workers_detect_a_restore_and_send_nothing_twice() {
    let world = World::new().await;
    let config = config(&world);
    let [one, mut other] = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;
    for channel in CHANNELS {
        let mut later = dated(channel, "later");
        later["send_at"] = json!(Utc::now() + chrono::TimeDelta::hours(1));
        publisher.json(channel, &later).await;
        let is_queued = |row: &Row| row.phase == Queued;
        world
            .wait_for_row("waiting", channel, "later", is_queued)
            .await;
    }
    // The restored rows must be due immediately, before any worker has detected the restore.
    [&one, &other].into_iter().for_each(Worker::suspend);
    make_due(&world).await;
    let backup = world.database.dump().await;
    [&one, &other].into_iter().for_each(Worker::resume);
    let messages = CHANNELS.map(|channel| (channel, dated(channel, "lost")));
    for (channel, message) in &messages {
        publisher.json(channel, message).await;
    }
    world.wait_until_terminal(2 * CHANNELS.len()).await;

    world.database.restore(&backup).await;
    let latest_end = Utc::now() + nuncio::domain::evidence::gap::HEARTBEAT_SLACK;
    wait_for_gap(&world).await;
    // The worker that notices second extends the gap, so an earlier message would not count as new.
    wait_until("the gap cannot grow any more", async || {
        (Utc::now() > latest_end).then_some(())
    })
    .await;
    other.ready().await;
    for (channel, message) in &messages {
        publisher.json(channel, message).await;
        publisher.json(channel, &dated(channel, "new")).await;
    }
    for row in world.wait_until_terminal(3 * CHANNELS.len()).await {
        let (channel, key) = (&*row.channel, &*row.key);
        assert_eq!(sends(&world, channel, key).await, 1, "{row:?}");
        let parked = channel == "amo" && key != "new";
        assert_eq!(row.phase, if parked { Parked } else { Sent }, "{row:?}");
    }
    for worker in [one, other] {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_is_unready_and_sends_nothing_while_its_tables_are_missing() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let backup = world.database.dump().await;
    execute(&world, "drop schema public cascade; create schema public").await;
    wait_until("it is not ready", async || {
        (worker.readiness().await.status == 503).then_some(())
    })
    .await;
    publisher.send("amo", "meanwhile").await;
    worker.wait_for_log("claim failed, retrying").await;
    assert_eq!(sends(&world, "amo", "meanwhile").await, 0);

    let flags = ["--exit-on-error"];
    let restored = world.database.restore_with(&backup, &flags).await;
    assert!(restored.status.success(), "{restored:?}");
    worker.ready().await;
    world
        .sandbox
        .wait_for_sends(World::reference("amo", "meanwhile"), 1)
        .await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_that_reconcile_detects_allows_for_the_longest_configured_lease() {
    let world = World::new().await;
    let mut config = config(&world);
    world.start(&config).await.stop().await;
    execute(
        &world,
        r#"insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider,
            request_hash, token, first_request_at, last_request_at, due_at, doubt_since, doubt_cause, doubt_generation)
         select gen_random_uuid(), 'amo', 'lost', '+442079460018', '{"text":"hello"}', t, 'sending', 1, 1, 'amo',
            '', gen_random_uuid(), t, t, t, t, 'timeout', 1
         from (select now() - interval '2 hours') past(t)"#,
    )
    .await;

    // The lease was raised after the backup was taken.
    config.channels[1].lease = "30m".into();
    execute(&world, "update heartbeat set identity = 'another server'").await;
    let ended = world.reconcile(&config, &[]).await;
    let leases = sqlx::query_scalar("select (sends_end - until)::text from gap");
    let leases: Vec<String> = leases.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(leases, ["00:30:00"], "{ended:?}");
}
