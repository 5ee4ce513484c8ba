//! The console's previews of bulk decisions. A stored preview has a URL, so a browser can reload it or return to it.

use uuid::Uuid;

use crate::{Ledger, LedgerError};

impl Ledger {
    /// Stores the values of a page for the operator `by`, and returns its id. They must hold no recipient or content.
    pub async fn store_preview(&self, by: &str, page: &str) -> Result<Uuid, LedgerError> {
        let query = sqlx::query_scalar!(
            "insert into decision_preview (actor, page) values ($1, $2) returning id",
            by,
            page,
        );
        self.fetch_one(query).await
    }

    /// A preview that this operator has stored within the last day.
    pub async fn preview(&self, id: Uuid, by: &str) -> Result<Option<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select page from decision_preview where id = $1 and actor = $2 and at > now() - interval '1 day'",
            id,
            by,
        );
        self.fetch_optional(query).await
    }
}
