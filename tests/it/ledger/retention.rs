//! A replay of a pruned message is not mistaken for a new one, and pruning keeps its pace during a backup.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Expired, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::open;
use super::plans::wait_for_sessions;
use crate::harness::wording::normalize;
use crate::harness::{Audit, Channel, Config, Supports, World, body, wait_until};

/// Moves the database's clock `days` ahead, for new sessions only.
async fn advance_clock(world: &World, days: u32) {
    let ahead = format!(
        "create or replace function public.now() returns timestamptz stable language sql
            as $$ select pg_catalog.now() + interval '{days} days' $$;
         do $$ begin
            execute format('alter database %I set search_path = public, pg_catalog',
                           current_database());
         end $$;"
    );
    sqlx::raw_sql(sqlx::AssertSqlSafe(ahead))
        .execute(&world.database.pool)
        .await
        .expect("the clock can be moved");
}

/// A message whose `occurred_at` is `day` days from today.
fn message_on_day(key: &str, day: i64) -> Value {
    let mut message = body("sms", key);
    message["occurred_at"] = json!(Utc::now() + TimeDelta::days(day));
    message
}

async fn requests(world: &World, key: &str) -> usize {
    let reference = World::reference("sms", key);
    world.sandbox.requests_for(reference).await.requests.len()
}

/// Starts a worker, publishes the message, and waits until `rows` rows are final.
async fn send_and_settle(world: &World, config: &Config, message: &Value, rows: usize) {
    let worker = world.start(config).await;
    world.publisher(config).await.json("sms", message).await;
    world.wait_until_terminal(rows).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_replay_is_quarantined_after_retention_and_deduplicated_within_it() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let (old, young) = (message_on_day("old", 0), message_on_day("young", 50));
    send_and_settle(&world, &config, &old, 1).await;
    advance_clock(&world, 50).await;
    send_and_settle(&world, &config, &young, 2).await;
    let early = world.prune(&config, &[]).await;
    insta::assert_snapshot!(early.stdout, @"deleted 0 notifications, 0 quarantined messages and 0 unknown receipts");
    advance_clock(&world, 95).await;
    let pruned = world.prune(&config, &[]).await;
    insta::assert_snapshot!(pruned.stdout, @"deleted 1 notification (1 sent), 0 quarantined messages and 0 unknown receipts");

    let accepted: i64 = sqlx::query_scalar("select count(*) from acceptance")
        .fetch_one(&world.database.pool)
        .await
        .expect("counted");
    assert_eq!(accepted, 1, "only the remaining row's acceptance is kept");

    // Extending the retention later does not bring pruned keys back.
    let mut longer = config.clone();
    longer.end = "[retention]\nkeep = \"1000d\"\n".to_owned();
    let publisher = world.publisher(&config).await;
    for (config, seen) in [(&config, 1), (&longer, 2)] {
        let mut worker = world.start(config).await;
        publisher.json("sms", &old).await;
        publisher.json("sms", &young).await;
        publisher
            .send("sms", "of which nobody says how old it is")
            .await;
        wait_until("all are read", async || {
            let metrics = worker.metrics().await;
            let dropped = metrics.sum("nuncio_duplicates_dropped_total", "");
            let held = world.quarantine().await;
            // The third message is new in the first round, and a duplicate in the second.
            (dropped == seen as f64 && held.iter().any(|held| held.seen == seen)).then_some(())
        })
        .await;
        world.wait_until_terminal(2).await;
        worker.stop().await;
    }
    let held = world.quarantine().await;
    assert_eq!((held.len(), &*held[0].reason), (1, "too_old_to_know"));
    for key in ["old", "young", "of which nobody says how old it is"] {
        assert_eq!(requests(&world, key).await, 1, "{key}");
    }
    assert!(world.find("sms", "old").await.is_none());
}

