//! Statistics across pruning, restores, downtime and upgrades.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::ledger::receipt::DeliveryUpdate;
use nuncio::ledger::stats::StatsQuery;
use sqlx::AssertSqlSafe;

use super::{DAY, assert_matches_direct_count, insert_sent, report};
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::{open, prune};
use crate::harness::{World, execute};

const UNDELIVERED: &str = "update entry set delivery = 'undelivered', delivery_at = now()";

async fn count(h: &Harness, rows: &str) -> i64 {
    let count = sqlx::query_scalar(AssertSqlSafe(format!("select count(*) from {rows}")));
    count.fetch_one(&h.pool).await.unwrap()
}

#[test]
fn statistics_survive_pruning_and_recounts_until_their_own_retention_ends() {
    on_a_fresh_ledger(async |h| {
        insert_sent(&h.pool, "old", 120, "0", "1 day").await;
        let oldest = "select md5('old120')::uuid";
        let oldest = sqlx::query_scalar(oldest).fetch_one(&h.pool).await.unwrap();
        let failure = DeliveryUpdate {
            generation: None,
            id: oldest,
            provider: "gateway",
            provider_id: None,
            delivery: Delivery::Undelivered,
            at: Some(chrono::Utc::now() - DAY * 119),
            error_code: Some("30005"),
            text: "",
        };
        h.ledger.record_deliveries(&[failure]).await.unwrap();
        assert_eq!(count(&h, "error_detail").await, 1);
        h.ledger.catch_up_stats().await.unwrap();
        let ancient = "insert into stats_rollup select seconds, 0, now() - age, 'sms', 'p', '', '', 'sent', 1, 1, ''
            from (values (60, interval '4 days'), (3600, '37 days'), (86400, '402 days')) t(seconds, age)";
        execute(&h.pool, ancient).await;

        prune::run(&h, &[]).await;
        assert_eq!(count(&h, "entry").await, 89);
        assert_eq!(count(&h, "error_detail").await, 0);
        assert_eq!(count(&h, "stats_rollup where provider = 'p'").await, 0);
        for recount in ["select", "delete from stats_state"] {
            execute(&h.pool, recount).await;
            h.ledger.catch_up_stats().await.unwrap();
            let all = report(&h.ledger, 120, &[]).await;
            assert_eq!((all.total().sent, all.total().undelivered), (120, 1));
            assert!(all.coverage.is_complete(), "{:?}", all.coverage);
        }

        // Without earlier statistics, the pruned period is missing, not zero.
        execute(&h.pool, "delete from stats_state; delete from stats_rollup").await;
        h.ledger.catch_up_stats().await.unwrap();
        assert!(!report(&h.ledger, 120, &[]).await.coverage.is_complete());
        let pruned = StatsQuery {
            until: Some(nuncio::ledger::query::filter::Moment::Ago(DAY * 100)),
            ..StatsQuery::last(DAY * 120, &[])
        };
        assert!(!h.ledger.stats(&pruned).await.unwrap().coverage.has_data());
    });
}

#[test]
fn a_week_without_a_collector_stops_the_change_log_and_forces_a_recount() {
    on_a_fresh_ledger(async |h| {
        insert_sent(&h.pool, "old", 10, "9 days", "1 minute").await;
        h.ledger.catch_up_stats().await.unwrap();
        let stopped = "update stats_state set counted_until = now() - interval '8 days'";
        execute(&h.pool, &format!("{stopped}; {UNDELIVERED}")).await;
        assert_eq!(count(&h, "stats_change").await, 0);
        assert!(report(&h.ledger, 10, &[]).await.coverage.is_stale());
        assert_matches_direct_count(&h.ledger, &h.pool).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn statistics_follow_the_ledger_through_restores() {
    let (world, other_world) = tokio::join!(World::new(), World::new());
    let (ledger, pool) = (open(&world, 1), &world.database.pool);
    insert_sent(pool, "kept", 30, "1 hour", "1 hour").await;
    ledger.catch_up_stats().await.unwrap();
    execute(pool, &format!("{UNDELIVERED} where channel = 'sms'")).await;
    let backup = world.database.dump().await;
    execute(pool, UNDELIVERED).await;
    ledger.catch_up_stats().await.unwrap();

    world.database.restore(&backup).await;
    let ledger = open(&world, 1);
    let pool = sqlx::PgPool::connect(world.database.url.as_str())
        .await
        .unwrap();
    assert_matches_direct_count(&ledger, &pool).await;
    assert_eq!(report(&ledger, 10, &[]).await.total().undelivered, 15);

    // Restore into a ledger that is already collecting statistics.
    let (ledger, pool) = (open(&other_world, 1), &other_world.database.pool);
    ledger.catch_up_stats().await.unwrap();
    let tables = ["entry", "stats_state", "stats_rollup", "stats_change"];
    let mut options = vec!["--data-only"];
    options.extend(tables.iter().flat_map(|table| ["--table", table]));
    let restored = other_world.database.restore_with(&backup, &options).await;
    assert!(restored.status.success(), "{restored:?}");
    assert!(report(&ledger, 10, &[]).await.coverage.as_of.is_none());
    assert_matches_direct_count(&ledger, pool).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_ledger_is_backfilled_and_its_worker_needs_no_new_privileges() {
    let world = World::new().await;
    crate::harness::releases::FIRST.restore(&world).await;
    let role = format!("{}_old", world.database.url.path().trim_start_matches('/'));
    let pool = sqlx::PgPool::connect(world.database.url.as_str())
        .await
        .unwrap();
    let grants = format!(
        "create role {role}; grant usage on schema public to {role};
         grant select, insert, update, delete on all tables in schema public to {role}"
    );
    execute(&pool, &grants).await;
    let ledger = open(&world, 1);
    ledger.migrate().await.unwrap();
    ledger.catch_up_stats().await.unwrap();
    let receipts = format!(
        "set role {role}; {UNDELIVERED}; reset role; drop owned by {role}; drop role {role}"
    );
    execute(&pool, &receipts).await;
    ledger.catch_up_stats().await.unwrap();
    let direct = "select count(*), count(*) filter (where phase = 'sent') from notification";
    let direct: (i64, i64) = sqlx::query_as(direct).fetch_one(&pool).await.unwrap();
    let total = report(&ledger, 10, &[]).await.total();
    assert!(direct.1 > 0);
    assert_eq!(
        (total.accepted, total.undelivered),
        (direct.0.unsigned_abs(), direct.1.unsigned_abs())
    );
}
