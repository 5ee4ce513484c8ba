//! Blocked number ranges. They are rows of `pause`, so they are polled, audited and pruned like pauses, and earlier
//! releases ignore them.

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::{Ledger, LedgerError};

/// `pause.part` of a block.
pub(crate) const PART: &str = "prefix";

/// A range to which nothing is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BlockedRange {
    /// The first digits of its numbers, with the plus.
    pub prefix: String,
    pub since: DateTime<Utc>,
    pub by: String,
    pub reason: String,
}

impl Ledger {
    /// The blocked ranges, ordered by prefix.
    pub async fn blocked_ranges(&self) -> Result<Vec<BlockedRange>, LedgerError> {
        Ok(self.availability_snapshot().await?.blocks)
    }

    /// Blocks a range for every worker, unless it is blocked already. Concurrent calls may add two rows, which are read and
    /// ended as one block.
    pub async fn block_range(
        &self,
        prefix: &str,
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into pause (part, name, paused_by, reason) select $1, $2, $3, $4
             where not exists (select from pause where part = $1 and name = $2 and ended_at is null)",
            PART,
            prefix,
            by,
            reason,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the block with exactly this prefix. Returns whether there was one.
    pub async fn unblock_range(
        &self,
        prefix: &str,
        by: &str,
        reason: &str,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update pause set ended_at = now(), ended_by = $3, ended_for = $4
             where part = $1 and name = $2 and ended_at is null",
            PART,
            prefix,
            by,
            reason,
        );
        Ok(self.execute(query).await? > 0)
    }
}
