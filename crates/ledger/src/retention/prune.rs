//! Deletes notifications that have been final for longer than the retention period.
//!
//! A pruned key looks like a new one, so the ledger records a horizon, and messages older than that are not treated as
//! new. Open and parked rows are never pruned.
//!
//! On the large tables, each statement resumes at the timestamp where the previous one ended. While a snapshot is open,
//! such as that of `pg_dump`, deleted rows stay in the index, and a scan from its start would visit them all again.
//! The bound is inclusive, because a batch can end among rows with the same timestamp. `offset 0` keeps a subquery
//! from becoming a join, for which Postgres would expect so few rows that it might read and sort the whole period.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::phase::Phase;

/// Acceptance records per statement. Each needs a random read for every notification of its batch.
const MAX_ACCEPTANCES: u32 = 250;

/// What one statement deleted.
#[derive(Debug, Default)]
pub struct PrunedBatch {
    /// Notifications by final phase.
    pub counts: BTreeMap<Phase, u64>,
    /// Where the next statement resumes. `None` if nothing was left to delete.
    pub resume_at: Option<DateTime<Utc>>,
}

/// Repeats a statement that deletes rows from a timestamp on, and returns the latest that it deleted.
pub(crate) async fn delete_in_order<F>(
    delete_from: impl Fn(DateTime<Utc>) -> F,
) -> Result<(), LedgerError>
where
    F: Future<Output = Result<Option<DateTime<Utc>>, LedgerError>>,
{
    let mut resume_at = Some(DateTime::UNIX_EPOCH);
    while let Some(from) = resume_at {
        resume_at = delete_from(from).await?;
    }
    Ok(())
}

