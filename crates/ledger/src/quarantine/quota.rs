//! The quarantine's storage quota per queue and reason.
//!
//! Inserts add to the usage, but releases and drops do not subtract from it: usage is recounted once the quota seems
//! full.

use super::Distinct;
use crate::{Ledger, LedgerError};

/// Includes row overhead. It holds a few hours of 100 bad messages a second. The oldest are kept, so a releasable
/// message stays releasable.
pub(super) const QUOTA_BYTES: i64 = 1024 * 1024 * 1024;

impl Ledger {
    /// Whether each message is within its quota. A known one always is: if it is still bad after a release, it must
    /// return to its row.
    pub(super) async fn within_quota(
        &self,
        messages: &Distinct<'_>,
    ) -> Result<Vec<bool>, LedgerError> {
        let keys = || messages.keys();
        let queues: Vec<_> = keys().map(|key| key.0.to_owned()).collect();
        let digests: Vec<_> = keys().map(|key| key.1.to_vec()).collect();
        let reasons: Vec<_> = keys().map(|key| key.2.to_owned()).collect();
        let query = async || {
            self.run(async |connection| {
                sqlx::query!(
                    r#"select coalesce(kept.bytes < $4, true) or known.id is not null as "is_there!",
                        kept.bytes >= $4 and kept.counted_at < now() - interval '10 min' as is_old
                       from unnest($1::text[], $2::bytea[], $3::text[])
                            with ordinality as arrived (queue, digest, reason, ordinal)
                       left join quarantine_kept kept
                            on kept.queue = arrived.queue and kept.reason = arrived.reason
                       left join quarantine known on known.queue = arrived.queue
                            and known.digest = arrived.digest and known.reason = arrived.reason
                       order by ordinal"#,
                    &queues,
                    &digests,
                    &reasons,
                    QUOTA_BYTES,
                )
                .fetch_all(connection)
                .await
            })
            .await
        };
        let mut quotas = query().await?;
        if quotas.iter().any(|quota| quota.is_old == Some(true)) {
            self.recount_usage().await?;
            quotas = query().await?;
        }
        Ok(quotas.into_iter().map(|quota| quota.is_there).collect())
    }

    /// Recounts the usage of full quotas. That takes seconds, so only one process does it.
    async fn recount_usage(&self) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update quarantine_kept set counted_at = now()
             where bytes >= $1 and counted_at < now() - interval '10 min' returning queue, reason",
            QUOTA_BYTES,
        );
        for kind in self.fetch_all(query).await? {
            let counted = self.run(async |connection| {
                sqlx::query!(
                    "update quarantine_kept set bytes = (
                        select coalesce(sum(octet_length(body) + 500), 0) from quarantine
                        where queue = $1 and reason = $2 and state = 'held')
                     where queue = $1 and reason = $2",
                    kind.queue,
                    kind.reason,
                )
                .execute(connection)
                .await
            });
            if let Err(error) = counted.await {
                tracing::warn!(queue = kind.queue, reason = kind.reason, %error, "cannot recount quarantine usage");
            }
        }
        Ok(())
    }

    /// Forces a recount after a release or drop. Without it, freed space is noticed within ten minutes.
    pub async fn invalidate_quarantine_usage(&self) -> Result<(), LedgerError> {
        let query = sqlx::query!("update quarantine_kept set counted_at = '-infinity'");
        self.execute(query).await?;
        Ok(())
    }
}
