//! `regions`, `per_recipient`, `per_stream`, `budget` and `send_window`. Messages are counted at the provider.

mod batch;
mod budget;
mod per_recipient;
mod per_stream;
mod regions;
mod window;

use nuncio::domain::phase::Phase::{self, Failed, Sent, Suppressed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use crate::harness::{Channel, Config, Row, Supports, World, body, execute};

const ANN: &str = "+447400123456";
/// The sandbox refuses it.
const BAD_NUMBER: &str = "+15550000001";

fn message(key: &str, fields: Value) -> Value {
    let mut message = body("sms", key);
    for (name, value) in fields.as_object().expect("an object") {
        message[name] = value.clone();
    }
    message
}

fn config(world: &World, line: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Replay).setting(line);
    world.config().channel(channel)
}

async fn delivered(world: &World) -> u64 {
    world.sandbox.counts().await.values().sum()
}

fn count(rows: &[Row], phase: Phase) -> usize {
    rows.iter().filter(|row| row.phase == phase).count()
}

/// Publishes a message and returns its final row.
async fn send(world: &World, config: &Config, key: &str, to: &str) -> Row {
    let publisher = world.publisher(config).await;
    publisher
        .json("sms", &message(key, json!({ "to": to })))
        .await;
    world
        .wait_for_row("final", "sms", key, |row| row.phase.is_final())
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_per_recipient_limit_is_exact_across_workers() {
    let world = World::new().await;
    let config = config(&world, "per_recipient = \"5/h\"");
    let workers = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;
    for number in 0..100 {
        let copy = message(&format!("loop-{number}"), json!({ "to": ANN }));
        publisher.json("sms", &copy).await;
    }
    publisher.send("sms", "another person").await;
    let rows = world.wait_until_terminal(101).await;
    assert_eq!((count(&rows, Sent), count(&rows, Suppressed)), (6, 95));
    assert_eq!(delivered(&world).await, 6);

    // The window slides: when one message is an hour old, one more may be sent.
    execute(
        &world,
        "update recipient_quota set times[1] = now() - interval '1 hour'",
    )
    .await;
    assert_eq!(send(&world, &config, "sixth", ANN).await.phase, Sent);
    assert_eq!(
        send(&world, &config, "seventh", ANN).await.phase,
        Suppressed
    );
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_starts_if_the_ledger_skipped_its_limits() {
    let world = World::new().await;
    let config = config(&world, "per_recipient = \"5/h\"");
    let worker = world.start(&config).await;
    let skip = "create or replace function reserve_quotas(
            of_channel text, notifications uuid[], hashes bytea[], quota bigint, seconds float8, is_lenient boolean
        ) returns text[] language sql return null::text[]";
    execute(&world, skip).await;
    world.publisher(&config).await.send("sms", "k").await;
    let row = world.wait_for_row("released or sent", "sms", "k", |row| {
        row.phase != Phase::Sending
    });
    let row = row.await;
    assert_eq!((row.phase, delivered(&world).await), (Phase::Queued, 0));
    let text = row.last_text.unwrap_or_default();
    assert!(text.contains("its limits were not applied"), "{text}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_deletes_expired_counters_and_keeps_the_others() {
    let world = World::new().await;
    let config = config(&world, "budget = \"100/d\"");
    assert_eq!(world.nuncio(&config, &["migrate"]).await.code, Some(0));
    // Each table has several batches, spread over a different period. Only the row for 0 has not expired.
    let fill = "with made as (
            select sha256(int4send(n)) as hash, gen_random_uuid() as id, coalesce(nullif(-n, 0), 9999) * interval '1s' as shift
            from generate_series(0, 2500) n
        ), charges as (insert into budget_charge select id, 1, 1, now() + shift from made
        ), texts as (
            insert into recent_text (channel, hash, notification_id, until) select 'sms', hash, id, now() + shift * 2 from made
        )
        insert into recipient_quota select 'sms', hash, array[id], array[now()], now() + shift * 3 from made";
    execute(&world, fill).await;
    let worker = world.start(&config).await;
    let count = "select count(*) filter (where until < now()), count(*) from (select until from budget_charge
        union all select until from recent_text union all select until from recipient_quota) each";
    let left = crate::harness::wait_until("the expired rows are deleted", async || {
        let counts = sqlx::query_as(count).fetch_one(&world.database.pool);
        let (expired, all): (i64, i64) = counts.await.unwrap();
        (expired == 0).then_some(all)
    });
    assert_eq!(left.await, 3);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_replays_resends_and_failures_use_no_extra_recipient_quota() {
    for supports in [Supports::Replay, Supports::Nothing] {
        let world = World::new().await;
        let channel = Channel::new("sms", AtLeastOnce, supports).setting("per_recipient = \"1/h\"");
        let config = world.config().channel(channel);
        let faults = vec![Fault::Refuse503, Fault::Drop];
        world.sandbox.script([(ANN, faults)]).await;
        let worker = world.start(&config).await;
        for (key, to, phase) in [
            ("refused", BAD_NUMBER, Failed),
            ("refused too", BAD_NUMBER, Failed),
            ("retried", ANN, Sent),
            ("next", ANN, Suppressed),
        ] {
            assert_eq!(send(&world, &config, key, to).await.phase, phase, "{key}");
        }
        assert_eq!(delivered(&world).await, 1);
        worker.stop().await;
    }
}
