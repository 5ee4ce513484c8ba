//! Indexes that come to ledgers which are large by then.

use nuncio::domain::policy::Policy::AtMostOnce;
use sqlx::PgConnection;

use super::{execute, open};
use crate::harness::wording::{last_line, stable};
use crate::harness::{Channel, Config, Gives, World, wait_until};

/// More than a start builds an index for. No tuple is long enough to be compressed.
const LARGE: &str = "
    drop index entry_tried;
    insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at)
    select gen_random_uuid(), 'sms', 'later/' || n, '+44', convert_to(repeat('x', 1700), 'UTF8'),
        'queued', 0, 0, 'sms', now() + interval '1 day'
    from generate_series(1, 20000) n";

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Gives::Nothing);
    world.config().channel(channel)
}

/// Whether the index is whole; `None` when there is none.
async fn is_valid(world: &World) -> Option<bool> {
    sqlx::query_scalar(
        "select indisvalid from pg_index where indexrelid = to_regclass('entry_tried')",
    )
    .fetch_optional(&world.database.pool)
    .await
    .expect("the database answers")
}

/// A build waits for every transaction that has written to the table.
async fn write(session: &mut PgConnection) {
    sqlx::raw_sql("begin; update entry set last_text = 'x' where key = 'later/1'")
        .execute(session)
        .await
        .expect("written");
}

async fn is_being_built(world: &World) {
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
    for lacks in [
        "drop index entry_tried",
        "update pg_index set indisvalid = false where indexrelid = 'entry_tried'::regclass",
    ] {
        execute(&world, lacks).await;
        ledger.migrate().await.expect("brought up to date");
        assert_eq!(is_valid(&world).await, Some(true), "{lacks}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_keeps_no_writer_waiting_for_an_index() {
    let world = World::new().await;
    execute(&world, "drop index entry_tried").await;
    let mut writer = world.database.session().await;
    sqlx::raw_sql("begin; lock table entry in row exclusive mode")
        .execute(&mut writer)
        .await
        .expect("locked");
    open(&world, 1).migrate().await.expect("it goes on without");
    assert_eq!(is_valid(&world).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_of_a_large_ledger_is_built_by_migrate_while_a_worker_sends() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut worker = world.start(&config).await;
    let warned = worker.says("entry_tried").await;
    insta::assert_snapshot!(stable(&warned), @r#"WARN nuncio::ledger::schema::indexes: the ledger lacks an index, which slows lists, gauges and resolvers when many notifications are scheduled: run `nuncio migrate` to build it without stopping workers missing="entry_tried""#);
    let mentions = async || {
        let check = world.nuncio(&config, &["check"]).await;
        assert_eq!(check.code, Some(0), "{check:?}");
        check.stdout.contains("lacks the index entry_tried")
    };
    assert!(mentions().await);

    let mut writer = world.database.session().await;
    write(&mut writer).await;
    let mut migrate = world.begin(&config, &["migrate"]);
    is_being_built(&world).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world
        .sandbox
        .sent(World::reference("sms", "order-1"), 1)
        .await;
    sqlx::raw_sql("commit")
        .execute(&mut writer)
        .await
        .expect("written");
    assert_eq!(migrate.ended().await.code, Some(0));
    assert_eq!(is_valid(&world).await, Some(true));
    assert!(!mentions().await);
    let again = world.nuncio(&config, &["migrate"]).await;
    insta::assert_snapshot!(stable(&again.stdout), @"The schema is up to date, and no index is missing.");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_whose_build_was_interrupted_is_built_anew() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut writer = world.database.session().await;
    write(&mut writer).await;
    let mut migrate = world.begin(&config, &["migrate"]);
    is_being_built(&world).await;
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
async fn of_two_that_build_at_once_one_waits_and_neither_fails() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, LARGE).await;
    let mut writer = world.database.session().await;
    write(&mut writer).await;
    let mut first = world.begin(&config, &["migrate"]);
    is_being_built(&world).await;
    let mut second = world.begin(&config, &["migrate"]);
    wait_until(
        "the second one has asked whether it may build",
        async || {
            let asked: i64 = sqlx::query_scalar(
                "select count(*) from pg_stat_activity where datname = current_database()
             and application_name = 'nuncio' and query like '%pg_try_advisory_lock(%'",
            )
            .fetch_one(&world.database.pool)
            .await
            .expect("the database answers");
            (asked > 0).then_some(())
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
async fn behind_pgbouncer_migrate_asks_for_the_server_itself() {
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
    // Postgres would write every index of a row again at each such change, for a condition too. One names the phase, and
    // nothing else of these: neither an acceptance changes it in this table nor a receipt.
    let named: Vec<String> = sqlx::query_scalar(
        "select indexdef from pg_indexes where tablename = 'entry'
         and (indexdef ~ '\\m(delivery|provider_id|settled_at|settled_by|last_text|sends)\\M'
            or (indexdef ~ '\\mphase\\M' and indexname <> 'entry_phase'))",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the catalog can be read");
    assert!(named.is_empty(), "{named:#?}");
}
