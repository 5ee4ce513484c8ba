//! Schema migrations. Every process applies them at startup, while other versions keep running.

pub mod database;
pub mod indexes;
pub mod login;
pub(crate) mod search_path;
pub mod sequences;
pub(crate) mod session;

use std::time::Duration;

use sqlx::migrate::{MigrateError, Migration, Migrator};
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqlSafeStr};

use self::indexes::build_if_small;
use self::search_path::{SettingScope, confine};
use super::error::has_sqlstate;
use super::{Ledger, LedgerError};
use crate::advisory_locks;

static MIGRATIONS: Migrator = sqlx::migrate!("../../migrations");

/// The last migration of the first release, which refuses to start if its migration table has an unknown entry. Later
/// migrations are therefore recorded in [`LATER`].
const FIRST_RELEASE: i64 = 7;

/// The table for migrations after the [first release](FIRST_RELEASE). They only add, so older versions keep working.
const LATER: &str = "nuncio_migration";

/// sqlx's migration tables without primary keys, for an empty database. A worker may start before a backup is
/// restored, whose rows must then not conflict.
const WITHOUT_KEYS: &str = "
    create table _sqlx_migrations (
        version bigint not null, description text not null, installed_on timestamptz not null default now(),
        success boolean not null, checksum bytea not null, execution_time bigint not null);
    create table nuncio_migration (like _sqlx_migrations including defaults);
    -- Otherwise updates fail when all tables are published for replication.
    alter table _sqlx_migrations replica identity full;
    alter table nuncio_migration replica identity full";

/// Replaces the row constraints with a cheaper equivalent.
const ROW_RULES: &str = include_str!("../../../../migrations/long/row_rules.sql");

/// The migration that defines `wal_timeline()`.
const TIMELINE_MIGRATION: i64 = 13;

/// The pause after a blocked migration. Each attempt holds up the writers of a table for its lock timeout.
const BLOCKED_RETRY: Duration = Duration::from_secs(60);

impl Ledger {
    /// [`Ledger::migrate`], which outlasts a backup: it calls `report`, and tries again once a minute, or as soon as the
    /// transactions that were in its way have ended. Returns the number of migrations that it applied.
    pub async fn migrate_after_backup(&self, report: impl Fn(&str)) -> Result<i64, LedgerError> {
        loop {
            match self.migrate_and_count().await {
                Err(error @ LedgerError::MigrationBlocked) => {
                    report(&format!(
                        "{error}: trying again once a minute, and when it ends"
                    ));
                }
                done => return done,
            }
            let mut holders = self.lock_holders(None).await?;
            for _ in 0..BLOCKED_RETRY.as_secs() {
                tokio::time::sleep(Duration::from_secs(1)).await;
                holders = self.lock_holders(Some(&holders)).await?;
                if holders.is_empty() {
                    break;
                }
            }
        }
    }

    /// The other transactions that have locked a table of this database, or those `among` them that still do.
    async fn lock_holders(&self, among: Option<&[String]>) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct virtualtransaction as "id!" from pg_locks
               where database = (select oid from pg_database where datname = current_database())
                and locktype = 'relation' and pid is distinct from pg_backend_pid()
                and ($1::text[] is null or virtualtransaction = any($1))"#,
            among,
        );
        self.fetch_all(query).await
    }

    /// Applies pending migrations. Processes may start concurrently: a transaction-level lock admits one at a time,
    /// and a killed one leaves nothing behind. If none are pending, no DDL privileges are needed.
    pub async fn migrate(&self) -> Result<(), LedgerError> {
        self.migrate_and_count().await.map(drop)
    }

    async fn migrate_and_count(&self) -> Result<i64, LedgerError> {
        if self.pgbouncer {
            self.connect().await?;
        }
        let mut connection = self.acquire().await?;
        let done = apply_pending(&mut connection).await;
        if done.is_err() {
            // A session stays read-only even after its server is writable again.
            connection.discard();
        }
        done
    }

    /// Whether the ledger has every migration of this version.
    pub async fn is_migrated(&self) -> Result<bool, LedgerError> {
        let mut connection = self.acquire().await?;
        let mut transaction = connection.begin().await?;
        confine(&mut transaction, SettingScope::Transaction).await?;
        is_up_to_date(&mut transaction).await
    }

    /// Whether any version of nuncio has set up a ledger here.
    pub async fn has_schema(&self) -> Result<bool, LedgerError> {
        let mut connection = self.acquire().await?;
        let mut transaction = connection.begin().await?;
        confine(&mut transaction, SettingScope::Transaction).await?;
        Ok(count_migrations(&mut transaction).await? > 0)
    }
}

