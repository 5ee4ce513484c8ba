//! Findings about parts of the system that do not work: providers, pauses, processes, the broker, intake and events.

use super::StatusSnapshot;
use super::findings::HealthFinding;
use crate::workers::crash_loops;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::Level::{Critical, Warning};
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_ledger::event::EventBacklog;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ledger::unsent::waiting::capped;
use nuncio_ops::outages::{describe_pause, describe_provider};
use nuncio_output::format::{self, number};

impl StatusSnapshot {
    pub(super) fn interruptions(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let providers = self.outages.unavailable.iter();
        let mut all: Vec<_> = providers.map(|one| self.unavailable(names, one)).collect();
        all.extend(self.failing_providers(names));
        all.extend(super::avoided::findings(&self.outages, names));
        all.extend((self.outages.pauses.iter()).map(|one| self.paused(names, one)));
        all.extend(crash_loops(&self.processes).iter().map(|host| {
            let text = [
                "A worker is crash-looping".to_owned(),
                host.to_string(),
                "nuncio workers".to_owned(),
            ];
            HealthFinding::new(FindingCode::CrashLoop, text)
        }));
        all.extend(self.broker_findings());
        all.extend((self.events.iter().filter(|one| one.is_late())).map(late_events));
        all
    }

    fn unavailable(
        &self,
        names: &ConfiguredNames,
        provider: &UnavailableProvider,
    ) -> HealthFinding {
        let name = format::name(&provider.provider);
        let command = if provider.cause.needs_probe() {
            format!("nuncio providers try {name}")
        } else {
            format!("nuncio list --phase queued --provider {name}")
        };
        let is_critical =
            provider.cause.needs_probe() && self.holds_messages(names, &provider.provider);
        let level = if is_critical { Critical } else { Warning };
        let (count, blocked) = self.blocked_by(names, PauseTarget::Provider, &provider.provider);
        let (code, headline) = (
            FindingCode::ProviderUnavailable,
            format!("Provider {name} is unavailable"),
        );
        let details = describe_provider(provider).then(blocked);
        HealthFinding {
            provider: Some(provider.provider.clone()),
            cause: Some(provider.cause.as_str().to_owned()),
            count,
            total: count,
            ..HealthFinding::with_times(code, headline, details, command).rated(level)
        }
    }

    /// Whether a channel with this provider has messages, and no healthy provider for them.
    pub(super) fn holds_messages(&self, names: &ConfiguredNames, provider: &String) -> bool {
        let mut channels = names.channels.keys();
        channels.any(|channel| {
            self.outages.is_stopped_with(names, channel, provider) && !self.is_idle(channel)
        })
    }

    /// Whether a channel is known to have no message waiting or in doubt.
    fn is_idle(&self, channel: &str) -> bool {
        let is_empty = |it: &ChannelCounts| {
            it.waiting + it.in_line + it.in_flight + it.in_doubt + it.retrying + it.parked == 0
        };
        self.channels
            .iter()
            .any(|it| it.channel == channel && is_empty(it))
            && !self
                .health
                .failed_requests
                .iter()
                .any(|it| it.channel == channel && it.retrying > 0)
            && self.queues.error.is_none()
            && self.queues.waiting(channel).unwrap_or_default() == 0
    }

    fn paused(&self, names: &ConfiguredNames, pause: &Pause) -> HealthFinding {
        let name = format::name(&pause.name);
        let (count, blocked) = self.blocked_by(names, pause.part, &pause.name);
        if let Some(change) = &pause.category_change {
            let text = [
                format!("The channel {name} is held: {}", pause.reason),
                format!(
                    "It would send to people who have opted out of {:?}. Restore that category, and restart every process.{blocked}",
                    change.old
                ),
                format!("nuncio list --phase queued --channel {name}"),
            ];
            return HealthFinding::new(FindingCode::CategoryRenamed, text)
                .on_channel(&pause.name, count);
        }
        let (headline, details) = (
            format!("The {} {name} is paused", pause.part.as_str()),
            describe_pause(pause).then(blocked),
        );
        let command = format!("nuncio resume --{} {name}", pause.part.as_str());
        HealthFinding {
            channel: (pause.part == PauseTarget::Channel).then(|| pause.name.clone()),
            provider: (pause.part == PauseTarget::Provider).then(|| pause.name.clone()),
            count,
            total: count,
            ..HealthFinding::with_times(FindingCode::Paused, headline, details, command)
        }
    }

