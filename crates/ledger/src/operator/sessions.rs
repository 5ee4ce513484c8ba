//! The state that all consoles share: their signing key, and the sessions that have been ended.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};

impl Ledger {
    /// The key with which all consoles of this ledger sign sessions and CSRF tokens.
    pub async fn console_key(&self) -> Result<Vec<u8>, LedgerError> {
        let query = sqlx::query_scalar!(
            // Creates a new key if it was deleted to end all sessions.
            r#"with made as (
                insert into console_key select where not exists (select from console_key)
                -- The update returns the key that another console has just created.
                on conflict (one_row) do update set one_row = true
                returning key
               )
               select key as "key!" from console_key union all select key from made"#
        );
        self.fetch_one(query).await
    }

    /// Records a logout, and deletes those of sessions that have long expired. Idempotent.
    pub async fn end_session(
        &self,
        id: Uuid,
        expires_at: DateTime<Utc>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            // A cookie expires by the console's clock, which may be behind.
            "with expired as (delete from console_logout where expires_at < now() - interval '1 day')
             insert into console_logout (session_id, expires_at) values ($1, $2) on conflict do nothing",
            id,
            expires_at,
        );
        self.execute(query).await?;
        Ok(())
    }

    pub async fn is_session_ended(&self, id: Uuid) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from console_logout where session_id = $1) as "is_ended!""#,
            id,
        );
        self.fetch_one(query).await
    }
}
