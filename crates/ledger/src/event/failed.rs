//! Failed events of all destinations, for operators, and the expiry of events that nothing sends.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use crate::operator::bulk_action::BulkAction;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::event::Destination;

/// Rows per table and statement. A row of `event` may hold hundreds of events.
const EXPIRY_BATCH: i64 = 5000;

/// An event that its destination has not accepted in at least one attempt.
#[derive(Clone, Debug, Serialize)]
pub struct FailedEvent {
    /// The CloudEvent id.
    pub id: String,
    /// `exchange`, `webhook` or `webhook:NAME`.
    pub destination: String,
    /// The CloudEvent type.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// The notification's channel, unless the event is about a recipient.
    pub channel: Option<String>,
    /// The notification's key, likewise.
    pub key: Option<String>,
    pub at: DateTime<Utc>,
    pub attempts: i32,
    /// The earliest time of the next attempt. `None` once the automatic retries are used up.
    pub next_attempt_at: Option<DateTime<Utc>>,
    /// Why the last attempt failed. `None` if an earlier version made it.
    pub error: Option<String>,
    #[serde(skip)]
    ordering_key: Uuid,
}

/// Selects failed events. An empty filter matches all.
#[derive(Clone, Debug, Default)]
pub struct FailedEventFilter {
    /// CloudEvent ids.
    pub ids: Vec<String>,
    pub destination: Option<Destination>,
    pub channel: Option<String>,
    /// The CloudEvent type, or its end, such as `delivered`.
    pub kind: Option<String>,
}

impl Ledger {
    /// Up to `limit` failed events, oldest first.
    pub async fn failed_events(
        &self,
        filter: &FailedEventFilter,
        limit: u32,
    ) -> Result<Vec<FailedEvent>, LedgerError> {
        let query = sqlx::query_as!(
            FailedEvent,
            r#"select event_id as "id!", destination as "destination!", body::json ->> 'type' as kind,
                body::json #>> '{data,channel}' as channel, body::json #>> '{data,key}' as key, at as "at!",
                tries as "attempts!", nullif(greatest(due_at, now()), 'infinity') as next_attempt_at,
                error as "error?", notification_id as "ordering_key!"
             from (
                select * from (
                    select 'webhook' as destination, id, notification_id, event_id, at, body, tries, due_at, error
                    from webhook_event where tries > 0
                    union all
                    select destination, id, notification_id, event_id, at, body, tries, due_at, error
                    from named_webhook_event where tries > 0
                    union all
                    select 'exchange', id, notification_id, event_id, at, body, tries, due_at,
                        'a queue bound to the exchange refused it, and may be full'
                    from refused_event
                ) failed
                where (cardinality($1::text[]) = 0 or event_id = any($1))
                    and ($2::text is null or destination = $2)
                    and ($3::text is null or body::json #>> '{data,channel}' = $3)
                    and ($4::text is null or right('.' || (body::json ->> 'type'), length($4) + 1) = '.' || $4)
                order by at, id limit $5
             ) oldest order by oldest.at, oldest.id"#,
            &filter.ids,
            filter.destination.as_ref().map(Destination::as_str),
            filter.channel,
            filter.kind,
            i64::from(limit),
        );
        self.fetch_all(query).await
    }

    /// Makes failed events due before all others, or with `drop` deletes them, and records the action. Returns how many
    /// were still pending.
    pub async fn resolve_failed_events(
        &self,
        events: &[FailedEvent],
        drop: bool,
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let identities = |destination: Destination| -> (Vec<Uuid>, Vec<&str>) {
            let events = events.iter();
            let events = events.filter(|event| event.destination == destination.as_str());
            events.map(|event| (event.ordering_key, &*event.id)).unzip()
        };
        let (webhook_keys, webhook_ids) = identities(Destination::Webhook);
        let (exchange_keys, exchange_ids) = identities(Destination::Exchange);
        let destinations: Vec<&str> = events.iter().map(|event| &*event.destination).collect();
        let keys: Vec<Uuid> = events.iter().map(|event| event.ordering_key).collect();
        let ids: Vec<&str> = events.iter().map(|event| &*event.id).collect();
        let query = sqlx::query_scalar!(
            r#"with selected as (
                select * from unnest($7::text[], $8::uuid[], $9::text[]) as u(destination, key, id)
             ), named_dropped as (
                delete from named_webhook_event
                where $5 and (destination, notification_id, event_id) in (select * from selected) returning 1
             ), named_due as (
                update named_webhook_event set due_at = manual_retry_time()
                where (destination, notification_id) in (select destination, key from selected)
                    and not ($5 and (destination, notification_id, event_id) in (select * from selected))
                returning (destination, notification_id, event_id) in (select * from selected) as is_selected
             ), webhook_dropped as (
                delete from webhook_event where $5 and notification_id = any($1) and event_id = any($2) returning 1
             ), webhook_due as (
                -- Includes the later events of these notifications, which were waiting.
                update webhook_event set due_at = manual_retry_time()
                where notification_id = any($1) and not ($5 and event_id = any($2))
                returning event_id = any($2) as is_selected
             ), exchange_dropped as (
                delete from refused_event where $5 and notification_id = any($3) and event_id = any($4) returning 1
             ), exchange_due as (
                update refused_event set due_at = manual_retry_time()
                where not $5 and notification_id = any($3) and event_id = any($4) returning 1
             ), changed as materialized (
                select (select count(*) from webhook_dropped) + (select count(*) from webhook_due where is_selected)
                    + (select count(*) from named_dropped) + (select count(*) from named_due where is_selected)
                    + (select count(*) from exchange_dropped) + (select count(*) from exchange_due) as total
             )
             select total as "total!" from changed
             where case when total > 0 then record_bulk_action($6, total, null, null) >= 0 else true end"#,
            &webhook_keys,
            &webhook_ids as &[&str],
            &exchange_keys,
            &exchange_ids as &[&str],
            drop,
            action.param(),
            &destinations as &[&str],
            &keys,
            &ids as &[&str],
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// Deletes a batch of a destination's events that are older than `age`, unless a process is sending to it. Returns
    /// how many.
    pub async fn expire_events(
        &self,
        destination: Destination,
        age: Duration,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with cutoff as (
                select now() - make_interval(secs => $2) as at
                where not exists (select from event_sender where destination = $1 and until >= now())
             ), changes as (
                delete from event where ctid = any(array(
                    select ctid from event where destination = $1 and at < (select at from cutoff) limit $3))
                returning cardinality(ids) as events
             ), topical as (
                delete from recipient_event where ctid = any(array(
                    select ctid from recipient_event
                    where destination = $1 and at < (select at from cutoff) limit $3))
                returning 1
             ), queued as (
                delete from webhook_event where ctid = any(array(
                    select ctid from webhook_event where $1 = 'webhook' and at < (select at from cutoff) limit $3))
                returning 1
             ), named as (
                delete from named_webhook_event where ctid = any(array(
                    select ctid from named_webhook_event
                    where destination = $1 and at < (select at from cutoff) limit $3))
                returning 1
             ), refused as (
                delete from refused_event where ctid = any(array(
                    select ctid from refused_event where $1 = 'exchange' and at < (select at from cutoff) limit $3))
                returning 1
             )
             select (select coalesce(sum(events), 0) from changes) + (select count(*) from topical)
                + (select count(*) from queued) + (select count(*) from named)
                + (select count(*) from refused) as "deleted!""#,
            destination.as_str(),
            seconds(age),
            EXPIRY_BATCH,
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }
}
