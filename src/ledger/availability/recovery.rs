//! Wakes the rows that wait for a provider when it recovers. Nothing here changes a phase or shortens a lease.

use std::time::Duration;

use crate::ledger::transition::takeover::StaleRow;
use crate::ledger::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Lets [`Ledger::wake_resends`] end the wait that the holder of this row is about to write.
    /// Safe to retry after an error.
    pub async fn record_recovery_wait(
        &self,
        row: &StaleRow,
        spares: &[&str],
        delay: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into recovery_wait as w (notification_id, attempt, checks, spares, delay)
             values ($1, $2, $3, $4, make_interval(secs => $5))
             on conflict (notification_id) do update set
                attempt = excluded.attempt, checks = excluded.checks, spares = excluded.spares, delay = excluded.delay
             where w.attempt < excluded.attempt",
            row.notification.id,
            row.attempt.cast_signed(),
            row.checks.cast_signed(),
            spares as &[&str],
            seconds(delay),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Makes those rows due whose provider, or one of their spares among `responding`, has accepted a later request.
    /// The resolver still decides about each. Deletes the waits that have ended.
    /// Safe to retry after an error.
    pub async fn wake_resends(&self, responding: &[&str]) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with ended as (
                delete from recovery_wait where notification_id = any(array(
                    select notification_id from recovery_wait w where not exists (
                        select from entry where id = w.notification_id and attempt = w.attempt and phase = 'sending'
                        offset 0)
                    for update skip locked))
             )
             update entry set due_at = now() where id = any(array(
                select waiting.id from recovery_wait w cross join lateral (
                    select id from entry e
                    where id = w.notification_id
                        -- `is true` keeps the planner on the primary key.
                        and (attempt = w.attempt and checks > w.checks and phase = 'sending' and due_at > now()) is true
                        and last_request_at + w.delay <= now()
                        and exists (select from last_acceptance a where requested_at > e.last_request_at
                            and (a.provider = e.provider or a.provider = any(w.spares) and a.provider = any($1)))
                    for update skip locked) waiting))",
            responding as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the backoff of the rows that could use no spare while their provider was unavailable. Without a spare they
    /// would have stayed due.
    pub async fn wake_retries(&self, provider: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update entry set due_at = now() where id = any(array(
                select id from entry
                -- `is true` leaves the planner only the index of rows that were tried.
                where due_at > now() and attempt > 0 and (phase = 'queued') is true and provider = $1
                    and coalesce(send_at <= now(), true)
                    and (doubt_since is not null
                        or (select true from refusal r where notification_id = id and r.provider <> $1 limit 1))
                for update skip locked))",
            provider,
        );
        self.execute(query).await?;
        Ok(())
    }
}
