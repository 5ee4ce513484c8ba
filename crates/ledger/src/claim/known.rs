//! Finds out whether message keys are taken, without claiming them.

use std::collections::HashSet;

use uuid::Uuid;

use crate::{Ledger, LedgerError};

/// Ids in one statement.
const PAGE: usize = 5000;

impl Ledger {
    /// Those of these messages that have a row, a copy, or a quarantined body whose release would give them a row.
    pub async fn find_known_messages(&self, ids: &[Uuid]) -> Result<HashSet<Uuid>, LedgerError> {
        let mut known = HashSet::new();
        for page in ids.chunks(PAGE) {
            let query = sqlx::query_scalar!(
                r#"select m.id as "id!" from unnest((select $1::uuid[])) as m(id)
                   where coalesce(
                    (select true from entry where id = m.id),
                    (select true from message_copy c
                        where message_id = m.id and (select true from entry where id = c.notification_id) limit 1),
                    (select true from quarantined_key where notification_id = m.id limit 1))"#,
                page,
            );
            known.extend(self.fetch_all(query).await?);
        }
        Ok(known)
    }
}
