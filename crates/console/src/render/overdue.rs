//! Adds overdue messages to delivery statistics, which count only those that have ended.

use chrono::{DateTime, Utc};

use nuncio_config::ConfiguredNames;
use nuncio_domain::stats::{Dimension, GroupKey, Totals};
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::waiting::Wait;
use nuncio_ledger::stats::{StatsGroup, StatsReport};
use nuncio_ops::overdue::Overdue;

/// Overdue messages of one group.
pub struct OverdueCount {
    key: GroupKey,
    /// When they came due.
    since: DateTime<Utc>,
    pub count: u64,
}

/// The filter for [`Overdue::read`]. [`in_scope`] applies the other conditions, which have no index.
pub fn filter(scope: &GroupKey) -> Filter {
    Filter {
        channel: scope.channel.clone(),
        provider: scope.provider.clone(),
        ..Filter::default()
    }
}

/// The overdue messages in `scope`, of any age, keyed like the groups of the `report`.
pub fn in_scope(
    overdue: &Overdue,
    names: &ConfiguredNames,
    scope: &GroupKey,
    by: &[Dimension],
    report: &StatsReport,
) -> Vec<OverdueCount> {
    // The notification of a waiting resend is counted as sent.
    let rows = overdue
        .waiting
        .iter()
        .filter(|(row, _)| row.wait != Wait::Resend);
    let in_ledger = rows.map(|(row, _)| {
        let key = GroupKey {
            channel: Some(row.channel.clone()),
            provider: Some(row.provider.clone()),
            ..report.recipient_key(scope, &row.recipient)
        };
        (key, row.since, 1)
    });
    // A stopped channel leaves its messages in RabbitMQ, which shows neither their recipients nor their ages.
    let in_queues = overdue.balances.iter().filter_map(|one| {
        let key = GroupKey {
            channel: one.channel.clone(),
            provider: names.providers_of(one.channel.as_ref()?).first().cloned(),
            ..GroupKey::default()
        };
        Some((key, report.coverage.now, one.late.outside.in_queue))
    });
    in_ledger
        .chain(in_queues)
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
