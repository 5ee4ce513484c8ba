//! Repeated keys with different times. The notification moves if the message sets `reschedule` and no request has
//! been made; either way its history records the repeat.
//!
//! Messages can arrive out of order and more than once. The table `reschedule` therefore stores when the message that
//! set the current times occurred, and only a later one changes them.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::message::notification::Notification;

/// The times that a message requests for a notification that may already exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedTimes {
    pub id: Uuid,
    /// Not before this. `None` keeps the stored value.
    pub send_at: Option<DateTime<Utc>>,
    /// Not after this. `None` keeps its distance from `send_at`.
    pub expires_at: Option<DateTime<Utc>>,
    /// When the message occurred. Defaults to its arrival.
    pub occurred_at: Option<DateTime<Utc>>,
    /// The broker has delivered it before, so its arrival time is unknown.
    pub redelivered: bool,
    /// The message sets `reschedule`.
    pub reschedule: bool,
}

impl RequestedTimes {
    /// `None` if the message has no times. Call it before [`Notification::set_default_expiry`] adds the channel's default expiry.
    #[must_use]
    pub fn of(notification: &Notification, reschedule: bool, redelivered: bool) -> Option<Self> {
        let Notification {
            id,
            send_at,
            expires_at,
            occurred_at,
            ..
        } = *notification;
        (send_at.is_some() || expires_at.is_some()).then_some(Self {
            id,
            send_at,
            expires_at,
            occurred_at,
            redelivered,
            reschedule,
        })
    }

    fn describe(&self) -> String {
        let shown = |name: &str, time: Option<DateTime<Utc>>| {
            let time = time?.to_rfc3339_opts(SecondsFormat::AutoSi, true);
            Some(format!("{name} {time}"))
        };
        let times = [
            shown("send_at", self.send_at),
            shown("expires_at", self.expires_at),
        ];
        let times: Vec<String> = times.into_iter().flatten().collect();
        times.join(" and ")
    }
}

/// The results of [`Ledger::reschedule`], as metric labels.
pub const RESULTS: [&str; 4] = ["moved", "too_late", "outdated", "not_asked"];

