//! What a bulk cancel has done besides changing its items, and what it has left.

use crate::{Ledger, LedgerError};

impl Ledger {
    /// Adds to the messages that a cancel has taken out of RabbitMQ. A retry after an error may count twice.
    pub async fn count_taken(&self, decision: i64, taken: usize) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update decision set taken_from_queue = taken_from_queue + $2 where id = $1",
            decision,
            i32::try_from(taken).unwrap_or(i32::MAX),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Adds to the ended notifications that a cancel has found. A retry after an error may count twice.
    pub async fn count_ended(&self, decision: i64, found: usize) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update decision set found_ended = found_ended + $2 where id = $1",
            decision,
            i32::try_from(found).unwrap_or(i32::MAX),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Records that a cancel has finished, and what may still be sent. Idempotent.
    pub async fn finish_cancel(&self, decision: i64, not_stopped: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update decision set cancel_filter = null, not_stopped = $2 where id = $1",
            decision,
            not_stopped,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Whether a confirmed decision of the last day with this description has removed messages from RabbitMQ or the
    /// quarantine.
    pub async fn has_removed_messages(&self, about: &str) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (
                select from decision
                where about = $1 and confirmed_at > now() - interval '1 day'
                    and (taken_from_queue > 0 or cardinality(quarantine_ids) > 0)) as "exists!""#,
            about,
        );
        self.fetch_one(query).await
    }
}
