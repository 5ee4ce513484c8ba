//! Which channels the running processes have, and with what retention. Their files may differ.

use std::time::Duration;

use crate::{Ledger, LedgerError, age, seconds};
use nuncio_domain::health::uptime::STALE_AFTER;

impl Ledger {
    /// Records that a process with this `retention.keep` has evaluated these channels.
    pub async fn record_monitored_channels(
        &self,
        channels: &[String],
        keep: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with expired as (
                delete from monitored_channel where (channel, keep) in (
                    select channel, keep from monitored_channel where evaluated_at + keep < now() and channel <> all($1)
                    for update skip locked)
             )
             insert into monitored_channel (channel, keep)
             select distinct unnest($1::text[]), make_interval(secs => $2) order by 1
             on conflict (channel, keep) do update set evaluated_at = now()",
            channels,
            seconds(keep),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The channels whose last evaluation is not stale.
    pub async fn monitored_channels(&self) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select distinct channel from monitored_channel where evaluated_at > now() - make_interval(secs => $1)",
            seconds(STALE_AFTER),
        );
        self.fetch_all(query).await
    }

    /// The longest `retention.keep` of any channel, even if its processes are down. A value stops counting once its
    /// channel has run for a day with only other values. `within` omits the channels that have not run for that long.
    pub async fn longest_keep(&self, within: Option<Duration>) -> Result<Duration, LedgerError> {
        let query = sqlx::query_scalar!(
            "select extract(epoch from max(keep))::float8
             from (select keep, evaluated_at, max(evaluated_at) over (partition by channel) as latest from monitored_channel) m
             where evaluated_at > latest - interval '1 day'
                and (evaluated_at < now() - make_interval(secs => $1)) is not true",
            within.map(seconds),
        );
        Ok(self.fetch_one(query).await?.map(age).unwrap_or_default())
    }
}
