//! The requests that have failed since a provider last accepted one of their channel.

use chrono::{DateTime, Utc};

use crate::ledger::{Ledger, LedgerError};

/// Only this many of a channel's oldest failed requests are read, and as many of its newest.
const MAX_REQUESTS: i64 = 1000;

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
}

impl Ledger {
    /// The failed requests of the last day, for each of these channels that had one after `active_since`. Omits
    /// notifications that were already failing while another was accepted.
    pub async fn failed_requests(
        &self,
        channels: &[String],
        active_since: DateTime<Utc>,
    ) -> Result<Vec<FailedRequests>, LedgerError> {
        let query = sqlx::query_as!(
            FailedRequests,
            r#"with active as materialized (
                select name, coalesce((select max(at) from stats_rollup
                    where seconds = 60 and detail = 0 and at > now() - interval '1 day' and channel = name and count > 0
                        and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')
                    ), '-infinity') as accepted
                from unnest($1::text[]) name
                where (select max(at) from error_detail where channel = name and status in ('queued', 'sending')) > $2
             )
             select name as "channel!", min(began) as "first_at!", max(d.at) as "last_at!",
                (array_agg(d.reason order by d.at desc))[1] as "reason!",
                (array_agg(e.key order by d.at desc))[1] as "key!", count(distinct e.id) as "messages!",
                count(distinct e.id) filter (where e.phase = 'queued' and e.due_at > now()) as "retrying!"
             from active cross join lateral (
                with failed as not materialized (select * from error_detail where channel = name
                    and status in ('queued', 'sending') and at >= greatest(accepted, now() - interval '1 day'))
                (table failed order by at limit $3) union (table failed order by at desc limit $3)) d
             cross join lateral (select * from entry where id = d.notification_id and phase <> 'sent' limit 1) e
             join lateral (select min(at) as began from error_detail where notification_id = e.id) b on began >= accepted
             group by name"#,
            channels,
            active_since,
            MAX_REQUESTS,
        );
        self.fetch_all(query).await
    }
}
