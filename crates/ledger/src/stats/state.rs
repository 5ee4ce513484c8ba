//! The collector's state: enabling it, starting over, and retention.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use sqlx::Connection;
use uuid::Uuid;

use crate::advisory_locks;
use crate::schema::try_ddl;
use crate::{Ledger, LedgerError};
use nuncio_domain::stats::period::{self, DAY, RESOLUTIONS};

const CREATE_TRIGGER: &str = include_str!("../../../../migrations/long/stats.sql");

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Rollup rows deleted per statement.
const DELETE_BATCH: i64 = 20_000;

/// The trigger stops logging after seven days without a collector.
const MAX_DOWNTIME: TimeDelta = TimeDelta::days(6);

pub(super) struct StatsState {
    pub now: DateTime<Utc>,
    pub has_trigger: bool,
    /// `None` if counting has not begun, or a restore has invalidated it.
    pub cursor: Option<Cursor>,
}

/// The row of `stats_state`.
#[derive(Clone)]
pub(super) struct Cursor {
    pub version: Uuid,
    pub counted_from: DateTime<Utc>,
    pub counted_until: DateTime<Utc>,
    pub frozen_before: Option<DateTime<Utc>>,
    pub missing_before: Option<DateTime<Utc>>,
    pub updated_at: DateTime<Utc>,
    /// There are notifications before `counted_from`.
    pub backfilling: bool,
}

impl Cursor {
    /// Whether every change since the last pass was logged.
    pub fn can_continue(&self, now: DateTime<Utc>) -> bool {
        now - self.counted_until < MAX_DOWNTIME
    }
}

impl Ledger {
    /// Creates the trigger that statistics need, if it was dropped. Returns `false` if `entry` stayed locked for all
    /// `tries`, the user lacks the privilege, or a restore is in progress.
    pub async fn enable_stats(&self, tries: u32) -> Result<bool, LedgerError> {
        for earlier in 0..tries {
            if earlier > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let enabled = self.run(async |connection| {
                // `pg_restore` would fail on a trigger that exists. It adds foreign keys after triggers.
                let found = sqlx::query!(
                    r#"select has_table_privilege('entry', 'trigger') and exists (
                            select from pg_constraint where confrelid = 'entry'::regclass) as "may!",
                        exists (select from pg_trigger
                            where tgrelid = 'entry'::regclass and tgname = 'stats_change') as "exists!""#
                )
                .fetch_one(&mut *connection)
                .await?;
                if found.exists || !found.may {
                    return Ok(Some(found.exists));
                }
                let mut transaction = connection.begin().await?;
                let done = try_ddl(&mut transaction, CREATE_TRIGGER.to_owned()).await?;
                transaction.commit().await?;
                Ok(done.then_some(true))
            });
            if let Some(enabled) = enabled.await? {
                return Ok(enabled);
            }
        }
        Ok(false)
    }

    /// Deletes rollups that are older than their resolution's retention.
    pub async fn prune_stats(&self) -> Result<(), LedgerError> {
        let now = self.now().await?;
        for resolution in RESOLUTIONS {
            let range = (None, Some(resolution.kept_since(now)));
            self.delete_rollups(resolution.seconds, range, false)
                .await?;
        }
        Ok(())
    }

    /// Deletes the destination names that apply to no remaining notification. Call it before pruning those: its scan
    /// passes over every deleted one that is not vacuumed yet.
    pub async fn prune_stats_destinations(&self) -> Result<(), LedgerError> {
        let unused = sqlx::query!(
            "delete from stats_destination where until < coalesce((select min(accepted_at) from entry), now())"
        );
        self.execute(unused).await?;
        Ok(())
    }

    pub(super) async fn stats_state(&self) -> Result<StatsState, LedgerError> {
        let query = sqlx::query!(
            r#"
            select now() as "now!", t.oid is not null as "has_trigger!", s.version as "version?",
                s.counted_from as "counted_from?", s.counted_until as "counted_until?", s.frozen_before,
                s.missing_before, s.updated_at as "updated_at?",
                -- Not `min`, which would pass over every pruned row that is not vacuumed yet.
                (select max(accepted_at) from entry where accepted_at < s.counted_from) is not null as "backfilling!"
            from (select) one
            left join pg_trigger t on tgrelid = 'entry'::regclass and tgname = 'stats_change'
            -- There are two rows if a backup was restored into a ledger that had one.
            left join stats_state s on s.trigger_oid = t.oid and (select count(*) from stats_state) = 1
            "#
        );
        let row = self.fetch_one(query).await?;
        let cursor = || {
            Some(Cursor {
                version: row.version?,
                counted_from: row.counted_from?,
                counted_until: row.counted_until?,
                frozen_before: row.frozen_before,
                missing_before: row.missing_before,
                updated_at: row.updated_at?,
                backfilling: row.backfilling,
            })
        };
        Ok(StatsState {
            now: row.now,
            has_trigger: row.has_trigger,
            cursor: cursor(),
        })
    }

    /// Discards the rollups that can be counted again, and starts counting. Those of pruned notifications are kept.
    /// If two processes both succeed, the next pass starts over again.
    pub(super) async fn restart_stats(&self, now: DateTime<Utc>) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            "with discarded as (delete from stats_state where updated_at < $1)
             select max(before) from forgotten",
            now,
        );
        let today = period::floor(now, DAY.seconds);
        let frozen_before = (self.fetch_one(query).await?)
            .map(|before| period::ceil(before, DAY.seconds).min(today));
        for resolution in RESOLUTIONS {
            self.delete_rollups(resolution.seconds, (frozen_before, None), true)
                .await?;
        }
        let statement = sqlx::query!(
            "with discarded as (delete from stats_resend where not exists (select from stats_state))
             insert into stats_state (trigger_oid, frozen_before, missing_before)
             select t.oid, $1, coalesce((
                -- The kept rollups count if they reach up to the new ones.
                select min(at) from stats_rollup where seconds = $2 and detail = 0
                having max(at) >= $1::timestamptz - interval '24 hours'), $1)
             from pg_trigger t
             where tgrelid = 'entry'::regclass and tgname = 'stats_change'
                and not exists (select from stats_state)
                and pg_try_advisory_xact_lock($3)",
            frozen_before,
            DAY.seconds,
            advisory_locks::STATS_SETUP,
        );
        self.execute(statement).await?;
        Ok(())
    }

    /// Deletes one resolution's rollups in a range. `while_stopped`: only as long as counting has not begun again.
    async fn delete_rollups(
        &self,
        seconds: i32,
        (since, until): (Option<DateTime<Utc>>, Option<DateTime<Utc>>),
        while_stopped: bool,
    ) -> Result<(), LedgerError> {
        loop {
            let deleted = self.run(async |connection| {
                sqlx::query!(
                    "delete from stats_rollup where ctid = any(array(
                        select ctid from stats_rollup
                        where seconds = $1 and detail = any('{0,1,2,3,4}')
                            and at >= coalesce($2::timestamptz, '-infinity')
                            and at < coalesce($3::timestamptz, 'infinity')
                            and not ($4 and exists (select from stats_state))
                        limit $5))",
                    seconds,
                    since,
                    until,
                    while_stopped,
                    DELETE_BATCH,
                )
                .execute(connection)
                .await
            });
            if deleted.await?.rows_affected() == 0 {
                return Ok(());
            }
        }
    }
}
