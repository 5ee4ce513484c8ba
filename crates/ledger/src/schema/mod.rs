//! Schema migrations. Every process applies the pending ones at startup, once the [`gate`] lets it.

mod applied;
pub mod database;
pub mod gate;
pub mod indexes;
pub mod login;
mod migrations;
pub(crate) mod search_path;
pub mod sequences;
pub(crate) mod session;

use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection, PgConnection};

use self::applied::AppliedMigrations;
use self::indexes::build_if_small;
pub use self::migrations::MigrationProgress;
pub(crate) use self::migrations::schema_version;
use self::migrations::tables;
use self::search_path::{SettingScope, confine};
use super::error::has_sqlstate;
use super::{Ledger, LedgerError};
use crate::advisory_locks;

/// The pause after a blocked migration. Each attempt holds up the writers of a table for its lock timeout.
const BLOCKED_RETRY: Duration = Duration::from_mins(1);

/// What a migration did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Migrated {
    /// The database was empty, and now has a ledger.
    Created,
    /// The ledger existed, and lacked this many migrations.
    Applied(usize),
}

impl Ledger {
    /// [`Ledger::migrate`], which outlasts a backup: it calls `report`, and tries again once a minute, or as soon as the
    /// transactions that were in its way have ended.
    pub async fn migrate_after_backup(
        &self,
        report: impl Fn(&str),
        on_progress: impl Fn(&MigrationProgress),
    ) -> Result<Migrated, LedgerError> {
        loop {
            match self.migrate_with_progress(&on_progress).await {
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
    ///
    /// # Errors
    /// [`LedgerError::OlderProcesses`], with nothing changed, while a process lives that the migrations would exclude.
    pub async fn migrate(&self) -> Result<(), LedgerError> {
        self.migrate_with_progress(&ignore_progress).await.map(drop)
    }

    async fn migrate_with_progress(
        &self,
        on_progress: &impl Fn(&MigrationProgress),
    ) -> Result<Migrated, LedgerError> {
        if self.pgbouncer {
            self.connect().await?;
        }
        let mut connection = self.acquire().await?;
        let done = apply_pending(&mut connection, on_progress).await;
        if done.is_err() {
            // A session stays read-only even after its server is writable again.
            connection.discard();
        }
        done
    }
}

fn ignore_progress(_: &MigrationProgress) {}

async fn apply_pending(
    connection: &mut PgConnection,
    on_progress: &impl Fn(&MigrationProgress),
) -> Result<Migrated, LedgerError> {
    let mut transaction = connection.begin().await?;
    confine(&mut transaction, SettingScope::Transaction).await?;
    let mut migrated = Migrated::Applied(0);
    if !is_up_to_date(&mut transaction).await? {
        migrated = update(&mut transaction, on_progress)
            .await
            .map_err(explain_failure)?;
    }
    repair_timeline(&mut transaction).await?;
    build_if_small(&mut transaction).await?;
    use_lz4(&mut transaction).await?;
    transaction.commit().await?;
    Ok(migrated)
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

/// Keeps no lock: a process that holds one while it waits for its turn would deadlock with the process that migrates.
async fn is_up_to_date(transaction: &mut PgConnection) -> Result<bool, LedgerError> {
    let mut savepoint = transaction.begin().await?;
    let applied = AppliedMigrations::read(&mut savepoint).await?;
    savepoint.rollback().await?;
    Ok(applied.pending()?.is_empty())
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

/// Creates or migrates the ledger, unless another process got the lock first and has done so.
async fn update(
    transaction: &mut PgConnection,
    on_progress: &impl Fn(&MigrationProgress),
) -> Result<Migrated, LedgerError> {
    // A migration may read whole tables, which the session's settings forbid.
    sqlx::raw_sql(
        "set local statement_timeout = 0; set local enable_seqscan = on; set local enable_hashjoin = on",
    )
    .execute(&mut *transaction)
    .await?;
    sqlx::query!(
        "select pg_advisory_xact_lock($1)::text",
        advisory_locks::MIGRATION
    )
    .fetch_one(&mut *transaction)
    .await?;
    let pending = AppliedMigrations::read(transaction).await?.pending()?;
    if pending.is_empty() {
        return Ok(Migrated::Applied(0));
    }
    let migrated = if is_empty_database(transaction).await? {
        migrations::create_ledger(transaction).await?;
        Migrated::Created
    } else {
        // Before the gate, so that a restricted user does not learn this only after sending has stopped.
        may_update(transaction).await?;
        // Waiting for a table lock blocks all later writers.
        sqlx::query("set local lock_timeout = '2s'")
            .execute(&mut *transaction)
            .await?;
        gate::close(transaction, &pending).await?;
        migrations::apply(transaction, &pending, on_progress).await?;
        Migrated::Applied(pending.len())
    };
    gate::record_compatible(transaction).await?;
    Ok(migrated)
}

/// Whether the database has no ledger yet. Fails if none can be created in its encoding.
async fn is_empty_database(connection: &mut PgConnection) -> Result<bool, LedgerError> {
    let here = sqlx::query!(
        r#"select to_regclass('entry') is null as "empty!", pg_encoding_to_char(encoding)::text as "encoding!"
           from pg_database where datname = current_database()"#
    )
    .fetch_one(connection)
    .await?;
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

/// Compresses new content with lz4 if the server has it and no method was chosen: the default, pglz, is most of what a
/// large email costs Postgres. Existing rows are not rewritten. If the lock is not available, the next start tries again.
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
