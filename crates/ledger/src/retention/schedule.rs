//! Which process prunes for `retention.prune_every`, and when.

use std::time::Duration;

use crate::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Claims the next pass if it is due. One that did not finish is due again after an hour.
    ///
    /// A database that is still being restored has rows whose notifications are missing, which a pass would delete. So
    /// the first pass waits for `every`, and none starts within a day of a gap, unless that lost nothing.
    pub async fn claim_prune(&self, every: Duration) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "with first as (
                insert into prune_schedule select where not exists (select from prune_schedule) on conflict (one_row) do nothing
             )
             update prune_schedule set started_at = now()
             where started_at <= now() - least(make_interval(secs => $1), interval '1 hour')
                and finished_at <= now() - make_interval(secs => $1)
                -- Otherwise there is a gap that no process has recorded yet.
                and (select bool_and(identity = ledger_identity() and xmin::text = written_by) from heartbeat)
                and not exists (select from gap
                    where not done or noticed_at > now() - interval '1 day' and released is distinct from 'all')",
            seconds(every),
        );
        Ok(self.execute(query).await? > 0)
    }

    /// Records that a pass has finished.
    pub async fn finish_prune(&self) -> Result<(), LedgerError> {
        self.execute(sqlx::query!(
            "update prune_schedule set finished_at = now()"
        ))
        .await?;
        Ok(())
    }
}
