//! Lifts the entries that false bounces have caused: see `migrations/schema/13_suppression.sql`.

use uuid::Uuid;

use crate::operator::bulk_action::BulkAction;
use crate::{Ledger, LedgerError};

impl Ledger {
    /// Those of the notifications whose bounce is a cause of their recipient's current entry.
    pub async fn caused_bounces(&self, ids: &[Uuid]) -> Result<Vec<Uuid>, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_scalar!(
            r#"select id as "id!" from caused_bounces($1, $2, $3)"#,
            ids,
            key.inner(),
            key.outer(),
        );
        self.fetch_all(query).await
    }

    /// Lifts the [caused bounces](Ledger::caused_bounces), with a line in each notification's history. An entry with
    /// another cause stays. Earlier bounces that arrive later are ignored, but opt-outs and complaints are not.
    /// Safe to retry after an error.
    pub async fn lift_bounces(
        &self,
        ids: &[Uuid],
        reason: &str,
        action: &BulkAction,
    ) -> Result<(), LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_scalar!(
            "select lift_bounces($1, $2, $3, $4, $5, $6)::text",
            ids,
            key.inner(),
            key.outer(),
            action.actor,
            reason,
            action.param(),
        );
        self.fetch_one(query).await?;
        Ok(())
    }
}
