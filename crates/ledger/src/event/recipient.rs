//! Events about recipients: suppression changes and replies. They are recorded only for subscribed destinations.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::webhook::NewWebhookEvent;
use crate::{Ledger, LedgerError};
use nuncio_domain::event::Destination;

/// A pending event about a recipient.
#[derive(Clone, Debug)]
pub struct RecipientEvent {
    /// Its row in the `recipient_event` table.
    pub row: i64,
    /// The CloudEvent id.
    pub id: Uuid,
    /// The type without its prefix, such as `suppression.added`.
    pub name: String,
    pub at: DateTime<Utc>,
    /// The recipient's keyed hash.
    pub recipient: Vec<u8>,
    /// Absent if the event is about a recipient.
    pub channel: Option<String>,
    /// A JSON object.
    pub data: String,
}

/// The key by which the webhook's queue keeps one recipient's events in order.
#[must_use]
pub fn ordering_key(recipient: &[u8]) -> Uuid {
    Uuid::from_bytes(recipient.first_chunk().copied().unwrap_or_default())
}

impl Ledger {
    /// Sets the topics that a destination receives. Idempotent.
    pub async fn subscribe(
        &self,
        destination: Destination,
        topics: &[&str],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into event_destination (destination, topics) values ($1, $2)
             on conflict (destination) do update set topics = excluded.topics",
            destination.as_str(),
            topics as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The oldest events for a destination.
    pub async fn recipient_events(
        &self,
        destination: Destination,
        limit: u32,
    ) -> Result<Vec<RecipientEvent>, LedgerError> {
        let query = sqlx::query!(
            r#"select id, event_id, type as name, at, recipient, data ->> 'channel' as channel,
                data::text as "data!"
             from recipient_event where destination = $1 order by id limit $2"#,
            destination.as_str(),
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let events = rows.into_iter().map(|row| RecipientEvent {
            row: row.id,
            id: row.event_id,
            name: row.name,
            at: row.at,
            recipient: row.recipient,
            channel: row.channel,
            data: row.data,
        });
        Ok(events.collect())
    }

    /// Deletes sent events.
    pub async fn delete_recipient_events(
        &self,
        destination: Destination,
        rows: &[i64],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from recipient_event where destination = $1 and id = any($2)",
            destination.as_str(),
            rows,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Replaces `rows` with entries in a webhook's queue. Idempotent.
    pub async fn enqueue_recipient_events(
        &self,
        destination: Destination,
        rows: &[i64],
        ready: &[NewWebhookEvent],
    ) -> Result<(), LedgerError> {
        let of: Vec<i64> = ready.iter().map(|one| one.row).collect();
        let keys: Vec<Uuid> = ready.iter().map(|one| one.notification_id).collect();
        let bodies: Vec<&str> = ready.iter().map(|one| &*one.body).collect();
        let query = sqlx::query!(
            "with taken as (
                delete from recipient_event where destination = $1 and id = any($2) returning id, event_id, at
             )
             insert into queued_event (destination, notification_id, event_id, at, body)
             select $1, u.key, taken.event_id::text, taken.at, u.body
             from unnest($3::bigint[], $4::uuid[], $5::text[]) as u(id, key, body) join taken using (id)
             order by id",
            destination.as_str(),
            rows,
            &of,
            &keys,
            &bodies as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Counts the pending events that [`Self::erase_recipient_events`] would change.
    pub async fn count_recipient_events(&self, address: &str) -> Result<i64, LedgerError> {
        let recipient = self.list_key().await?.hash(address);
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from (
                select data from recipient_event where recipient = $1
                union all select body::jsonb -> 'data' from queued_event where notification_id = $2
             ) events where data ?| '{to,from,text}'"#,
            &recipient[..],
            ordering_key(&recipient),
        );
        self.fetch_one(query).await
    }

    /// Erases the address and the text from a canonical recipient's pending events. Safe to retry after an error.
    pub async fn erase_recipient_events(&self, address: &str) -> Result<(), LedgerError> {
        let recipient = self.list_key().await?.hash(address);
        let query = sqlx::query!(
            "with pending as (
                update recipient_event set data = data - '{to,from,text}'::text[] where recipient = $1
             )
             update queued_event set body = (body::jsonb #- '{data,to}' #- '{data,from}' #- '{data,text}')::text
             where notification_id = $2",
            &recipient[..],
            ordering_key(&recipient),
        );
        self.execute(query).await?;
        Ok(())
    }
}
