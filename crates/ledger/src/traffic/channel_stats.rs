//! Per-channel counts: current ones, and per-minute samples for the console's charts.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::{Ledger, LedgerError, seconds};

/// A channel's waiting notifications are counted up to this number, because there can be millions.
pub const MAX_COUNTED: i64 = 10_000;

/// One channel's open notifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ChannelCounts {
    #[serde(rename = "name")]
    pub channel: String,
    /// Notifications that could be sent now, up to one more than [`MAX_COUNTED`].
    pub waiting: i64,
    /// When the oldest of them came due.
    pub waiting_since: Option<DateTime<Utc>>,
    /// Those of them that expire within an hour.
    pub expiring: i64,
    /// Notifications scheduled for later, up to one more than [`MAX_COUNTED`].
    pub later: i64,
    /// Notifications that wait for their turn in a stream, up to one more than [`MAX_COUNTED`].
    #[serde(skip)]
    pub in_line: i64,
    /// Notifications that a worker is sending.
    pub in_flight: i64,
    /// Notifications in doubt that the resolver works on.
    pub in_doubt: i64,
    /// Those whose check is more than two minutes overdue.
    #[serde(skip)]
    pub neglected: i64,
    /// Notifications that wait for a retry, 15 minutes or more after they first came due.
    #[serde(skip)]
    pub retrying: i64,
    /// Notifications of any age that wait for a retry after a request that reached the provider.
    #[serde(skip)]
    pub awaiting_retry: i64,
    /// Notifications parked for an operator.
    pub parked: i64,
    /// When the oldest doubt began, including parked notifications.
    pub doubt_since: Option<DateTime<Utc>>,
    /// The database's clock at the time of the query.
    pub now: DateTime<Utc>,
}

/// A channel's counts at one minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelSample {
    /// The start of the minute.
    pub at: DateTime<Utc>,
    pub channel: String,
    /// Notifications accepted in the minute before.
    pub accepted: i64,
    /// See [`ChannelCounts::waiting`].
    pub waiting: i64,
    /// See [`ChannelCounts::in_doubt`].
    pub in_doubt: i64,
    /// See [`ChannelCounts::parked`].
    pub parked: i64,
}

impl Ledger {
    /// Counts the open notifications of these channels, in the given order. Reads no final rows.
    pub async fn channel_counts(
        &self,
        channels: &[String],
    ) -> Result<Vec<ChannelCounts>, LedgerError> {
        let query = sqlx::query_as!(
            ChannelCounts,
            r#"
            with tried as (
                select channel,
                    count(*) filter (where phase = 'sending' and not doubtful) as in_flight,
                    count(*) filter (where phase = 'sending' and doubtful) as in_doubt,
                    count(*) filter (where phase = 'sending' and look_at < now() - interval '2 minutes')
                        as neglected,
                    count(*) filter (where phase = 'queued' and due_at > now()
                        and greatest(accepted_at, send_at) < now() - interval '15 minutes'
                        -- A failed connection is no send. `attempt` spares the lookup for a closed send window.
                        and (sends > 0 or attempt > 1 and (select true from failed_request d
                            where d.notification_id = n.id and d.attempt = n.attempt limit 1))) as retrying,
                    count(*) filter (where phase = 'queued' and due_at > now() and sends > 0) as awaiting_retry,
                    count(*) filter (where phase = 'parked') as parked,
                    count(*) filter (where phase = 'sending' and due_at > now()) as later,
                    min(coalesce(doubt_since, look_at)) filter (where phase <> 'queued' and doubtful) as since
                from (select *, doubt_since is not null or look_at <= now() as doubtful
                    from open_notification where attempt > 0) n
                group by channel
            )
            select c.name as "channel!", w.waiting as "waiting!", w.since as "waiting_since?",
                w.expiring as "expiring!", l.later as "later!", coalesce(t.in_flight, 0) as "in_flight!",
                coalesce(t.in_doubt, 0) as "in_doubt!", coalesce(t.neglected, 0) as "neglected!", coalesce(t.parked, 0) as "parked!",
                coalesce(t.retrying, 0) as "retrying!", coalesce(t.awaiting_retry, 0) as "awaiting_retry!",
                t.since as "doubt_since?", now() as "now!",
                (select count(*) from (select from entry where channel = c.name and waits_since is not null
                    order by stream, seq limit $2::bigint + 1) line) as "in_line!"
            from unnest($1::text[]) with ordinality c(name, ordinal)
            left join tried t on t.channel = c.name
            cross join lateral (
                select count(*) as waiting, min(due_at) as since,
                    count(*) filter (where expires_at < now() + interval '1 hour') as expiring
                from (select due_at, expires_at from entry
                    where channel = c.name and due_at <= now() and (phase = 'queued') is true
                    order by due_at limit $2::bigint + 1) due
            ) w
            cross join lateral (
                -- Whoever has a time to come but what is in doubt, so that the index says it and no row is read.
                select count(*) - coalesce(t.later, 0) as later from (select from entry
                    where channel = c.name and due_at > now()
                    order by due_at limit $2::bigint + 1 + coalesce(t.later, 0)) due
            ) l
            order by c.ordinal
            "#,
            channels,
            MAX_COUNTED,
        );
        self.fetch_all(query).await
    }

    /// Records this minute's sample, unless another process has, and deletes samples older than a day.
    pub async fn record_samples(&self, channels: &[String]) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from channel_minute
                where at = date_trunc('minute', now())) as "recorded!""#
        );
        if self.fetch_one(query).await? {
            return Ok(());
        }
        let of = self.channel_counts(channels).await?;
        let column =
            |value: fn(&ChannelCounts) -> i64| -> Vec<i64> { of.iter().map(value).collect() };
        let statement = sqlx::query!(
            "with deleted as (
                delete from channel_minute where at < now() - interval '1 day'
             ), accepted as (
                -- For the console's JSON.
                select channel, sum(count) as many from stats_rollup
                where seconds = 60 and detail = 0 and status = 'accepted'
                    and at = date_trunc('minute', now()) - interval '1 minute'
                group by channel
             )
             insert into channel_minute (at, channel, accepted, waiting, in_doubt, parked)
             select date_trunc('minute', now()), u.name, coalesce(a.many, 0), u.waiting, u.in_doubt, u.parked
             from unnest($1::text[], $2::bigint[], $3::bigint[], $4::bigint[])
                as u(name, waiting, in_doubt, parked)
             left join accepted a on a.channel = u.name
             order by u.name on conflict (at, channel) do nothing",
            channels,
            &column(|one| one.waiting),
            &column(|one| one.in_doubt),
            &column(|one| one.parked),
        );
        self.execute(statement).await?;
        Ok(())
    }

    /// The samples of the `last` period, oldest first.
    pub async fn channel_samples(&self, last: Duration) -> Result<Vec<ChannelSample>, LedgerError> {
        let query = sqlx::query_as!(
            ChannelSample,
            "select at, channel, accepted, waiting, in_doubt, parked from channel_minute
             where at > now() - make_interval(secs => $1) order by at, channel",
            seconds(last),
        );
        self.fetch_all(query).await
    }
}
