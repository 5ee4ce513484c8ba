//! Deletes notifications that have been final for longer than the retention period.
//!
//! A pruned key looks like a new one, so the ledger records a horizon, and messages older than that are not treated as
//! new. Open and parked rows are never pruned.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

use crate::domain::phase::Phase;
use crate::ledger::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Up to `limit` rows that have been final for at least `age`, oldest first.
    ///
    /// `settled_at` decides, but has no index; the index on `accepted_at` bounds the scan.
    pub async fn prunable(&self, age: Duration, limit: u32) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select id as "id!" from notification
             where accepted_at < now() - make_interval(secs => $1)
                and settled_at < now() - make_interval(secs => $1)
             limit $2"#,
            seconds(age),
            i64::from(limit),
        );
        self.fetch_all(query).await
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

    /// Deletes the rows of a batch that have been final for at least `age`, with their history, and counts them by phase.
    /// Locked rows are left for the next pass.
    ///
    /// # Errors
    /// When the database fails; the rows may then be gone, and the call may be repeated.
    pub async fn prune_notifications(
        &self,
        batch: &[Uuid],
        age: Duration,
    ) -> Result<BTreeMap<Phase, u64>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with old as (
                select e.id, n.phase from entry e join notification n on n.id = e.id
                where e.id = any($1) and n.settled_at < now() - make_interval(secs => $2)
                    and n.phase not in ('queued', 'sending', 'parked')
                for update of e skip locked
            )
            delete from entry e using old where e.id = old.id
            returning old.phase as "phase!: Phase"
            "#,
            batch,
            seconds(age),
        );
        let phases = self.fetch_all(query).await?;
        let mut counts = BTreeMap::new();
        for phase in phases {
            *counts.entry(phase).or_default() += 1;
        }
        Ok(counts)
    }

    /// Deletes the side records of pruned notifications: up to `limit` provider ids, and a hundredth as many acceptance
    /// records, since each covers many. Returns whether there may be more.
    ///
    /// # Errors
    /// When the database fails; they may then be gone, and the call may be repeated.
    pub async fn prune_acceptances(&self, age: Duration, limit: u32) -> Result<bool, LedgerError> {
        let records = i64::from(limit / 100 + 1);
        let query = sqlx::query!(
            r#"with accepted as (
                delete from acceptance where ctid = any(array(
                    select ctid from acceptance a
                    where at < now() - make_interval(secs => $1)
                        and not exists (select from entry where id = any(a.ids))
                    limit $2))
                returning 1
             ), again as (
                delete from sent_again s
                where at < now() - make_interval(secs => $1)
                    and not exists (select from entry where id = s.notification_id)
             ), resent as (
                delete from resent_message r where not exists (select from entry where id = r.notification_id)
             ), named as (
                delete from provider_message where ctid = any(array(
                    select ctid from provider_message m
                    where at < now() - make_interval(secs => $1)
                        and not exists (select from entry where id = m.notification_id)
                    limit $3))
                returning 1
             )
             select (select count(*) from accepted) as "records!",
                (select count(*) from named) as "ids!""#,
            seconds(age),
            records,
            i64::from(limit),
        );
        let deleted = self.fetch_one(query).await?;
        Ok(deleted.records >= records || deleted.ids >= i64::from(limit))
    }

    /// Deletes up to `limit` error details and as many receipt codes of pruned notifications. Returns whether there
    /// may be more.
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
             ), codes as (
                delete from receipt_code where ctid = any(array(
                    select ctid from receipt_code c
                    where at < now() - make_interval(secs => $1)
                        and not exists (select from entry where id = c.notification_id)
                    limit $2))
                returning 1
             )
             select greatest((select count(*) from details), (select count(*) from codes)) as "deleted!""#,
            seconds(age),
            i64::from(limit),
        );
        Ok(self.fetch_one(query).await? >= i64::from(limit))
    }

    /// Counts, by phase, the rows that have been final for at least `age`. An outcome that was written twice after a lost
    /// database response may be counted twice.
    pub async fn count_prunable(&self, age: Duration) -> Result<BTreeMap<Phase, u64>, LedgerError> {
        let query = sqlx::query!(
            r#"select phase as "phase!: Phase", count(*) as "rows!" from entry
               where accepted_at < now() - make_interval(secs => $1)
                  and settled_at < now() - make_interval(secs => $1)
               group by phase
               union all
               select 'sent', coalesce(sum(cardinality(ids)), 0)::bigint from acceptance
               where at < now() - make_interval(secs => $1)"#,
            seconds(age),
        );
        let counts = self.fetch_all(query).await?;
        let mut finalized = BTreeMap::new();
        for row in counts.into_iter().filter(|row| row.rows > 0) {
            *finalized.entry(row.phase).or_default() += u64::try_from(row.rows).unwrap_or(0);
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
