//! Wakes the rows that wait for a provider when it recovers. Nothing here changes a phase or shortens a lease.

use crate::ledger::{Ledger, LedgerError};

impl Ledger {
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
