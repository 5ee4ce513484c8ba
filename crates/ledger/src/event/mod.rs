//! The queue of pending events, in order of change. [`triggers`] write it.
//!
//! A trigger records each event in the same transaction as the change, and nuncio deletes it only after the destination
//! has accepted it. Events that are retried singly move to `queued_event` in encoded form: all those of a [`webhook`], and
//! those that the exchange has [`refused`].

pub mod failed;
pub mod recipient;
pub mod refused;
pub mod triggers;
pub mod webhook;

use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::claim::content::read_metadata;
use super::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::event::{Destination, StatusChange};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_domain::sanitize::redact;

/// Rows per read. Each may cover hundreds of notifications.
pub const MAX_ROWS: usize = 200;

/// How long receipts, which also cause events, may arrive for a final notification. Providers retry for up to three
/// days.
const RECEIPT_WINDOW: Duration = Duration::from_hours(3 * 24);

/// One change of one notification.
#[derive(Clone, Debug)]
pub struct PendingEvent {
    /// Its row in the `event` table, which may hold many events.
    pub row: i64,
    pub notification_id: Uuid,
    /// The attempt that it belongs to.
    pub attempt: u32,
    pub change: StatusChange,
    pub at: DateTime<Utc>,
    /// How long ago, by the database's clock.
    pub age: Duration,
    /// The number of pending events from the last half second, counted in the newest rows.
    pub recent: i64,
    /// The notification's details. `None` once it was pruned.
    pub details: Option<EventDetails>,
}

/// The notification's details in an event. Phase and delivery are the current ones unless the event is about them.
#[derive(Clone, Debug)]
pub struct EventDetails {
    pub channel: String,
    pub key: String,
    /// The key of the message of which it is a copy.
    pub message_key: Option<String>,
    /// The recipient, if requested.
    pub recipient: Option<String>,
    pub stream: Option<String>,
    /// Its position in the stream.
    pub seq: Option<i64>,
    /// The producer's metadata.
    pub metadata: std::collections::BTreeMap<String, String>,
    pub accepted_at: DateTime<Utc>,
    pub phase: Phase,
    /// The provider that reported the event's delivery status, or else the row's. `None` if no request was made.
    pub provider: Option<String>,
    /// The resends that were counted when the event was read.
    pub possible_duplicates: u32,
    /// What proves that it was sent.
    pub settled_by: Option<String>,
    /// When it became final.
    pub settled_at: Option<DateTime<Utc>>,
    /// The delivery status from receipts.
    pub delivery: Option<Delivery>,
    /// When, by the provider's clock.
    pub delivery_at: Option<DateTime<Utc>>,
    /// Why it failed, did not arrive or is in doubt, if that is what the event reports.
    pub reason: Option<String>,
    /// The provider's code for that.
    pub error_code: Option<String>,
    /// The provider's message, without the recipient. `None` once the notification has moved on or was erased.
    pub reason_text: Option<String>,
}

/// One destination's backlog.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EventBacklog {
    pub destination: Destination,
    /// The number of pending events.
    pub events: i64,
    /// The age of the oldest.
    pub oldest: Duration,
}

impl Ledger {
    /// Acquires or renews the lease to send to a destination, and returns its expiry. Returns `None` if another process
    /// holds it, or events are not recorded for the destination.
    pub async fn acquire_event_lease(
        &self,
        destination: Destination,
        owner: Uuid,
        lease: Duration,
    ) -> Result<Option<Instant>, LedgerError> {
        let started = Instant::now();
        let query = sqlx::query!(
            "update event_destination set owner = $2, until = now() + make_interval(secs => $3)
             where destination = $1 and is_enabled and (owner is null or owner = $2 or until < now())",
            destination.as_str(),
            owner,
            seconds(lease),
        );
        Ok((self.execute(query).await? > 0).then(|| started + lease))
    }

