//! Queues with more consumers than this ledger has workers. A worker subscribes to a queue at most once, so the other
//! consumers belong to another program, which takes a share of the messages.
//!
//! This assumes that every running worker reads the queue. A worker does not read the queue if the channel is paused,
//! or is not in that worker's configuration. Suppose that only one of two workers reads the queue, and staging reads it
//! too. nuncio sees two workers and two consumers, and does not warn.
//!
//! An acknowledged finding stays hidden for a week, or until the other consumer leaves and comes back.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::processes::HEARTBEAT_TIMEOUT;
use crate::{Ledger, LedgerError, seconds};

/// RabbitMQ counts the consumer of a lost host until its heartbeats time out: up to three minutes with RabbitMQ's default.
const REPORT_AFTER: Duration = Duration::from_mins(5);

/// The surplus has ended once no worker has seen it for this long. A starting or crashed worker hides it for less.
const MAX_INTERRUPTION: Duration = Duration::from_mins(1);

/// A lasting surplus of consumers on a channel's queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignConsumers {
    pub channel: String,
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Compares each channel's number of consumers with the running workers. Writes only if there is a surplus.
    pub async fn record_consumers(&self, consumers: &[(&str, u32)]) -> Result<(), LedgerError> {
        let channels = Vec::from_iter(consumers.iter().map(|(name, _)| (*name).to_owned()));
        let counts = Vec::from_iter(consumers.iter().map(|(_, count)| i64::from(*count)));
        let query = sqlx::query!(
            "with running as (
                select count(*) as workers from process
                where stopped_at is null and seen_at >= now() - make_interval(secs => $3)
                    and 'worker' = any(string_to_array(roles, ','))
             ), shared as (
                select channel, keep
                from running, monitored_channel m join unnest($1::text[], $2::bigint[]) q(channel, consumers) using (channel)
                where consumers > workers for update of m skip locked
             )
             update monitored_channel m set foreign_consumers_seen_at = now(),
                foreign_consumers_since = case when foreign_consumers_seen_at > now() - make_interval(secs => $4)
                    then foreign_consumers_since else now() end
             from shared s where (m.channel, m.keep) = (s.channel, s.keep)",
            &channels,
            &counts,
            seconds(HEARTBEAT_TIMEOUT),
            seconds(MAX_INTERRUPTION),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The channels among these whose queue has had a surplus of consumers for five minutes, and still has.
    pub async fn foreign_consumers(
        &self,
        channels: &[String],
    ) -> Result<Vec<ForeignConsumers>, LedgerError> {
        let query = sqlx::query_as!(
            ForeignConsumers,
            r#"select channel as "channel!", min(foreign_consumers_since) as "since!"
             from monitored_channel
             where channel = any($1) and foreign_consumers_seen_at > now() - make_interval(secs => $2)
                and foreign_consumers_seen_at >= foreign_consumers_since + make_interval(secs => $3)
             group by 1 order by 1"#,
            channels,
            seconds(MAX_INTERRUPTION),
            seconds(REPORT_AFTER),
        );
        self.fetch_all(query).await
    }
}
