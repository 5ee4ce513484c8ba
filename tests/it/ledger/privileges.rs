//! Required database privileges and settings.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;
use sqlx::AssertSqlSafe;

use super::{alter_database, findings, run_command};
use crate::harness::wording::{last_line, lines_with};
use crate::harness::{Channel, Config, Supports, World, execute, execute_in, wait_until};

const MANUAL: &str = "docs/reference/configuration.md";

pub(super) fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

/// Drops the ledger, and creates the manual's owner and worker roles with its grants.
async fn roles(world: &World) -> [String; 2] {
    let name = world.database.url.path().trim_start_matches('/');
    let roles = ["owner", "worker"].map(|role| format!("{name}_{role}"));
    let [owner, worker] = &roles;
    let grants = crate::harness::manual::page(MANUAL)
        .split("\\c nuncio\n")
        .nth(1)
        .expect("the grants");
    let grants = grants.split("```").next().expect("their end");
    let grants = grants.replace("nuncio_owner", owner);
    let grants = grants.replace("to nuncio;", &format!("to {worker};"));
    let statements = format!(
        "drop schema public cascade; create role {owner} login; create role {worker} login;
         create schema public authorization {owner}; grant usage on schema public to {worker};
         {grants}"
    );
    let mut session = world.database.session().await;
    let done = sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut session);
    done.await.expect("the manual's statements are valid");
    roles
}

async fn drop_roles(world: &World, roles: [String; 2]) {
    let [owner, worker] = roles;
    let statements = format!(
        "drop owned by {worker}; drop owned by {owner} cascade; drop role {worker}; drop role {owner}"
    );
    let mut session = world.database.session().await;
    let done = sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut session);
    done.await.expect("the roles are dropped");
}

