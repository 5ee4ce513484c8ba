//! The process registry: where nuncio's processes run, and whether they stopped or crashed.
//!
//! A process's claim tokens begin with its id, so an abandoned claim identifies its worker at no cost per message.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::query::filter::Filter;
use crate::schema::schema_version;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::health::history::CONFIRM_AFTER;
use nuncio_domain::time_zone;

/// How long a process's row is kept after its last heartbeat.
pub const PROCESS_RETENTION: Duration = Duration::from_hours(1);

/// A process without a heartbeat for this long, three heartbeat intervals, has ended.
pub(crate) const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);

/// Identifies a process, including across restarts on the same host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcessId([u8; 6]);

impl ProcessId {
    pub fn new() -> Self {
        let [a, b, c, d, e, f, ..] = *Uuid::new_v4().as_bytes();
        Self([a, b, c, d, e, f])
    }

    fn token(self) -> Uuid {
        let mut bytes = *Uuid::new_v4().as_bytes();
        bytes[..self.0.len()].copy_from_slice(&self.0);
        Uuid::from_bytes(bytes)
    }

    /// The token prefix as SQL sees it: `token_process(token)`.
    pub(crate) fn text(self) -> String {
        let text = self.token().to_string();
        text.chars().take(13).collect()
    }
}

/// What a process reports about itself.
#[derive(Clone, Debug)]
pub struct ProcessInfo {
    /// The host name of its machine or container.
    pub host: String,
    pub pid: u32,
    pub version: &'static str,
    /// Its roles, separated by commas.
    pub roles: String,
    /// The leases that it asks for.
    pub tasks: Vec<String>,
    /// The sections of its configuration whose URL file has a new login that keeps failing its test.
    pub failing_logins: Vec<String>,
}

/// A process that has run within the last hour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessRecord {
    /// See [`ProcessInfo`].
    pub host: String,
    /// See [`ProcessInfo`].
    pub pid: i64,
    /// See [`ProcessInfo`].
    pub version: String,
    /// See [`ProcessInfo`].
    pub roles: String,
    pub started_at: DateTime<Utc>,
    /// When it was last seen.
    pub seen_at: DateTime<Utc>,
    /// It shut down gracefully, or a gap in the ledger has lost how it ended.
    pub stopped: bool,
    /// Its heartbeats ended without a graceful shutdown.
    pub died: bool,
    /// Claims whose lease ended before it recorded a result. The resolver settles them.
    pub lost_claims: i64,
    /// See [`ProcessInfo`].
    pub failing_logins: Vec<String>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl ProcessRecord {
    /// It is running, judging by its heartbeats.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        !self.stopped && !self.died
    }

    pub fn is_running_worker(&self) -> bool {
        self.is_running() && self.roles.split(',').any(|role| role == "worker")
    }
}

impl Ledger {
    /// A new claim token, which identifies this process.
    #[must_use]
    pub fn token(&self) -> Uuid {
        self.process.token()
    }

    /// Records a heartbeat of this process, which started `age` ago. Call it every few seconds.
    ///
    /// Returns the tasks whose lease it holds: those that no older running process asks for. The row is the lease, so it
    /// needs no session, and ends with a shutdown or the heartbeats.
    pub async fn record_process_heartbeat(
        &self,
        presence: &ProcessInfo,
        age: Duration,
    ) -> Result<Vec<String>, LedgerError> {
        let query = named_query!(
            "record a heartbeat",
            {
                "own_id": "text" = self.process.text(),
                "host": "text" = presence.host,
                "pid": "bigint" = i64::from(presence.pid),
                "version": "text" = presence.version,
                "roles": "text" = presence.roles,
                "age": "float8" = seconds(age),
                "schema_version": "bigint" = schema_version(),
                "tzdata_version": "text" = time_zone::database().version,
                "wanted_tasks": "text[]" = &presence.tasks,
                "failing_logins": "text[]" = &presence.failing_logins,
                "timeout": "float8" = seconds(HEARTBEAT_TIMEOUT),
                "retention": "float8" = seconds(PROCESS_RETENTION),
            },
            r#",
            -- Delete the processes that were last seen long ago.
            deleted as (
                delete from process where id = any(array(
                    select id from arg, process p
                    where seen_at < now() - make_interval(secs => arg.retention) and id <> arg.own_id
                    for update of p skip locked))
            ),
            -- Record this process, also in a restored ledger that has lost its row.
            seen as (
                insert into process (id, host, pid, version, roles, started_at, schema_version, tzdata_version, tasks,
                    failing_logins)
                select arg.own_id, arg.host, arg.pid, arg.version, arg.roles, now() - make_interval(secs => arg.age),
                    arg.schema_version, arg.tzdata_version, arg.wanted_tasks, arg.failing_logins
                from arg
                on conflict (id) do update set seen_at = now(), failing_logins = excluded.failing_logins
                returning started_at
            )
            -- This process holds the tasks that it wants, except those of older running processes.
            select unnest(arg.wanted_tasks) as "task!" from arg
            except
            select unnest(tasks) from arg, process
            -- After the clock was set back, a dead process was last seen in the future.
            where stopped_at is null and abs(extract(epoch from now() - seen_at)) < arg.timeout
                and (started_at, id) < ((select started_at from seen), arg.own_id)"#
        );
        let rows = self.fetch_all(query).await?;
        Ok(rows.into_iter().map(|row| row.task).collect())
    }

