//! Notifications that recently ended without being sent or refused.

use chrono::{DateTime, Utc};

use crate::ledger::{Ledger, LedgerError};

/// The notifications of one channel that ended for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub channel: String,
    /// See [`crate::domain::failure`].
    pub reason: String,
    pub count: i64,
    /// The channel's notifications that were sent, failed or expired within the last hour.
    pub ended: i64,
    /// The start of the earliest period that has any.
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Those that were suppressed within a day, and those that expired or ran out of attempts within an hour.
    pub async fn recent_losses(&self, channels: &[String]) -> Result<Vec<Loss>, LedgerError> {
        let query = sqlx::query_as!(
            Loss,
            r#"with last_hour as (
                select channel, status, count, at from stats_rollup
                where seconds = 60 and detail = 0 and at > now() - interval '1 hour'
                    -- The first two count notifications a second time, and the others were not meant to be sent.
                    and status not in ('accepted', 'deferred', 'suppressed', 'cancelled', 'superseded')
             )
             select channel as "channel!", reason as "reason!", sum(count)::bigint as "count!", min(at) as "since!",
                (select coalesce(sum(h.count), 0)::bigint from last_hour h where h.channel = lost.channel) as "ended!"
             from (
                select channel, error as reason, count, at from stats_rollup
                where seconds = 3600 and detail = 2 and at > now() - interval '1 day' and status = 'suppressed'
                union all
                select * from last_hour where status in ('expired', 'attempts_exhausted')
             ) lost
             where channel = any($1) group by channel, reason order by 1, 2"#,
            channels,
        );
        self.fetch_all(query).await
    }
}
