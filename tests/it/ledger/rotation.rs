//! Rotating the user and password in a `file:` database URL.

use std::path::PathBuf;

use nuncio::domain::phase::Phase;

use super::privileges::sms;
use super::{findings, run_command};
use crate::harness::{Config, HttpClient, PgBouncer, Server, Worker, World, execute, wait_until};

const ROLES: &str = "
    create role app superuser login password 'MARK1';
    create role next superuser login password 'MARK2';
    create role last superuser login password 'MARK3';
    create role stray superuser login password 'MARK4';
    create role bare login password 'MARK5';
    create schema elsewhere;
    alter role stray set search_path = elsewhere";

const PASSWORD_USERS: &str = "app,next,last,stray,bare";

/// A worker whose ledger and outbox take their URL from one file.
struct Rotation {
    world: World,
    config: Config,
    file: PathBuf,
    /// With the user `postgres`.
    url: String,
}

impl Rotation {
    async fn start(world: World) -> (Self, Worker) {
        let this = Self::new(world, None).await;
        let worker = this.start_as("app:MARK1").await;
        (this, worker)
    }

    async fn new(world: World, pgbouncer: Option<&PgBouncer>) -> Self {
        let mut config = sms(&world);
        let file = world.file(&config).with_file_name("database-url");
        let reference = format!("file:{}", file.display());
        config.end =
            format!("[outbox.shop]\nurl = \"{reference}\"\n[console]\nlisten = \"127.0.0.1:0\"\n");
        if let Some(pgbouncer) = pgbouncer {
            config = pgbouncer.before(&config, true);
        }
        let url = config.database_url().to_string();
        config.whole = Some(config.toml().replace(&url, &reference));
        execute(&world, ROLES).await;
        Self {
            world,
            config,
            file,
            url,
        }
    }

    async fn start_as(&self, login: &str) -> Worker {
        self.write(login, "");
        self.run("outbox install --apply shop").await;
        let roles = "worker,outbox,console";
        self.world.start_with_roles(&self.config, roles).await
    }

    /// Runs a command that must succeed.
    async fn run(&self, command: &str) -> String {
        run_command(&self.world, &self.config, command, 0).await
    }

    fn write(&self, login: &str, query: &str) {
        let url = self.url.replace("postgres@", &format!("{login}@")) + query;
        std::fs::write(self.file.with_extension("new"), url).unwrap();
        std::fs::rename(self.file.with_extension("new"), &self.file).unwrap();
    }

    async fn disconnect(&self) {
        execute(&self.world, "select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name like 'nuncio%'")
            .await;
    }

    /// Sends a message through the outbox.
    async fn send(&self, key: &str) {
        let insert = r#"insert into nuncio.outbox (channel, key, message) values ('sms', $1, '{"to": "+442079460018", "text": "Hi"}')"#;
        let insert = sqlx::query(insert).bind(key);
        insert.execute(&self.world.database.pool).await.unwrap();
        wait_until(&format!("{key} is sent"), async || {
            let row = self.world.find("sms", key).await?;
            (row.phase == Phase::Sent).then_some(())
        })
        .await;
    }

