//! What became of the notifications that ended within the last day.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use crate::query::filter::{Filter, Moment, Subset};
use crate::stats::{StatsGroup, StatsQuery};
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::health::balance::{CLOSED_ON_PURPOSE, ChannelOutcomes, FinalClass, FinalGroup};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::NotSent;
use nuncio_domain::stats::period::floor;
use nuncio_domain::stats::{Dimension, Totals};
use nuncio_settings::channel::ChannelSettings;

/// The history of at most this many unconfirmed notifications of a channel is read: two bulk decisions. If there are
/// more, all count as lost.
const MAX_UNCONFIRMED: u32 = 200_000;

/// The start of the last day. It is on the half hour, like that of the console's charts.
#[must_use]
pub fn day_start(now: DateTime<Utc>) -> DateTime<Utc> {
    floor(now - TimeDelta::days(1), 1800)
}

impl Ledger {
    /// The outcomes of each channel, in their order. The three counts that need queries of their own are 0.
    pub async fn outcomes_since(
        &self,
        channels: &[&ChannelSettings],
        since: DateTime<Utc>,
    ) -> Result<Vec<ChannelOutcomes>, LedgerError> {
        let query = StatsQuery {
            since: Moment::At(since),
            ..StatsQuery::last(Duration::ZERO, &[Dimension::Channel, Dimension::Error])
        };
        let stats = self.stats(&query).await?.groups;
        let mut all = Vec::new();
        for settings in channels {
            let channel = &*settings.name;
            let own = stats.iter();
            let own = own.filter(|one| one.key.channel.as_deref() == Some(channel));
            let mut totals = Totals::default();
            own.clone().for_each(|one| totals.merge(&one.totals));
            let mut outcomes = ChannelOutcomes {
                channel: channel.to_owned(),
                policy: settings.policy,
                has_lossy_limits: settings.has_lossy_limits(),
                ignores_suppression: settings.ignores_suppression,
                groups: own.flat_map(final_groups).collect(),
                totals,
                peak_hour: 0,
                locked_out: 0,
                route_refusals: 0,
            };
            let opt_outs = self.remove_logged_opt_outs(&mut outcomes, since).await?;
            self.separate_closes(&mut outcomes, since).await?;
            outcomes.groups.push(opt_outs);
            outcomes.groups.retain(|group| group.count > 0);
            all.push(outcomes);
        }
        Ok(all)
    }

    /// Takes the opt-outs from the refusals that a provider's log has shown. Statistics have only their error codes.
    async fn remove_logged_opt_outs(
        &self,
        outcomes: &mut ChannelOutcomes,
        since: DateTime<Utc>,
    ) -> Result<FinalGroup, LedgerError> {
        let mut filter = unconfirmed_filter(
            &outcomes.channel,
            outcomes.ignores_suppression,
            Subset::Stopped,
            since,
        );
        let mut count = 0;
        for group in &mut outcomes.groups {
            if group.phase == Phase::Unconfirmed && group.is_refusal() {
                filter.error = Some(group.cause.clone());
                let found = self.count_rows(&filter, MAX_UNCONFIRMED).await?;
                let opt_outs = group.count.min(found as u64);
                group.count -= opt_outs;
                count += opt_outs;
            }
        }
        Ok(FinalGroup {
            phase: Phase::Unconfirmed,
            cause: CLOSED_ON_PURPOSE.to_owned(),
            count,
        })
    }

