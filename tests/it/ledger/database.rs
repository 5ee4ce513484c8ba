//! Adverse database conditions: empty, newer schema, read-only, a single connection.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::Value;

use crate::harness::{Channel, Config, Supports, World, execute, recipient, wait_until};

fn sms(world: &World) -> Config {
    world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
}

async fn count(world: &World, query: &'static str) -> i64 {
    sqlx::query_scalar(query)
        .fetch_one(&world.database.pool)
        .await
        .expect("the query succeeds")
}

const WAITING: &str = "select count(*) from pg_stat_activity
    where datname = current_database() and application_name = 'nuncio'
    and wait_event_type = 'Lock'";

#[tokio::test]
async fn before_the_first_start_commands_explain_how_to_create_the_schema() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, "drop schema public cascade; create schema public").await;
    for command in [
        &["list"][..],
        &["explain", "login/7"],
        &["suppress", "list"],
    ] {
        let ended = world.nuncio(&config, command).await;
        assert_eq!(ended.code, Some(2), "{ended:?}");
        insta::allow_duplicates! {
        insta::assert_snapshot!(ended.stderr.split(" (").next().expect("a message"), @"nuncio: the ledger is not set up for this version of nuncio yet: `nuncio migrate` creates it, and for an existing ledger `nuncio check` says what to do");
        }
    }
    let check = world.nuncio(&config, &["check"]).await.stdout;
    assert!(
        check.contains("is not set up") && !check.contains("needs a stop"),
        "{check}"
    );
    let ended = world.nuncio(&config, &["migrate"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(
        ended.stdout.starts_with("Created a new ledger.\n"),
        "{ended:?}"
    );
    let ended = world.nuncio(&config, &["list"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[tokio::test]
async fn a_recipient_can_be_suppressed_before_the_first_start() {
    let world = World::new().await;
    let config = sms(&world);
    execute(&world, "drop schema public cascade; create schema public").await;
    let add = |more| {
        let line = [
            "suppress",
            "add",
            "+442079460018",
            "--by",
            "anna",
            "--reason",
            "asked",
        ];
        [&line[..], more].concat()
    };
    let ended = world.nuncio(&config, &add(&["--dry-run"])).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let tables = "select count(*) from pg_tables where schemaname = 'public'";
    assert_eq!(count(&world, tables).await, 0);
    let ended = world.nuncio(&config, &add(&[])).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let ended = world
        .nuncio(&config, &["suppress", "show", "+442079460018"])
        .await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_processes_migrate_once_even_if_one_is_killed() {
    let world = World::new().await;
    let config = sms(&world);
    let tables = count(
        &world,
        "select count(*) from pg_tables where schemaname = 'public'",
    )
    .await;
    execute(&world, "drop schema public cascade; create schema public").await;
    // Blocks the migration at its first `create type` until this transaction ends.
    let mut barrier = world.database.pool.begin().await.expect("a session");
    sqlx::query("create type phase as enum ('in the way')")
        .execute(&mut *barrier)
        .await
        .expect("created");
    let mut killed = world.spawn(&config, &[]);
    world
        .database
        .wait_for_blocked_session("the first process is migrating")
        .await;
    let mut workers = [0; 3].map(|_| world.spawn(&config, &[]));
    wait_until("the others wait for it", async || {
        (count(&world, WAITING).await == 4).then_some(())
    })
    .await;
    killed.kill().await;
    barrier.rollback().await.expect("rolled back");
    for worker in &mut workers {
        worker.ready().await;
    }
    let again = count(
        &world,
        "select count(*) from pg_tables where schemaname = 'public'",
    )
    .await;
    assert_eq!(again, tables);
    world.publisher(&config).await.send("sms", "order-1").await;
    world.wait_until_terminal(1).await;
    for worker in workers {
        assert_eq!(worker.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_newer_than_the_program_is_refused() {
    let world = World::new().await;
    let config = sms(&world);
    execute(
        &world,
        "insert into _sqlx_migrations (version, description, success, checksum, execution_time)
         values (9001, 'of tomorrow', true, '\\x00', 0)",
    )
    .await;
    let mut worker = world.spawn(&config, &[]);
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(1));
    let error = ended.stderr.lines().last().unwrap_or_default();
    assert!(
        error.contains("9001") && error.contains("newer"),
        "{}",
        ended.stderr
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_connection_suffices_and_is_not_held_during_a_request() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::ReplayAndLookup);
    channel.settle = "1s".into();
    let config = world.config().channel(channel).pool(1);
    let publisher = world.publisher(&config).await;
    let mut script = vec![(recipient("held"), vec![Fault::HangBefore])];
    // Put some in doubt, so that the resolver also uses the connection.
    for i in 0..10 {
        script.push((
            recipient(&format!("order-{i}")),
            vec![Fault::CutAfterAccept],
        ));
    }
    world.sandbox.script(script).await;
    let worker = world.start(&config).await;
    publisher.send("sms", "held").await;
    let held = World::reference("sms", "held");
    world.sandbox.wait_for_requests(held, 1).await;
    publisher
        .send_all((0..100).map(|i| ("sms".into(), format!("order-{i}"))))
        .await;
    wait_until("the other messages are sent", async || {
        let rows = world.rows().await;
        let sent = rows.iter().filter(|row| row.phase == Phase::Sent).count();
        let open = count(
            &world,
            "select count(*) from pg_stat_activity where datname = current_database()
             and application_name = 'nuncio' and state like 'idle in transaction%'",
        )
        .await;
        assert_eq!(open, 0, "idle in a transaction");
        (sent == 100).then_some(())
    })
    .await;
    let locks = "select count(*) from pg_locks l join pg_stat_activity a using (pid)
        where a.application_name = 'nuncio' and a.datname = current_database()
        and a.state <> 'active'";
    // pg_locks and pg_stat_activity are not read atomically, so poll. A leaked lock would persist.
    wait_until("no idle session holds a lock", async || {
        (count(&world, locks).await == 0).then_some(())
    })
    .await;
    let sessions = "select count(*) from pg_stat_activity
        where application_name = 'nuncio' and datname = current_database()";
    assert_eq!(count(&world, sessions).await, 1);
    world.sandbox.release().await;
    world.wait_until_terminal(101).await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(
        counts.len() == 101 && counts.values().all(|sent| *sent == 1),
        "{counts:?}"
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_database_causes_no_acks_and_no_loss() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    channel.queue_type = "classic";
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    // This session is opened first, so it stays writable.
    let mut session = world.database.session().await;
    execute(
        &world,
        "do $$ begin
            execute format('alter database %I set default_transaction_read_only = on',
                current_database());
        end $$;",
    )
    .await;
    // A separate transaction: a session that reconnected before the commit would be writable.
    execute(
        &world,
        "select pg_terminate_backend(pid) from pg_stat_activity
        where datname = current_database() and application_name = 'nuncio'",
    )
    .await;
    // A single-session ledger that only runs the writability probe.
    let probe = super::open(&world, 1);
    assert!(!probe.writable().await.expect("the query succeeds"));
    for i in 0..10 {
        publisher.send("sms", &format!("order-{i}")).await;
    }
    worker.wait_for_log("read-only transaction").await;
    let readiness = wait_until("it is not ready", async || {
        let response = worker.readiness().await;
        (response.status == 503).then_some(response)
    })
    .await;
    assert_eq!(readiness.json()["ledger"], Value::Bool(false));
    let depths = world.broker.depths().await.expect("rabbitmqctl");
    let depth = depths[&config.queue("sms")];
    assert_eq!(depth.ready + depth.unacked, 10);
    assert!(world.rows().await.is_empty() && world.sandbox.counts().await.is_empty());
    sqlx::raw_sql(
        "do $$ begin
            execute format('alter database %I reset default_transaction_read_only',
                current_database());
        end $$;",
    )
    .execute(&mut session)
    .await
    .expect("the database is writable again");
    assert!(
        probe.writable().await.expect("the query succeeds"),
        "the probe reused its read-only session"
    );
    worker.ready().await;
    world.wait_until_terminal(10).await;
    worker.ready().await;
    worker.stop().await;
    world.audit(&config).await;
}
