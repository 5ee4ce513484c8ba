//! A server that refuses to report its WAL position, as Amazon Aurora does.

use super::config;
use crate::harness::releases::FIRST;
use crate::harness::{World, execute};

const IMITATE_AURORA: &str = "
    create function public.pg_current_wal_lsn() returns pg_lsn language plpgsql as
        $$ begin raise 'wal_level must be set to logical' using errcode = '55000'; end $$;
    do $$ begin execute format('alter database %I set search_path = public, pg_catalog', current_database()); end $$";

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_works_without_wal_positions_and_check_warns_about_it() {
    for is_new in [true, false] {
        let world = World::new().await;
        let config = config(&world);
        let warns = async || {
            world
                .nuncio(&config, &["check"])
                .await
                .stdout
                .contains("no usable WAL timeline")
        };
        assert!(!warns().await);
        if is_new {
            execute(&world, "drop schema public cascade; create schema public").await;
        }
        execute(&world, IMITATE_AURORA).await;
        assert!(warns().await);
        let worker = world.start(&config).await;
        world.publisher(&config).await.send("amo", "one").await;
        world
            .sandbox
            .wait_for_sends(World::reference("amo", "one"), 1)
            .await;
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_ledger_from_before_restore_detection_is_migrated_without_wal_positions() {
    let world = World::new().await;
    FIRST.restore(&world).await;
    execute(&world, IMITATE_AURORA).await;
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    let timeline = sqlx::query_scalar("select wal_timeline()").fetch_one(&world.database.pool);
    let timeline: String = timeline.await.unwrap();
    assert_eq!(timeline, "0");
}