async fn apply_pending(connection: &mut PgConnection) -> Result<i64, LedgerError> {
    let mut transaction = connection.begin().await?;
    confine(&mut transaction, SettingScope::Transaction).await?;
    let mut applied = 0;
    if !is_up_to_date(&mut transaction).await? {
        applied = update(&mut transaction).await.map_err(explain_failure)?;
    }
    repair_timeline(&mut transaction).await?;
    build_if_small(&mut transaction).await?;
    set_replica_identity(&mut transaction).await?;
    use_row_rules(&mut transaction).await?;
    use_lz4(&mut transaction).await?;
    transaction.commit().await?;
    Ok(applied)
}

/// The migrations that the ledger has. sqlx creates each of the two tables when it first needs it.
async fn count_migrations(connection: &mut PgConnection) -> sqlx::Result<i64> {
    let mut count = 0;
    for table in ["_sqlx_migrations", LATER] {
        let exists = sqlx::query_scalar("select to_regclass($1) is not null").bind(table);
        if exists.fetch_one(&mut *connection).await? {
            let rows = sqlx::query_scalar::<_, i64>(sqlx::AssertSqlSafe(format!(
                "select count(*) from {table}"
            )));
            count += rows.fetch_one(&mut *connection).await?;
        }
    }
    Ok(count)
}

fn needs_owner(error: LedgerError) -> LedgerError {
    // insufficient_privilege
    match error.sqlstate().is_some_and(|code| code == "42501") {
        true => LedgerError::NotOwner(error.to_string()),
        false => error,
    }
}

fn explain_failure(error: LedgerError) -> LedgerError {
    // lock_not_available, deadlock_detected
    if matches!(error.sqlstate().as_deref(), Some("55P03" | "40P01")) {
        return LedgerError::MigrationBlocked;
    }
    needs_owner(error)
}

/// Compares versions, without locks or DDL privileges.
async fn is_up_to_date(connection: &mut PgConnection) -> Result<bool, LedgerError> {
    let has_tables: bool = sqlx::query_scalar(
        "select to_regclass('_sqlx_migrations') is not null and to_regclass('nuncio_migration') is not null",
    )
    .fetch_one(&mut *connection)
    .await?;
    if !has_tables {
        return Ok(false);
    }
    let (versions, checksums): (Vec<i64>, Vec<&[u8]>) = MIGRATIONS
        .iter()
        .map(|migration| (migration.version, &*migration.checksum))
        .unzip();
    // Not checked at compile time, because sqlx creates these tables, not a migration.
    let (newer, is_up_to_date): (Option<i64>, bool) = sqlx::query_as(
        "with applied as (
            select version, checksum from _sqlx_migrations where success
            union all select version, checksum from nuncio_migration where success)
         select (select max(version) from _sqlx_migrations where version <> all($1)),
            not exists (select unnest($1), unnest($2) except select version, checksum from applied)",
    )
    .bind(&versions)
    .bind(&checksums)
    .fetch_one(connection)
    .await?;
    match newer {
        Some(version) => Err(LedgerError::SchemaTooNew(version)),
        None => Ok(is_up_to_date),
    }
}