impl Ledger {
    /// When the oldest notification that was final before `cutoff` was accepted.
    ///
    /// `settled_at` decides, but has no index; the index on `accepted_at` bounds the scan.
    pub async fn first_prunable(
        &self,
        cutoff: DateTime<Utc>,
    ) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select accepted_at as "accepted_at!" from notification
             where accepted_at < $1 and settled_at < $1
             order by accepted_at limit 1"#,
            cutoff,
        );
        self.fetch_optional(query).await
    }

    /// Whether any notification has been final for `age`. It reads only the 1,000 that were accepted last before then.
    pub async fn has_prunable(&self, age: Duration) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (
                select from (
                    select id, phase, due_at, token, settled_at from entry
                    where accepted_at < $1 order by accepted_at desc limit 1000) e
                where case when is_batch_claim(phase, due_at)
                    then exists (
                        select from acceptance a where a.token = e.token and e.id = any(a.ids) and a.at < $1 offset 0)
                    else settled_at < $1 and phase not in ('queued', 'sending', 'parked') end
             ) as "found!""#,
            self.prune_cutoff(age).await?,
        );
        self.fetch_one(query).await
    }

    /// Advances the pruning horizon to `age` ago plus `margin`. Call it before deleting. For events before the horizon, a
    /// missing key proves nothing, even if retention is extended later.
    ///
    /// # Errors
    /// When the database fails; nothing may be deleted then.
    pub async fn advance_prune_horizon(
        &self,
        age: Duration,
        margin: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into forgotten (before)
             values (now() - make_interval(secs => $1) + make_interval(secs => $2))
             on conflict (one_row) do update
                set before = greatest(forgotten.before, excluded.before)",
            seconds(age),
            seconds(margin),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Deletes up to `limit` notifications that were accepted from `from` on and final before `cutoff`, with their
    /// history. Locked rows are left for the next pass.
    ///
    /// # Errors
    /// When the database fails; the rows may then be gone, and the call may be repeated.
    pub async fn prune_notifications(
        &self,
        from: DateTime<Utc>,
        cutoff: DateTime<Utc>,
        limit: u32,
    ) -> Result<PrunedBatch, LedgerError> {
        let query = sqlx::query!(
            // Reads `entry` and deletes by `ctid`, because the view and the primary key would add random reads.
            r#"
            with deleted as (
                delete from entry where ctid = any(array(
                    select ctid from entry e
                    where accepted_at >= $1 and accepted_at < $2
                        and case when is_batch_claim(phase, due_at)
                            then exists (
                                select from acceptance a where a.token = e.token and e.id = any(a.ids) and a.at < $2
                                offset 0)
                            else settled_at < $2 and phase not in ('queued', 'sending', 'parked') end
                    order by accepted_at limit $3 for update skip locked))
                returning case when phase = 'sending' then 'sent' else phase end as phase, accepted_at, id,
                    sends > 1 or possible_duplicates > 0 or generation > 1 as is_resent
            ), requests as (
                -- At once, because a new notification with the same key has the same id.
                delete from provider_request where notification_id = any(array(select id from deleted))
            ), counted as (
                delete from stats_resend where notification_id = any(array(select id from deleted where is_resent))
            )
            select phase as "phase!: Phase", count(*) as "rows!", max(accepted_at) as "last!"
            from deleted group by phase
            "#,
            from,
            cutoff,
            i64::from(limit),
        );
        let mut batch = PrunedBatch::default();
        for group in self.fetch_all(query).await? {
            batch.counts.insert(group.phase, group.rows.unsigned_abs());
            batch.resume_at = batch.resume_at.max(Some(group.last));
        }
        Ok(batch)
    }

    /// Deletes the acceptance records and provider ids of pruned notifications, up to `limit` per statement.
    ///
    /// # Errors
    /// When the database fails; they may then be gone, and the call may be repeated.
    pub async fn prune_acceptances(&self, age: Duration, limit: u32) -> Result<(), LedgerError> {
        let cutoff = self.prune_cutoff(age).await?;
        delete_in_order(|from| {
            let query = sqlx::query_scalar!(
                "with deleted as (
                    delete from acceptance where ctid = any(array(
                        select ctid from acceptance a
                        where at >= $1 and at < $2
                            and not exists (select from entry where id = any(a.ids) offset 0)
                        order by at limit $3))
                    returning at
                 )
                 select max(at) from deleted",
                from,
                cutoff,
                i64::from(limit.min(MAX_ACCEPTANCES)),
            );
            self.fetch_one(query)
        })
        .await?;
        delete_in_order(|from| {
            let query = sqlx::query_scalar!(
                "with deleted as (
                    delete from provider_message where ctid = any(array(
                        select ctid from provider_message m
                        where at >= $1 and at < $2
                            and not exists (select from entry where id = m.notification_id offset 0)
                        order by at limit $3))
                    returning at
                 )
                 select max(at) from deleted",
                from,
                cutoff,
                i64::from(limit),
            );
            self.fetch_one(query)
        })
        .await?;
        let resends = sqlx::query!(
            "delete from resent_message r where not exists (select from entry where id = r.notification_id)"
        );
        self.execute(resends).await?;
        Ok(())
    }

    /// The time `age` ago, by the database's clock.
    pub async fn prune_cutoff(&self, age: Duration) -> Result<DateTime<Utc>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select now() - make_interval(secs => $1) as "cutoff!""#,
            seconds(age),
        );
        self.fetch_one(query).await
    }

    /// Deletes up to `limit` each of the error details, requests and receipt codes of pruned notifications.
    /// Returns whether there may be more.
    pub async fn prune_error_details(
        &self,
        age: Duration,
        limit: u32,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with details as (
                delete from error_detail where ctid = any(array(
                    select ctid from error_detail d
                    -- `at` may be the provider's time, which can lie in the future.
                    where (at < now() - make_interval(secs => $1) or at > now())
                        and not exists (select from entry where id = d.notification_id)
                    limit $2))
                returning 1
             ), requests as (
                delete from failed_request where notification_id = any(array(
                    select notification_id from failed_request r
                    where last_at < now() - make_interval(secs => $1)
                        and not exists (select from entry where id = r.notification_id)
                    limit $2))
                returning 1
            ), counted as (
                delete from stats_resend where notification_id = any(array(
                    select notification_id from stats_resend r where not exists (select from entry where id = r.notification_id)
                    limit $2))
                returning 1
            ), codes as (
                delete from receipt_code where ctid = any(array(
                    select ctid from receipt_code c
                    where at < now() - make_interval(secs => $1)
                        and not exists (select from entry where id = c.notification_id)
                    limit $2))
                returning 1
             )
             select greatest((select count(*) from details), (select count(*) from codes),
                (select count(*) from requests), (select count(*) from counted)) as "deleted!""#,
            seconds(age),
            i64::from(limit),
        );
        Ok(self.fetch_one(query).await? >= i64::from(limit))
    }

    /// Counts, by phase, the rows that have been final for at least `age`, about `limit` per statement. An outcome that
    /// was written twice after a lost database response may be counted twice.
    pub async fn count_prunable(
        &self,
        age: Duration,
        limit: u32,
    ) -> Result<BTreeMap<Phase, u64>, LedgerError> {
        let cutoff = self.prune_cutoff(age).await?;
        let (mut from, mut finalized) = (DateTime::UNIX_EPOCH, BTreeMap::new());
        while from < cutoff {
            let until = self.step_end(from, cutoff, limit.into()).await?;
            let query = sqlx::query!(
                r#"select phase as "phase!: Phase", count(*) as "rows!" from entry
                   where accepted_at >= $1 and accepted_at < $2 and settled_at < $3
                   group by phase
                   union all
                   select 'sent', coalesce(sum(cardinality(ids)), 0)::bigint from acceptance where at >= $1 and at < $2"#,
                from,
                until,
                cutoff,
            );
            let counts = self.fetch_all(query).await?;
            for row in counts.into_iter().filter(|row| row.rows > 0) {
                *finalized.entry(row.phase).or_default() += row.rows.unsigned_abs();
            }
            from = until;
        }
        Ok(finalized)
    }

    /// Deletes up to `limit` quarantined messages that last arrived at least `age` ago.
    ///
    /// # Errors
    /// When the database fails; the messages may then be gone.
    pub async fn prune_quarantined(&self, age: Duration, limit: u32) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with deleted as (
                delete from quarantine where id in (
                    select id from quarantine
                    where last_at < now() - make_interval(secs => $1)
                    order by id limit $2 for update skip locked)
                and last_at < now() - make_interval(secs => $1)
                returning queue, digest, reason
             ), unlinked as (
                delete from quarantined_key k using deleted d
                where (k.queue, k.digest, k.reason) = (d.queue, d.digest, d.reason)
             )
             select count(*) as "deleted!" from deleted"#,
            seconds(age),
            i64::from(limit),
        );
        let deleted = self.fetch_one(query).await?;
        Ok(deleted.unsigned_abs())
    }

    /// Counts the quarantined messages that last arrived at least `age` ago.
    pub async fn count_quarantined(&self, age: Duration) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "rows!" from quarantine
               where last_at < now() - make_interval(secs => $1)"#,
            seconds(age),
        );
        let rows = self.fetch_one(query).await?;
        Ok(u64::try_from(rows).unwrap_or(0))
    }
}
