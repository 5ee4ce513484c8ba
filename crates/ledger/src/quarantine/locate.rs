//! Searches the quarantine for a key that has no notification.

use crate::{Ledger, LedgerError, to_usize};
use nuncio_domain::message::identity::notification_id;

/// Only the newest messages are searched. The others are counted.
const MAX_SEARCHED: i64 = 1000;

/// Larger bodies are skipped, because an operator is waiting for the result.
const MAX_SEARCHED_BYTES: i64 = 16 * 1024;

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuarantineMatches {
    /// How many messages are held.
    pub held: usize,
    /// The id and reason of those that contain the key.
    pub with_key: Vec<(i64, String)>,
}

impl Ledger {
    /// Searches held messages for a key, newest first.
    pub async fn search_quarantine(
        &self,
        key: &str,
        channels: &[&str],
    ) -> Result<QuarantineMatches, LedgerError> {
        // A key that a rule made is not in the body.
        let ids = Vec::from_iter(channels.iter().map(|channel| notification_id(channel, key)));
        self.run(async |connection| {
            let held = sqlx::query_scalar!(
                r#"select count(*) as "held!" from quarantine where state = 'held'"#
            )
            .fetch_one(&mut *connection)
            .await?;
            let found = sqlx::query!(
                "select id, reason from (
                    select id, queue, digest, reason, message_id, body, body_size from quarantine
                    where state = 'held' order by id desc limit $2) newest
                 where message_id = $1
                    or (queue, digest, reason) in (
                        select queue, digest, reason from quarantined_key where notification_id = any($4))
                    or (body_size <= $3 and position(convert_to($1, 'UTF8') in body) > 0)
                 order by id desc limit 5",
                key,
                MAX_SEARCHED,
                MAX_SEARCHED_BYTES,
                &ids,
            )
            .fetch_all(connection)
            .await?;
            Ok(QuarantineMatches {
                held: to_usize(held),
                with_key: found.into_iter().map(|row| (row.id, row.reason)).collect(),
            })
        })
        .await
    }
}