/// Adapts a ledger that was created where WAL positions can be read, and moved to where they cannot.
async fn repair_timeline(transaction: &mut PgConnection) -> Result<(), LedgerError> {
    let repair = format!(
        "do $$ begin
            perform wal_timeline() where not pg_is_in_recovery();
        exception when object_not_in_prerequisite_state or feature_not_supported then
            perform pg_advisory_xact_lock({});
            create or replace function wal_timeline() returns text language sql volatile as 'select ''0''::text';
        end $$",
        advisory_locks::MIGRATION
    );
    let repaired = sqlx::query(sqlx::AssertSqlSafe(repair))
        .execute(transaction)
        .await;
    repaired.map_err(|error| needs_owner(error.into()))?;
    Ok(())
}

/// Returns the number of migrations that it applied: none if another process got the lock first.
async fn update(transaction: &mut PgConnection) -> Result<i64, LedgerError> {
    sqlx::query!(
        "select pg_advisory_xact_lock($1)::text",
        advisory_locks::MIGRATION
    )
    .fetch_one(&mut *transaction)
    .await?;
    let is_empty = is_empty_database(transaction).await?;
    let before = count_migrations(transaction).await?;
    if is_empty {
        sqlx::raw_sql(WITHOUT_KEYS)
            .execute(&mut *transaction)
            .await?;
    }
    let (first, later) = MIGRATIONS
        .iter()
        .cloned()
        .map(tolerate_aurora)
        .partition(|migration| migration.version <= FIRST_RELEASE);
    let mut first = Migrator::with_migrations(first);
    first.set_locking(false);
    match first.run(&mut *transaction).await {
        Err(MigrateError::VersionMissing(version)) => {
            return Err(LedgerError::SchemaTooNew(version));
        }
        applied => applied?,
    }
    // Waiting for a table lock blocks all later writers.
    sqlx::query("set local lock_timeout = '2s'")
        .execute(&mut *transaction)
        .await?;
    let mut later = Migrator::with_migrations(later);
    later.dangerous_set_table_name(LATER);
    later.set_locking(false).set_ignore_missing(true);
    later.run(&mut *transaction).await?;
    if is_empty {
        // Created again when needed: see `suppression::key`.
        sqlx::query!("delete from suppression_key")
            .execute(&mut *transaction)
            .await?;
    }
    Ok(count_migrations(transaction).await? - before)
}

/// Aurora refuses `pg_current_wal_lsn()` with SQLSTATE 55000, which the released migration does not catch. This adds
/// it to the handler and keeps the released checksum, which other versions verify.
fn tolerate_aurora(mut migration: Migration) -> Migration {
    if migration.version == TIMELINE_MIGRATION {
        let handler = "exception when object_not_in_prerequisite_state or ";
        let sql = migration.sql.as_str().replace("exception when ", handler);
        migration.sql = AssertSqlSafe(sql).into_sql_str();
    }
    migration
}

/// Whether the database has no ledger yet. Fails if none can be created in its encoding or schema.
async fn is_empty_database(connection: &mut PgConnection) -> Result<bool, LedgerError> {
    let here = sqlx::query!(
        // A restore creates the ledger's types before any table. Reading a table refreshes the session's catalog
        // cache, which waiting for the migration lock does not.
        r#"select to_regclass('entry') is null and to_regclass('_sqlx_migrations') is null
                and to_regclass('nuncio_migration') is null as "empty!",
            to_regclass('_sqlx_migrations') is not null
                and (to_regtype('phase') is null or to_regtype('delivery') is null) as "is_foreign!",
            pg_encoding_to_char(encoding)::text as "encoding!"
           from pg_database where datname = current_database()"#
    )
    .fetch_one(connection)
    .await?;
    if here.is_foreign {
        return Err(LedgerError::ForeignMigrations);
    }
    match here.encoding == "UTF8" {
        false if here.empty => Err(LedgerError::Encoding(here.encoding)),
        // An existing ledger keeps working in any encoding.
        _ => Ok(here.empty),
    }
}

