//! Adds overdue messages to delivery statistics, which count only those that have ended.

use chrono::{DateTime, Utc};

use nuncio_config::ConfiguredNames;
use nuncio_domain::stats::{Dimension, GroupKey, Totals};
use nuncio_health::overdue::Overdue;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::waiting::Wait;
use nuncio_ledger::stats::{StatsGroup, StatsReport};

/// Overdue messages of one group.
pub struct OverdueCount {
    key: GroupKey,
    /// When they came due.
    since: DateTime<Utc>,
    pub count: u64,
}

/// The filter for [`Overdue::read`]. [`in_scope`] needs whole channels, and applies the other conditions itself.
pub fn filter(scope: &GroupKey) -> Filter {
    Filter {
        channel: scope.channel.clone(),
        ..Filter::default()
    }
}

/// The overdue messages in `scope`, of any age, keyed like the groups of the `report`.
///
/// Each channel has as many as its balance says, like the overview's table and the metrics. The rows only add the
/// provider, the destination and the time.
pub fn in_scope(
    overdue: &Overdue,
    names: &ConfiguredNames,
    scope: &GroupKey,
    by: &[Dimension],
    report: &StatsReport,
) -> Vec<OverdueCount> {
    let mut all = Vec::new();
    for balance in &overdue.balances {
        let (channel, outside) = (balance.channel.as_ref(), balance.late.outside);
        let in_ledger = balance.waiting_too_long - outside.total();
        let rows = overdue.waiting.iter().map(|(row, _)| row);
        // The notification of a waiting resend is counted as sent.
        let rows = rows.filter(|row| Some(&row.channel) == channel && row.wait != Wait::Resend);
        let mut rest = balance.waiting_too_long - outside.in_queue;
        for row in rows.take(usize::try_from(in_ledger).unwrap_or(usize::MAX)) {
            let key = GroupKey {
                channel: channel.cloned(),
                provider: Some(row.provider.clone()),
                ..report.recipient_key(&row.recipient, row.accepted_at)
            };
            all.push((key, row.since, 1));
            rest -= 1;
        }
        // A stopped channel leaves its messages in RabbitMQ, which shows neither their recipients nor their ages.
        let first_provider = channel.and_then(|name| names.providers_of(name).first());
        for (provider, count) in [(first_provider, outside.in_queue), (None, rest)] {
            let key = GroupKey {
                channel: channel.cloned(),
                provider: provider.cloned(),
                ..GroupKey::default()
            };
            all.push((key, report.coverage.now, count));
        }
    }
    all.into_iter()
        .filter(|(key, _, count)| *count > 0 && key.is_in(scope))
        .map(|(key, since, count)| OverdueCount {
            key: key.project(by),
            since,
            count,
        })
        .collect()
}

/// Counts each in the step in which it came due, or in the first.
pub fn add_to_points(
    late: &[OverdueCount],
    starts: &[DateTime<Utc>],
    points: &mut [Option<Totals>],
) {
    for one in late {
        let step = starts.partition_point(|start| *start <= one.since);
        if let Some(point) = points.get_mut(step.saturating_sub(1)) {
            point.get_or_insert_default().overdue += one.count;
        }
    }
}

/// `groups` are, and remain, sorted by key.
pub fn add_to_groups(late: Vec<OverdueCount>, groups: &mut Vec<StatsGroup>) {
    for OverdueCount { key, count, .. } in late {
        let index = groups.binary_search_by(|group| group.key.cmp(&key));
        let index = index.unwrap_or_else(|index| {
            let totals = Totals::default();
            groups.insert(index, StatsGroup { key, totals });
            index
        });
        groups[index].totals.overdue += count;
    }
}
