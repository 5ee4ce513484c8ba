//! Counts of the messages that were refused over HTTP and SMTP, and so have no row.

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{DateTime, Utc};

use crate::ledger::{Ledger, LedgerError};

/// The reason for recipients that got a 452 in the last transaction of an SMTP connection.
pub const ABANDONED_RECIPIENTS: &str = "abandoned_recipients";

/// Refused messages by channel and reason.
pub type RefusalCounts = BTreeMap<(Arc<str>, &'static str), i64>;

/// The permanent refusals of one channel, in the current hour and the 24 before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRefusals {
    pub channel: String,
    /// Each reason with its count, the most frequent first.
    pub reasons: Vec<(String, u64)>,
    /// The notifications that the channel accepted in the same time.
    pub accepted: u64,
    /// The start of the earliest hour that has any.
    pub since: DateTime<Utc>,
}

impl ChannelRefusals {
    /// The count for all reasons.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.reasons.iter().map(|(_, count)| count).sum()
    }
}

impl Ledger {
    /// Adds to the counts of the current hour, and deletes those that are no longer read. It never waits for another
    /// writer: if the row is locked, it adds a second one. An acknowledgement also starts a new row.
    pub async fn record_intake_refusals(&self, counts: &RefusalCounts) -> Result<(), LedgerError> {
        let (channels, reasons): (Vec<&str>, Vec<&str>) = counts
            .keys()
            .map(|(channel, reason)| (&**channel, *reason))
            .unzip();
        let query = sqlx::query!(
            "with pruned as (
                delete from intake_refusal where ctid = any(array(
                    select ctid from intake_refusal where hour <= now() - interval '25 hours' for update skip locked))
             ), batch as materialized (
                select b.*, start, (
                    select ctid from intake_refusal r
                    where (r.channel, r.reason, r.hour) = (b.channel, b.reason, start)
                    limit 1 for update skip locked) as existing
                from unnest($1::text[], $2::text[], $3::bigint[]) b(channel, reason, count), lateral (
                    select greatest(date_trunc('hour', now(), 'UTC'), max(at)) as start from acknowledgement
                    where code = 'intake_refused' and channel = b.channel) period
             ), updated as (
                update intake_refusal r set count = r.count + b.count from batch b where r.ctid = b.existing
                returning r.channel, r.reason
             )
             insert into intake_refusal (channel, reason, hour, count)
             select channel, reason, start, count from batch
             where (channel, reason) not in (select * from updated)",
            &channels as &[&str],
            &reasons as &[&str],
            &Vec::from_iter(counts.values().copied()),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The refusals of those of these channels that have any, optionally only those after an acknowledgement.
    pub async fn intake_refusals(
        &self,
        channels: &[String],
        acknowledged_at: Option<DateTime<Utc>>,
    ) -> Result<Vec<ChannelRefusals>, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", min(since) as "since!",
                array_agg(reason order by count desc, reason) as "reasons!",
                array_agg(count order by count desc, reason) as "counts!",
                (select coalesce(sum(s.count), 0)::bigint from stats_rollup s
                 where seconds = case when $2::timestamptz is null then 3600 else 60 end and detail = 0
                    and at > greatest(now() - interval '25 hours', $2 - interval '1 minute')
                    and s.channel = r.channel and status = 'accepted') as "accepted!"
             from (
                select channel, reason, sum(count)::bigint as count, min(hour) as since from intake_refusal
                where channel = any($1) and hour > now() - interval '25 hours' and ($2::timestamptz is null or hour >= $2)
                group by channel, reason
             ) r group by channel order by channel"#,
            channels,
            acknowledged_at,
        );
        let rows = self.fetch_all(query).await?.into_iter().map(|row| {
            let counts = row.counts.into_iter().map(i64::unsigned_abs);
            ChannelRefusals {
                channel: row.channel,
                reasons: row.reasons.into_iter().zip(counts).collect(),
                accepted: row.accepted.unsigned_abs(),
                since: row.since,
            }
        });
        Ok(rows.collect())
    }
}
