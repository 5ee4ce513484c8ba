//! The webhooks' queues. Each event is retried separately, and a notification's events stay in order.
//!
//! Events behind a failed one share its `due_at`, `is_requested` and `error`, so that reads do not pass over them while
//! they wait.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError, to_usize};
use nuncio_domain::event::Destination;

/// The longest wait of an event between attempts.
const MAX_BACKOFF_SECS: f64 = 300.0;

/// An encoded event to enqueue.
#[derive(Clone, Debug)]
pub struct NewWebhookEvent {
    /// Its source [row](super::PendingEvent::row).
    pub row: i64,
    pub notification_id: Uuid,
    /// The CloudEvent id.
    pub event_id: String,
    pub at: DateTime<Utc>,
    /// The whole event, as JSON.
    pub body: String,
}

/// An event that is due to be posted.
#[derive(Clone, Debug)]
pub struct DueWebhookEvent {
    pub notification_id: Uuid,
    /// The CloudEvent id.
    pub event_id: String,
    /// The whole event, as JSON.
    pub body: String,
    /// The kind of attempt that is due.
    pub attempt: WebhookAttempt,
}

/// The two kinds of attempt, which are read and paced separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebhookAttempt {
    /// Of a new event.
    First,
    /// Of an event that has failed, or has waited behind one that did.
    Retry,
}

/// Which due events to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pick {
    /// Up to this many of those that have been due the longest. Retries that an operator has requested come first.
    Oldest(usize),
    /// The one that became due last.
    Newest,
}

impl Pick {
    /// The most events that it yields.
    #[must_use]
    pub const fn limit(self) -> usize {
        match self {
            Self::Oldest(limit) => limit,
            Self::Newest => 1,
        }
    }

    /// The limits for the oldest and the newest events.
    const fn limits(self) -> (i64, i64) {
        match self {
            Self::Oldest(limit) => (limit as i64, 0),
            Self::Newest => (0, 1),
        }
    }
}

/// The result of one request.
#[derive(Clone, Debug)]
pub struct WebhookResult {
    pub notification_id: Uuid,
    /// The CloudEvent id.
    pub event_id: String,
    /// `None` if the webhook accepted the event.
    pub error: Option<String>,
}

