//! Separates the messages that were stopped on purpose from the lost ones in statistics, as a channel's balance does.
//!
//! The phase decides, with two exceptions. A suppressed notification is judged by its cause and its channel, and an
//! unconfirmed notification by its history.

use std::time::Duration;

use chrono::{DateTime, Utc};

use nuncio_config::ConfiguredNames;
use nuncio_domain::health::balance::{FinalClass, classify_suppressed};
use nuncio_domain::phase::Phase;
use nuncio_domain::stats::{Dimension, GroupKey, Totals};
use nuncio_ledger::query::filter::{Filter, Moment, Subset};
use nuncio_ledger::stats::{Coverage, StatsQuery, StatsReport};
use nuncio_ledger::{Ledger, LedgerError};

/// A page reads each unconfirmed notification of its period, so it gives up if there are more than this.
const MAX_UNCONFIRMED: u32 = 10_000;

/// The other figures come from rollups, and must not wait long for these rows.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

const TOO_MANY: &str = "Too many messages ended in doubt to check which were closed on purpose, so the statistics may count those as lost.";

/// Fills in [`Totals::on_purpose`] for one query.
pub struct StoppedMessages<'a> {
    ledger: &'a Ledger,
    names: &'a ConfiguredNames,
    /// When each unconfirmed notification was stopped.
    closed_at: Vec<DateTime<Utc>>,
    pub warning: Option<String>,
}

impl<'a> StoppedMessages<'a> {
    /// Counts them in the groups of the `report`, which is the result of the `query`.
    #[nuncio_runtime::boxed]
    pub async fn add_to_report(
        ledger: &'a Ledger,
        names: &'a ConfiguredNames,
        query: &StatsQuery,
        report: &mut StatsReport,
    ) -> Result<Self, LedgerError> {
        let mut stopped = Self {
            ledger,
            names,
            closed_at: Vec::new(),
            warning: None,
        };
        let total = report.total();
        let mut counts: Vec<(GroupKey, u64)> = Vec::new();
        if total.suppressed > 0 {
            for group in ledger.stats(&by_cause(query)).await?.groups {
                if stopped.is_suppressed_on_purpose(&group.key) {
                    counts.push((group.key, group.totals.suppressed));
                }
            }
        }
        if total.unconfirmed > u64::from(MAX_UNCONFIRMED) {
            stopped.warning = Some(TOO_MANY.to_owned());
        } else if total.unconfirmed > 0 {
            let filter = closed_filter(names, &query.scope, &report.coverage);
            let rows =
                tokio::time::timeout(READ_TIMEOUT, ledger.rows(&filter, MAX_UNCONFIRMED + 1)).await;
            let rows = rows.ok().transpose()?;
            if rows
                .as_ref()
                .is_none_or(|rows| rows.len() > MAX_UNCONFIRMED as usize)
            {
                stopped.warning = Some(TOO_MANY.to_owned());
            }
            for row in rows.unwrap_or_default() {
                let error = row
                    .error_code
                    .clone()
                    .or(row.reason.clone())
                    .filter(|_| row.is_refused_in_log());
                let key = GroupKey {
                    channel: Some(row.channel),
                    provider: Some(row.provider),
                    error,
                    ..report.recipient_key(&row.recipient, row.accepted_at)
                };
                if let Some(at) = row.settled_at
                    && at < report.coverage.until
                    && key.is_in(&query.scope)
                {
                    stopped.closed_at.push(at);
                    counts.push((key, 1));
                }
            }
        }
        for (key, count) in counts {
            let key = key.project(&query.by);
            if let Ok(index) = report.groups.binary_search_by(|group| group.key.cmp(&key)) {
                report.groups[index].totals.on_purpose += count;
            }
        }
        Ok(stopped)
    }

    /// Counts them in the `points` of a chart. The `query` is the report's, without its groups.
    #[nuncio_runtime::boxed]
    pub async fn add_to_points(
        &self,
        query: &StatsQuery,
        step: Duration,
        starts: &[DateTime<Utc>],
        points: &mut [Option<Totals>],
    ) -> Result<(), LedgerError> {
        for at in &self.closed_at {
            let index = starts
                .partition_point(|start| start <= at)
                .saturating_sub(1);
            if let Some(Some(point)) = points.get_mut(index) {
                point.on_purpose += 1;
            }
        }
        let suppressed: u64 = points.iter().flatten().map(|point| point.suppressed).sum();
        if suppressed == 0 {
            return Ok(());
        }
        let series = self.ledger.stats_series(&by_cause(query), step).await?;
        for line in series
            .lines
            .iter()
            .filter(|line| self.is_suppressed_on_purpose(&line.key))
        {
            for pair in points.iter_mut().zip(&line.points) {
                if let (Some(point), Some(part)) = pair {
                    point.on_purpose += part.suppressed;
                }
            }
        }
        Ok(())
    }

    fn is_suppressed_on_purpose(&self, key: &GroupKey) -> bool {
        let channel = key
            .channel
            .as_ref()
            .and_then(|name| self.names.channels.get(name));
        let class = classify_suppressed(
            key.error.as_deref().unwrap_or(Phase::Suppressed.as_str()),
            channel.is_some_and(|it| it.has_lossy_limits()),
            channel.is_some_and(|it| it.ignores_suppression),
        );
        class == FinalClass::Stopped
    }
}

fn by_cause(query: &StatsQuery) -> StatsQuery {
    let mut query = query.clone();
    query.by.extend([Dimension::Channel, Dimension::Error]);
    query
}

fn closed_filter(names: &ConfiguredNames, scope: &GroupKey, period: &Coverage) -> Filter {
    let lossy = names
        .channels
        .iter()
        .filter(|(_, it)| it.ignores_suppression);
    Filter {
        channel: scope.channel.clone(),
        provider: scope.provider.clone(),
        phases: vec![Phase::Unconfirmed],
        subset: Some(Subset::Stopped),
        lossy_opt_outs: lossy.map(|(name, _)| name.clone()).collect(),
        ended_since: Some(Moment::At(period.since)),
        until: Some(Moment::At(period.until)),
        with_markers: true,
        ..Filter::default()
    }
}
