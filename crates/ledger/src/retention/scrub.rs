//! Removes what would reveal erased content: provider text, and unkeyed hashes.
//!
//! The SQL function `scrub_erased` does it, as part of each erasure, and triggers scrub what is written later. Earlier
//! releases erase without it. One scan of the ledger, and from then on a trigger, add their rows to a backlog. So
//! does an erasure that finds a row locked.

use std::time::Duration;

use super::content_expiry::SCAN;
use crate::advisory_locks;
use crate::{Ledger, LedgerError};

/// Notifications that one statement scrubs.
const PAGE: i64 = 500;

/// How often, and after what pause, the guards are tried again while a table is busy.
const LOCK_RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Ledger {
    /// Makes sure that erasures by earlier releases are added to the backlog. The first call locks the ledger briefly.
    pub async fn track_erasures(&self) -> Result<(), LedgerError> {
        self.install_erasure_triggers(false).await
    }

    /// Makes sure that nothing can write provider text for an erased notification. Call it before erasing.
    pub(super) async fn guard_erased_text(&self) -> Result<(), LedgerError> {
        self.install_erasure_triggers(true).await
    }

    /// Scrubs a page of the notifications that earlier releases erased. Returns whether there may be more. Any number
    /// of processes may call it at once.
    pub async fn scrub_backlog(&self) -> Result<bool, LedgerError> {
        let query =
            sqlx::query_scalar!("select notification_id from erasure_backlog limit $1", PAGE);
        let ids = self.fetch_all(query).await?;
        if ids.is_empty() {
            self.track_erasures().await?;
            return self.scan_for_unscrubbed().await;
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

    /// Advances the scan, which ends at the last row. Returns whether it passed any rows.
    async fn scan_for_unscrubbed(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with start as (
                select coalesce((select position from content_cursor where channel = scrub_cursor()), '-infinity')
                    as position
                where pg_try_advisory_xact_lock($2, hashtext(''))
            ), page as (
                select max(accepted_at) as last, count(*) as rows from (
                    select accepted_at from entry where accepted_at > (select position from start)
                    order by accepted_at limit $1) next
            ), added as (
                insert into erasure_backlog
                select id from entry
                where accepted_at > (select position from start) and accepted_at <= (select last from page)
                    and request_hash is distinct from erased_request_hash()
                    -- Spares reading all content where `keep_content` was never used.
                    and case when recipient = no_recipient() or exists (select from pg_trigger
                            where tgrelid = 'entry'::regclass and tgname = 'guard_erased_content')
                        then is_erased(content) end
                on conflict do nothing
            ), advanced as (
                -- Not in an empty ledger, into which a backup may be restored.
                insert into content_cursor as c (channel, is_sweep, position)
                select scrub_cursor(), true, case when rows < $1 then 'infinity' else last end
                from page where rows > 0
                on conflict (channel, is_sweep) do update set position = greatest(c.position, excluded.position)
            )
            select rows > 0 as "has_more!" from page"#,
            SCAN,
            advisory_locks::CONTENT_CURSOR,
        );
        self.fetch_one(query).await
    }

    async fn install_erasure_triggers(&self, with_guards: bool) -> Result<(), LedgerError> {
        // An erasure needs the guards now. The other trigger can wait for the next call.
        let mut retries = if with_guards { LOCK_RETRIES } else { 0 };
        loop {
            let installed = self.run(async |connection| {
                sqlx::query_scalar!(
                    r#"select install_erasure_trigger($1) as "installed!""#,
                    with_guards,
                )
                .fetch_one(connection)
                .await
            });
            match installed.await {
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
