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
            r#"select event_id as id, destination, body::json ->> 'type' as kind,
                body::json #>> '{data,channel}' as channel, body::json #>> '{data,key}' as key, at, tries as attempts,
                case when due_at is not null then greatest(due_at, now()) end as next_attempt_at,
                error, notification_id as ordering_key
             from (
                select * from queued_event
                where tries > 0 and (cardinality($1::text[]) = 0 or event_id = any($1))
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
        let destinations: Vec<&str> = events.iter().map(|event| &*event.destination).collect();
        let keys: Vec<Uuid> = events.iter().map(|event| event.ordering_key).collect();
        let ids: Vec<&str> = events.iter().map(|event| &*event.id).collect();
        let query = sqlx::query_scalar!(
            r#"with selected as (
                select * from unnest($1::text[], $2::uuid[], $3::text[]) as u(destination, key, id)
             ), dropped as (
                delete from queued_event
                where $4 and notification_id = any($2)
                    and (destination, notification_id, event_id) in (select * from selected)
                returning 1
             ), requested as (
                update queued_event set is_requested = true, due_at = now()
                where notification_id = any($2) and (destination, notification_id) in (select destination, key from selected)
                    -- At a webhook, the notification's later events were waiting behind the selected one.
                    and case when (destination, notification_id, event_id) in (select * from selected) then not $4
                        else destination <> 'exchange' end
                returning (destination, notification_id, event_id) in (select * from selected) as is_selected
             ), changed as materialized (
                select (select count(*) from dropped) + (select count(*) from requested where is_selected) as total
             )
             select total as "total!" from changed
             where case when total > 0 then record_bulk_action($5, total, null, null) >= 0 else true end"#,
            &destinations as &[&str],
            &keys,
            &ids as &[&str],
            drop,
            action.param(),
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
                where not exists (select from event_destination where destination = $1 and until >= now())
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
                delete from queued_event where ctid = any(array(
                    select ctid from queued_event where destination = $1 and at < (select at from cutoff) limit $3))
                returning 1
             )
             select (select coalesce(sum(events), 0) from changes) + (select count(*) from topical)
                + (select count(*) from queued) as "deleted!""#,
            destination.as_str(),
            seconds(age),
            EXPIRY_BATCH,
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }
}
