//! The webhook's queue. Each event is retried separately, and a notification's events stay in order.
//!
//! Events behind a failed one share its `due_at` and `error`, so that reads do not pass over them while they wait.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::domain::event::Destination;
use crate::ledger::{Ledger, LedgerError, to_usize};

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
    /// Up to this many of those that have been due the longest.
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
             insert into webhook_event (notification_id, event_id, at, body, due_at, error)
             select u.notification_id, u.event_id, u.at, u.body, coalesce(earlier.due_at, now()), earlier.error
             from unnest($3::bigint[], $4::uuid[], $5::text[], $6::timestamptz[], $7::text[])
                with ordinality as u(id, notification_id, event_id, at, body, ordinal)
             left join lateral (
                select due_at, error from webhook_event
                where notification_id = u.notification_id and error is not null limit 1) earlier on true
             where u.id = any(array(select id from taken))
             order by u.ordinal",
            Destination::Webhook.as_str(),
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

    /// Counts the new events that could be posted now, up to `limit`.
    pub async fn count_new_webhook_events(&self, limit: usize) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from (
                select from webhook_event w where tries = 0 and error is null and id = (
                    select min(id) from webhook_event o where o.notification_id = w.notification_id offset 0)
                limit $1) new"#,
            limit as i64,
        );
        Ok(to_usize(self.fetch_one(query).await?))
    }

    /// Due events that are the earliest of their notification, except for `busy` notifications.
    pub async fn due_webhook_events(
        &self,
        first: Pick,
        retries: Pick,
        busy: &[Uuid],
    ) -> Result<Vec<DueWebhookEvent>, LedgerError> {
        let (first, retries) = (first.limits(), retries.limits());
        let query = sqlx::query!(
            r#"with earliest as not materialized (
                select *, tries = 0 and error is null as is_new from webhook_event w
                where notification_id not in (select unnest($1::uuid[])) and id = (
                    select min(id) from webhook_event o where o.notification_id = w.notification_id offset 0)
             )
             select notification_id as "notification_id!", event_id as "event_id!", body as "body!",
                is_new as "is_new!"
             from (
                (select * from earliest where is_new order by id limit $2)
                union all (select * from earliest where is_new order by id desc limit $3)
                union all (select * from earliest where not is_new and due_at <= now() order by due_at limit $4)
                union all (select * from earliest where not is_new and due_at <= now() order by due_at desc limit $5)
             ) due"#,
            busy,
            first.0,
            first.1,
            retries.0,
            retries.1,
        );
        let rows = self.fetch_all(query).await?;
        let due = rows.into_iter().map(|row| DueWebhookEvent {
            notification_id: row.notification_id,
            event_id: row.event_id,
            body: row.body,
            attempt: match row.is_new {
                true => WebhookAttempt::First,
                false => WebhookAttempt::Retry,
            },
        });
        Ok(due.collect())
    }

    /// Deletes accepted events, and reschedules failed ones with exponential backoff. There is at most one result per
    /// notification. A retry after an error may count a failure twice.
    pub async fn record_webhook_results(
        &self,
        results: &[WebhookResult],
    ) -> Result<(), LedgerError> {
        let ids: Vec<Uuid> = results.iter().map(|one| one.notification_id).collect();
        let event_ids: Vec<&str> = results.iter().map(|one| &*one.event_id).collect();
        let errors: Vec<Option<&str>> = results.iter().map(|one| one.error.as_deref()).collect();
        let query = sqlx::query!(
            "with results as materialized (
                select u.id, u.error, found.rows, found.tries
                from unnest($1::uuid[], $2::text[], $3::text[]) u(id, event_id, error), lateral (
                    select array_agg(ctid) as rows, max(tries) as tries from webhook_event
                    where notification_id = u.id and event_id = u.event_id) found
                where found.rows is not null
             ), accepted as (
                delete from webhook_event
                where ctid = any(array(select unnest(rows) from results where error is null))
             )
             update webhook_event w set
                tries = w.tries + (w.ctid = any(r.rows))::int, error = r.error,
                due_at = now() + make_interval(secs => least(power(2, least(r.tries, 30)), $4))
             from results r
             where r.error is not null and w.notification_id = r.id",
            &ids,
            &event_ids as &[&str],
            &errors as &[Option<&str>],
            MAX_BACKOFF_SECS,
        );
        self.execute(query).await?;
        Ok(())
    }
}
