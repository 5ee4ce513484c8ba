//! The SQL in `migrations/`: an empty database gets the schema files, and an existing ledger the migrations that it lacks.

use std::fmt;
use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use sqlx::migrate::{MigrateError, Migration, Migrator};
use sqlx::{AssertSqlSafe, PgConnection, SqlSafeStr};
use tokio::time::{Instant, timeout_at};

use super::applied::FENCE;

/// Every migration, in order.
pub(super) static MIGRATIONS: LazyLock<Vec<Migration>> = LazyLock::new(|| {
    let released = sqlx::migrate!("../../migrations/released");
    let later = sqlx::migrate!("../../migrations");
    released.iter().chain(later.iter()).cloned().collect()
});

/// The result of all migrations, by subject. The numbers of these files only order them, and are not recorded.
static SCHEMA_FILES: Migrator = sqlx::migrate!("../../migrations/schema");

/// The migration that defines `wal_timeline()`.
const TIMELINE_MIGRATION: i64 = 13;

/// The migration that is running. It is reported when it starts, and then once a second.
#[derive(Clone, Debug)]
pub struct MigrationProgress {
    /// Its position among the pending migrations, from 1.
    pub position: usize,
    pub total: usize,
    pub name: &'static str,
    /// How long it has been running.
    pub seconds: u64,
}

impl fmt::Display for MigrationProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "applying migration {} of {} ({}): {} s",
            self.position, self.total, self.name, self.seconds
        )
    }
}

/// Creates a ledger, and records the migrations that it would have after an upgrade.
pub(super) async fn create_ledger(transaction: &mut PgConnection) -> Result<(), MigrateError> {
    for file in SCHEMA_FILES.iter() {
        sqlx::raw_sql(file.sql.clone())
            .execute(&mut *transaction)
            .await?;
    }
    let included = Vec::from_iter(MIGRATIONS.iter().filter(|it| it.version >= FENCE));
    sqlx::query!(
        "insert into _sqlx_migrations (version, description, checksum, success, execution_time)
         select *, true, 0 from unnest($1::bigint[], $2::text[], $3::bytea[])",
        &Vec::from_iter(included.iter().map(|it| it.version)),
        &Vec::from_iter(included.iter().map(|it| it.description.to_string())),
        &Vec::from_iter(included.iter().map(|it| it.checksum.to_vec())),
    )
    .execute(transaction)
    .await?;
    Ok(())
}

/// Applies and records each of these migrations.
pub(super) async fn apply(
    transaction: &mut PgConnection,
    pending: &[&'static Migration],
    on_progress: &impl Fn(&MigrationProgress),
) -> Result<(), MigrateError> {
    for (index, &migration) in pending.iter().enumerate() {
        let mut migrator = Migrator::with_migrations(vec![tolerate_aurora(migration.clone())]);
        migrator.set_locking(false).set_ignore_missing(true);
        let mut running = pin!(migrator.run(&mut *transaction));
        let started = Instant::now();
        for seconds in 0.. {
            on_progress(&MigrationProgress {
                position: index + 1,
                total: pending.len(),
                name: &migration.description,
                seconds,
            });
            let next_report = started + Duration::from_secs(seconds + 1);
            if let Ok(result) = timeout_at(next_report, &mut running).await {
                result?;
                break;
            }
        }
    }
    Ok(())
}

/// Aurora refuses `pg_current_wal_lsn()` with SQLSTATE 55000, which the released migration does not catch. This adds
/// it to the handler and keeps the released checksum.
fn tolerate_aurora(mut migration: Migration) -> Migration {
    if migration.version == TIMELINE_MIGRATION {
        let handler = "exception when object_not_in_prerequisite_state or ";
        let sql = migration.sql.as_str().replace("exception when ", handler);
        migration.sql = AssertSqlSafe(sql).into_sql_str();
    }
    migration
}

/// The last migration that this program knows.
pub(crate) fn schema_version() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}

/// Every table that nuncio writes while it runs.
pub(super) fn tables() -> impl Iterator<Item = &'static str> {
    let lines = SCHEMA_FILES.iter().flat_map(|it| it.sql.as_str().lines());
    lines.filter_map(|line| {
        let rest = line
            .strip_prefix("create table ")
            .or_else(|| line.strip_prefix("create unlogged table "))?;
        let name = rest.split([' ', '(']).next()?;
        (name != "_sqlx_migrations").then_some(name)
    })
}
