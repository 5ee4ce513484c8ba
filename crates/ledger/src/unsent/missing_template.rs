//! Notifications that wait because the configuration has no request template for them.

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::{Ledger, LedgerError};

/// Notifications of one channel and provider that have no request template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingTemplate {
    pub channel: String,
    /// The provider they were routed to.
    pub provider: String,
    pub rows: i64,
    /// When the oldest of them began to wait.
    pub since: DateTime<Utc>,
    /// The oldest one's key.
    pub key: String,
    /// The database's clock at the time of the query.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// Counts them by channel and provider, those that have waited longest first.
    pub async fn missing_templates(
        &self,
        channel: Option<&str>,
        provider: Option<&str>,
    ) -> Result<Vec<MissingTemplate>, LedgerError> {
        let query = sqlx::query_as!(
            MissingTemplate,
            r#"select e.channel, e.provider, count(*) as "rows!", min(f.since) as "since!",
                (array_agg(e.key order by f.since, e.id))[1] as "key!", now() as "now!"
             from without_form f join entry e on e.id = f.notification_id
             where e.phase = 'queued' and e.attempt = f.attempt
                and ($1::text is null or e.channel = $1)
                and ($2::text is null or e.provider = $2)
             group by 1, 2 order by 4, 1, 2"#,
            channel,
            provider,
        );
        self.fetch_all(query).await
    }
}