async fn may_update(connection: &mut PgConnection) -> Result<(), LedgerError> {
    is_empty_database(connection).await?;
    let may = sqlx::query_scalar!(
        r#"select coalesce(has_schema_privilege(current_schema(), 'create'), false) and coalesce(
            (select pg_has_role(relowner, 'usage') from pg_class where oid = to_regclass('entry')), true) as "may!""#
    )
    .fetch_one(connection)
    .await?;
    match may {
        true => Ok(()),
        false => Err(LedgerError::NotOwner(
            "it cannot create tables, or does not own them".into(),
        )),
    }
}

/// The last migration that this program knows.
pub(crate) fn schema_version() -> i64 {
    let versions = MIGRATIONS.iter().map(|migration| migration.version);
    versions.max().unwrap_or_default()
}

/// Every table of the ledger, as the migrations name them.
fn tables() -> impl Iterator<Item = &'static str> {
    let lines = MIGRATIONS
        .iter()
        .flat_map(|migration| migration.sql.as_str().lines());
    lines.filter_map(|line| {
        let rest = line.strip_prefix("create table ")?;
        let rest = rest.strip_prefix("if not exists ").unwrap_or(rest);
        rest.split([' ', '(']).next()
    })
}

/// With logical replication of all tables, Postgres refuses to delete from a table without a replica identity. If the
/// lock is not available, the next start tries again.
async fn set_replica_identity(transaction: &mut PgConnection) -> Result<(), sqlx::Error> {
    let without = sqlx::query_scalar!(
        r#"select relname::text as "name!" from pg_class where relreplident = 'd'
            and oid in (to_regclass('acceptance'), to_regclass('provider_message'))"#
    )
    .fetch_all(&mut *transaction)
    .await?;
    for table in without {
        try_ddl(
            transaction,
            format!("alter table {table} replica identity full"),
        )
        .await?;
    }
    Ok(())
}

/// The old constraints are equivalent, so this too can wait for another start.
async fn use_row_rules(transaction: &mut PgConnection) -> Result<(), sqlx::Error> {
    let has_old_ones = sqlx::query_scalar!(
        r#"select exists (select from pg_constraint
            where conrelid = to_regclass('entry') and conname = 'due_exactly_while_open') as "old!""#
    );
    if has_old_ones.fetch_one(&mut *transaction).await? {
        try_ddl(transaction, ROW_RULES.into()).await?;
    }
    Ok(())
}

/// Compresses new content with lz4 if the server has it and no method was chosen: the default, pglz, is most of what a
/// large email costs Postgres. Existing rows are not rewritten. This too can wait for another start.
async fn use_lz4(transaction: &mut PgConnection) -> Result<(), sqlx::Error> {
    let is_needed = sqlx::query_scalar!(
        r#"select exists (select from pg_attribute
                where attrelid = to_regclass('entry') and attname = 'content' and attcompression = '')
            and exists (select from pg_settings
                where name = 'default_toast_compression' and 'lz4' = any(enumvals)) as "needed!""#
    );
    if is_needed.fetch_one(&mut *transaction).await? {
        let statement = "alter table entry alter content set compression lz4";
        try_ddl(transaction, statement.into()).await?;
    }
    Ok(())
}

/// Runs DDL in a savepoint. Returns `false`, with nothing changed, if this user does not own the table or its lock is
/// not available promptly: waiting for the lock would block all later writers.
pub(crate) async fn try_ddl(
    transaction: &mut PgConnection,
    statements: String,
) -> Result<bool, sqlx::Error> {
    let mut part = transaction.begin().await?;
    sqlx::query("set local lock_timeout = '200ms'")
        .execute(&mut *part)
        .await?;
    let done = sqlx::raw_sql(AssertSqlSafe(statements))
        .execute(&mut *part)
        .await;
    let Err(error) = done else {
        part.commit().await?;
        return Ok(true);
    };
    // lock_not_available, insufficient_privilege
    if !has_sqlstate(&error, &["55P03", "42501"]) {
        return Err(error);
    }
    part.rollback().await?;
    Ok(false)
}
