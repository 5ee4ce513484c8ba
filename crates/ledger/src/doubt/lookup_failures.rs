//! How long lookups have been failing: the clock that `resolve_within` is compared with.

use std::time::Duration;

use uuid::Uuid;

use crate::{Ledger, LedgerError, age, seconds};

/// Used in place of a notification id for the provider's log as a whole.
pub const WHOLE_LOG: Uuid = Uuid::nil();

impl Ledger {
    /// Records a failed lookup and returns how long lookups for `id` have been failing. The time since the previous
    /// failure counts up to `max_gap`, since nobody knows whether the log worked in between.
    pub async fn record_lookup_failure(
        &self,
        provider: &str,
        id: Uuid,
        max_gap: Duration,
    ) -> Result<Duration, LedgerError> {
        let query = sqlx::query_scalar!(
            "insert into lookup_failure as f (provider, notification_id) values ($1, $2)
             on conflict (provider, notification_id) do update set
                failing_for = f.failing_for
                    + least(greatest(extract(epoch from now() - f.failed_at)::float8, 0), $3),
                failed_at = greatest(now(), f.failed_at)
             returning failing_for",
            provider,
            id,
            seconds(max_gap),
        );
        self.fetch_one(query).await.map(age)
    }

    /// Resets the clock after a successful lookup.
    pub async fn clear_lookup_failure(&self, provider: &str, id: Uuid) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from lookup_failure where provider = $1 and notification_id = $2",
            provider,
            id
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Deletes failures that affected no row still in doubt, so that a past outage does not count against the next.
    pub async fn prune_lookup_failures(&self) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from lookup_failure where (provider, notification_id) in (
                select provider, notification_id from lookup_failure f
                where case when notification_id = $1
                    then not exists (select from entry
                        where due_at is not null and attempt > 0 and phase = 'sending'
                            and provider = f.provider and doubt_since <= f.failed_at)
                    else (select phase from entry where id = f.notification_id) is distinct from 'sending' end
                for update skip locked)",
            WHOLE_LOG,
        );
        self.execute(query).await?;
        Ok(())
    }
}
