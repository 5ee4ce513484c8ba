//! When a channel's waiting messages expire.

use chrono::{DateTime, TimeDelta, Utc};

use super::waiting::MAX_WAITING;
use crate::{Ledger, LedgerError};

/// What the ledger knows about the expiry of one channel's waiting messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelExpiry {
    pub channel: String,
    /// Of the first [`MAX_WAITING`] due notifications, those that expire within a day: the time left, rounded up to
    /// minutes, and their number.
    pub due: Vec<(TimeDelta, u64)>,
    /// The median time that its latest notifications had left when they were accepted. `None` if there are none, or if
    /// most do not expire.
    pub observed_lifetime: Option<TimeDelta>,
    /// When the last of those was accepted.
    pub last_accepted_at: Option<DateTime<Utc>>,
}

impl Ledger {
    /// Reads the expiry of each channel, given with the time at which it stopped, if it has.
    pub async fn channel_expiries(
        &self,
        channels: &[(&str, Option<DateTime<Utc>>)],
    ) -> Result<Vec<ChannelExpiry>, LedgerError> {
        let (names, stopped): (Vec<&str>, Vec<_>) = channels.iter().copied().unzip();
        let query = sqlx::query!(
            r#"select c.name as "channel!", w.minutes, w.counts, l.seconds, l.last_accepted_at
             from unnest($1::text[], $2::timestamptz[]) c(name, stopped_at)
             cross join lateral (
                select array_agg(minutes) as minutes, array_agg(count) as counts from (
                    select greatest(ceil(extract(epoch from expires_at - now()) / 60), 0)::bigint as minutes, count(*)
                    from (select expires_at from entry
                        where channel = c.name and due_at <= now() and (phase = 'queued') is true
                        order by due_at limit $3) due
                    where expires_at < now() + interval '1 day' group by 1) grouped
             ) w
             cross join lateral (
                -- There is no index by channel and time, so this samples the latest rows of all channels.
                select case when 2 * count(lifetime) > count(*)
                    then percentile_disc(0.5) within group (order by lifetime) end as seconds,
                    max(accepted_at) as last_accepted_at
                from (
                    select accepted_at, extract(epoch from expires_at - accepted_at)::bigint as lifetime
                    from (select channel, accepted_at, expires_at from entry
                        where accepted_at between coalesce(c.stopped_at, now()) - interval '1 hour'
                            and coalesce(c.stopped_at + interval '5 seconds', now())
                        order by accepted_at desc limit 500) latest
                    where channel = c.name order by accepted_at desc fetch first 20 rows with ties) own
             ) l"#,
            &names as &[&str],
            &stopped as &[Option<DateTime<Utc>>],
            MAX_WAITING,
        );
        let expiries = self.fetch_all(query).await?.into_iter().map(|row| {
            let left = row.minutes.into_iter().flatten().map(TimeDelta::minutes);
            let counts = row.counts.into_iter().flatten().map(i64::cast_unsigned);
            ChannelExpiry {
                channel: row.channel,
                due: left.zip(counts).collect(),
                observed_lifetime: row.seconds.map(TimeDelta::seconds),
                last_accepted_at: row.last_accepted_at,
            }
        });
        Ok(expiries.collect())
    }
}
