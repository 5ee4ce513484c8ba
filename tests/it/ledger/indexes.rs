//! Adding indexes to ledgers that are already large.

use nuncio::domain::policy::Policy::AtMostOnce;
use sqlx::PgConnection;

use super::open;
use crate::harness::wording::{last_line, normalize};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

/// Too large for startup to build an index. No tuple is long enough to be compressed.
const LARGE: &str = "
    drop index entry_tried;
    insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at)
    select gen_random_uuid(), 'sms', 'later/' || n, '+44', convert_to(repeat('x', 1700), 'UTF8'),
        'queued', 0, 0, 'sms', now() + interval '1 day'
    from generate_series(1, 20000) n";

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

/// Whether the index is valid, or `None` if it does not exist.
async fn is_valid(world: &World) -> Option<bool> {
    sqlx::query_scalar(
        "select indisvalid from pg_index where indexrelid = to_regclass('entry_tried')",
    )
    .fetch_optional(&world.database.pool)
    .await
    .expect("the query succeeds")
}

/// Opens a write transaction, which blocks a concurrent index build.
async fn begin_write(session: &mut PgConnection) {
    sqlx::raw_sql("begin; update entry set last_text = 'x' where key = 'later/1'")
        .execute(session)
        .await
        .expect("written");
}

async fn wait_for_build(world: &World) {
    wait_until("the index is being built", async || {
        (is_valid(world).await == Some(false)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_builds_the_missing_and_invalid_indexes_of_a_small_ledger() {
    let world = World::new().await;
    assert_eq!(is_valid(&world).await, Some(true));
    let ledger = open(&world, 1);
    for damage in [
        "drop index entry_tried",
        "update pg_index set indisvalid = false where indexrelid = 'entry_tried'::regclass",
    ] {
        execute(&world, damage).await;
        ledger.migrate().await.expect("migrated");
        assert_eq!(is_valid(&world).await, Some(true), "{damage}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_does_not_block_writers_to_build_an_index() {
    let world = World::new().await;
    execute(&world, "drop index entry_tried").await;
    let mut writer = world.database.session().await;
    sqlx::raw_sql("begin; lock table entry in row exclusive mode")
        .execute(&mut writer)
        .await
        .expect("locked");
    open(&world, 1)
        .migrate()
        .await
        .expect("startup skips the locked step");
    assert_eq!(is_valid(&world).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn migrate_indexes_a_large_ledger_while_a_worker_sends() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut worker = world.start(&config).await;
    let warned = worker.wait_for_log("entry_tried").await;
    insta::assert_snapshot!(normalize(&warned), @r#"WARN nuncio_ledger::schema::indexes: the ledger lacks an index, which slows lists, gauges, resolvers and reconciliations: run `nuncio migrate` to build it without stopping workers missing="entry_tried""#);
    let check_reports_it = async || {
        let check = world.nuncio(&config, &["check"]).await;
        assert_eq!(check.code, Some(0), "{check:?}");
        check.stdout.contains("lacks the index entry_tried")
    };
    assert!(check_reports_it().await);

    let mut writer = world.database.session().await;
    begin_write(&mut writer).await;
    let mut migrate = world.spawn_command(&config, &["migrate"]);
    wait_for_build(&world).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "order-1"), 1)
        .await;
    sqlx::raw_sql("commit")
        .execute(&mut writer)
        .await
        .expect("written");
    assert_eq!(migrate.ended().await.code, Some(0));
    assert_eq!(is_valid(&world).await, Some(true));
    assert!(!check_reports_it().await);
    let again = world.nuncio(&config, &["migrate"]).await;
    insta::assert_snapshot!(normalize(&again.stdout), @"The schema is up to date, and no index is missing.");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_index_build_is_restarted() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut writer = world.database.session().await;
    begin_write(&mut writer).await;
    let mut migrate = world.spawn_command(&config, &["migrate"]);
    wait_for_build(&world).await;
    execute(
        &world,
        "select pg_terminate_backend(pid) from pg_stat_progress_create_index
         where datname = current_database()",
    )
    .await;
    let ended = migrate.ended().await;
    assert_eq!(ended.code, Some(2));
    insta::assert_snapshot!(last_line(&ended.stderr).rsplit_once("; ").expect("a remedy").1, @"run `nuncio migrate` to retry");
    assert_eq!(is_valid(&world).await, Some(false));
    sqlx::raw_sql("rollback")
        .execute(&mut writer)
        .await
        .expect("rolled back");
    let again = world.nuncio(&config, &["migrate", "--json"]).await;
    assert_eq!(again.code, Some(0), "{again:?}");
    assert!(again.stdout.contains("entry_tried"), "{again:?}");
    assert_eq!(is_valid(&world).await, Some(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_index_builds_are_serialized_and_both_succeed() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut writer = world.database.session().await;
    begin_write(&mut writer).await;
    let mut first = world.spawn_command(&config, &["migrate"]);
    wait_for_build(&world).await;
    let mut second = world.spawn_command(&config, &["migrate"]);
    wait_until(
        "the second process has tried the advisory lock",
        async || {
            let attempts: i64 = sqlx::query_scalar(
                "select count(*) from pg_stat_activity where datname = current_database()
             and application_name = 'nuncio' and query like '%pg_try_advisory_lock(%'",
            )
            .fetch_one(&world.database.pool)
            .await
            .expect("the query succeeds");
            (attempts > 0).then_some(())
        },
    )
    .await;
    sqlx::raw_sql("commit")
        .execute(&mut writer)
        .await
        .expect("written");
    assert_eq!(first.ended().await.code, Some(0));
    assert_eq!(second.ended().await.code, Some(0));
    assert_eq!(is_valid(&world).await, Some(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn behind_pgbouncer_migrate_requires_a_direct_connection() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut behind = config.clone();
    behind.whole = Some(
        config
            .toml()
            .replace("[database]", "[database]\npgbouncer = true"),
    );
    let refused = world.nuncio(&behind, &["migrate"]).await;
    assert_eq!(refused.code, Some(64), "{refused:?}");
    assert!(refused.stderr.contains("--direct"), "{refused:?}");
    let done = world.nuncio(&behind, &["migrate", "--direct"]).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(is_valid(&world).await, Some(true));
}

#[tokio::test]
async fn no_index_covers_a_column_that_an_outcome_or_a_receipt_changes() {
    let world = World::new().await;
    // Indexing these columns, even in a predicate, would prevent HOT updates. `entry_phase` is exempt, because neither
    // an acceptance nor a receipt changes `entry.phase`. So is `entry_unsent`: `settled_at` changes only with the phase.
    let offending: Vec<String> = sqlx::query_scalar(
        "select indexdef from pg_indexes where tablename = 'entry'
         and (indexdef ~ '\\m(delivery|provider_id|settled_by|last_text|sends)\\M'
            or (indexdef ~ '\\mphase\\M' and indexname not in ('entry_phase', 'entry_unsent'))
            or (indexdef ~ 'settled_at' and indexname <> 'entry_unsent'))",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the catalog can be read");
    assert!(offending.is_empty(), "{offending:#?}");
}
