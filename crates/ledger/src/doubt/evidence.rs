//! Whether each provider's receipts, log and credentials still work.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::doubt::lookup_failures::WHOLE_LOG;
use crate::{Ledger, LedgerError, age};

/// The state of one provider's sources of evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvidenceStatus {
    pub provider: String,
    pub receipts: ReceiptHistory,
    /// How long its log has been failing, if it is.
    pub log_failing_for: Option<Duration>,
    pub credentials_rejected_since: Option<DateTime<Utc>>,
    /// Why its account reaches no customer, and since when.
    pub restriction: Option<(String, DateTime<Utc>)>,
}

/// What is known about a provider's receipts, apart from its cohorts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiptHistory {
    /// On some days of the last month, most of its messages had a receipt.
    pub has_worked: bool,
    /// The provider has a `receipts` key, so they are expected even if none ever came.
    pub is_configured: bool,
    /// The latest run of requests that failed authentication. Anyone can cause these, so alone they prove nothing.
    pub rejected: u64,
    pub last_rejected_at: Option<DateTime<Utc>>,
}

impl Ledger {
    /// The status of each of these providers.
    pub async fn evidence_statuses(
        &self,
        providers: &[String],
    ) -> Result<Vec<EvidenceStatus>, LedgerError> {
        let query = sqlx::query!(
            r#"select name as "provider!", r.requests as "rejected?", r.last_at as "last_rejected_at?",
                (select failing_for from lookup_failure where provider = name and notification_id = $2) as failing_for,
                t.rejected_since, t.restriction, t.restricted_since,
                -- The status `sent` has those without a receipt.
                (select coalesce(sum(reported), 0) >= 20 from (
                    select sum(count) filter (where status <> 'sent') as reported, sum(count) as total from stats_rollup
                    where seconds = 86400 and detail = 0 and at > now() - interval '30 days' and provider = name
                        and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')
                    group by at) days where 2 * reported >= total) as "has_worked!"
             from unnest($1::text[]) name
             left join rejected_receipts r on r.provider = name
             left join credentials_test t on t.provider = name"#,
            providers,
            WHOLE_LOG,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let statuses = rows.map(|row| EvidenceStatus {
            provider: row.provider,
            receipts: ReceiptHistory {
                has_worked: row.has_worked,
                rejected: row.rejected.unwrap_or_default().unsigned_abs(),
                last_rejected_at: row.last_rejected_at,
                ..ReceiptHistory::default()
            },
            log_failing_for: row.failing_for.map(age),
            credentials_rejected_since: row.rejected_since,
            restriction: row.restriction.zip(row.restricted_since),
        });
        Ok(statuses.collect())
    }

    /// Counts requests to a provider's receipt URL that failed authentication.
    pub async fn record_rejected_receipts(
        &self,
        provider: &str,
        requests: u64,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into rejected_receipts as r (provider, requests) values ($1, $2)
             on conflict (provider) do update set last_at = now(),
                requests = excluded.requests + case when r.last_at > now() - interval '1 hour' then r.requests else 0 end",
            provider,
            requests.cast_signed(),
        );
        self.execute(query).await?;
        Ok(())
    }
}