    /// Moves deliberate closes, which the statistics do not distinguish, to a group of their own.
    async fn separate_closes(
        &self,
        outcomes: &mut ChannelOutcomes,
        since: DateTime<Utc>,
    ) -> Result<(), LedgerError> {
        let refused: u64 = outcomes
            .groups
            .iter()
            .filter(|one| one.phase == Phase::Unconfirmed && one.is_refusal())
            .map(|one| one.count)
            .sum();
        let mut groups = outcomes.groups.iter_mut().filter(|one| !one.is_refusal());
        let Some(unconfirmed) = groups.find(|one| one.phase == Phase::Unconfirmed) else {
            return Ok(());
        };
        let all = unconfirmed.count;
        if all + refused <= MAX_UNCONFIRMED.into() {
            let filter = unconfirmed_filter(
                &outcomes.channel,
                outcomes.ignores_suppression,
                Subset::Lost,
                since,
            );
            let lost = self.count_rows(&filter, MAX_UNCONFIRMED).await?;
            unconfirmed.count = all.min((lost as u64).saturating_sub(refused));
        }
        let closed = all - unconfirmed.count;
        outcomes.groups.push(FinalGroup {
            phase: Phase::Unconfirmed,
            cause: CLOSED_ON_PURPOSE.to_owned(),
            count: closed,
        });
        Ok(())
    }

    /// See [`ChannelOutcomes::locked_out`]. Reads the latest 10,000 suppressions of the channel.
    pub async fn count_locked_out(
        &self,
        channel: &str,
        since: DateTime<Utc>,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            "select max(recipients) from (
                select count(*) over (order by min(settled_at) range interval '1 hour' preceding) as recipients
                from (select id, recipient, settled_at from entry
                    where phase = 'suppressed' and settled_at >= $2 and channel = $1
                    order by settled_at desc limit 10000) e
                where (select true from error_detail where notification_id = e.id and reason = $3 limit 1)
                group by recipient) hours",
            channel,
            since,
            NotSent::OverRecipientLimit.as_str(),
        );
        Ok(self
            .fetch_one(query)
            .await?
            .unwrap_or_default()
            .unsigned_abs())
    }

    /// See [`ChannelOutcomes::route_refusals`]. Reads the latest 10,000 failures of the channel.
    pub async fn count_route_refusals(
        &self,
        channel: &str,
        since: DateTime<Utc>,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from (select id, settled_at from entry
                where phase = 'failed' and phase <> 'sent' and settled_at >= $2 and channel = $1
                order by settled_at desc limit 10000) e
             where (select true from error_detail
                where notification_id = e.id and at = e.settled_at and cause = $3 limit 1)"#,
            channel,
            since,
            FailureCause::Route.as_str(),
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// See [`ChannelOutcomes::peak_hour`].
    pub async fn peak_hour(
        &self,
        outcomes: &ChannelOutcomes,
        since: DateTime<Utc>,
    ) -> Result<u64, LedgerError> {
        let channel = &outcomes.channel;
        let with_unconfirmed = outcomes
            .of_class(FinalClass::Lost)
            .any(|it| it.phase == Phase::Unconfirmed && !it.is_refusal());
        let query = sqlx::query_scalar!(
            "select max(lost)::bigint from (
                select sum(count) over (order by at range interval '59 minutes' preceding) as lost from stats_rollup
                where seconds = 60 and detail = 0 and at >= $2 and channel = $1
                    and (status in ('expired', 'attempts_exhausted') or $3 and status = 'unconfirmed')) hours",
            channel,
            since,
            with_unconfirmed,
        );
        let peak = self.fetch_one(query).await?.unwrap_or_default();
        Ok(u64::try_from(peak).unwrap_or_default())
    }
}

fn unconfirmed_filter(
    channel: &str,
    ignores_suppression: bool,
    subset: Subset,
    since: DateTime<Utc>,
) -> Filter {
    Filter {
        channel: Some(channel.to_owned()),
        phases: vec![Phase::Unconfirmed],
        subset: Some(subset),
        lossy_opt_outs: Vec::from_iter(ignores_suppression.then(|| channel.to_owned())),
        ended_since: Some(Moment::At(since)),
        ..Filter::default()
    }
}

fn final_groups(stats: &StatsGroup) -> impl Iterator<Item = FinalGroup> {
    let groups = Phase::ALL.into_iter().map(|phase| FinalGroup {
        phase,
        cause: (stats.key.error.as_deref().unwrap_or(phase.as_str())).to_owned(),
        count: stats.totals.in_phase(phase),
    });
    groups.filter(|group| group.count > 0)
}
