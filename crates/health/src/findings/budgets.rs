//! Findings about messages that cannot be sent in time: backlogs that will expire, and budgets.

use chrono::{DateTime, Utc};

use super::StatusSnapshot;
use super::findings::{HealthFinding, percent};
use super::stalls::notifications;
use nuncio_config::ConfiguredNames;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::health::backlog::Progress;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::claim::quota::BudgetUsage;
use nuncio_output::format::{self, number};

impl StatusSnapshot {
    pub(super) fn backlog(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let progress = self.progress(names, channel, now)?;
        let waiting = self.waiting_messages(channel);
        let (level, count) = waiting.expiring(progress)?;
        let in_ledger: u64 = waiting.in_ledger.iter().map(|(_, count)| count).sum();
        let mut parts = Vec::new();
        if let Some(first) = waiting.in_ledger.iter().map(|(left, _)| *left).min() {
            let (count, first) = (number(in_ledger), format::span(first));
            parts.push(format!(
                "{count} wait in the ledger, and the first expires in {first}."
            ));
        }
        if let Some(left) = (waiting.queue_lifetime(progress)).filter(|_| waiting.in_queue > 0) {
            let (count, left) = (number(waiting.in_queue), format::span(left));
            parts.push(format!(
                "{count} wait in RabbitMQ, and may have only {left} left."
            ));
        }
        let stop = self.outages.stop_of(names, channel);
        let (cause, command) = match (progress, stop.map(|stop| stop.pause)) {
            (_, None) if self.health.exhausted_budget(channel).is_some() => {
                ("Its budget is exhausted.".into(), usage_command(channel))
            }
            (Progress::Sending(rate), _) => (
                format!("The channel sends {} a minute.", number(rate)),
                format!("nuncio stats --since 15m --channel {channel} --by provider"),
            ),
            (_, Some(Some(pause))) => (
                format!("The {} is paused.", pause.part.as_str()),
                format!("nuncio resume --{} {}", pause.part.as_str(), pause.name),
            ),
            (
                Progress::Stopped {
                    remaining: Some(_), ..
                },
                None,
            ) => (
                "Its providers are rate limiting requests.".into(),
                format!("nuncio list --channel {channel}"),
            ),
            (_, Some(None)) => ("No provider is available.".into(), "nuncio check".into()),
            (_, None) => (
                "No worker consumes the queue.".into(),
                "nuncio workers".into(),
            ),
        };
        parts.push(cause);
        let headline = format!("Up to {} will expire on {channel}", number(count));
        let text = [headline, parts.join(" "), command];
        Some(HealthFinding {
            channel: Some(channel.to_owned()),
            count,
            total: in_ledger + waiting.in_queue,
            ..HealthFinding::new(FindingCode::BacklogExpiring, text).rated(level)
        })
    }

    pub(super) fn budget(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        quota: Quota,
        usage: BudgetUsage,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let (count, total) = (usage.used.unsigned_abs(), u64::from(quota.limit));
        let level = quota.level(count, usage.is_exhausted)?;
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
        let text = [headline, details, usage_command(channel)];
        Some(HealthFinding {
            total,
            since: Some(usage.resets_at - quota.period),
            waiting: (usage.is_exhausted).then_some(in_ledger.unsigned_abs() + messages.in_queue),
            expiring: usage.is_exhausted.then_some(expiring),
            ..HealthFinding::new(FindingCode::Budget, text)
                .rated(level)
                .on_channel(channel, count)
        })
    }
}

fn usage_command(channel: &str) -> String {
    format!("nuncio stats --since 24h --channel {channel} --by country")
}
