//! Removes what would reveal erased content: provider text, and unkeyed hashes.
//!
//! The SQL function `scrub_erased` does it, as part of each erasure, and triggers scrub what is written later. For events,
//! `without_erased_text` takes their place. An erasure that finds a row locked adds it to a backlog. So did migration 125,
//! for the rows that earlier releases left unscrubbed.

use std::time::Duration;

use crate::{Ledger, LedgerError};

/// Notifications that one statement scrubs.
const PAGE: i64 = 500;

/// How often, and after what pause, the guards are tried again while a table is busy.
const LOCK_RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Ledger {
    /// Scrubs a page of the backlog. Returns whether there may be more. Any number of processes may call it at once.
    pub async fn scrub_backlog(&self) -> Result<bool, LedgerError> {
        let query =
            sqlx::query_scalar!("select notification_id from erasure_backlog limit $1", PAGE);
        let ids = self.fetch_all(query).await?;
        if ids.is_empty() {
            return Ok(false);
        }
        self.guard_erased_text().await?;
        let key = self.list_key().await?;
        let statement = sqlx::query!(
            "select scrub_erased($1, null, $2, $3)::text",
            &ids,
            key.inner(),
            key.outer(),
        );
        self.fetch_one(statement).await?;
        Ok(true)
    }

    /// Makes sure that nothing can write provider text for an erased notification. Call it before erasing.
    pub(super) async fn guard_erased_text(&self) -> Result<(), LedgerError> {
        let mut retries = LOCK_RETRIES;
        loop {
            let query = sqlx::query_scalar!(r#"select install_erasure_trigger() as "installed!""#);
            match self.fetch_one(query).await {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                // lock_not_available
                Err(error)
                    if retries > 0 && error.sqlstate().is_some_and(|code| code == "55P03") =>
                {
                    retries -= 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
