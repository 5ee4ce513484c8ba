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
    /// The start of the earliest period that has any.
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Those that were suppressed within a day, and those that expired or ran out of attempts within an hour.
    pub async fn recent_losses(&self, channels: &[String]) -> Result<Vec<Loss>, LedgerError> {
        let query = sqlx::query_as!(
            Loss,
            r#"select channel as "channel!", reason as "reason!", sum(count)::bigint as "count!", min(at) as "since!"
             from (
                select channel, error as reason, count, at from stats_rollup
                where seconds = 3600 and detail = 2 and at > now() - interval '1 day' and status = 'suppressed'
                union all
                select channel, status, count, at from stats_rollup
                where seconds = 60 and detail = 0 and at > now() - interval '1 hour'
                    and status in ('expired', 'attempts_exhausted')
             ) ended
             where channel = any($1) group by 1, 2 order by 1, 2"#,
            channels,
        );
        self.fetch_all(query).await
    }
}
