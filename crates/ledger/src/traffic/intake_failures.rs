//! The different messages that a channel has quarantined, or refused over HTTP and SMTP, beside those that it accepted.

use chrono::{DateTime, Utc};

use super::channel_stats::MAX_COUNTED;
use crate::{Ledger, LedgerError};

/// Every list has invalid recipients, a replay has key conflicts, and what an operator takes from a queue is valid.
const HARMLESS_REASONS: [&str; 3] = ["bad_recipient", "key_conflict", "taken_out"];

/// One channel's failed messages of the last day, or since they were acknowledged.
#[derive(Clone, Debug, Default)]
pub struct IntakeFailures {
    pub channel: String,
    /// Those of the last hour, and the notifications that were accepted in that time.
    pub recent: i64,
    pub accepted: i64,
    /// Those that failed after the last notification was accepted.
    pub in_a_row: i64,
    /// When the first that either figure counts failed.
    pub since: DateTime<Utc>,
    /// A notification was accepted after the last failure, and the statistics reach a minute beyond that failure.
    pub is_repaired: bool,
    /// The rest is about the latest. It was refused if it is not in quarantine.
    pub is_quarantined: bool,
    pub reason: String,
    /// Begins with the file and line, if a template or rule failed.
    pub detail: Option<String>,
}

impl Ledger {
    /// The failures of those channels that have any. `queues` has the queue of each. Omits failures that are newer than
    /// the statistics, which may yet show accepted notifications.
    pub async fn intake_failures(
        &self,
        channels: &[String],
        queues: &[String],
    ) -> Result<Vec<IntakeFailures>, LedgerError> {
        let query = sqlx::query_as!(
            IntakeFailures,
            r#"with scope as materialized (
                select channel, queue, (select max(counted_until) from stats_state) as until,
                    greatest(now() - interval '1 day', (select max(at) from acknowledgement a
                        where a.channel = c.channel and code in ('intake_refused', 'quarantined'))) as since
                from unnest($1::text[], $2::text[]) c(channel, queue)
             ), refusal as (
                -- Older rows can only extend a run, for which a few suffice.
                select * from (
                    select *, row_number() over (partition by channel order by hour desc) as position
                    from intake_refusal join scope using (channel) where messages is not null and reason <> all($3)) r
                where hour > now() - interval '61 minutes' or position <= 60
             ), failed as materialized (
                (select distinct on (channel, key) channel, value::timestamptz as at, 1::bigint as count, reason,
                    location as detail, false as is_quarantined
                 from refusal, jsonb_each_text(messages) where value::timestamptz between since and until
                 order by channel, key, at desc)
                union all
                select channel, hour, overflow, reason, location, false from refusal
                where overflow > 0 and hour between since and until
                union all
                -- A batch is quarantined after its other messages were accepted, which a second makes up for.
                select channel, min(least(last_at, until)) - interval '1 second', count(*), reason, min(detail), true
                from quarantine join scope using (queue)
                where state = 'held' and reason <> all($3) and last_at >= since and first_at <= until
                group by channel, reason, date_trunc('second', last_at)
             ), accepted as materialized (
                select channel, until, count, coalesce((
                    -- Statistics have only the minute of the last one.
                    select accepted_at from (
                        select channel, accepted_at from entry where accepted_at between minute and minute + interval '1 minute'
                        order by accepted_at desc limit $4) e
                    where e.channel = scope.channel limit 1), minute + interval '1 minute', '-infinity') as last_at
                from scope, lateral (
                    select max(at) as minute, coalesce(sum(count) filter (
                        where at > greatest(since, now() - interval '1 hour') - interval '1 minute'), 0)::bigint as count
                    from stats_rollup s where seconds = 60 and detail = 0 and at > since - interval '1 minute'
                        and s.channel = scope.channel and status = 'accepted' and count > 0) s
                where channel in (select channel from failed)
             )
             select channel as "channel!", recent as "recent!", a.count as "accepted!", in_a_row as "in_a_row!",
                since as "since!", in_a_row = 0 and at < until - interval '1 minute' as "is_repaired!",
                is_quarantined as "is_quarantined!", reason as "reason!", detail as "detail?"
             from accepted a, lateral (
                select coalesce(sum(count) filter (where at > now() - interval '1 hour'), 0)::bigint as recent,
                    coalesce(sum(count) filter (where at > last_at), 0)::bigint as in_a_row, min(at) as since
                from failed f where f.channel = a.channel and at > least(last_at, now() - interval '1 hour')
             ) counted, lateral (
                select at, is_quarantined, reason, detail from failed f where f.channel = a.channel order by at desc limit 1
             ) latest
             where since is not null"#,
            channels,
            queues,
            &HARMLESS_REASONS as &[&str],
            MAX_COUNTED,
        );
        self.fetch_all(query).await
    }
}
