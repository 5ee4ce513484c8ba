//! The dead letters and unrenderable notifications that have failed since their channel last sent a message.

use crate::{Ledger, LedgerError};
use nuncio_domain::health::MAX_SET_ASIDE;

/// One channel's failures since its last send.
#[derive(Clone, Debug, Default)]
pub struct UnsendableRun {
    pub channel: String,
    pub dead: i64,
    pub unrenderable: i64,
}

impl Ledger {
    /// Dates new dead letters, because AMQP cannot peek at a message's age. A redrive takes the oldest.
    pub async fn record_dead_letters(&self, depths: &[(&str, u32)]) -> Result<(), LedgerError> {
        let dated = depths
            .iter()
            .map(|(_, depth)| u64::from(*depth).min(MAX_SET_ASIDE) as i32);
        let query = sqlx::query!(
            "with changed as (
                select channel, keep, depth, coalesce(cardinality(dead_lettered_at), 0) as known
                from monitored_channel m join unnest($1::text[], $2::int[]) q(channel, depth) using (channel)
                where depth <> coalesce(cardinality(dead_lettered_at), 0) for update of m skip locked
             )
             update monitored_channel m set dead_lettered_at = case when depth < known
                then dead_lettered_at[known - depth + 1:] else dead_lettered_at || array_fill(now(), array[depth - known]) end
             from changed c where (m.channel, m.keep) = (c.channel, c.keep)",
            &Vec::from_iter(depths.iter().map(|(channel, _)| (*channel).to_owned())),
            &Vec::from_iter(dated),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Omits failures that are newer than the statistics, which may yet show a later send.
    pub async fn unsendable_runs(&self) -> Result<Vec<UnsendableRun>, LedgerError> {
        let query = sqlx::query_as!(
            UnsendableRun,
            r#"with failed as (
                select e.channel, f.since as at, false as is_dead from without_form f join entry e on e.id = f.notification_id
                where e.phase = 'queued' and e.attempt = f.attempt
                union all
                select channel, unnest(dead_lettered_at), true
                from (select distinct on (channel) * from monitored_channel order by channel, evaluated_at desc) latest
             ), last_sent as materialized (
                select name, last_send_at(name) as at from (select distinct channel as name from failed) c
             )
             select channel as "channel!", count(*) filter (where is_dead) as "dead!",
                count(*) filter (where not is_dead) as "unrenderable!"
             from failed f left join last_sent s on s.name = f.channel
             where (f.at <= s.at) is not true and f.at <= (select max(counted_until) from stats_state)
             group by channel"#
        );
        self.fetch_all(query).await
    }
}
