//! A database with other schemas than the ledger's.

use nuncio::ledger::Ledger;

use super::privileges::sms;
use super::{alter_database, findings, open, run_command};
use crate::harness::releases::THIRD;
use crate::harness::{PgBouncer, World, execute};

/// What `nuncio outbox install` does for a user called `nuncio`.
const CREATE_USER_SCHEMA: &str = "create schema authorization current_user";

/// The relations and functions of the schemas that match a condition, with the transactions that last changed them.
async fn objects(world: &World, condition: &str) -> Vec<String> {
    let query = format!(
        "select name from pg_namespace n, lateral (
            select relname || ' ' || xmin from pg_class where relnamespace = n.oid
            union select proname || ' ' || xmin from pg_proc where pronamespace = n.oid) as object (name)
         where {condition} order by 1"
    );
    let query = sqlx::query_scalar(sqlx::AssertSqlSafe(query));
    query
        .fetch_all(&world.database.pool)
        .await
        .expect("a valid query")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_migrates_the_ledger_although_the_user_has_gained_a_schema() {
    for is_pooled in [false, true] {
        let world = World::new().await;
        THIRD.restore(&world).await;
        execute(&world, CREATE_USER_SCHEMA).await;
        let pgbouncer = PgBouncer::serve(&world, "max_prepared_statements = 50\n").await;
        let config = match is_pooled {
            true => pgbouncer.before(&sms(&world), true),
            false => sms(&world),
        };
        run_command(&world, &config, "migrate", 0).await;
        assert_eq!(objects(&world, "nspname = current_user").await, [""; 0]);
        assert!(!world.rows().await.is_empty());
        assert!(
            !findings(&world, &config)
                .await
                .concat()
                .contains("second_ledger")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_ledgers_the_first_is_used_and_the_other_is_reported_and_untouched() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, "create schema nuncio").await;
    let mut url = world.database.url.clone();
    url.query_pairs_mut()
        .append_pair("options[search_path]", "nuncio");
    Ledger::open(url.as_str()).unwrap().migrate().await.unwrap();
    alter_database(&world, "search_path = nuncio, public").await;
    let other = objects(&world, "nspname = 'public'").await;

    // 60142e7 took the other ledger's indexes for its own.
    execute(&world, "drop index nuncio.entry_tried").await;
    assert_eq!(
        open(&world, 1).build_indexes(|_| {}).await.unwrap(),
        ["entry_tried"]
    );
    execute(&world, "drop index nuncio.entry_tried").await;
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "order-1"), 1)
        .await;
    worker.stop().await;
    let counts = sqlx::query_as(
        "select (select count(*) from nuncio.entry), (select count(*) from public.entry),
            to_regclass('nuncio.entry_tried') is not null",
    );
    let counts: (i64, i64, bool) = counts.fetch_one(&world.database.pool).await.unwrap();
    assert_eq!(counts, (1, 0, true));
    assert_eq!(objects(&world, "nspname = 'public'").await, other);
    assert_eq!(
        findings(&world, &config).await,
        ["critical second_ledger - 0"]
    );
    let report = run_command(&world, &config, "check", 1).await;
    assert!(report.contains("schema nuncio is in use"), "{report}");

    alter_database(&world, "search_path = public").await;
    run_command(&world, &config, "check", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_applications_migrations_are_named_and_a_separate_schema_avoids_them() {
    let world = World::new().await;
    let config = sms(&world);
    execute(
        &world,
        "drop schema public cascade; create schema public;
         create table _sqlx_migrations as select 20240101120000 as version, true as success, ''::bytea as checksum",
    )
    .await;
    for command in ["check", "run"] {
        let output = run_command(&world, &config, command, 1).await;
        assert!(
            output.contains("another application: give nuncio a schema"),
            "{output}"
        );
    }
    let application = objects(&world, "nspname = 'public'").await;
    execute(&world, CREATE_USER_SCHEMA).await;
    for command in ["check", "migrate", "check"] {
        run_command(&world, &config, command, 0).await;
    }
    assert_eq!(objects(&world, "nspname = 'public'").await, application);
}
