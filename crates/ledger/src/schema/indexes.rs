//! Indexes added after the first release. Without them, results are the same but statements are slower, and may time
//! out on a large ledger.
//!
//! A small ledger gets them at startup. On a large one that would block writers, so [`Ledger::build_indexes`] builds
//! them concurrently.

use std::sync::Once;
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection, PgConnection};

use super::search_path::{SettingScope, confine};
use super::try_ddl;
use crate::advisory_locks;
use crate::{Ledger, LedgerError};

/// An index, and the statement that builds it concurrently.
struct ConcurrentIndex {
    name: &'static str,
    statement: &'static str,
}

static INDEXES: [ConcurrentIndex; 6] = [
    ConcurrentIndex {
        name: "entry_tried",
        statement: include_str!("../../../../migrations/long/entry_tried.sql"),
    },
    ConcurrentIndex {
        name: "entry_phase",
        statement: include_str!("../../../../migrations/long/entry_phase.sql"),
    },
    ConcurrentIndex {
        name: "history_person",
        statement: include_str!("../../../../migrations/long/history_person.sql"),
    },
    ConcurrentIndex {
        name: BY_OWN_SENDER,
        statement: include_str!("../../../../migrations/long/entry_own_sender.sql"),
    },
    ConcurrentIndex {
        name: "reconcile_row_notification",
        statement: include_str!("../../../../migrations/long/reconcile_row_notification.sql"),
    },
    ConcurrentIndex {
        name: BY_END,
        statement: include_str!("../../../../migrations/long/entry_unsent.sql"),
    },
];

/// Optional indexes that spare lists a scan of their time range. They cost each claim more than all others together,
/// so they exist only if an operator builds them: see docs/operations/scaling.md.
pub(crate) const BY_RECIPIENT: &str = "entry_recipient";
/// See [`BY_RECIPIENT`].
pub(crate) const BY_STREAM: &str = "entry_stream";
/// See [`BY_RECIPIENT`].
pub(crate) const BY_KEY: &str = "entry_key";
/// See [`BY_RECIPIENT`].
pub(crate) const BY_METADATA: &str = "entry_metadata";

/// Finds unsent notifications by the time at which they ended.
pub(crate) const BY_END: &str = "entry_unsent";

/// Finds the SMS to a recipient that named their own sender.
pub(crate) const BY_OWN_SENDER: &str = "entry_own_sender";

/// The indexes with these names.
fn named(names: &[String]) -> impl Iterator<Item = &'static ConcurrentIndex> {
    let is_named = |index: &&ConcurrentIndex| names.iter().any(|name| name == index.name);
    INDEXES.iter().filter(is_named)
}

/// The table size, in bytes, up to which indexes are built at startup: about 100,000 notifications, in 0.2 s.
const MAX_STARTUP_BUILD_BYTES: i64 = 32 << 20;

/// How often a build's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The progress of an index build, as Postgres reports it.
#[derive(Clone, Debug)]
pub struct IndexProgress {
    /// Such as "building index: scanning table".
    pub doing: String,
    /// Blocks or rows of this step that are done.
    pub done: i64,
    /// The total; zero if unknown.
    pub all: i64,
    /// The pid of the backend whose transaction blocks the build.
    pub waits_for: Option<i32>,
}

impl Ledger {
    /// The indexes that are missing or invalid. Empty if there is no ledger yet.
    pub async fn missing_indexes(&self) -> Result<Vec<String>, LedgerError> {
        self.run(async |connection| missing(connection).await).await
    }