#[tokio::test]
async fn a_message_too_old_to_know_is_released_only_with_as_new() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("expires_after = \"1h\"");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    let mut with_expiry = message_on_day("with an end", -100);
    with_expiry["expires_at"] = json!(Utc::now() - TimeDelta::days(99));
    for message in [
        message_on_day("a", -100),
        message_on_day("b", -100),
        with_expiry,
    ] {
        publisher.json("sms", &message).await;
    }
    let release = async |line: &[&str]| {
        let line = [&["quarantine", "release", "--by", "anna"], line].concat();
        world.nuncio(&config, &line).await
    };
    wait_until("all are held", async || {
        (world.quarantine().await.len() == 3).then_some(())
    })
    .await;
    let refused = release(&["1"]).await;
    assert_eq!(refused.code, Some(3), "{}", refused.stderr);
    insta::assert_snapshot!(normalize(&refused.stdout), @r"
    1 was not released: it is so old that nuncio cannot know whether it was already sent. If you know that it was not, use --as-new.
    Released 0 messages.
    ");
    let none = release(&["--all", "--yes"]).await;
    assert_eq!(none.code, Some(0), "{}", none.stderr);
    insta::assert_snapshot!(normalize(&none.stdout), @r"
    Released 0 messages.
    3 messages not released: too old to know whether already sent. See --as-new.
    ");
    assert_eq!(world.rows().await, []);

    let one = release(&["1", "--as-new"]).await;
    assert_eq!(one.stdout, "Released 1 message.\n");
    let rest = release(&["--all", "--yes", "--as-new"]).await;
    assert_eq!(rest.stdout, "Released 2 messages.\n");
    let rows = world.wait_until_terminal(3).await;
    let phases: Vec<_> = rows.iter().map(|row| (&*row.key, row.phase)).collect();
    assert_eq!(phases, [("a", Sent), ("b", Sent), ("with an end", Expired)]);
    worker.stop().await;
    world.audit_with(&config, &Audit::default()).await;
}

/// 3,000 old notifications with their side records. Seven share each timestamp, so batches end among equals.
const OLD_ROWS: &str = "
    insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider,
        request_hash, token, first_request_at, last_request_at)
    select gen_random_uuid(), 'sms', 'k' || n, '+44', '{}', at, 'sending', 1, 1, 'p', '\\x00', gen_random_uuid(), at, at
    from generate_series(1, 3000) n, lateral (select now() - interval '200 days' + n / 7 * interval '1 s' as at) t;
    insert into acceptance select token, accepted_at, array[id], array[key] from entry;
    insert into provider_message select key, id, accepted_at from entry;
    insert into stats_state (trigger_oid, counted_from)
    select oid, now() - interval '300 days' from pg_trigger where tgname = 'stats_change';
    insert into message_copy (notification_id, message_id, message_key, position, list_key, stored_at)
    select id, id, key, 0, '', accepted_at from entry;
    insert into stats_destination values ('example.org', now(), now());
    analyze entry, acceptance, provider_message, message_copy";

/// The entries that finished sessions have read from the indexes by time.
async fn index_entries_read(world: &World) -> i64 {
    wait_for_sessions(world, 0).await;
    sqlx::query_scalar(
        "select sum(idx_tup_read)::bigint from pg_stat_user_indexes
         where indexrelname in ('entry_accepted', 'acceptance_at', 'provider_message_pkey', 'message_copy_stored')",
    )
    .fetch_one(&world.database.pool)
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_rows_are_not_read_again_while_a_backup_holds_a_snapshot() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let pool = &world.database.pool;
    let ledger = open(&world, 1);
    ledger.close().await;
    sqlx::raw_sql(OLD_ROWS).execute(pool).await.unwrap();
    let mut backup = pool.begin().await.unwrap();
    let snapshot = "set transaction isolation level repeatable read; select 1";
    sqlx::raw_sql(snapshot).execute(&mut *backup).await.unwrap();

    let planned = world.prune(&config, &["--batch", "20", "--dry-run"]).await;
    assert!(
        planned.stdout.contains(" 3000 notifications (3000 sent)"),
        "{planned:?}"
    );
    let read_for_plan = index_entries_read(&world).await;
    let pruned = world.prune(&config, &["--batch", "20"]).await;
    insta::assert_snapshot!(pruned.stdout, @"deleted 3000 notifications (3000 sent), 0 quarantined messages and 0 unknown receipts");
    let side_records =
        "select (select count(*) from acceptance) + (select count(*) from provider_message)
        + (select count(*) from message_copy)";
    let left: i64 = sqlx::query_scalar(side_records)
        .fetch_one(pool)
        .await
        .unwrap();
    assert_eq!(left, 0);
    // Scans from the start would read over 200,000 entries of each index.
    let read = index_entries_read(&world).await;
    assert!(read - read_for_plan < 30_000, "{read} - {read_for_plan}");

    let ledger = open(&world, 1);
    ledger.collect_stats(Duration::MAX).await.unwrap();
    ledger.prune_stats().await.unwrap();
    ledger.close().await;
    let read_for_stats = index_entries_read(&world).await - read;
    assert!(read_for_stats < 100, "{read_for_stats}");
    backup.rollback().await.unwrap();
}
