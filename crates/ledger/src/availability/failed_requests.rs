//! The requests that have failed since a provider last accepted one of their channel.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError};
use nuncio_domain::send::failure::DEFERRED;

/// Only this many of a channel's oldest failed requests are read, and as many of its newest.
const MAX_REQUESTS: i64 = 1000;

/// Fewer deferred messages in a row can be mistyped addresses. A relay whose DNS has failed defers them all.
const MIN_DEFERRALS: i64 = 5;

/// One channel's failed requests.
#[derive(Clone, Debug, Default)]
pub struct FailedRequests {
    pub channel: String,
    pub first_at: DateTime<Utc>,
    pub last_at: DateTime<Utc>,
    /// The reason of the last one, and its notification's key.
    pub reason: String,
    pub key: String,
    /// Their notifications, including those that have ended unsent.
    pub messages: i64,
    /// Those that wait for a retry.
    pub retrying: i64,
    /// All of them have ended, are parked, or have been attempted since without such a failure.
    pub is_over: bool,
}

impl Ledger {
    /// The failures that began within the last day, for each of these channels that still retries one, or had one after
    /// `active_since`. Omits notifications that were already failing at an acceptance or an acknowledgement. `stopped` are the channels
    /// without a usable provider.
    pub async fn failed_requests(
        &self,
        channels: &[String],
        stopped: &[&str],
        active_since: DateTime<Utc>,
    ) -> Result<Vec<FailedRequests>, LedgerError> {
        let query = sqlx::query_as!(
            FailedRequests,
            r#"with active as materialized (
                -- Statistics have only the minute of the last acceptance, so failures count from its end. A stopped
                -- channel may have no later ones, so there they count from its start.
                select name, greatest((select max(at) from acknowledgement where code = 'channel_failing' and channel = name), (
                    select max(at) + interval '1 minute' * (name <> all($4))::int from stats_rollup
                    where seconds = 60 and detail = 0 and at > now() - interval '1 day' and channel = name and count > 0
                        and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')
                    ), now() - interval '1 day') as since
                from unnest($1::text[]) name
                where (select max(first_at) from failed_request where channel = name) > now() - interval '1 day'
             )
             select name as "channel!", min(first_at) as "first_at!", max(last_at) as "last_at!",
                (array_agg(reason order by last_at desc))[1] as "reason!",
                (array_agg(e.key order by last_at desc))[1] as "key!", count(*) as "messages!",
                count(*) filter (where e.phase = 'queued' and e.due_at > now()) as "retrying!",
                not bool_or(e.phase = 'sending' or e.phase = 'queued' and e.attempt = f.attempt) as "is_over!"
             from active cross join lateral (
                with failed as not materialized (select * from failed_request where channel = name and first_at >= since)
                (table failed order by first_at limit $3) union (table failed order by first_at desc limit $3)) f
             cross join lateral (select * from entry where id = f.notification_id and phase <> 'sent' limit 1) e
             group by name
             having bool_or(last_at > $2 or e.phase = 'sending' or e.phase = 'queued' and e.attempt = f.attempt)
                and (bool_or(reason <> $5) or count(*) >= $6)"#,
            channels,
            active_since,
            MAX_REQUESTS,
            stopped as &[&str],
            DEFERRED,
            MIN_DEFERRALS,
        );
        self.fetch_all(query).await
    }
}
