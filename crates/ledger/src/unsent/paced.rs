//! The notifications that wait for their channel's own rate.

use super::waiting::MAX_WAITING;
use crate::availability::rate_limits::channel_limit_name;
use crate::claim::content::read_segments;
use crate::{Ledger, LedgerError};
use nuncio_domain::health::paced::PacedBacklog;
use nuncio_domain::message::notification::Kind;
use nuncio_settings::channel::ChannelSettings;

/// The texts whose segments are counted. The texts of a campaign are alike.
const SAMPLED_TEXTS: i64 = 100;

impl Ledger {
    /// The backlogs of those channels that have a configured or learned rate.
    pub async fn paced_backlogs(
        &self,
        channels: &[&ChannelSettings],
    ) -> Result<Vec<PacedBacklog>, LedgerError> {
        let names = Vec::from_iter(channels.iter().map(|it| channel_limit_name(&it.name)));
        let learned = self.learned_rates(&names).await?;
        let mut backlogs = Vec::new();
        for (channel, name) in channels.iter().zip(names) {
            let learned = learned.iter().find(|it| it.0 == name).map(|it| it.1);
            let configured = channel.rate.map(|rate| rate.per_second());
            let Some(per_second) = learned.into_iter().chain(configured).reduce(f64::min) else {
                continue;
            };
            let query = sqlx::query!(
                r#"with due as not materialized (
                    select content from entry where channel = $1 and due_at <= now() and (phase = 'queued') is true
                    order by due_at
                 )
                 select (select count(*) from (select from due limit $2) counted) as "waiting!",
                    array(select content from due limit $3) as "texts!",
                    exists (select from provider_pace where provider = $4 and free_at > now() - interval '1 minute')
                        as "is_rate_in_use!""#,
                &*channel.name,
                MAX_WAITING,
                if channel.kind == Kind::Sms {
                    SAMPLED_TEXTS
                } else {
                    0
                },
                name,
            );
            let row = self.fetch_one(query).await?;
            let segments: u32 = row.texts.iter().filter_map(|it| read_segments(it)).sum();
            backlogs.push(PacedBacklog {
                channel: channel.name.to_string(),
                waiting: row.waiting.unsigned_abs(),
                is_partial: row.waiting == MAX_WAITING,
                units_each: (f64::from(segments) / row.texts.len().max(1) as f64).max(1.0),
                per_second,
                is_learned: configured != Some(per_second),
                is_rate_in_use: row.is_rate_in_use,
            });
        }
        Ok(backlogs)
    }
}
