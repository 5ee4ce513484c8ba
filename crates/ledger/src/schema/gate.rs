//! Only one release runs on a ledger: a migration waits until the processes that it excludes have ended.
//!
//! The gate sees a process by its heartbeats, so it misses one that is frozen or cut off. That process stops at its next
//! heartbeat, when it finds a migration that excludes it. Releases up to 0.10.0 do not look for one, and fail on the
//! columns and the function that migration 125 renamed.

use sqlx::migrate::Migration;
use sqlx::{Connection as _, PgConnection};

use super::applied::AppliedMigrations;
use super::search_path::{SettingScope, confine};
use crate::process::processes::HEARTBEAT_TIMEOUT;
use crate::{Ledger, LedgerError, seconds};

/// The migrations beside which an earlier release may run, each with the last migration of that release. List one only
/// if a test runs that real release on the migrated ledger.
const COMPATIBLE: &[(i64, i64)] = &[];

/// What `nuncio migrate` would do to a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upgrade {
    /// The ledger has every migration.
    Done,
    /// It would create the ledger, or migrate it while the previous release runs.
    Online,
    /// It would exclude the release that last migrated the ledger, of which these processes are running.
    NeedsStop(Vec<String>),
}

impl Ledger {
    /// Compares the ledger with this program. Changes nothing.
    pub async fn upgrade(&self) -> Result<Upgrade, LedgerError> {
        let mut connection = self.acquire().await?;
        let mut transaction = connection.begin().await?;
        confine(&mut transaction, SettingScope::Transaction).await?;
        let applied = AppliedMigrations::read(&mut transaction).await?;
        let Some(oldest) = oldest_schema(&applied.pending()?) else {
            return Ok(Upgrade::Done);
        };
        if applied.version().is_none_or(|version| version >= oldest) {
            return Ok(Upgrade::Online);
        }
        let running = older_processes(&mut transaction, oldest).await?;
        Ok(Upgrade::NeedsStop(running))
    }
}

/// Fails if a process lives that `pending` excludes. Otherwise none can register or claim until the transaction ends.
pub(super) async fn close(
    transaction: &mut PgConnection,
    pending: &[&Migration],
) -> Result<(), LedgerError> {
    let oldest = oldest_schema(pending).unwrap_or_default();
    // The first test takes no lock, so that a refused migration delays no message.
    refuse_older_processes(transaction, oldest).await?;
    sqlx::raw_sql(
        "do $$ begin
            -- The first release has only the last two.
            execute (select 'lock table ' || string_agg(name, ', ' order by position)
                from unnest(array['process', 'heartbeat', 'claim_batch', 'entry']) with ordinality t (name, position)
                where to_regclass(name) is not null);
        end $$",
    )
    .execute(&mut *transaction)
    .await?;
    refuse_older_processes(transaction, oldest).await
}

/// Lets running processes know which of the applied migrations do not exclude them.
pub(super) async fn record_compatible(transaction: &mut PgConnection) -> sqlx::Result<()> {
    let (versions, oldest): (Vec<i64>, Vec<i64>) = COMPATIBLE.iter().copied().unzip();
    sqlx::query!(
        "update _sqlx_migrations m set oldest_schema = c.oldest
         from unnest($1::bigint[], $2::bigint[]) c (version, oldest) where m.version = c.version",
        &versions,
        &oldest,
    )
    .execute(transaction)
    .await?;
    Ok(())
}

/// The last migration that a program must know to run after these, or `None` if there are none.
fn oldest_schema(migrations: &[&Migration]) -> Option<i64> {
    let needed = migrations.iter().map(|migration| {
        let listed = COMPATIBLE.iter().find(|it| it.0 == migration.version);
        listed.map_or(migration.version, |it| it.1)
    });
    needed.max()
}

async fn refuse_older_processes(
    connection: &mut PgConnection,
    oldest_schema: i64,
) -> Result<(), LedgerError> {
    let running = older_processes(connection, oldest_schema).await?;
    if running.is_empty() {
        Ok(())
    } else {
        Err(LedgerError::OlderProcesses(running))
    }
}

/// Describes the live processes that do not know the migration `oldest_schema`. Works on the ledger of any release.
///
/// `pg_stat_activity` cannot tell: a new process that waits has the same name, and PgBouncer keeps idle sessions.
async fn older_processes(
    connection: &mut PgConnection,
    oldest_schema: i64,
) -> sqlx::Result<Vec<String>> {
    let has_registry =
        sqlx::query_scalar!(r#"select to_regclass('process') is not null as "has!""#)
            .fetch_one(&mut *connection)
            .await?;
    let registered = if has_registry {
        sqlx::query!(
            // After the clock was set back, a dead process was last seen in the future. 0d731e0 has no `schema_version`.
            r#"select id, host, pid,
                stopped_at is null and abs(extract(epoch from now() - seen_at))::float8 < $1
                    and coalesce((to_jsonb(p) ->> 'schema_version')::bigint, 0) < $2 as "is_excluded!"
               from process p order by host, pid"#,
            seconds(HEARTBEAT_TIMEOUT),
            oldest_schema,
        )
        .fetch_all(&mut *connection)
        .await?
    } else {
        Vec::new()
    };
    let excluded = registered.iter().filter(|process| process.is_excluded);
    let mut names = Vec::from_iter(excluded.map(|it| format!("{} (pid {})", it.host, it.pid)));
    // The first release does not register, so only its claims show it.
    let has_unregistered = sqlx::query_scalar!(
        r#"select exists (
            select from claim_batch where lease_ends > now() and left(token::text, 13) <> all($1)) as "has!""#,
        &Vec::from_iter(registered.iter().map(|process| &*process.id)) as &[&str],
    );
    if has_unregistered.fetch_one(connection).await? {
        names.push("an unregistered worker with running claims".into());
    }
    Ok(names)
}
