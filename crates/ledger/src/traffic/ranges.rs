//! Ranges of consecutive phone numbers among recent recipients: the pattern of SMS pumping.
//!
//! For example, a channel texts +491711234000 to +491711234599 within 24 hours. The search can miss an attack on a
//! channel that has under 2 % of the traffic.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError};

/// How many of a channel's newest notifications are examined. Every process does so several times a minute.
const SAMPLE: i64 = 20_000;

/// The most rows that are read to find them. No index has the channel, so statistics choose the minutes to read.
const MAX_SCANNED: i64 = 50_000;

/// Minutes with more rows than this for each of the channel's are read last, so that a campaign cannot use up
/// [`MAX_SCANNED`]. The other minutes yield twice [`DensityRule::min_numbers`] within it.
const MAX_DILUTION: i64 = 50;

/// Bounds the findings. Blocking these reveals the next ones.
const MAX_RANGES: i64 = 5;

/// When a range is dense.
#[derive(Clone, Copy, Debug)]
pub struct DensityRule {
    /// How many of a hundred consecutive numbers must be recipients.
    pub min_density: i64,
    /// How many such recipients the range must have.
    pub min_numbers: i64,
}

/// A range of 10,000 numbers, in which a channel sends to consecutive ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DenseRange {
    pub channel: String,
    pub prefix: String,
    /// Distinct recipients.
    pub numbers: i64,
    /// When the first notification to them was accepted.
    pub first_at: DateTime<Utc>,
    /// When the last one was.
    pub last_at: DateTime<Utc>,
}

impl Ledger {
    /// These channels' dense ranges of the last 24 hours that are not blocked or acknowledged, largest first.
    pub async fn dense_ranges(
        &self,
        channels: &[String],
        rule: DensityRule,
    ) -> Result<Vec<DenseRange>, LedgerError> {
        let query = sqlx::query_as!(
            DenseRange,
            r#"
            with minutes as materialized (
                select channel, at, sum(count) as own, sum(sum(count)) over (partition by at) as total
                from stats_rollup
                where seconds = 60 and detail = 0 and at > now() - interval '24 hours' and status = 'accepted'
                group by 1, 2
            ), sample as materialized (
                select s.* from unnest($1::text[]) c(name) cross join lateral (
                    select channel, recipient collate "C", accepted_at from (
                        select e.* from (
                            select at from minutes where channel = c.name
                                and at >= all(select at from acknowledgement where code = 'pumping' and channel = c.name)
                            order by total > own * $2::bigint, at desc) m
                        cross join lateral (
                            select channel, recipient, accepted_at, phase, send_at from entry
                            where accepted_at >= m.at and accepted_at < m.at + interval '1 minute'
                            order by accepted_at desc offset 0) e
                        limit $3) scanned
                    -- A stranger cannot make an application schedule messages.
                    where channel = c.name and send_at is null and phase not in ('suppressed', 'cancelled')
                    limit $4) s
                where (select sum(own) from minutes where channel = c.name) >= $6::bigint
            ), hundreds as (
                select channel, left(recipient, -2) as hundred, count(distinct recipient) as numbers,
                    min(accepted_at) as first_at, max(accepted_at) as last_at
                from sample
                -- Spares the sort on a healthy day.
                where left(recipient, -4) = any(array(select left(recipient, -4) from sample group by 1 having count(*) >= $6))
                    and phone_prefix(recipient) is not null
                group by 1, 2
            )
            select channel as "channel!", left(hundred, -2) as "prefix!", sum(numbers)::bigint as "numbers!",
                min(first_at) as "first_at!", max(last_at) as "last_at!"
            from hundreds
            where numbers >= $5 and not exists (
                select from pause where part = 'prefix' and ended_at is null and starts_with(hundred, name))
            group by 1, 2 having sum(numbers)::bigint >= $6 order by 3 desc, 1, 2 limit $7
            "#,
            channels,
            MAX_DILUTION,
            MAX_SCANNED,
            SAMPLE,
            rule.min_density,
            rule.min_numbers,
            MAX_RANGES,
        );
        self.fetch_all(query).await
    }
}
