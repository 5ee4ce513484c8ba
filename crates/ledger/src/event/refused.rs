//! Events that a queue bound to the exchange refused. Every other queue gets a duplicate of each retry, so retries are
//! limited. An event that has used them up stays here until an operator retries or drops it.

use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::event::EncodedEvent;

/// The delay before each automatic retry, in seconds: 28 minutes in total.
const RETRY_DELAYS: [f64; 5] = [5.0, 20.0, 80.0, 320.0, 1280.0];

impl Ledger {
    /// Stores events that were refused for the first time. Idempotent.
    pub async fn store_refused_events(&self, events: &[&EncodedEvent]) -> Result<(), LedgerError> {
        let (keys, ids) = identities(events);
        let routing_keys: Vec<&str> = events.iter().map(|event| &*event.routing_key).collect();
        let times: Vec<_> = events.iter().map(|event| event.at).collect();
        let bodies: Vec<&str> = events.iter().map(|event| &*event.body).collect();
        let query = sqlx::query!(
            "insert into refused_event (notification_id, event_id, routing_key, at, body, due_at)
             select u.key, u.id, u.routing_key, u.at, u.body, now() + make_interval(secs => $6)
             from unnest($1::uuid[], $2::text[], $3::text[], $4::timestamptz[], $5::text[])
                with ordinality as u(key, id, routing_key, at, body, position)
             where not exists (select from refused_event r where r.notification_id = u.key and r.event_id = u.id)
             order by u.position",
            &keys,
            &ids as &[&str],
            &routing_keys as &[&str],
            &times,
            &bodies as &[&str],
            RETRY_DELAYS[0],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Up to `limit` due events, at most one per notification. With `requested_only`, just those that an operator has
    /// retried.
    pub async fn due_refused_events(
        &self,
        limit: u32,
        requested_only: bool,
    ) -> Result<Vec<EncodedEvent>, LedgerError> {
        let query = sqlx::query_as!(
            EncodedEvent,
            "select event_id as id, notification_id as ordering_key, at, routing_key, body from refused_event r
             where due_at <= case when $2 then manual_retry_time() else now() end and not exists (
                select from refused_event o
                where o.notification_id = r.notification_id and o.id < r.id
                    and o.due_at < 'infinity'
                    and (o.due_at = manual_retry_time() or r.due_at > manual_retry_time()))
             order by r.due_at, r.id limit $1",
            i64::from(limit),
            requested_only,
        );
        self.fetch_all(query).await
    }

    /// Deletes the retried events that were confirmed, and schedules those that were refused again.
    pub async fn record_refused_retries(
        &self,
        confirmed: &[&EncodedEvent],
        refused: &[&EncodedEvent],
    ) -> Result<(), LedgerError> {
        let (confirmed_keys, confirmed_ids) = identities(confirmed);
        let (refused_keys, refused_ids) = identities(refused);
        let query = sqlx::query!(
            "with confirmed as (
                delete from refused_event where notification_id = any($1) and event_id = any($2)
             )
             update refused_event set tries = tries + 1,
                due_at = coalesce(now() + make_interval(secs => ($5::float8[])[tries + 1]), 'infinity')
             where notification_id = any($3) and event_id = any($4)",
            &confirmed_keys,
            &confirmed_ids as &[&str],
            &refused_keys,
            &refused_ids as &[&str],
            &RETRY_DELAYS[..],
        );
        self.execute(query).await?;
        Ok(())
    }
}

fn identities<'e>(events: &[&'e EncodedEvent]) -> (Vec<Uuid>, Vec<&'e str>) {
    let events = events.iter();
    events.map(|event| (event.ordering_key, &*event.id)).unzip()
}
