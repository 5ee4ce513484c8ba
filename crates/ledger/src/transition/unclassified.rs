//! Provider responses that matched no rule, stored until one does.

use std::sync::Arc;

use uuid::Uuid;

use crate::claim::content::read_content;
use crate::{Ledger, LedgerError, count};
use nuncio_domain::message::notification::Content;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::UnclassifiedResponse;

/// An unclassified response to store.
#[derive(Clone, Debug)]
pub struct NewUnclassified {
    pub notification: Uuid,
    /// The provider that responded.
    pub provider: Arc<str>,
    /// Requests made for the notification by then, this one included.
    pub sends: u32,
    /// The request was a replay, and another would get the same response.
    pub repeated: bool,
    /// An earlier request was in doubt already.
    pub older_doubt: bool,
    /// The response; `None` if only the replay needs recording.
    pub response: Option<UnclassifiedResponse>,
}

/// A stored unclassified response, with its notification's current state.
#[derive(Clone, Debug)]
pub struct StoredUnclassified {
    /// Its sequence number.
    pub number: i64,
    pub notification: Uuid,
    /// The provider that responded.
    pub provider: String,
    /// It was the response to a replay.
    pub repeated: bool,
    /// No other request is in doubt, so this response can settle the notification.
    pub is_conclusive: bool,
    /// The response; `None` if only the replay was recorded.
    pub response: Option<UnclassifiedResponse>,
    /// For a replay: the response to the original request, if that was stored too.
    pub original: Option<UnclassifiedResponse>,
    /// The fence for a move that follows from it.
    pub attempt: u32,
    pub phase: Phase,
    /// The notification has moved to another provider, or has a receipt.
    pub is_obsolete: bool,
    /// It is old enough that no response with a lower number can still be committed.
    pub is_old: bool,
}

impl Ledger {
    /// Stores responses. Idempotent.
    pub async fn store_unclassified(
        &self,
        responses: &[NewUnclassified],
    ) -> Result<(), LedgerError> {
        let each = || responses.iter();
        let texts = |of: fn(&UnclassifiedResponse) -> &str| -> Vec<&str> {
            each().map(|a| a.response.as_ref().map_or("", of)).collect()
        };
        let ids: Vec<Uuid> = each().map(|a| a.notification).collect();
        let providers: Vec<&str> = each().map(|a| &*a.provider).collect();
        let sends: Vec<i32> = each()
            .map(|a| i32::try_from(a.sends).unwrap_or(i32::MAX))
            .collect();
        let repeated: Vec<bool> = each().map(|a| a.repeated).collect();
        let older: Vec<bool> = each().map(|a| a.older_doubt).collect();
        let statuses: Vec<i16> = each()
            .map(|a| a.response.as_ref().map_or(0, |response| response.status))
            .map(|status| i16::try_from(status).unwrap_or(0))
            .collect();
        let (headers, bodies) = (texts(|a| &a.headers), texts(|a| &a.body));
        let query = sqlx::query!(
            "insert into unread_answer
                (notification_id, provider, sends, repeated, older_doubt, status, headers, body)
             select u.* from unnest($1::uuid[], $2::text[], $3::int[], $4::bool[], $5::bool[],
                $6::smallint[], $7::text[], $8::text[])
                as u(id, provider, sends, repeated, older_doubt, status, headers, body)
             join entry e on e.id = u.id
             where not exists (select from unread_answer a
                where a.notification_id = u.id and a.sends = u.sends and a.repeated = u.repeated)",
            &ids,
            &providers as &[&str],
            &sends,
            &repeated,
            &older,
            &statuses,
            &headers as &[&str],
            &bodies as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Up to `limit` stored responses with numbers above `after`.
    pub async fn list_unclassified(
        &self,
        after: i64,
        limit: u32,
    ) -> Result<Vec<StoredUnclassified>, LedgerError> {
        let query = sqlx::query!(
            r#"select a.id, a.notification_id, a.provider, a.repeated, a.status, a.headers, a.body,
                o.status as "original_status?", o.headers as "original_headers?", o.body as "original_body?",
                not a.older_doubt and not a.repeated_since and a.sends = e.sends
                    and e.doubt_generation is distinct from gap_generation() as "is_conclusive!",
                e.attempt, e.phase as "phase: Phase",
                e.provider <> a.provider or e.delivery is not null as "is_past!",
                a.at < now() - interval '1 minute' as "is_old!"
             from (select * from unread_answer where id > $1 order by id limit $2) a
             join entry e on e.id = a.notification_id
             left join lateral (
                select status, headers, body from unread_answer
                where a.repeated and not repeated and notification_id = a.notification_id and sends = a.sends
                limit 1) o on true
             order by a.id"#,
            after,
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let stored = |status: i16, headers, body| {
            let status = u16::try_from(status).ok().filter(|status| *status > 0)?;
            Some(UnclassifiedResponse {
                status,
                headers,
                body,
            })
        };
        let kept = rows.into_iter().map(|row| StoredUnclassified {
            number: row.id,
            notification: row.notification_id,
            provider: row.provider,
            repeated: row.repeated,
            is_conclusive: row.is_conclusive,
            response: stored(row.status, row.headers, row.body),
            original: row
                .original_status
                .zip(row.original_headers)
                .zip(row.original_body)
                .and_then(|((status, headers), body)| stored(status, headers, body)),
            attempt: count(row.attempt),
            phase: row.phase,
            is_obsolete: row.is_past,
            is_old: row.is_old,
        });
        Ok(kept.collect())
    }

    /// A notification's last unclassified response, with the content that must be redacted from it.
    pub async fn last_unclassified(
        &self,
        notification: Uuid,
    ) -> Result<Option<(UnclassifiedResponse, Content)>, LedgerError> {
        let query = sqlx::query!(
            "select status, headers, body, content
             from unread_answer a join entry e on e.id = a.notification_id
             where notification_id = $1 and status > 0 order by a.id desc limit 1",
            notification
        );
        let row = self.fetch_optional(query).await?;
        Ok(row.and_then(|row| {
            let response = UnclassifiedResponse {
                status: u16::try_from(row.status).unwrap_or(0),
                headers: row.headers,
                body: row.body,
            };
            // Without the content, the response cannot be redacted.
            Some((response, read_content(&row.content).ok()?))
        }))
    }

    /// Deletes the responses of settled notifications. Any that remain are pruned with their notification.
    pub async fn delete_unclassified(&self, notifications: &[Uuid]) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from unread_answer where notification_id = any($1)",
            notifications
        );
        self.execute(query).await?;
        Ok(())
    }
}