impl Ledger {
    /// Replaces `rows` of the `event` table with entries in the webhook's queue. Idempotent.
    pub async fn enqueue_webhook_events(
        &self,
        destination: Destination,
        rows: &[i64],
        ready: &[NewWebhookEvent],
    ) -> Result<(), LedgerError> {
        let of: Vec<i64> = ready.iter().map(|one| one.row).collect();
        let ids: Vec<Uuid> = ready.iter().map(|one| one.notification_id).collect();
        let event_ids: Vec<&str> = ready.iter().map(|one| &*one.event_id).collect();
        let timestamps: Vec<DateTime<Utc>> = ready.iter().map(|one| one.at).collect();
        let bodies: Vec<&str> = ready.iter().map(|one| &*one.body).collect();
        let query = sqlx::query!(
            "with taken as (
                delete from event where destination = $1 and id = any($2) returning id
             )
             insert into queued_event (destination, notification_id, event_id, at, body, due_at, is_requested, error)
             select $1, u.notification_id, u.event_id, u.at, without_erased_text(u.notification_id, u.body),
                coalesce(earlier.due_at, now()), earlier.is_requested is true, earlier.error
             from unnest($3::bigint[], $4::uuid[], $5::text[], $6::timestamptz[], $7::text[])
                with ordinality as u(id, notification_id, event_id, at, body, ordinal)
             left join lateral (
                select due_at, is_requested, error from queued_event
                where destination = $1 and notification_id = u.notification_id and error is not null
                limit 1) earlier on true
             where u.id = any(array(select id from taken))
             order by u.ordinal",
            destination.as_str(),
            rows,
            &of,
            &ids,
            &event_ids as &[&str],
            &timestamps,
            &bodies as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Counts the new events of `[events.webhook]` that could be posted now, up to `limit`.
    pub async fn count_new_webhook_events(&self, limit: usize) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from (
                select from queued_event w where destination = 'webhook' and tries = 0 and error is null and id = (
                    select min(id) from queued_event o
                    where o.destination = 'webhook' and o.notification_id = w.notification_id offset 0)
                limit $1) new"#,
            limit as i64,
        );
        Ok(to_usize(self.fetch_one(query).await?))
    }

    /// Due events that are the earliest of their notification, except for `busy` notifications.
    pub async fn due_webhook_events(
        &self,
        destination: Destination,
        first: Pick,
        retries: Pick,
        busy: &[Uuid],
    ) -> Result<Vec<DueWebhookEvent>, LedgerError> {
        let (first, retries) = (first.limits(), retries.limits());
        let query = sqlx::query!(
            r#"with earliest as not materialized (
                select *, tries = 0 and error is null as is_new from queued_event w
                where destination = $1 and notification_id not in (select unnest($2::uuid[])) and id = (
                    select min(id) from queued_event o
                    where o.destination = $1 and o.notification_id = w.notification_id offset 0)
             ), oldest_retries as (
                (select * from earliest where not is_new and is_requested order by id limit $5)
                union all
                (select * from earliest where not is_new and not is_requested and due_at <= now()
                    order by due_at limit $5)
             )
             select notification_id as "notification_id!", event_id as "event_id!", body as "body!", is_new as "is_new!"
             from (
                (select * from earliest where is_new order by id limit $3)
                union all (select * from earliest where is_new order by id desc limit $4)
                union all (select * from oldest_retries order by is_requested desc, due_at limit $5)
                union all (select * from earliest where not is_new and due_at <= now() order by due_at desc limit $6)
             ) due"#,
            destination.as_str(),
            busy,
            first.0,
            first.1,
            retries.0,
            retries.1,
        );
        let rows = self.fetch_all(query).await?;
        let events = rows.into_iter().map(|row| DueWebhookEvent {
            notification_id: row.notification_id,
            event_id: row.event_id,
            body: row.body,
            attempt: if row.is_new {
                WebhookAttempt::First
            } else {
                WebhookAttempt::Retry
            },
        });
        Ok(events.collect())
    }

    /// Deletes accepted events, and reschedules failed ones with exponential backoff. There is at most one result per
    /// notification. A retry after an error may count a failure twice.
    pub async fn record_webhook_results(
        &self,
        destination: Destination,
        results: &[WebhookResult],
    ) -> Result<(), LedgerError> {
        let ids: Vec<Uuid> = results.iter().map(|one| one.notification_id).collect();
        let event_ids: Vec<&str> = results.iter().map(|one| &*one.event_id).collect();
        let errors: Vec<Option<&str>> = results.iter().map(|one| one.error.as_deref()).collect();
        let query = sqlx::query!(
            "with results as materialized (
                select u.id, u.error, found.rows, found.tries
                from unnest($2::uuid[], $3::text[], $4::text[]) u(id, event_id, error), lateral (
                    select array_agg(ctid) as rows, max(tries) as tries from queued_event
                    where destination = $1 and notification_id = u.id and event_id = u.event_id) found
                where found.rows is not null
             ), accepted as (
                delete from queued_event
                where ctid = any(array(select unnest(rows) from results where error is null))
             )
             update queued_event w set
                tries = w.tries + (w.ctid = any(r.rows))::int, error = r.error, is_requested = false,
                due_at = now() + make_interval(secs => least(power(2, least(r.tries, 30)), $5))
             from results r
             -- The array keeps a plan that was made for an empty queue from reading the whole backlog.
             where destination = $1 and w.notification_id = r.id and r.error is not null
                and w.notification_id = any(array(select id from results where error is not null))",
            destination.as_str(),
            &ids,
            &event_ids as &[&str],
            &errors as &[Option<&str>],
            MAX_BACKOFF_SECS,
        );
        self.execute(query).await?;
        Ok(())
    }
}
