//! Recent outcomes by the time of sending, for the health rules.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use crate::domain::health::rates::{Cohort, MAX_WINDOW, RECEIPT_GRACE};
use crate::domain::stats::Totals;
use crate::domain::stats::period::floor;
use crate::ledger::stats::StatsQuery;
use crate::ledger::{Ledger, LedgerError};

/// The result of [`Ledger::cohorts`].
#[derive(Clone, Debug)]
pub struct RecentCohorts {
    /// The database's clock.
    pub now: DateTime<Utc>,
    /// The counts are current up to this time. `None` if nothing has been collected.
    pub counted_until: Option<DateTime<Utc>>,
    /// In no particular order.
    pub cohorts: Vec<Cohort>,
}

impl Ledger {
    /// The cohorts of these channels and providers. Older ones are longer, which bounds their number: a minute for at
    /// least 15 minutes, then five minutes for at least an hour, then an hour.
    pub async fn cohorts(
        &self,
        channels: &[String],
        providers: &[String],
    ) -> Result<RecentCohorts, LedgerError> {
        let coverage = self
            .stats(&StatsQuery::last(Duration::ZERO, &[]))
            .await?
            .coverage;
        let now = coverage.now;
        let query = sqlx::query!(
            r#"select start as "start!", channel as "channel!", provider as "provider!", nullif(country, '') as country,
                domain, array_agg(status) as "statuses!", array_agg(count) as "counts!"
             from (
                select case when at >= $5 then at else to_timestamp(floor(date_part('epoch', at) / 300) * 300) end as start,
                    channel, provider, country, nullif(domain, 'other') as domain, status, sum(count)::bigint as count
                from (
                    select * from stats_rows(3600, 1::int2, $3, $4, true)
                    union all
                    select * from stats_rows(60, 1::int2, $4, 'infinity', true)
                ) buckets
                where channel = any($1) and provider = any($2)
                group by 1, 2, 3, 4, 5, 6) sums
             where count > 0 group by 1, 2, 3, 4, 5"#,
            channels,
            providers,
            now - MAX_WINDOW,
            floor(now - TimeDelta::hours(1), 3600),
            floor(now - RECEIPT_GRACE - TimeDelta::minutes(5), 300),
        );
        let cohorts = self.fetch_all(query).await?.into_iter().map(|row| {
            let mut totals = Totals::default();
            for (status, count) in row.statuses.iter().zip(row.counts) {
                totals.add(status, u64::try_from(count).unwrap_or_default());
            }
            Cohort {
                start: row.start,
                channel: row.channel,
                provider: row.provider,
                country: row.country,
                domain: row.domain,
                refused: totals.refused,
                sent: totals.sent,
                reported: totals.sent - totals.without_receipt,
                delivered: totals.delivered,
                deferred: totals.deferred,
                undelivered: totals.undelivered,
                bounced: totals.bounced,
                complained: totals.complained,
            }
        });
        Ok(RecentCohorts {
            now,
            counted_until: coverage.as_of,
            cohorts: cohorts.collect(),
        })
    }
}
