//! Evidence that a promoted standby has everything that workers wrote to the old primary.
//!
//! Each session of a worker creates a *marker*: an empty temporary view named after the server's start time. Postgres
//! drops it in the session's last transaction, and catalog changes are replicated in order with all others. A standby
//! that has replayed the drop has therefore replayed every write of that session. After a crash, or on a standby that
//! lagged, the marker is still in `pg_class`. It is a view because autovacuum removes orphaned temporary tables.

use sqlx::{Executor as _, PgConnection};

use crate::error::has_sqlstate;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::gap::Heartbeat;

/// Creating a temporary object clears what an earlier session left in the same schema, so orphaned markers are saved
/// first. A session that cannot create one (read-only, no `temporary` privilege) works without, and proves nothing.
const MARK_SESSION: &str = "
    do $$
    declare
        marker constant text := 'nuncio_session_' || (extract(epoch from pg_postmaster_start_time()) * 1e6)::bigint;
        orphans constant text[] := array(
            select distinct relname::text from pg_class
            where relname ^@ 'nuncio_session_' and relpersistence = 't' and relname <> marker);
    begin
        -- Connecting must not wait for a standby.
        perform set_config('synchronous_commit', 'off', true);
        if orphans <> '{}' then
            insert into orphaned_marker select unnest(orphans) except select name from orphaned_marker;
        end if;
        execute format('create temporary view %I as select', marker);
    exception when others then
        null;
    end $$";

pub(crate) async fn mark_session(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    // Not prepared, which saves a round trip.
    connection.execute(MARK_SESSION).await?;
    Ok(())
}

/// Whether this database has recorded the end of every session with this marker.
pub(crate) async fn sessions_ended(
    connection: &mut PgConnection,
    marker: &str,
) -> Result<bool, sqlx::Error> {
    sqlx::query_scalar!(
        r#"select not exists (select from pg_class where relname = $1::text::name)
            and not exists (select from orphaned_marker where name = $1) as "ended!""#,
        marker,
    )
    .fetch_one(connection)
    .await
}

/// Records that the ledger changed its identity after `heartbeat` without a gap.
pub(crate) async fn record(
    connection: &mut PgConnection,
    heartbeat: &Heartbeat,
) -> Result<(), sqlx::Error> {
    sqlx::query!(
        "insert into switchover (identity, heartbeat_at) values ($1, $2)",
        heartbeat.identity,
        heartbeat.at,
    )
    .execute(connection)
    .await?;
    Ok(())
}

impl Ledger {
    /// Whether a promotion or a point-in-time recovery shows as a new timeline on this server. Needs no schema.
    pub async fn has_timelines(&self) -> Result<bool, LedgerError> {
        self.run(async |connection| {
            let probe = sqlx::query_scalar!(
                // Neon always reports timeline 1. Aurora recovers in its storage layer, whatever its wal_level.
                r#"select pg_walfile_name(pg_current_wal_lsn()) is not null
                    and current_setting('neon.timeline_id', true) is null
                    and to_regproc('aurora_version') is null as "usable!""#
            );
            match probe.fetch_one(connection).await {
                // feature_not_supported, insufficient_privilege, object_not_in_prerequisite_state
                Err(error) if has_sqlstate(&error, &["0A000", "42501", "55000"]) => Ok(false),
                result => result,
            }
        })
        .await
    }
}