fn as_role(config: &Config, role: &str) -> Config {
    let mut config = config.clone();
    config
        .database_url()
        .set_username(role)
        .expect("it has a host");
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_without_ddl_privileges_can_do_everything_but_migrate() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let roles = roles(&world).await;
    let [owner, worker] = roles.each_ref().map(|role| as_role(&config, role));

    let ended = world.spawn(&worker, &[]).ended().await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    insta::assert_snapshot!(last_line(&ended.stderr), @"nuncio: this database user is not permitted to create or update the schema: run `nuncio migrate` as the schema's owner, see docs/reference/configuration.md (schema migration failed: while executing migrations: error returned from database: permission denied for schema public)");
    let ended = world.nuncio(&worker, &["check"]).await;
    insta::assert_snapshot!(lines_with(&ended.stdout, "not permitted"), @"failed the database: this database user is not permitted to create or update the schema: run `nuncio migrate` as the schema's owner, see docs/reference/configuration.md (it cannot create tables, or does not own them)");
    let ended = world.nuncio(&owner, &["migrate"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");

    let running = world.start(&worker).await;
    publisher.send("sms", "order-1").await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!(rows[0].phase, Phase::Sent);
    for command in [
        &["check"][..],
        &["migrate"],
        &["list"],
        &["prune"],
        &["reconcile"],
        &[
            "suppress",
            "add",
            "+442079460018",
            "--by",
            "anna",
            "--reason",
            "asked",
        ],
    ] {
        let ended = world.nuncio(&worker, command).await;
        assert_eq!(ended.code, Some(0), "{command:?}: {ended:?}");
    }
    assert_eq!(running.stop().await.code, Some(0));
    assert_eq!(
        world.count_log_lines("permission denied"),
        1,
        "only before the ledger was set up"
    );

    let mut session = world.database.session().await;
    let revoke = format!("revoke delete on entry from {}", roles[1]);
    let revoked = sqlx::raw_sql(AssertSqlSafe(revoke)).execute(&mut session);
    revoked.await.expect("revoked");
    let ended = world.nuncio(&worker, &["check"]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stdout.contains("delete on entry"), "{ended:?}");
    drop_roles(&world, roles).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_the_user_cannot_enable_are_reported_while_sending_goes_on() {
    let world = World::new().await;
    let mut config = sms(&world);
    let publisher = world.publisher(&config).await;
    let roles = roles(&world).await;
    run_command(&world, &as_role(&config, &roles[0]), "migrate", 0).await;
    config.end = format!(
        "[events]\nexchange = false\nwebhook = {{ url = \"http://{}/events\", secret = \"whsec_c2VjcmV0\" }}\n",
        world.sandbox.address
    );
    let [owner, worker] = roles.each_ref().map(|role| as_role(&config, role));
    run_command(&world, &owner, "check", 0).await;
    let report = run_command(&world, &worker, "check", 1).await;
    assert!(
        report.contains("Events for the webhook are not recorded"),
        "{report}"
    );

    let running = world.start_with_roles(&worker, "worker,events").await;
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    assert_eq!(
        findings(&world, &worker).await,
        ["critical events_not_recorded - 0"]
    );
    running.stop().await;

    run_command(&world, &owner, "migrate", 0).await;
    run_command(&world, &worker, "check", 0).await;
    assert_eq!(findings(&world, &worker).await, [""; 0]);
    drop_roles(&world, roles).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sequences_that_the_user_cannot_read_are_listed_as_not_tested() {
    const NOT_TESTED: &str = "not tested: the ledger's sequences";
    let world = World::new().await;
    let roles = roles(&world).await;
    let [owner, worker] = roles.each_ref().map(|role| as_role(&sms(&world), role));
    run_command(&world, &owner, "migrate", 0).await;
    assert!(
        !run_command(&world, &worker, "check", 0)
            .await
            .contains(NOT_TESTED)
    );
    let revoke = format!(
        "revoke all on all sequences in schema public from {}",
        roles[1]
    );
    execute_in(&mut world.database.session().await, &revoke).await;
    assert!(
        run_command(&world, &worker, "check", 0)
            .await
            .contains(NOT_TESTED)
    );
    assert_eq!(findings(&world, &worker).await, [""; 0]);
    drop_roles(&world, roles).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_database_is_a_critical_finding() {
    let world = World::new().await;
    alter_database(&world, "default_transaction_read_only = on").await;
    assert_eq!(
        findings(&world, &sms(&world)).await,
        ["critical database_read_only - 0"]
    );
}

#[tokio::test]
async fn no_schema_is_created_in_a_database_that_is_not_utf8() {
    let world = World::new().await;
    let mut config = sms(&world);
    let name = format!(
        "{}_latin",
        world.database.url.path().trim_start_matches('/')
    );
    let mut session = world.database.session().await;
    let create = format!("create database {name} encoding 'LATIN1' locale 'C' template template0");
    let created = sqlx::raw_sql(AssertSqlSafe(create)).execute(&mut session);
    created.await.expect("created");
    config.database_url().set_path(&name);
    let ended = world.spawn(&config, &[]).ended().await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    insta::assert_snapshot!(last_line(&ended.stderr), @r#"nuncio: the database's encoding is LATIN1, which cannot store all of Unicode: create one with "create database NAME encoding 'UTF8' template template0""#);
    let drop = format!("drop database {name} with (force)");
    let dropped = sqlx::raw_sql(AssertSqlSafe(drop)).execute(&mut session);
    dropped.await.expect("dropped");
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_on_a_read_only_server_continues_once_it_is_writable() {
    let world = World::new().await;
    // A single session, which must be replaced because it started read-only.
    let config = sms(&world).pool(1);
    execute(&world, "drop schema public cascade; create schema public").await;
    let name = world.database.url.path().trim_start_matches('/').to_owned();
    let mut session = world.database.session().await;
    execute_in(
        &mut session,
        &format!("alter database {name} set default_transaction_read_only = on"),
    )
    .await;
    let mut worker = world.spawn(&config, &[]);
    worker.wait_for_log("read-only transaction").await;
    execute_in(
        &mut session,
        &format!("alter database {name} reset default_transaction_read_only"),
    )
    .await;
    worker.ready().await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_is_not_ready_while_the_disk_is_full() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    // Only inserts fail: on a full disk, a heartbeat can still reuse the space of the previous one.
    execute(
        &world,
        "create function full_disk() returns trigger language plpgsql as $$ begin
            raise exception 'could not extend file' using errcode = 'disk_full'; end $$;
         create trigger full_disk before insert on entry execute function full_disk()",
    )
    .await;
    publisher.send("sms", "order-1").await;
    let readiness = wait_until("it is not ready", async || {
        let response = worker.readiness().await;
        (response.status == 503).then_some(response)
    })
    .await;
    assert_eq!(readiness.json()["ledger"], Value::Bool(false));
    worker.wait_for_log("the database's disk is full").await;
    execute(&world, "drop function full_disk() cascade").await;
    world.wait_until_terminal(1).await;
    worker.ready().await;
    worker.stop().await;
}
