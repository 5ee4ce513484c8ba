//! Findings about messages that wait: for a worker, for a retry, for too long, or until they expire.

pub(crate) mod expiry;
pub mod overdue;
pub mod paced;
pub mod progress;

use chrono::TimeDelta;

use crate::findings::broker::is_queue_blocked;
use crate::findings::definition::{Input, define};
use crate::findings::finding::notifications;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::stats::Dimension;
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_output::format::number;

/// How long a due notification waits before the lack of a worker is reported. A restart takes less.
const UNCLAIMED_AFTER: TimeDelta = TimeDelta::seconds(30);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::NoWorker,
            Urgency::Critical,
            "Messages wait for a worker",
            "runbook.md#task-a-worker-is-not-ready",
        )
        .reads(&[Input::Queues, Input::Sending])
        .alert("NuncioOverdue", 5)
        .remedy("Start a worker that has {channel} in its configuration, with `nuncio run`."),
        define(
            FindingCode::Retrying,
            Urgency::Warning,
            "Messages keep being retried",
            "runbook.md#task-messages-are-retried-or-end-unsent",
        )
        .reads(&[Input::Sending])
        .alert("NuncioUnsent", 15)
        .remedy("Correct the error that the provider returns for the messages on {channel}, or add a spare provider."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    for counts in status
        .channels
        .iter()
        .filter(|it| !status.is_held(names, &it.channel))
    {
        if !is_queue_blocked(status, &counts.channel) {
            all.extend(no_worker(status, counts));
        }
        all.extend(retrying(counts));
    }
    all
}

fn no_worker(status: &StatusSnapshot, counts: &ChannelCounts) -> Option<HealthFinding> {
    let channel = &counts.channel;
    let queue = status.queues.get(channel).map(|queue| &queue.own);
    let in_queue = u64::from(queue.map_or(0, |queue| queue.messages));
    let is_unclaimed =
        (counts.waiting_since).is_some_and(|since| counts.now - since > UNCLAIMED_AFTER);
    let is_unread = in_queue > 0 && queue.is_some_and(|queue| queue.consumers == 0);
    let (applies, headline) = match status
        .processes
        .iter()
        .any(ProcessRecord::is_running_worker)
    {
        true => (
            is_unread && counts.in_flight == 0,
            "No worker consumes the queue of",
        ),
        false => (in_queue > 0 || is_unclaimed, "No worker is running for"),
    };
    let details = format!(
        "Waiting: {} in the ledger{}. They are sent when a worker starts, unless they expire first.",
        notifications(counts.waiting),
        status.describe_queued(in_queue)
    );
    let headline = format!("{headline} {channel}");
    let finding = HealthFinding::new(FindingCode::NoWorker, headline, details, Step::Workers);
    applies.then(|| finding.on_channel(channel, counts.waiting.unsigned_abs() + in_queue))
}

fn retrying(counts: &ChannelCounts) -> Option<HealthFinding> {
    let (channel, count) = (&counts.channel, counts.retrying.unsigned_abs());
    let headline = format!("{} waiting for a retry on {channel}", number(count));
    let details = "They came due over 15 minutes ago, and no provider has accepted them yet.";
    let command = Step::List(vec![
        Condition::Phase(PhaseFilter::Retrying),
        Condition::Channel(channel.clone()),
    ]);
    (count > 0).then(|| {
        HealthFinding::new(FindingCode::Retrying, headline, details, command)
            .on_channel(channel, count)
    })
}

impl StatusSnapshot {
    /// ", and 50 in RabbitMQ", or nothing.
    pub(crate) fn describe_queued(&self, in_queue: u64) -> String {
        match (in_queue, &self.queues.error) {
            (_, Some(_)) => ", and an unknown number in RabbitMQ".to_owned(),
            (0, None) => String::new(),
            (_, None) => format!(", and {} in RabbitMQ", number(in_queue)),
        }
    }
}

/// Shows how fast each provider has been sending for a channel.
fn recent_sends(channel: &str) -> Step {
    Step::Stats(vec![
        Condition::Since(Since::Minutes(15)),
        Condition::Channel(channel.to_owned()),
        Condition::By(Dimension::Provider),
    ])
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;
    use nuncio_ledger::incident::broker_incidents::BrokerIncident;

    #[test]
    fn a_late_backlog_is_reported_once_under_its_cause() {
        let names = ConfiguredNames::of_sms(&[("sms", &["sms"], "")]);
        for (has_worker, is_blocked, expected) in [
            (true, false, FindingCode::Overdue),
            (false, false, FindingCode::NoWorker),
            (true, true, FindingCode::QueueBlocked),
            (false, true, FindingCode::QueueBlocked),
        ] {
            let (mut status, now) = (StatusSnapshot::default(), DateTime::UNIX_EPOCH);
            status.channels.push(ChannelCounts {
                channel: "sms".into(),
                waiting: 1,
                waiting_since: Some(now - TimeDelta::minutes(6)),
                now,
                ..ChannelCounts::default()
            });
            status.processes.push(ProcessRecord {
                roles: "worker".into(),
                stopped: !has_worker,
                ..ProcessRecord::default()
            });
            if is_blocked {
                let incident =
                    BrokerIncident::new(FindingCode::QueueBlocked, Some("sms"), "nuncio.sms");
                status.health.broker_incidents.push((incident, now));
            }
            let codes = Vec::from_iter(status.findings(&names).iter().map(|it| it.code));
            assert_eq!(codes, [expected], "{has_worker} {is_blocked}");
        }
    }
}
