//! How much of a queue's delivery limit inspections have used.

use uuid::Uuid;

use crate::{Ledger, LedgerError};

impl Ledger {
    /// Counts one more delivery of a queue's messages. Returns `false`, and counts nothing, if that would exceed `max`.
    /// The count starts again once workers have consumed the inspected messages; the first inspection is always allowed.
    pub async fn reserve_inspection(&self, queue: &str, max: u32) -> Result<bool, LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                "delete from queue_inspection i using entry e
                 where i.queue = $1 and e.id = i.last_id and e.accepted_at > i.inspected_at
                    and e.recipient <> no_recipient()",
                queue,
            )
            .execute(&mut *connection)
            .await?;
            let counted = sqlx::query!(
                "insert into queue_inspection as i (queue, deliveries) values ($1, 1)
                 on conflict (queue) do update set deliveries = i.deliveries + 1 where i.deliveries < $2",
                queue,
                i64::from(max),
            )
            .execute(connection)
            .await?;
            Ok(counted.rows_affected() == 1)
        })
        .await
    }

    /// Replaces the count with the one that the broker reported.
    pub async fn record_inspection(
        &self,
        queue: &str,
        deliveries: i64,
        last_id: Option<Uuid>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update queue_inspection set deliveries = $2, last_id = $3, inspected_at = now() where queue = $1",
            queue,
            deliveries,
            last_id,
        );
        self.execute(query).await?;
        Ok(())
    }
}
