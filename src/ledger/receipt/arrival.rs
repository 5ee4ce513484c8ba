//! When each provider last pushed a receipt, which shows that receipts have stopped coming.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};

use crate::ledger::{Ledger, LedgerError};

/// How often a process reports a provider's receipts. Otherwise it would add a statement to each batch.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// When this process last reported each provider.
#[derive(Debug, Default)]
pub(crate) struct ReportedArrivals(Mutex<HashMap<String, Instant>>);

impl ReportedArrivals {
    fn are_recent(&self, providers: &[&str]) -> bool {
        let reported = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_recent = |at: &Instant| at.elapsed() < REPORT_INTERVAL;
        (providers.iter()).all(|name| reported.get(*name).is_some_and(is_recent))
    }

    fn record(&self, providers: &[&str]) {
        let mut reported = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reported.extend(providers.iter().map(|&name| (name.into(), Instant::now())));
    }
}

impl Ledger {
    /// When each provider last pushed a receipt to a process of this or a later version.
    pub async fn last_receipts(&self) -> Result<Vec<(String, DateTime<Utc>)>, LedgerError> {
        let rows = self.run(async |connection| {
            sqlx::query!(
                r#"select provider, max(at) as "at!" from last_receipt group by 1 order by 1"#
            )
            .fetch_all(connection)
            .await
        });
        let rows = rows.await?.into_iter();
        Ok(rows.map(|row| (row.provider, row.at)).collect())
    }

    /// Records that these providers have pushed receipts. Writes at most every five seconds.
    pub async fn record_receipt_arrival(&self, providers: &[&str]) -> Result<(), LedgerError> {
        if self.receipt_arrivals.are_recent(providers) {
            return Ok(());
        }
        self.run(async |connection| {
            sqlx::query!(
                "with renewed as (
                    update last_receipt set at = now() where ctid = any(array(
                        select ctid from last_receipt
                        where provider = any((select $1::text[])::text[]) and at < now() - interval '5 seconds'
                        for update skip locked))
                 )
                 insert into last_receipt (provider, at)
                 select name, now() from unnest((select $1)) name
                 where not exists (select from last_receipt where provider = name)",
                providers as &[&str],
            )
            .execute(connection)
            .await
        })
        .await?;
        self.receipt_arrivals.record(providers);
        Ok(())
    }
}
