//! How callers get their connections while connecting is slow or refused.

use futures_util::future::try_join_all;
use nuncio::ledger::{Ledger, LedgerSettings};

use super::outages::ledger_via;
use super::round_trips::wait_for_blocked;
use crate::harness::{Proxy, Server, World, execute, wait_until};

#[tokio::test]
async fn a_connection_attempt_outlives_its_caller() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let ledger = ledger_via(&world, &proxy, 1);
    proxy.hold_after_statement("synchronous_commit");
    tokio::select! {
        done = ledger.now() => panic!("the session's setup was not held: {done:?}"),
        () = proxy.wait_for_trap() => {}
    }
    proxy.release();
    ledger.now().await.unwrap();
    assert_eq!(proxy.connections(), 1);
}

#[tokio::test]
async fn a_connection_that_was_opening_when_another_was_lost_is_tested_before_use() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let ledger = ledger_via(&world, &proxy, 2);
    let mut lock = world.database.pool.begin().await.unwrap();
    sqlx::raw_sql("lock table pause")
        .execute(&mut *lock)
        .await
        .unwrap();
    let loses_connection = async {
        ledger.availability_snapshot().await.unwrap_err();
        proxy.release();
    };
    let opens_another = async {
        wait_for_blocked(&world, 1).await;
        proxy.hold_after_statement("synchronous_commit");
        ledger.now().await
    };
    let ends_both_sessions = async {
        proxy.wait_for_trap().await;
        // The newest first, so that it is gone when the other's error releases the trap.
        let sql = "select pg_terminate_backend(pid, 10000) from pg_stat_activity
            where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()
            order by backend_start desc";
        sqlx::raw_sql(sql).execute(&mut *lock).await.unwrap();
    };
    let ((), result, ()) = tokio::join!(loses_connection, opens_another, ends_both_sessions);
    result.expect("the dead connection is replaced");
    assert_eq!(proxy.connections(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_share_the_connections_that_postgres_grants_and_learn_why_there_are_no_more() {
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    execute(&world, "create role app login connection limit 1").await;
    let url = world.database.url.as_str().replace("postgres@", "app@");
    let open = || Ledger::open(LedgerSettings::with_pool(&*url, 4)).unwrap();
    let ledger = open();
    ledger.now().await.unwrap();
    let calls = try_join_all((0..16).map(|_| ledger.now()));
    calls.await.expect("each gets the released connection");

    let error = open().now().await.unwrap_err();
    assert!(error.is_transient() && error.is_connection_failure());
    insta::assert_snapshot!(error, @r#"timed out waiting for a database connection: too many connections for role "app""#);
}

#[tokio::test]
async fn every_waiting_caller_gets_an_error_that_no_retry_can_fix() {
    let world = World::new().await;
    let mut url = world.database.url.clone();
    url.set_path("no_such_database");
    let ledger = Ledger::open(LedgerSettings::with_pool(url.as_str(), 2)).unwrap();
    for result in futures_util::future::join_all((0..4).map(|_| ledger.now())).await {
        let error = result.unwrap_err();
        assert!(!error.is_transient(), "{error}");
    }
}

#[tokio::test]
async fn consecutive_statements_share_a_connection_and_the_other_still_gets_a_turn() {
    let world = World::new().await;
    let ledger = super::open(&world, 2);
    let mut lock = world.database.pool.begin().await.unwrap();
    let query = sqlx::raw_sql("lock table pause");
    query.execute(&mut *lock).await.unwrap();
    let opens_another = async {
        wait_for_blocked(&world, 1).await;
        ledger.now().await.unwrap();
        lock.commit().await.unwrap();
    };
    let (blocked, ()) = tokio::join!(ledger.availability_snapshot(), opens_another);
    blocked.unwrap();

    let sql = "select count(*) from pg_stat_activity
        where datname = current_database() and application_name = 'nuncio' and query_start > $1";
    let connections_used_since = async |since| {
        ledger.now().await.unwrap();
        ledger.now().await.unwrap();
        let used = sqlx::query_scalar::<_, i64>(sql).bind(since);
        used.fetch_one(&world.database.pool).await.unwrap()
    };
    wait_until("one connection is reused", async || {
        let since = ledger.now().await.unwrap();
        (connections_used_since(since).await == 1).then_some(())
    })
    .await;
    let since = ledger.now().await.unwrap();
    wait_until("both connections are used again", async || {
        (connections_used_since(since).await == 2).then_some(())
    })
    .await;
}
