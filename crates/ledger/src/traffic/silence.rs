//! The hourly history of channels that may be silent, and the silences that were found.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError};
use nuncio_domain::stats::period::{HOUR, floor};

/// The statuses under which statistics count sent messages.
const SENT: [&str; 6] = [
    "sent",
    "forwarded",
    "delivered",
    "undelivered",
    "bounced",
    "complained",
];

/// A channel that is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The end of its first silent day.
    pub detected_at: DateTime<Utc>,
    /// The fewest that it sent on that day of an earlier week.
    pub usual: u64,
    /// The silence ends once it sends this many within a day.
    pub threshold: u64,
}

/// What a channel has sent.
#[derive(Clone, Debug, Default)]
pub struct SendHistory {
    /// The start of the first hour.
    pub start: DateTime<Utc>,
    /// Messages per hour, up to and including the current one.
    pub hours: Vec<u64>,
    /// The result of an earlier evaluation, which may predate `start`.
    pub recorded: Option<Silence>,
}

impl Ledger {
    /// The histories up to `until`. A channel is omitted if it has sent too much within the last day to have dropped by
    /// `drop_factor`.
    pub async fn send_histories(
        &self,
        channels: &[String],
        until: DateTime<Utc>,
        drop_factor: u64,
    ) -> Result<Vec<(String, SendHistory)>, LedgerError> {
        let start = HOUR.kept_since(until);
        let query = sqlx::query!(
            r#"with sent as not materialized (
                select seconds, at, channel, count from stats_rollup where detail = 0 and status = any($4)
             ), busiest as (
                select channel, max(count) as count from (
                    select channel, sum(count) as count from sent where seconds = 86400 and at >= $2 group by channel, at
                ) days group by channel
             )
             select name as "channel!", s.detected_at as "detected_at?", s.usual as "usual?", s.threshold as "threshold?",
                array(select (select coalesce(sum(count), 0)::bigint from sent
                        where seconds = 3600 and at = hour and channel = name)
                    from generate_series($2, $3::timestamptz, '1 hour') hour order by hour) as "hours!"
             from unnest($1::text[]) name
             left join busiest on busiest.channel = name
             left join silent_channel s on s.channel = name
             -- Any 24 hours are within two calendar days.
             where s.channel is not null or 2 * busiest.count > $5::bigint * (select coalesce(sum(count), 0) from sent
                where seconds = 3600 and at >= $3 - interval '24 hours' and channel = name)"#,
            channels,
            start,
            floor(until, HOUR.seconds),
            &SENT as &[&str],
            drop_factor.cast_signed(),
        );
        let count = |count: i64| u64::try_from(count).unwrap_or_default();
        let histories = self.fetch_all(query).await?.into_iter().map(|row| {
            let recorded = row.detected_at.map(|detected_at| Silence {
                detected_at,
                usual: row.usual.map_or(0, count),
                threshold: row.threshold.map_or(0, count),
            });
            let hours = row.hours.into_iter().map(count).collect();
            (
                row.channel,
                SendHistory {
                    start,
                    hours,
                    recorded,
                },
            )
        });
        Ok(histories.collect())
    }

    /// Records that a channel is silent, or with `None` that it no longer is.
    pub async fn record_silence(
        &self,
        channel: &str,
        silence: Option<Silence>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
                "with ended as (delete from silent_channel where channel = $1 and $2::timestamptz is null)
             insert into silent_channel (channel, detected_at, usual, threshold)
             select $1, $2, $3, $4 where $2 is not null
             on conflict (channel) do update set (detected_at, usual, threshold) = ($2, $3, $4)",
                channel,
                silence.map(|one| one.detected_at),
                silence.map(|one| one.usual.cast_signed()),
                silence.map(|one| one.threshold.cast_signed()),
            );
        self.execute(query).await?;
        Ok(())
    }
}
