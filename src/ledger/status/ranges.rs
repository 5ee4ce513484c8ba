//! Ranges of consecutive phone numbers among recent recipients: the pattern of SMS pumping.

use chrono::{DateTime, Utc};

use crate::ledger::{Ledger, LedgerError};

/// The newest notifications that are examined. Every process does so several times a minute.
const SAMPLE: i64 = 20_000;

/// How many of a hundred consecutive numbers must be recipients. No customer base is that dense, even in a campaign.
const MIN_DENSITY: i64 = 80;

/// How many such recipients a range must have. A company's consecutive numbers are usually fewer.
const MIN_NUMBERS: i64 = 500;

/// Bounds the findings. Blocking these reveals the next ones.
const MAX_RANGES: i64 = 5;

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
    /// The dense ranges of the last 24 hours that are not blocked, largest first.
    pub async fn dense_ranges(&self) -> Result<Vec<DenseRange>, LedgerError> {
        let query = sqlx::query_as!(
            DenseRange,
            r#"
            with hundreds as (
                select channel, left(recipient, -2) collate "C" as hundred,
                    count(distinct recipient collate "C") as numbers,
                    min(accepted_at) as first_at, max(accepted_at) as last_at
                from (
                    select channel, recipient, accepted_at, phase, send_at from entry
                    where accepted_at > now() - interval '24 hours' order by accepted_at desc limit $1) sample
                -- A stranger cannot make an application schedule messages.
                where phone_prefix(recipient) is not null and send_at is null and phase not in ('suppressed', 'cancelled')
                group by 1, 2
            )
            select channel as "channel!", left(hundred, -2) as "prefix!", sum(numbers)::bigint as "numbers!",
                min(first_at) as "first_at!", max(last_at) as "last_at!"
            from hundreds
            where numbers >= $2 and not exists (
                select from pause where part = 'prefix' and ended_at is null and starts_with(hundred, name))
            group by 1, 2 having sum(numbers)::bigint >= $3 order by 3 desc, 1, 2 limit $4
            "#,
            SAMPLE,
            MIN_DENSITY,
            MIN_NUMBERS,
            MAX_RANGES,
        );
        self.fetch_all(query).await
    }
}
