//! A migration waits for the processes that it excludes, and a running process stops when a later one excludes it.

use sqlx::Connection as _;

use crate::harness::releases::{FIRST, PREVIOUS, RELEASES, SECOND};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::{Ledger, LedgerError};

/// Registers a process as 0d731e0 and every later release can.
const REGISTER: &str = "insert into process (id, host, pid, version, roles, started_at)
    values ('old', 'web-1', 42, '0.1.0', 'worker', now())";

/// Makes the registered processes send heartbeats for ever, however slow the machine is.
const KEEP_ALIVE: &str = "alter table process rename to registered;
    create view process as select id, host, pid, stopped_at, now() as seen_at from registered where id = 'old'";
const STOP: &str = "drop view process; alter table registered rename to process;
    update process set stopped_at = now()";

async fn is_migrated(world: &World) -> bool {
    let query = sqlx::query_scalar("select max(version) >= 125 from _sqlx_migrations");
    query.fetch_one(&world.database.pool).await.unwrap()
}

/// The last transaction that changed each relation, column and function.
async fn catalog(world: &World) -> Vec<String> {
    let query = sqlx::query_scalar(
        "select concat_ws(' ', relname, c.xmin, attname, a.xmin) from pg_class c join pg_attribute a on attrelid = c.oid
         where relnamespace = 'public'::regnamespace
         union all select concat_ws(' ', proname, xmin) from pg_proc where pronamespace = 'public'::regnamespace
         order by 1",
    );
    query.fetch_all(&world.database.pool).await.unwrap()
}

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_an_older_process_commands_name_it_and_change_nothing_and_run_waits() {
    let world = World::new().await;
    PREVIOUS.restore(&world).await;
    let config = PREVIOUS.config(&world);
    execute(&world, format!("{REGISTER}; {KEEP_ALIVE}")).await;
    let before = catalog(&world).await;
    // A refused migration must not wait for a lock, behind which the older release's claims would queue.
    let mut session = world.database.session().await;
    let mut claim = session.begin().await.unwrap();
    let lock = sqlx::raw_sql("lock table entry, claim_batch in row exclusive mode");
    lock.execute(&mut *claim).await.unwrap();

    for command in ["migrate", "prune", "reconcile"] {
        let ended = world.nuncio(&config, &[command]).await;
        assert_eq!(ended.code, Some(2), "{ended:?}");
        assert!(
            ended.stderr.contains("is running: web-1 (pid 42)."),
            "{ended:?}"
        );
    }
    let check = world.nuncio(&config, &["check"]).await.stdout;
    assert!(check.contains("Still running: web-1 (pid 42)"), "{check}");
    let mut worker = world.spawn(&config, &[]);
    worker.wait_for_log("web-1 (pid 42)").await;
    assert_eq!(worker.readiness().await.status, 503);
    assert_eq!(catalog(&world).await, before);

    claim.rollback().await.unwrap();
    execute(&world, STOP).await;
    worker.ready().await;
    assert!(is_migrated(&world).await);
    worker.wait_for_log("applying migration 1 of ").await;
    let check = world.nuncio(&config, &["check"]).await.stdout;
    assert!(!check.contains("needs a stop"), "{check}");
    assert_eq!(worker.stop().await.code, Some(0));
}

