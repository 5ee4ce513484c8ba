//! The details of crashes, doubt, failing routes and intermittent failures. A healthy process only looks for crashes.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::incident::MAX_NAMED_MESSAGES;
use nuncio_domain::recipient::destination;

/// Of a provider's undelivered, refused and latest messages, this many each are read.
const MAX_RESULTS: i64 = 500;

/// What a dead process had in flight.
#[derive(Clone, Debug, Default)]
pub struct Crash {
    pub process: String,
    pub channels: Vec<String>,
    /// When its first lease was found expired.
    pub at: DateTime<Utc>,
    pub count: i64,
    /// The messages whose possible duplicate is still on its way, and those that may have arrived twice.
    pub resending: i64,
    pub duplicates: i64,
    /// The count that its incident has, or 0 without an incident.
    pub recorded: i64,
    pub is_posted: bool,
}

/// The messages of one channel, provider and crash that are either in doubt or parked.
#[derive(Clone, Debug, Default)]
pub struct DoubtGroup {
    pub channel: String,
    pub provider: String,
    /// `None` if they belong to no crash.
    pub process: Option<String>,
    pub is_parked: bool,
    pub count: i64,
    /// Those for which `resend_absent` only waits for the provider's queue or the send window.
    pub waiting: i64,
    /// When the oldest doubt of the others began.
    pub undecided_since: Option<DateTime<Utc>>,
    /// When the oldest doubt began.
    pub since: DateTime<Utc>,
    /// The latest messages, newest first, and the last request of each.
    pub ids: Vec<Uuid>,
    pub requested_at: Vec<DateTime<Utc>>,
}

/// What became of a recent request.
#[derive(Clone, Debug, Default)]
pub struct RouteResult {
    pub id: Uuid,
    pub provider: String,
    pub channel: String,
    /// See [`destination::of_route`].
    pub destination: &'static str,
    pub at: DateTime<Utc>,
    /// The finding that counts its failure. `None` if it was accepted and has not failed.
    pub failure: Option<FindingCode>,
    pub error_code: Option<String>,
    pub is_delivered: bool,
}

/// A channel's messages whose first request failed in one minute.
#[derive(Clone, Debug, Default)]
pub struct FailedMinute {
    pub channel: String,
    pub start: DateTime<Utc>,
    pub count: i64,
    /// Those of the first 20 that have waited over a minute.
    pub late: i64,
}

impl RouteResult {
    /// Whether it shows that its route was free of this kind of failure.
    #[must_use]
    pub fn disproves(&self, code: &str) -> bool {
        self.is_delivered || self.failure.is_none() && code == FindingCode::Refusals.as_str()
    }
}

