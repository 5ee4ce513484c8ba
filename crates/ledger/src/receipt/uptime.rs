//! Since when receipts could be taken, and the providers whose receipts seem to be lost on their way.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::request::delivery_resend::{REST_AFTER, REST_RESENDS};

/// A longer time between two reports of the receipt listeners is an interruption. It allows for two late reports.
pub(crate) const MAX_UPTIME_GAP: Duration = Duration::from_secs(15);

/// What a listener knows about one provider's receipts.
#[derive(Clone, Copy, Debug)]
pub struct UptimeReport<'a> {
    pub provider: &'a str,
    /// Some may have been missed since the last report.
    pub is_interrupted: bool,
    /// The time since the last valid one.
    pub silent_for: Option<Duration>,
}

/// Two providers at which `resend.undelivered_after` rests: see [`REST_RESENDS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimerRest {
    pub provider: String,
    pub spare: String,
    /// The resends without a receipt.
    pub count: u64,
    /// When the first of them began.
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Records that receipts of these providers can be taken now.
    pub async fn record_receipt_uptime(
        &self,
        reports: &[UptimeReport<'_>],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with reported as (
                select * from unnest($1::text[], $2::bool[], $3::float8[]) r(provider, is_interrupted, silent_for)
             )
             insert into receipt_uptime as u (provider, last_receipt_at)
             -- Every process locks the rows in this order.
             select provider, now() - make_interval(secs => silent_for) from reported order by provider
             on conflict (provider) do update set
                until = now(), last_receipt_at = greatest(u.last_receipt_at, excluded.last_receipt_at),
                since = case when u.provider in (select provider from reported where is_interrupted)
                    or u.until < now() - make_interval(secs => $4) then now() else u.since end",
            &Vec::from_iter(reports.iter().map(|it| it.provider)) as &[&str],
            &Vec::from_iter(reports.iter().map(|it| it.is_interrupted)),
            &Vec::from_iter(reports.iter().map(|it| it.silent_for.map(seconds))) as &[Option<f64>],
            seconds(MAX_UPTIME_GAP),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Where the timer rests, according to the listeners' last reports.
    pub async fn timer_rests(&self) -> Result<Vec<TimerRest>, LedgerError> {
        let query = sqlx::query!(
            r#"with uptime as materialized (
                select provider, coalesce(last_receipt_at, '-infinity') as last_receipt_at
                from receipt_uptime where until > now() - make_interval(secs => $1)
             )
             select first.provider as "provider!", spare.provider as "spare!", count(*) as "count!",
                min(requested_at) as "since!"
             from uptime spare cross join lateral (
                select requested_at, (select provider from entry where id = notification_id) as first_provider
                from provider_request
                where provider = spare.provider and requested_at > spare.last_receipt_at
                    and resend_reason = 'late' and expects_receipt and delivery is null
                    and outcome = 'accepted' and ended_at <= now() - make_interval(secs => $2)
                order by requested_at desc limit 1000) unreported
             join uptime first on first.provider = first_provider and requested_at > first.last_receipt_at
             group by 1, 2 having count(*) >= $3 order by 1, 2"#,
            seconds(MAX_UPTIME_GAP),
            seconds(REST_AFTER),
            i64::from(REST_RESENDS),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| TimerRest {
                provider: row.provider,
                spare: row.spare,
                count: row.count.unsigned_abs(),
                since: row.since,
            })
            .collect())
    }
}