#[tokio::test]
async fn a_user_that_may_not_migrate_learns_it_while_the_older_release_still_runs() {
    let world = World::new().await;
    PREVIOUS.restore(&world).await;
    execute(&world, format!("{REGISTER}; {KEEP_ALIVE}")).await;
    let mut url = world.database.url.clone();
    url.query_pairs_mut()
        .append_pair("options[role]", "pg_read_all_data");
    let result = Ledger::open(url.as_str()).unwrap().migrate().await;
    assert!(
        matches!(result, Err(LedgerError::NotOwner(_))),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_says_of_every_released_ledger_that_the_upgrade_needs_a_stop() {
    for release in RELEASES {
        let world = World::new().await;
        release.restore(&world).await;
        let before = catalog(&world).await;
        let check = world.nuncio(&sms(&world), &["check"]).await;
        assert!(
            check.stdout.contains("this upgrade needs a stop")
                && !check.stdout.contains("does not exist"),
            "{}: {check:?}",
            release.commit
        );
        assert_eq!(catalog(&world).await, before, "{}", release.commit);
    }
}

#[tokio::test]
async fn only_a_recent_heartbeat_of_an_older_process_or_an_unregistered_claim_closes_the_gate() {
    let claim = |lease: &str| {
        format!("insert into claim_batch values (gen_random_uuid(), now() + '{lease}', '{{}}')")
    };
    let process =
        |change: &str| format!("{REGISTER}; update process set {change} where id = 'old'");
    let (registered, unregistered) = (Some("web-1 (pid 42)"), Some("an unregistered worker"));
    for (release, setup, expected) in [
        (FIRST, claim("1 hour"), unregistered),
        (FIRST, claim("-1 second"), None),
        (SECOND, REGISTER.to_owned(), registered),
        (PREVIOUS, process("schema_version = 124"), registered),
        (PREVIOUS, process("schema_version = 9001"), None),
        (PREVIOUS, process("stopped_at = now()"), None),
        (
            PREVIOUS,
            process("seen_at = now() - '15 s'::interval"),
            None,
        ),
        (PREVIOUS, process("seen_at = now() + '1 hour'"), None),
    ] {
        let world = World::new().await;
        release.restore(&world).await;
        execute(&world, &setup).await;
        let result = crate::harness::ledger::open(&world, 1).migrate().await;
        match (&result, expected) {
            (Err(LedgerError::OlderProcesses(names)), Some(name))
                if names.len() == 1 && names[0].starts_with(name) => {}
            (Ok(()), None) => {}
            _ => panic!("{setup}: {result:?}"),
        }
        assert_eq!(is_migrated(&world).await, expected.is_none(), "{setup}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_registers_while_the_migration_waits_for_its_locks_is_noticed() {
    let world = World::new().await;
    PREVIOUS.restore(&world).await;
    let mut session = world.database.session().await;
    let mut starting = session.begin().await.unwrap();
    sqlx::raw_sql(REGISTER)
        .execute(&mut *starting)
        .await
        .unwrap();
    let ledger = crate::harness::ledger::open(&world, 1);
    let commit = async {
        let waiting = "select from pg_locks where not granted and relation = 'process'::regclass
            and database = (select oid from pg_database where datname = current_database())";
        wait_until("the migration waits", async || {
            let found = sqlx::query(waiting).fetch_optional(&world.database.pool);
            found.await.unwrap()
        })
        .await;
        // If the poll has missed the first attempt, the next came a minute later.
        let heartbeat =
            sqlx::query("update process set seen_at = clock_timestamp() where id = 'old'");
        heartbeat.execute(&mut *starting).await.unwrap();
        starting.commit().await.unwrap();
    };
    let (result, ()) = tokio::join!(ledger.migrate_after_backup(|_| (), |_| ()), commit);
    assert!(
        matches!(result, Err(LedgerError::OlderProcesses(_))),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_waits_for_its_turn_to_migrate_holds_no_lock_that_the_migration_needs() {
    let world = World::new().await;
    PREVIOUS.restore(&world).await;
    let mut session = world.database.session().await;
    let mut turn = session.begin().await.unwrap();
    // `advisory_locks::MIGRATION`
    let lock = sqlx::query("select pg_advisory_xact_lock(4850193)");
    lock.execute(&mut *turn).await.unwrap();
    let mut waiting = world.spawn_command(&PREVIOUS.config(&world), &["migrate"]);
    world.database.wait_for_blocked_session("it waits").await;
    let lock = sqlx::raw_sql("lock table _sqlx_migrations, nuncio_migration nowait");
    lock.execute(&mut *turn).await.unwrap();
    turn.rollback().await.unwrap();
    assert_eq!(waiting.ended().await.code, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_process_stops_at_a_later_migration_unless_that_allows_it() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let migrate = async |version: i64, oldest_schema: &str| {
        let record = format!(
            "insert into _sqlx_migrations (version, description, success, checksum, execution_time, oldest_schema)
             values ({version}, 'of a later release', true, '', 0, {oldest_schema})"
        );
        execute(&world, record).await;
    };
    migrate(9001, "125").await;
    let mut worker = world.start(&config).await;
    publisher.send("sms", "order-1").await;
    world.wait_until_terminal(1).await;

    migrate(9002, "null").await;
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    let error = ended.stderr.lines().last().unwrap_or_default();
    assert!(error.contains("unknown migration 9002"), "{ended:?}");
}