    /// Releases the lease, so that another process need not wait for it to expire.
    pub async fn release_event_lease(&self, owner: Uuid) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update event_destination set owner = null, until = null where owner = $1",
            owner
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The oldest events for a destination: about `limit`, since a row is never split. Recipients are read only if
    /// `recipients` is set.
    pub async fn events(
        &self,
        destination: Destination,
        limit: u32,
        recipients: bool,
    ) -> Result<Vec<PendingEvent>, LedgerError> {
        let query = sqlx::query!(
            r#"
            with head as (
                select *, sum(cardinality(ids)) over (order by id) - cardinality(ids) as before
                from (select * from event where destination = $1 order by id limit $3) oldest
            )
            select h.id as "row!", h.at as "at!", extract(epoch from now() - h.at)::float8 as "age!",
                (select coalesce(sum(cardinality(ids)), 0) from (
                    select at, ids from event where destination = $1 order by id desc limit 100) newest
                    where at > now() - interval '500 ms') as "recent!", h.attempt as "attempt!", h.phase::phase as "phase: Phase",
                h.settled_by, h.delivery::delivery as "delivery: Delivery", h.delivery_at,
                u.id as "notification_id!",
                e.channel as "channel?", e.key as "key?", e.stream, e.seq, e.accepted_at as "accepted_at?",
                case when $4 then nullif(e.recipient, no_recipient()) end as recipient,
                content_metadata(e.content) as metadata, e.possible_duplicates as "possible_duplicates?",
                coalesce(case when h.phase is null and (e.possible_duplicates > 0 or e.generation > 1) then (
                    select r.provider from provider_request r where r.notification_id = u.id and r.delivery = h.delivery
                    order by r.delivery_at = h.delivery_at desc limit 1) end,
                    case when e.sends > 0 or e.settled_by is not null then e.provider end) as provider,
                (select message_key from message_copy where notification_id = u.id limit 1) as message_key,
                e.delivery as "delivery_now: Delivery", e.delivery_at as delivery_now_at,
                n.phase as "phase_now: Phase", n.settled_by as settled_by_now, n.settled_at as settled_now_at,
                case when h.phase in ('parked', 'unconfirmed') then coalesce(error.reason, e.doubt_cause)
                    else error.reason end as reason,
                error.code, case when error.reason is not null and e.last_text is not null and (
                    h.phase in ('failed', 'suppressed', 'unconfirmed') and e.settled_at = h.at
                        or error.is_recorded and e.delivery::text = h.delivery and e.delivery_at = h.delivery_at)
                    then array[e.last_text, e.recipient] end as text_and_recipient
            from head h cross join lateral unnest(h.ids) with ordinality u(id, ordinal)
            left join entry e on e.id = u.id
            -- Joined only where it is needed: it costs more than all the rest.
            left join notification n on n.id = case when h.phase is null then u.id end
            left join lateral notification_error(u.id, h.attempt, h.phase, h.at, h.delivery, h.delivery_at)
                error on true
            where h.before < $2
            order by h.id, u.ordinal
            "#,
            destination.as_str(),
            i64::from(limit),
            MAX_ROWS as i64,
            recipients,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let events = rows.filter_map(|row| {
            let change = match (row.phase, row.delivery) {
                (Some(phase), _) => StatusChange::Phase(phase),
                (None, delivery) => StatusChange::Delivery(delivery?),
            };
            let finalized = |phase: Phase| phase.is_final().then_some(row.at);
            let about = row.channel.zip(row.key).zip(row.accepted_at);
            let about = about.map(|((channel, key), accepted_at)| EventDetails {
                channel,
                key,
                message_key: row.message_key,
                recipient: row.recipient,
                stream: row.stream,
                seq: row.seq,
                metadata: row
                    .metadata
                    .as_deref()
                    .map(read_metadata)
                    .unwrap_or_default(),
                accepted_at,
                phase: row.phase.or(row.phase_now).unwrap_or(Phase::Sending),
                provider: row.provider,
                possible_duplicates: count(row.possible_duplicates.unwrap_or_default()),
                settled_by: row.settled_by.or(row.settled_by_now),
                settled_at: row.phase.map_or(row.settled_now_at, finalized),
                delivery: row.delivery.or(row.delivery_now),
                delivery_at: row.delivery_at.or(row.delivery_now_at),
                reason: row.reason,
                error_code: row.code,
                reason_text: match row.text_and_recipient.as_deref() {
                    Some([text, recipient]) => Some(redact(text, recipient).into_owned()),
                    Some(_) | None => None,
                },
            });
            Some(PendingEvent {
                row: row.row,
                notification_id: row.notification_id,
                attempt: count(row.attempt),
                change,
                at: row.at,
                age: age(row.age),
                recent: row.recent,
                details: about,
            })
        });
        Ok(events.collect())
    }

    /// Deletes the rows of sent events.
    pub async fn delete_events(
        &self,
        destination: Destination,
        rows: &[i64],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from event where destination = $1 and id = any($2)",
            destination.as_str(),
            rows,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// How far back pending events may need their notifications. `None` if there are none.
    pub async fn event_retention_horizon(&self) -> Result<Option<Duration>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select extract(epoch from now() - min(oldest.at))::float8
             from event_destination d cross join lateral (
                select at from event where destination = d.destination order by id limit 1) oldest
             where d.is_enabled"
        );
        Ok(self
            .fetch_one(query)
            .await?
            .map(|oldest| age(oldest) + RECEIPT_WINDOW))
    }

    /// The backlog of each destination that has one.
    pub async fn event_backlog(&self) -> Result<Vec<EventBacklog>, LedgerError> {
        let query = sqlx::query!(
            r#"select destination as "destination!", sum(events)::bigint as "events!",
                extract(epoch from now() - min(since))::float8 as "oldest!"
             from (
                select destination, sum(cardinality(ids)) as events, min(at) as since
                from event group by destination
                union all
                select destination, count(*), min(at) from recipient_event group by destination
                union all
                select destination, count(*), min(at) from queued_event group by destination
             ) each group by destination"#
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let waiting = rows.filter_map(|row| {
            Some(EventBacklog {
                destination: Destination::from_name(&row.destination)?,
                events: row.events,
                oldest: age(row.oldest),
            })
        });
        Ok(waiting.collect())
    }
}