    /// Counts and describes what waits on the stopped channels that an outage affects.
    fn blocked_by(
        &self,
        names: &ConfiguredNames,
        part: PauseTarget,
        name: &String,
    ) -> (u64, String) {
        let (mut count, mut text) = (0, String::new());
        for one in &self.blocked {
            let channel = &one.channel;
            let is_affected = match part {
                PauseTarget::Channel => channel == name,
                PauseTarget::Provider => names.providers_of(channel).contains(name),
            };
            let in_queue = u64::from(self.queues.waiting(channel).unwrap_or_default());
            if !is_affected || (one.rows == 0 && in_queue == 0) {
                continue;
            }
            count += one.rows as u64 + in_queue;
            text += &format!(
                " Waiting on {channel}: {} in the ledger{}.",
                capped(one.rows),
                self.describe_queued(in_queue)
            );
            if let expiring @ 1.. = one.expire + self.expiring_in_queue(names, channel) {
                text += &format!(" Up to {} expire within an hour.", number(expiring));
            }
        }
        (count, text)
    }

    /// ", and 50 in RabbitMQ", or nothing.
    pub(super) fn describe_queued(&self, in_queue: u64) -> String {
        match (in_queue, &self.queues.error) {
            (_, Some(_)) => ", and an unknown number in RabbitMQ".to_owned(),
            (0, None) => String::new(),
            (_, None) => format!(", and {} in RabbitMQ", number(in_queue)),
        }
    }
}

fn late_events(waiting: &EventBacklog) -> HealthFinding {
    let details = format!(
        "The {} is not accepting events: {} waiting, the oldest for {}. The application receives status changes late.",
        waiting.destination.as_str(),
        number(waiting.events),
        format::duration(waiting.oldest)
    );
    let text = [
        "Events are late".to_owned(),
        details,
        "nuncio events list".to_owned(),
    ];
    HealthFinding {
        count: waiting.events.unsigned_abs(),
        total: waiting.events.unsigned_abs(),
        ..HealthFinding::new(FindingCode::EventsLate, text)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chrono::DateTime;

    use super::*;
    use nuncio_domain::send::avoidance::{ProviderEvent, ProviderRecord};
    use nuncio_domain::send::breaker::TripCause;
    use nuncio_ledger::availability::routes::FailingProvider;

    #[test]
    fn an_unavailable_provider_is_critical_only_while_messages_have_no_healthy_one() {
        let now = DateTime::UNIX_EPOCH;
        let down = UnavailableProvider {
            provider: "down".into(),
            cause: TripCause::Failing,
            detail: String::new(),
            since: now,
            times: 1,
            pause_left: Duration::ZERO,
            probe_left: Duration::ZERO,
            probed_at: None,
            now,
        };
        for (providers, waiting, in_doubt, broker_error, expected) in [
            ("up down", 1, 1, None, Warning),
            ("avoided", 1, 1, None, Warning),
            ("avoided down", 1, 0, None, Critical),
            ("down", 0, 1, None, Critical),
            ("down", 0, 0, None, Warning),
            ("down", 0, 0, Some("unreachable"), Critical),
        ] {
            let listed = Vec::from_iter(providers.split(' '));
            let names = ConfiguredNames::of_sms(&[("sms", &listed, "")]);
            let mut status = StatusSnapshot::default();
            status.queues.error = broker_error.map(str::to_owned);
            status.channels.push(ChannelCounts {
                channel: "sms".into(),
                waiting,
                in_doubt,
                ..ChannelCounts::default()
            });
            status.outages.unavailable.push(down.clone());
            status.outages.failing.push(FailingProvider {
                provider: "avoided".into(),
                record: ProviderRecord::default().after(ProviderEvent::Failed(2), now),
                now,
            });
            assert_eq!(
                status.unavailable(&names, &down).level,
                expected,
                "{providers}"
            );
        }
    }
}