impl Ledger {
    /// The crashes of the last hour, and those with an open incident, oldest first.
    pub async fn crashes(&self) -> Result<Vec<Crash>, LedgerError> {
        let query = sqlx::query_as!(
            Crash,
            r#"with crashed as (
                -- A process that was only cut off has had a heartbeat since. Its row outlasts that by an hour.
                select process from lost_claim l where at > now() - interval '1 hour'
                    and not exists (select from process p where p.id = l.process and p.seen_at > l.at)
                union select record->'fault'->>'process' from incident where ended_at is null
             ), counted as (
                select process, array_agg(distinct channel) as channels, min(at) as at, count(distinct id) as count,
                    count(*) filter (where is_resent and phase in ('queued', 'sending')) as resending,
                    count(*) filter (where is_resent and phase in ('sent', 'unconfirmed')) as duplicates
                from crashed join lost_claim l using (process) cross join lateral (
                    select id, channel, phase, possible_duplicates > 0 and possible_duplicates > (
                        select count(*) from provider_request
                        where notification_id = entry.id and outcome = 'unknown' and absent_at > ended_at) as is_resent
                    from entry where id = l.notification_id offset 0) e
                group by process
             )
             select process as "process!", channels as "channels!", at as "at!", count as "count!",
                resending as "resending!", duplicates as "duplicates!",
                coalesce(recorded, 0) as "recorded!", is_posted is true as "is_posted!"
             from counted cross join lateral (
                select max((record->>'count')::bigint) as recorded,
                    bool_or(exists (select from incident_change where subject_id = incident.id)) as is_posted
                from incident
                where (ended_at is null or ended_at > now() - interval '1 day') and record->'fault'->>'process' = process) i
             order by at, process"#
        );
        self.fetch_all(query).await
    }

    /// All messages that are in doubt or parked, the largest group first.
    pub async fn doubt_groups(&self, crashes: &[Crash]) -> Result<Vec<DoubtGroup>, LedgerError> {
        let processes = Vec::from_iter(crashes.iter().map(|it| it.process.clone()));
        let query = sqlx::query_as!(
            DoubtGroup,
            r#"with doubtful as not materialized (
                select id, channel, provider, parked_at, coalesce(doubt_since, due_at) as since, doubt_cause, last_request_at
                from entry
                where due_at is not null and attempt > 0 and phase = 'sending'
                    -- A resolver is about to assign a lease that has just ended to its crash.
                    and (doubt_since is not null or due_at < now() - interval '5 minutes')
                union all
                select id, channel, provider, parked_at, coalesce(doubt_since, parked_at), doubt_cause, last_request_at
                from entry where parked_at is not null
             ), assigned as not materialized (
                select d.*, coalesce(process, '') as process, parked_at is not null as is_parked,
                    id in (select notification_id from request_scope where absence_waits_until > now()) as is_waiting
                from doubtful d left join lost_claim l
                    on notification_id = id and process = any($1) and doubt_cause = 'worker_lost' and since <= l.at
             ), counted as (
                select channel, provider, process, is_parked, count(*), min(since) as since,
                    count(*) filter (where is_waiting) as waiting, min(since) filter (where not is_waiting) as undecided_since
                from assigned group by 1, 2, 3, 4
             ), sampled as (
                -- A restore can park millions, which must not all be sorted.
                select channel, provider, process, is_parked, array_agg(id order by last_request_at desc, id) as ids,
                    array_agg(coalesce(last_request_at, since) order by last_request_at desc, id) as requested_at
                from (select * from assigned order by parked_at desc limit 10 * $2::int) latest group by 1, 2, 3, 4
             )
             select channel as "channel!", provider as "provider!", nullif(process, '') as "process?", is_parked as "is_parked!",
                count as "count!", since as "since!", waiting as "waiting!", undecided_since as "undecided_since?",
                coalesce(ids[1:$2], '{}') as "ids!", coalesce(requested_at[1:$2], '{}') as "requested_at!"
             from counted left join sampled using (channel, provider, process, is_parked) order by count desc, since"#,
            &processes,
            MAX_NAMED_MESSAGES as i32,
        );
        self.fetch_all(query).await
    }

    /// A provider's latest failures and other results since a time, newest first.
    pub async fn route_results(
        &self,
        provider: &str,
        since: DateTime<Utc>,
    ) -> Result<Vec<RouteResult>, LedgerError> {
        let query = sqlx::query!(
            r#"with found as (
                (select notification_id as id from receipt_code
                    where delivery = 'undelivered' and provider = $1 and at >= $2 order by at desc limit $3)
                union (select id from entry
                    where phase = 'failed' and phase <> 'sent' and provider = $1 and settled_at >= $2
                    order by settled_at desc limit $3)
                union (select id from (
                        select id, provider from entry where accepted_at >= $2 order by accepted_at desc limit 20 * $3) latest
                    where provider = $1 limit $3)
             )
             select n.id as "id!", n.channel as "channel!", recipient as "recipient!", r.at as "at!", r.status, r.code
             from found cross join lateral (select * from notification where id = found.id offset 0) n
             cross join lateral (
                -- After a resend, only the records have each provider's result.
                select ended_at as at, delivery as status, error_code as code from provider_request
                where notification_id = n.id and provider = $1 and delivery in ('undelivered', 'delivered')
                union all
                select n.settled_at, coalesce(e.reason, n.delivery::text), e.code
                from (select) one left join notification_error(
                    n.id, n.attempt, n.phase::text, n.settled_at, n.delivery::text, n.delivery_at) e on true
                where n.provider = $1 and (n.phase = 'sent' or e.reason = 'refused') and not exists (
                    select from provider_request where notification_id = n.id and sends in (0, n.sends)
                        and delivery in ('undelivered', 'delivered'))) r
             where r.at >= $2 order by r.at desc"#,
            provider,
            since,
            MAX_RESULTS,
        );
        let results = self
            .fetch_all(query)
            .await?
            .into_iter()
            .map(|row| RouteResult {
                id: row.id,
                provider: provider.to_owned(),
                channel: row.channel,
                destination: destination::of_route(&row.recipient),
                at: row.at,
                failure: match row.status.as_deref() {
                    Some("refused") => Some(FindingCode::Refusals),
                    status => status.and_then(FindingCode::from_name),
                },
                error_code: row.code,
                is_delivered: row.status.as_deref() == Some("delivered"),
            });
        Ok(results.collect())
    }

    /// Up to `limit` of the notifications of a channel that have failed since a time, newest first.
    pub async fn latest_failed(
        &self,
        channel: &str,
        since: DateTime<Utc>,
        limit: usize,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select id from entry where phase = 'failed' and phase <> 'sent' and channel = $1 and settled_at >= $2
             order by settled_at desc limit $3",
            channel,
            since,
            limit as i64,
        );
        self.fetch_all(query).await
    }

    /// Those of the last 15 minutes in which requests of these channels failed.
    pub async fn failed_minutes(
        &self,
        channels: &[String],
    ) -> Result<Vec<FailedMinute>, LedgerError> {
        let query = sqlx::query_as!(
            FailedMinute,
            r#"select name as "channel!", start as "start!", cardinality(ids)::bigint as "count!",
                (select count(*) from entry where id = any(ids[:20])
                    and coalesce(settled_at, now()) > greatest(accepted_at, send_at) + interval '1 minute') as "late!"
             from unnest($1::text[]) name,
                generate_series(date_trunc('minute', now()) - interval '14 minutes', now(), '1 minute') start,
                lateral (select array(select notification_id from failed_request
                    where channel = name and first_at >= start and first_at < start + interval '1 minute'
                        -- That trips the circuit breaker, or is a message's own fault.
                        and reason <> 'account_refused'
                    order by first_at limit 20000) as ids offset 0) failed
             where ids <> '{}'"#,
            channels,
        );
        self.fetch_all(query).await
    }
}