    async fn wait_for_only_user(&self, user: &str) {
        let query = "select distinct usename::text from pg_stat_activity where application_name like 'nuncio%'";
        wait_until(&format!("only {user} is connected"), async || {
            let users = sqlx::query_scalar(query).fetch_all(&self.world.database.pool);
            let users: Vec<String> = users.await.ok()?;
            (users == [user]).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_password_needs_no_restart_and_an_unusable_file_keeps_the_last_login() {
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    server.require_password(PASSWORD_USERS).await;
    let (rotation, mut worker) = Rotation::start(world).await;

    execute(&rotation.world, "alter role app password 'PW/MARK'").await;
    rotation.write("app:PW%2FMARK", "");
    rotation.disconnect().await;
    rotation.send("new-password").await;

    rotation.write("next:MARK2", "?sslmode=disable");
    worker.wait_for_log("differs in more than its user").await;
    std::fs::remove_file(&rotation.file).unwrap();
    worker.wait_for_log("does not exist").await;
    rotation.disconnect().await;
    rotation.send("no-file").await;

    // Nothing disconnects the worker: it tries the new user by itself.
    rotation.write("stray:MARK4", "");
    worker
        .wait_for_log("resolves the schema elsewhere, but the ledger is in public")
        .await;
    rotation.send("other-schema").await;
    let check = rotation
        .world
        .nuncio(&rotation.config, &["check"])
        .await
        .stdout;
    assert!(
        check.contains("still connected to the database as app"),
        "{check}"
    );
    assert!(check.contains("whether running processes use"), "{check}");

    rotation.write("app:WRONG-MARK", "");
    rotation.disconnect().await;
    rotation.send("wrong-password").await;
    assert!(!worker.stop().await.stderr.contains("MARK"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_user_without_grants_does_not_replace_the_last_login() {
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    server.require_password(PASSWORD_USERS).await;
    let (rotation, mut worker) = Rotation::start(world).await;
    let outbox =
        "grant usage on schema nuncio to bare; grant all on all tables in schema nuncio to bare";
    execute(&rotation.world, outbox).await;

    rotation.write("bare:MARK5", "");
    worker.wait_for_log("the new user lacks privileges").await;
    rotation.disconnect().await;
    rotation.send("no-grants").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_user_can_change_before_and_after_a_failover() {
    let (mut world, primary) = tokio::join!(World::new(), Server::primary());
    let route_to = primary.host(&mut world).await;
    let standby = primary.standby().await;
    for server in [&primary, &standby] {
        server.require_password(PASSWORD_USERS).await;
    }
    let (rotation, mut worker) = Rotation::start(world).await;

    rotation.write("next:MARK2", "");
    rotation.wait_for_only_user("next").await;
    execute(&rotation.world, "alter role app nologin").await;
    rotation.send("rotated").await;

    standby.catch_up(&primary).await;
    primary.stop("fast").await;
    standby.promote().await;
    route_to(&standby);
    rotation.wait_for_only_user("next").await;
    rotation.send("promoted").await;

    rotation.write("last:MARK3", "");
    execute(&rotation.world, "alter role next nologin").await;
    rotation.disconnect().await;
    rotation.send("rotated-again").await;
    let console = crate::harness::console::address(&mut worker).await;
    let list = format!("http://{console}/list.json?phase=any");
    let page = HttpClient::new().get(&list).await;
    assert!(page.text.contains("rotated-again"), "{}", page.text);
    rotation.wait_for_only_user("last").await;
    let log = worker.stop().await.stderr;
    assert!(
        !log.contains("MARK") && !log.contains("login is refused"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_postgres_refuses_behind_pgbouncer_is_a_warning_while_sending_goes_on() {
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    // `outbox install` sends that parameter.
    let settings = "max_prepared_statements = 50\nignore_startup_parameters = extra_float_digits\n";
    let pgbouncer = PgBouncer::serve_users(&world, &["app", "next"], settings).await;
    let direct = sms(&world);
    let rotation = Rotation::new(world, Some(&pgbouncer)).await;
    let mut worker = rotation.start_as("app:MARK1").await;
    let wait_for_warning = async |expected: bool| {
        wait_until(&format!("the warning is {expected}"), async || {
            let findings = findings(&rotation.world, &direct).await;
            (findings.contains(&"warning login_failing - 0".to_owned()) == expected).then_some(())
        })
        .await;
    };

    execute(&rotation.world, "alter role next nologin").await;
    rotation.write("next:MARK2", "");
    worker.wait_for_log("the new login is refused").await;
    wait_for_warning(true).await;
    rotation.send("refused").await;

    execute(&rotation.world, "alter role next login").await;
    wait_for_warning(false).await;
    worker
        .wait_for_log("alter role next set jit = 'off';")
        .await;
    rotation.send("accepted").await;
    let log = worker.stop().await.stderr;
    assert!(
        !log.contains("waiting for a database connection") && !log.contains("MARK"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_prints_the_statements_that_repair_a_session_behind_pgbouncer() {
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    let through_new_pgbouncer = async || {
        let pgbouncer = PgBouncer::serve(&world, "max_prepared_statements = 50\n").await;
        run_command(&world, &pgbouncer.before(&sms(&world), true), "check", 0).await
    };
    execute(&world, "alter role postgres set jit = off").await;
    let report = through_new_pgbouncer().await;
    let statements = report
        .split('`')
        .find(|it| it.starts_with("alter role"))
        .expect(&report);
    assert!(
        statements.contains("enable_seqscan") && !statements.contains("jit"),
        "{report}"
    );
    let direct = run_command(&world, &sms(&world), "check", 0).await;
    execute(&world, statements).await;
    for report in [direct, through_new_pgbouncer().await] {
        assert!(!report.contains("alter role"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recipe_for_short_lived_users_ends_the_ownership_warning_and_outlasts_a_lease() {
    const WARNING: &str = "the ledger's tables, but not the database";
    let (mut world, server) = tokio::join!(World::new(), Server::primary());
    let _route = server.host(&mut world).await;
    let rotation = Rotation::new(world, None).await;
    let world = &rotation.world;
    let manual = crate::harness::manual::page("docs/reference/configuration.md");
    let (_, section) = manual
        .split_once("### Short-lived users")
        .expect("the section");
    let blocks = Vec::from_iter(
        section
            .split("```")
            .skip(1)
            .step_by(2)
            .filter_map(|it| it.strip_prefix("sql")),
    );
    let (recipe, repair) = (blocks[0], blocks[1]);
    let database = world.database.url.path().trim_start_matches('/');
    let setup = format!(
        "drop schema public cascade; create role nuncio; alter database {database} owner to nuncio;
         alter database {database} set search_path = public;
         create schema public authorization nuncio; create role lease1 login in role nuncio"
    );
    execute(world, &setup).await;

    rotation.write("lease1:MARK", "");
    rotation.run("outbox install --apply shop").await;
    assert!(
        rotation
            .run("check")
            .await
            .contains(&format!("lease1 would own {WARNING}"))
    );
    rotation.run("migrate").await;
    assert!(
        rotation
            .run("check")
            .await
            .contains(&format!("lease1 owns {WARNING}"))
    );
    wait_until("lease1 has no session", async || {
        let sessions = "select from pg_stat_activity where usename = 'lease1'";
        let found = sqlx::query(sessions).fetch_optional(&world.database.pool);
        found.await.ok()?.is_none().then_some(())
    })
    .await;
    execute(world, repair).await;
    assert!(!rotation.run("check").await.contains(WARNING));

    execute(
        world,
        "drop schema public cascade; create schema public authorization nuncio",
    )
    .await;
    for user in ["lease2", "lease3"] {
        execute(world, &recipe.replace("{{name}}", user)).await;
    }
    rotation.write("lease2:MARK", "");
    assert!(!rotation.run("check").await.contains(WARNING));
    let worker = rotation.start_as("lease2:MARK").await;
    rotation.write("lease3:MARK", "");
    rotation.wait_for_only_user("lease3").await;
    execute(world, "drop role lease2").await;
    rotation.send("next-lease").await;
    worker.stop().await;
}