    /// When the heartbeats of all processes older than `age` ended, if the last of them recorded no shutdown, and the
    /// silence has lasted long enough for an alert. A restore loses heartbeats, so a ledger with a new gap has no such time.
    pub async fn heartbeats_lost_at(
        &self,
        age: Duration,
    ) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select max(seen_at) from (
                select seen_at, stopped_at from process where started_at < now() - make_interval(secs => $1)
                order by seen_at desc limit 1) last
             where stopped_at is null and seen_at <= now() - make_interval(secs => $2)
                -- An older crash is hardly part of this outage.
                and seen_at > now() - make_interval(secs => $1 + $3)
                and not exists (select from gap where until > seen_at)",
            seconds(age),
            CONFIRM_AFTER.as_seconds_f64(),
            seconds(PROCESS_RETENTION),
        );
        self.fetch_one(query).await
    }

    /// Records a graceful shutdown.
    ///
    /// # Errors
    /// When the database is unreachable. The process then appears to have crashed.
    pub async fn record_shutdown(&self) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update process set seen_at = now(), stopped_at = now() where id = $1",
            self.process.text(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Describes the running processes whose time zone data is not `version`.
    pub async fn processes_with_other_tzdata(
        &self,
        version: &str,
    ) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select tzdata_version || ' on ' || host || ' (pid ' || pid || ')' as "process!" from process
               where stopped_at is null and seen_at >= now() - make_interval(secs => $1) and tzdata_version <> $2
               order by 1"#,
            seconds(HEARTBEAT_TIMEOUT),
            version,
        );
        self.fetch_all(query).await
    }

    /// Counts the notifications that dead processes had in flight, and that are neither final nor parked yet. Their
    /// leases need not have ended.
    pub async fn count_unsettled_after_crashes(&self, filter: &Filter) -> Result<i64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with dead as materialized (
                select id from process where stopped_at is null and seen_at < now() - make_interval(secs => $1)
             )
             select count(*) as "count!" from open_notification
             where attempt > 0 and phase <> 'parked'
                and ($2::text is null or channel = $2) and ($3::text is null or provider = $3)
                and (phase = 'sending' and doubt_since is null and token_process(owner) in (table dead)
                    or id in (select notification_id from lost_claim where process in (table dead)))"#,
            seconds(HEARTBEAT_TIMEOUT),
            filter.channel,
            filter.provider,
        );
        self.fetch_one(query).await
    }

    /// The processes of the last hour, by host, the newest first.
    pub async fn processes(&self) -> Result<Vec<ProcessRecord>, LedgerError> {
        let query = sqlx::query_as!(
            ProcessRecord,
            r#"select host, pid, version, roles, started_at, seen_at,
                    stopped_at is not null or is_silent and is_end_lost as "stopped!",
                    stopped_at is null and is_silent and not is_end_lost as "died!",
                    lost_claims, coalesce(failing_logins, '{}') as "failing_logins!",
                    now() as "now!"
               from process, lateral (select seen_at < now() - make_interval(secs => $1) as is_silent,
                    exists (select from gap where seen_at between since - make_interval(secs => $1) and until)
                        as is_end_lost) state
               where seen_at >= now() - make_interval(secs => $2)
               order by host, started_at desc, pid"#,
            seconds(HEARTBEAT_TIMEOUT),
            seconds(PROCESS_RETENTION),
        );
        self.fetch_all(query).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_token_of_a_process_begins_with_its_id_and_no_two_are_the_same() {
        let (process, other) = (ProcessId::new(), ProcessId::new());
        let (one, two) = (process.token(), process.token());
        assert!(one.to_string().starts_with(&process.text()));
        assert!(two.to_string().starts_with(&process.text()));
        assert_ne!(one, two);
        assert_ne!(process.text(), other.text());
    }
}
