//! The messages of `nuncio check --send-to`, which have no notification but appear in the provider's log.

use std::ops::Range;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};

/// What identifies a test message in a log.
#[derive(Clone, Debug)]
pub struct TestMessageIds {
    pub send_key: Uuid,
    pub provider_id: Option<String>,
}

impl Ledger {
    /// Records one request of a test message.
    pub async fn record_test_message(&self, ids: &TestMessageIds) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into test_message (send_key, provider_id) values ($1, $2)",
            ids.send_key,
            ids.provider_id.as_deref(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The test messages that a log of this period may have, whichever provider sent them: two may share an account.
    pub async fn test_messages(
        &self,
        period: &Range<DateTime<Utc>>,
    ) -> Result<Vec<TestMessageIds>, LedgerError> {
        let query = sqlx::query_as!(
            TestMessageIds,
            "select send_key, provider_id from test_message
             -- A log of events may have a bounce days later.
             where sent_at > $1::timestamptz - interval '7 days' and sent_at < $2",
            period.start,
            period.end,
        );
        self.fetch_all(query).await
    }
}