    /// Which of these indexes exist and are valid.
    pub async fn valid_indexes(&self, names: &[&str]) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select name as "name!" from unnest($1::text[]) as name
               where exists (select from pg_index where indexrelid = to_regclass(name) and indisvalid
                    and pg_table_is_visible(indrelid))"#,
            names as &[&str],
        );
        self.fetch_all(query).await
    }

    /// Builds all missing indexes concurrently, without a timeout, and returns their names. With several callers, one
    /// builds and the others wait. `on_progress` receives the progress about once a second. Safe to retry.
    ///
    /// Needs a direct connection: PgBouncer in transaction mode does not keep session locks.
    pub async fn build_indexes(
        &self,
        mut on_progress: impl FnMut(&IndexProgress),
    ) -> Result<Vec<String>, LedgerError> {
        let mut session = self
            .pool
            .connect_unpooled(|it| it.options([("statement_timeout", "0"), ("lock_timeout", "0")]))
            .await?;
        confine(&mut session, SettingScope::Session).await?;
        while !try_lock_builder(&mut session).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.poll_build(&mut on_progress).await;
        }
        let missing = self.missing_indexes().await?;
        for index in named(&missing) {
            let left_over = format!("drop index concurrently if exists {}", index.name);
            for statement in [&left_over, index.statement] {
                let mut work = Box::pin(
                    sqlx::raw_sql(AssertSqlSafe(statement.to_owned())).execute(&mut session),
                );
                let done = loop {
                    match tokio::time::timeout(POLL_INTERVAL, &mut work).await {
                        Ok(done) => break done,
                        Err(_) => self.poll_build(&mut on_progress).await,
                    }
                };
                done.map_err(|error| LedgerError::IndexBuild(index.name, error))?;
            }
        }
        // Releases the lock.
        session.close().await?;
        Ok(missing)
    }

    /// Reports the progress of the current build, if any.
    async fn poll_build(&self, on_progress: &mut impl FnMut(&IndexProgress)) {
        let query = sqlx::query_as!(
            IndexProgress,
            r#"select phase as "doing!",
                case when blocks_total > 0 then blocks_done else tuples_done end as "done!",
                case when blocks_total > 0 then blocks_total else tuples_total end as "all!",
                nullif(current_locker_pid, 0)::int as waits_for
               from pg_stat_progress_create_index
               where relid in (to_regclass('entry'), to_regclass('history'), to_regclass('reconcile_row')) limit 1"#
        );
        // A failed poll does not affect the build.
        if let Ok(Some(building)) = self.fetch_optional(query).await {
            on_progress(&building);
        }
    }
}

/// An index of a second ledger on the search path does not count: its table is not visible.
async fn missing(connection: &mut PgConnection) -> Result<Vec<String>, sqlx::Error> {
    let names = INDEXES.each_ref().map(|index| index.name);
    sqlx::query_scalar!(
        r#"select name as "name!" from unnest($1::text[]) as name
           where to_regclass('entry') is not null and not exists (
                select from pg_index where indexrelid = to_regclass(name) and indisvalid
                    and pg_table_is_visible(indrelid))"#,
        &names as &[&str],
    )
    .fetch_all(connection)
    .await
}

async fn try_lock_builder(session: &mut PgConnection) -> Result<bool, sqlx::Error> {
    sqlx::query_scalar!(
        r#"select pg_try_advisory_lock($1) as "ours!""#,
        advisory_locks::INDEX_BUILD
    )
    .fetch_one(session)
    .await
}

/// Builds missing indexes in the migration's transaction if that is quick. Otherwise warns, once per process.
pub(crate) async fn build_if_small(transaction: &mut PgConnection) -> Result<(), sqlx::Error> {
    let missing = missing(transaction).await?;
    if missing.is_empty() {
        return Ok(());
    }
    let may = sqlx::query!(
        r#"select pg_relation_size('entry') <= $1 as "small!", pg_try_advisory_xact_lock($2) as "alone!""#,
        MAX_STARTUP_BUILD_BYTES,
        advisory_locks::INDEX_BUILD,
    )
    .fetch_one(&mut *transaction)
    .await?;
    if !may.alone {
        return Ok(());
    }
    let statements = named(&missing).map(|index| {
        let statement = index.statement.replace("index concurrently", "index");
        format!("drop index if exists {}; {statement}", index.name)
    });
    if may.small && try_ddl(transaction, statements.collect()).await? {
        return Ok(());
    }
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            missing = missing.join(", "),
            "the ledger lacks an index, which slows lists, gauges, resolvers and reconciliations: run `nuncio migrate` to build it without stopping workers"
        );
    });
    Ok(())
}
