//! The refusals that workers have received, which explain failed records in a provider's log.

use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::matching::Period;
use nuncio_domain::stored_text::code_pattern;

/// Requests of one notification whose responses had the same error code.
#[derive(Clone, Debug)]
pub struct KnownRefusal {
    pub notification: Uuid,
    pub code: String,
    /// When the first and the last of them were recorded.
    pub period: Period,
    pub requests: i64,
}

impl Ledger {
    /// Adds a history line about a failed record that decides nothing, once, unless the row has changed.
    pub async fn record_logged_failure(
        &self,
        id: Uuid,
        attempt: u32,
        detail: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into history (notification_id, attempt, actor, event, detail)
             select id, attempt, 'provider', 'lookup', $3::text from entry
             where id = $1 and (attempt = $2 and phase = 'sending') is true
                and (select true from history where notification_id = $1 and detail = $3 limit 1) is null",
            id,
            attempt.cast_signed(),
            detail,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The refusals of these notifications with any of these codes. Only the history has those that were retried.
    pub async fn known_refusals(
        &self,
        ids: &[Uuid],
        codes: &[&str],
    ) -> Result<Vec<KnownRefusal>, LedgerError> {
        let patterns: Vec<String> = codes.iter().map(|code| code_pattern(code)).collect();
        let query = sqlx::query!(
            r#"select h.notification_id as "id!", c.code as "code!", h.at as "first!",
                coalesce(h.last_at, h.at) as "last!", h.times::bigint as "requests!"
               from history h
               cross join unnest($2::text[], $3::text[]) c(code, pattern)
               where h.notification_id = any($1) and h.actor = 'worker' and h.code is distinct from 'in_doubt'
                and (h.detail ~ c.pattern or h.event = 'outcome' and exists (select from error_detail d
                    where d.notification_id = h.notification_id and d.attempt = h.attempt and d.code = c.code
                        and d.status in ('failed', 'suppressed')))
               order by h.at"#,
            ids,
            codes as &[&str],
            &patterns,
        );
        let refusals = self
            .fetch_all(query)
            .await?
            .into_iter()
            .map(|row| KnownRefusal {
                notification: row.id,
                code: row.code,
                period: (row.first, row.last),
                requests: row.requests,
            });
        Ok(refusals.collect())
    }
}
