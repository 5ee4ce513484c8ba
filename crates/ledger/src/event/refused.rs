//! Events that a queue bound to the exchange refused. Every other queue gets a duplicate of each retry, so retries are
//! limited. An event that has used them up stays in the queue until an operator retries or drops it.

use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::event::EncodedEvent;

/// The delay before each automatic retry, in seconds: 28 minutes in total.
const RETRY_DELAYS: [f64; 5] = [5.0, 20.0, 80.0, 320.0, 1280.0];

/// The broker does not say which queue refused an event, or why.
const REFUSAL: &str = "a queue bound to the exchange refused it, and may be full";

impl Ledger {
    /// Stores events that were refused for the first time. Idempotent.
    pub async fn store_refused_events(&self, events: &[&EncodedEvent]) -> Result<(), LedgerError> {
        let (keys, ids) = identities(events);
        let routing_keys: Vec<&str> = events.iter().map(|event| &*event.routing_key).collect();
        let times: Vec<_> = events.iter().map(|event| event.at).collect();
        let bodies: Vec<&str> = events.iter().map(|event| &*event.body).collect();
        let query = sqlx::query!(
            "insert into queued_event (destination, notification_id, event_id, routing_key, at, body, tries, due_at, error)
             select 'exchange', u.key, u.id, u.routing_key, u.at, without_erased_text(u.key, u.body), 1,
                now() + make_interval(secs => $6), $7
             from unnest($1::uuid[], $2::text[], $3::text[], $4::timestamptz[], $5::text[])
                with ordinality as u(key, id, routing_key, at, body, position)
             where not exists (
                select from queued_event q
                where q.destination = 'exchange' and q.notification_id = u.key and q.event_id = u.id offset 0)
             order by u.position",
            &keys,
            &ids as &[&str],
            &routing_keys as &[&str],
            &times,
            &bodies as &[&str],
            RETRY_DELAYS[0],
            REFUSAL,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Up to `limit` due events, at most one per notification. Those that an operator has retried come first, and with
    /// `requested_only` there are no others.
    pub async fn due_refused_events(
        &self,
        limit: u32,
        requested_only: bool,
    ) -> Result<Vec<EncodedEvent>, LedgerError> {
        let query = sqlx::query_as!(
            EncodedEvent,
            r#"with earliest as not materialized (
                select * from queued_event r
                where destination = 'exchange' and not exists (
                    select from (
                        select * from queued_event
                        where destination = 'exchange' and notification_id = r.notification_id offset 0) o
                    where o.id < r.id and o.due_at is not null and (o.is_requested or not r.is_requested))
             )
             select event_id as "id!", notification_id as "ordering_key!", at as "at!",
                routing_key as "routing_key!", body as "body!"
             from (
                (select * from earliest where is_requested order by id limit $1)
                union all
                (select * from earliest where not $2 and not is_requested and due_at <= now()
                    order by due_at, id limit $1)
             ) due
             order by due.is_requested desc, due.due_at, due.id limit $1"#,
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
                delete from queued_event
                where destination = 'exchange' and notification_id = any($1) and event_id = any($2)
             )
             -- There is no delay after the last retry, which makes `due_at` null.
             update queued_event set tries = tries + 1, is_requested = false,
                due_at = now() + make_interval(secs => ($5::float8[])[tries + 1])
             where destination = 'exchange' and notification_id = any($3) and event_id = any($4)",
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
