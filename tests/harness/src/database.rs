//! A database for one test.

use std::process::Child;

use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgPool};
use tokio::sync::OnceCell;
use url::Url;

use super::wait::{WAIT_TIMEOUT, block_on_thread, wait_until};
use super::{backup, environment, janitor};

/// Enough concurrency for a channel whose claims a test blocks with a table lock. The poll for due rows blocks on the
/// same lock while it holds up to 200 slots.
pub const AMPLE_CONCURRENCY: usize = 300;

/// A database of its own, dropped at the end.
pub struct Database {
    /// Its URL, for programs.
    pub url: Url,
    /// The test's own sessions, which see only committed data.
    pub pool: PgPool,
    name: String,
    server: Url,
}

impl Database {
    /// Creates it, with the schema that the product applies.
    pub async fn create(name: &str) -> Self {
        let server = environment::url("NUNCIO_DATABASE_URL");
        let template = shared_template(&server).await;
        let mut url = server.clone();
        url.set_path(name);
        on_server(
            &server,
            &format!("create database {name} template {template}"),
        )
        .await
        .expect("a database can be created");
        let pool = PgPoolOptions::new()
            .max_connections(6)
            .acquire_timeout(WAIT_TIMEOUT)
            .connect_with(session_options(&url))
            .await
            .expect("the query succeeds");
        let name = name.to_owned();
        Self {
            url,
            pool,
            name,
            server,
        }
    }

    /// A session outside the pool, for holding locks.
    pub async fn session(&self) -> PgConnection {
        PgConnection::connect_with(&session_options(&self.url))
            .await
            .expect("the query succeeds")
    }

    /// Waits until a program's session is blocked on a row lock, and returns its pid.
    pub async fn wait_for_blocked_session(&self, what: &str) -> i32 {
        wait_until(what, async || {
            sqlx::query_scalar(
                "select pid from pg_stat_activity where datname = current_database()
                 and application_name = 'nuncio' and wait_event_type = 'Lock' limit 1",
            )
            .fetch_optional(&self.pool)
            .await
            .expect("the query succeeds")
        })
        .await
    }

    /// Waits until this many of the programs' sessions are blocked on a lock.
    pub async fn wait_for_blocked_sessions(&self, sessions: i64) {
        wait_until(
            &format!("{sessions} sessions are blocked on a lock"),
            async || {
                let waiting: i64 = sqlx::query_scalar(
                    "select count(*) from pg_stat_activity where datname = current_database()
                 and application_name = 'nuncio' and wait_event_type = 'Lock'",
                )
                .fetch_one(&self.pool)
                .await
                .expect("the query succeeds");
                (waiting == sessions).then_some(())
            },
        )
        .await;
    }

    /// Blocks the outcome writes of all existing claims until the transaction ends.
    pub async fn block_outcome_writes(&self, session: &mut PgConnection) {
        let locks = "select from entry for update; select from claim_batch for update";
        let locked = sqlx::raw_sql(locks).execute(session).await;
        locked.expect("locked");
    }

    /// Waits until at least this many claims of new notifications are blocked on a lock. The polls for due rows and
    /// expired leases block too, but are not counted.
    pub async fn wait_for_blocked_claims(&self, claims: i64) {
        let what = format!("{claims} claims are blocked on a lock");
        wait_until(&what, async || {
            let waiting: i64 = sqlx::query_scalar(
                "select count(*) from pg_stat_activity where datname = current_database()
                 and application_name = 'nuncio' and wait_event_type = 'Lock'
                 and query ~ 'insert into entry \\(|^/. claim '",
            )
            .fetch_one(&self.pool)
            .await
            .expect("the query succeeds");
            (waiting >= claims).then_some(())
        })
        .await;
    }

    /// Terminates the programs' sessions and waits until they are gone, so that uncommitted work cannot commit later.
    pub async fn terminate_program_sessions(&self) {
        wait_until("the programs' sessions end", async || {
            let left: i64 = sqlx::query_scalar(
                "select count(pg_terminate_backend(pid)) from pg_stat_activity
                 where datname = current_database() and application_name = 'nuncio'",
            )
            .fetch_one(&self.pool)
            .await
            .expect("the query succeeds");
            (left == 0).then_some(())
        })
        .await;
    }
}

impl Database {
    /// Prints the rows after a test failure.
    pub(super) fn show(&self) {
        let url = self.url.clone();
        let rows = block_on_thread(async move {
            let mut session = PgConnection::connect(url.as_str()).await?;
            super::rows::describe(&mut session).await
        });
        for row in rows.unwrap_or_default() {
            eprintln!("---- {row}");
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let drop = format!("drop database if exists {} with (force)", self.name);
        let server = self.server.clone();
        let dropped = block_on_thread(async move { on_server(&server, &drop).await });
        if dropped.is_none() {
            eprintln!("database {} is left behind", self.name);
        }
    }
}

/// A migrated template database: copying it takes a quarter of the CPU time of migrating. It is dropped when the
/// process exits, even after a crash.
async fn shared_template(server: &Url) -> &'static str {
    static TEMPLATE: OnceCell<(String, Child)> = OnceCell::const_new();
    let (template, _) = TEMPLATE
        .get_or_init(|| async {
            let template = environment::unique_name();
            on_server(server, &format!("create database {template}"))
                .await
                .expect("a database can be created");
            let drop = format!("drop database if exists {template} with (force)");
            let psql = backup::program("psql");
            let janitor = janitor::run_on_exit(&[&psql, "-Xq", server.as_str(), "-c", &drop]);
            let mut url = server.clone();
            url.set_path(&template);
            let ledger = nuncio::ledger::Ledger::open(url.as_str()).expect("the URL is valid");
            ledger.migrate().await.expect("the schema can be applied");
            ledger.close().await;
            // Otherwise each starting worker adds a request, at any moment, to those that a mock scripts or counts.
            on_server(
                &url,
                "alter table credentials_test alter tested_at set default 'infinity'",
            )
            .await
            .expect("the credentials test can be postponed");
            (template, janitor)
        })
        .await;
    template
}

async fn on_server(server: &Url, statement: &str) -> Result<(), sqlx::Error> {
    let mut connection = PgConnection::connect(server.as_str()).await?;
    sqlx::query(AssertSqlSafe(statement.to_owned()))
        .execute(&mut connection)
        .await?;
    connection.close().await
}

/// A test's DDL can deadlock with a running worker. The worker's statement must then fail, and not the test's.
fn session_options(url: &Url) -> PgConnectOptions {
    let options: PgConnectOptions = url.as_str().parse().expect("a Postgres URL");
    options.options([("deadlock_timeout", "10min")])
}