impl Ledger {
    /// Compares requested with stored times, and moves waiting rows where requested. Each notification may occur only
    /// once. Returns one of [`RESULTS`] for each whose times differ. Safe to retry.
    ///
    /// A waiting row is locked first, so a concurrent claim either skips it or has already taken it. Its request is
    /// rendered again when it is due, because it may contain the times.
    pub async fn reschedule(
        &self,
        times: &[RequestedTimes],
    ) -> Result<Vec<&'static str>, LedgerError> {
        let ids: Vec<Uuid> = times.iter().map(|t| t.id).collect();
        let send_times: Vec<_> = times.iter().map(|t| t.send_at).collect();
        let expiry_times: Vec<_> = times.iter().map(|t| t.expires_at).collect();
        let occurrence_times: Vec<_> = times.iter().map(|t| t.occurred_at).collect();
        let redelivered: Vec<bool> = times.iter().map(|t| t.redelivered).collect();
        let reschedule: Vec<bool> = times.iter().map(|t| t.reschedule).collect();
        let descriptions: Vec<String> = times.iter().map(RequestedTimes::describe).collect();
        let query = sqlx::query_scalar!(
            r#"
            with u as materialized (
                select id, send_at, expires_at, reschedule, description, least(now(), coalesce(
                    occurred_at, case when redelivered then '-infinity' else now() end)) as as_of
                from unnest($1::uuid[], $2::timestamptz[], $3::timestamptz[], $4::timestamptz[],
                            $5::bool[], $6::bool[], $7::text[])
                    as u(id, send_at, expires_at, occurred_at, redelivered, reschedule, description)
            ), held as materialized (
                select e.id, e.attempt, e.send_at, e.expires_at, e.accepted_at, e.due_at
                from entry e join u on u.id = e.id
                where u.reschedule and e.phase = 'queued' and e.sends = 0 and e.delivery is null
                order by e.id for update of e
            ), known as materialized (
                select u.*, coalesce(h.attempt, e.attempt) as attempt, h.id is not null as held,
                    h.id is null and (u.reschedule or e.phase <> 'queued' or e.sends > 0) as too_late,
                    case when h.id is null then e.send_at else h.send_at end as old_send_at,
                    case when h.id is null then e.expires_at else h.expires_at end as old_expires_at,
                    -- Moving send_at moves the expiry with it, except beyond the year 9999,
                    -- where it could overflow.
                    coalesce(u.expires_at, case when u.send_at is null or h.expires_at >= '10000-01-01'
                        then h.expires_at
                        else h.expires_at + (greatest(u.send_at, now()) - greatest(h.send_at, h.accepted_at))
                        end) as new_expires_at
                from u join entry e on e.id = u.id left join held h on h.id = u.id
            ), latest as (
                insert into reschedule as r (notification_id, as_of, said)
                select id, as_of, array[description] from known where held order by id
                on conflict (notification_id) do update set
                    as_of = greatest(r.as_of, excluded.as_of),
                    said = (r.said || excluded.said)[greatest(1, cardinality(r.said) - 18):]
                where excluded.as_of > r.as_of
                    or (excluded.as_of in (r.as_of, '-infinity') and not r.said @> excluded.said)
                returning notification_id as id
            ), compared as materialized (
                select known.*, case
                    when id in (select id from latest) then 'moved'
                    when held then 'outdated'
                    when too_late then 'too_late'
                    else 'not_asked' end as result
                from known
                where coalesce(send_at <> old_send_at, send_at is not null)
                    or coalesce(expires_at <> old_expires_at, expires_at is not null)
            ), moved as (
                update entry e set
                    send_at = coalesce(j.send_at, e.send_at),
                    expires_at = j.new_expires_at,
                    due_at = case
                        -- It waits for its turn in its stream first.
                        when e.waits_since is not null then null
                        when j.new_expires_at <= now() then now()
                        when j.send_at is null then e.due_at
                        else greatest(j.send_at, now()) end,
                    request_hash = null
                from compared j
                where j.result = 'moved' and e.id = j.id and e.attempt = j.attempt and e.phase = 'queued'
            ), described as (
                select id, attempt, result, 'received again with ' || description || case result
                    when 'moved' then ' and "reschedule": moved' || coalesce(case when send_at is not null
                        then ' from ' || to_char(old_send_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')
                        end, '')
                    when 'outdated' then ': not moved, because a later message set its times'
                    when 'too_late' then ': not moved, because it was no longer waiting to be sent'
                    else ': not moved, because the message does not set "reschedule"' end as detail
                from compared
            ), logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'worker', 'repeat', detail from described
                -- A producer may write a new time into every repeat.
                where result = 'moved' or (
                    not exists (select from history h
                        where h.notification_id = described.id and h.event = 'repeat' and h.detail = described.detail)
                    and 20 > (select count(*) from history h
                        where h.notification_id = described.id and h.event = 'repeat'))
            )
            select result as "result!" from compared
            "#,
            &ids,
            &send_times as _,
            &expiry_times as _,
            &occurrence_times as _,
            &redelivered,
            &reschedule,
            &descriptions,
        );
        let results = self.fetch_all(query).await?;
        let by_name = |name: &String| RESULTS.into_iter().find(|result| result == name);
        Ok(results.iter().filter_map(by_name).collect())
    }

    /// Whether a `reschedule` could still move one of the rows that the next claims would send or expire.
    pub async fn has_reschedulable_due(&self, channel: &str) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (
                select from (
                    select sends, send_at, expires_at from entry
                    where due_at <= now() and (phase = 'queued') is true and channel = $1
                    order by due_at limit 1000
                ) due where sends = 0 and (send_at is not null or expires_at <= now())
             ) as "found!""#,
            channel,
        );
        self.fetch_one(query).await
    }

    /// Deletes up to `limit` records of pruned notifications. Returns whether there may be more.
    pub async fn prune_reschedules(&self, age: Duration, limit: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "delete from reschedule where notification_id = any(array(
                select notification_id from reschedule r
                where first_at < now() - make_interval(secs => $1)
                    and not exists (select from entry where id = r.notification_id)
                limit $2))",
            seconds(age),
            i64::from(limit),
        );
        Ok(self.execute(query).await? >= u64::from(limit))
    }
}
