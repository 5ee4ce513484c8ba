//! The finding about a channel that has used most or all of its budget.

use chrono::{DateTime, Utc};

use crate::findings::definition::define;
use crate::findings::finding::{notifications, percent};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::stats::Dimension;
use nuncio_ledger::claim::quota::BudgetUsage;
use nuncio_output::format::{self, number};

/// A budget of which this much is used is a warning. An exhausted one is critical.
const WARNING_PERCENT: u64 = 80;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Budget,
            Urgency::ByRule,
            "A budget is running out",
            "runbook.md#task-a-budget-is-running-out",
        )
        .alert("NuncioBudget", 1)
        .remedy("Check that the traffic on {channel} is real, and then raise its `budget` and restart the workers."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .budgets
        .iter()
        .filter_map(|(channel, quota, usage)| status.budget(names, channel, *quota, *usage, now))
        .collect()
}

impl StatusSnapshot {
    fn budget(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        quota: Quota,
        usage: BudgetUsage,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let (count, total) = (usage.used.unsigned_abs(), u64::from(quota.limit));
        let level = if usage.is_exhausted {
            Level::Critical
        } else if count * 100 >= total * WARNING_PERCENT {
            Level::Warning
        } else {
            return None;
        };
        let counts = self.channels.iter().find(|one| one.channel == channel);
        let in_ledger = counts.map_or(0, |one| one.waiting);
        let messages = self.waiting_messages(channel);
        let progress = self.progress(names, channel, now);
        let expiring = progress.map_or(0, |progress| messages.expected_loss(progress));
        let (headline, effect) = match level {
            Level::Critical => (
                format!("The budget of {channel} is exhausted"),
                format!(
                    "Waiting: {} in the ledger{}.{}",
                    notifications(in_ledger),
                    self.describe_queued(messages.in_queue),
                    match expiring {
                        0 => String::new(),
                        some => format!(" Up to {} will expire before then.", number(some)),
                    }
                ),
            ),
            Level::Warning => (
                format!(
                    "{} of the budget of {channel} is used",
                    percent(count, total)
                ),
                "Messages that do not fit will wait until then.".to_owned(),
            ),
        };
        let details = format!(
            "{} of {} are used, and it resets in {}. {effect} Check that the traffic is real before you raise `budget`.",
            number(count),
            number(total),
            format::span(usage.resets_at - now)
        );
        let command = usage_command(channel);
        Some(HealthFinding {
            total,
            since: Some(usage.resets_at - quota.period),
            waiting: (usage.is_exhausted).then_some(in_ledger.unsigned_abs() + messages.in_queue),
            expiring: usage.is_exhausted.then_some(expiring),
            ..HealthFinding::new(FindingCode::Budget, headline, details, command)
                .rated(level)
                .on_channel(channel, count)
        })
    }
}

pub(super) fn usage_command(channel: &str) -> Step {
    Step::Stats(vec![
        Condition::Since(Since::Hours(24)),
        Condition::Channel(channel.to_owned()),
        Condition::By(Dimension::Country),
    ])
}
