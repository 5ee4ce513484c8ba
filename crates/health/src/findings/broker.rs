//! Findings about RabbitMQ.

use chrono::{DateTime, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_engine::broker::queue_depth::QueueDepth;
use nuncio_ledger::incident::broker_incidents::BrokerIncident;
use nuncio_ledger::process::consumers::ForeignConsumers;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::BrokerUnreachable,
            Urgency::Critical,
            "RabbitMQ is unreachable",
            "runbook.md#task-the-broker-is-unreachable",
        )
        .reads(&[Input::Queues])
        .remedy("Start RabbitMQ, or correct `broker.url` or the network in between."),
        define(
            FindingCode::BrokerBlocked,
            Urgency::Critical,
            "RabbitMQ blocks publishing",
            "runbook.md#task-the-broker-blocks-publishing",
        )
        .reads(&[Input::Queues])
        .alert("NuncioBrokerBlocked", 2)
        .remedy("Free memory or disk space on the RabbitMQ node that has the alarm."),
        define(
            FindingCode::TopologyBroken,
            Urgency::Critical,
            "A queue or exchange is unusable",
            "runbook.md#task-a-queue-or-exchange-is-missing",
        )
        .reads(&[Input::Queues])
        .alert("NuncioTopologyBroken", 2)
        .remedy("Create the queue or exchange that the check names, or change nuncio's configuration to match the existing one."),
        define(
            FindingCode::TopologyRecreated,
            Urgency::Warning,
            "A queue or exchange was recreated",
            "runbook.md#task-a-queue-or-exchange-is-missing",
        )
        .acknowledgeable()
        .alert("NuncioTopologyRecreated", 0)
        .remedy("Publish the lost messages again under the same keys, and remove what deleted the queue or exchange."),
        define(
            FindingCode::ForeignConsumers,
            Urgency::Warning,
            "Another program reads a queue",
            "runbook.md#task-another-program-reads-a-queue",
        )
        .reads(&[Input::Queues])
        .acknowledgeable()
        .alert("NuncioForeignConsumers", 0)
        .remedy("Stop the other consumer of the queue of {channel}, or give it a queue of its own."),
        define(
            FindingCode::QueueBlocked,
            Urgency::Critical,
            "An unreadable message blocks a queue",
            "runbook.md#task-a-worker-is-not-ready",
        )
        .reads(&[Input::Queues, Input::Sending])
        .alert("NuncioQueueBlocked", 5)
        .remedy("Give the queue of {channel} a RabbitMQ policy with a `delivery-limit`, and make its producers write properties such as `correlation_id` in UTF-8."),
        define(
            FindingCode::DeadLetters,
            Urgency::ByCount,
            "Messages are dead-lettered",
            "runbook.md#task-messages-in-a-dead-letter-queue",
        )
        .reads(&[Input::DeadLetterQueue])
        .alert("NuncioDeadLetters", 5)
        .remedy("Remove the limit or the fault that dead-lettered the messages, and then move them back."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::from_iter(status.queues.error.as_deref().map(broker_unreachable));
    all.extend(status.queues.dead_letters().map(dead_letters));
    let missing = status.queues.queues.iter().filter(|queue| queue.is_missing);
    all.extend(missing.map(|queue| missing_queue(&queue.own)));
    let (incidents, now) = (
        &status.health.broker_incidents,
        status.health.now.unwrap_or_default(),
    );
    all.extend(incidents.iter().map(|(one, at)| match &one.channel {
        Some(channel) if one.code == FindingCode::QueueBlocked => {
            let waiting = status.queues.waiting(channel).unwrap_or_default();
            blocked_queue(channel, &one.detail).on_channel(channel, waiting.into())
        }
        _ => incident(one, *at, now),
    }));
    for foreign in &status.health.foreign_consumers {
        let (code, channel) = (FindingCode::ForeignConsumers, foreign.channel.as_str());
        if status.health.acknowledged_at(code, Some(channel), None) < Some(foreign.since) {
            all.push(foreign_consumers(foreign, now));
        }
    }
    all
}

fn blocked_queue(channel: &str, queue: &str) -> HealthFinding {
    let headline = format!("An unreadable message blocks the queue of {channel}");
    let details = text![
        "One of its properties, such as `correlation_id`, or a header's name is not UTF-8. It closes the connection of each \
         worker that receives it, so more workers do not help. A policy with a `delivery-limit` makes RabbitMQ dead-letter it. ",
        RichText::by_interface(
            "Add `-p VHOST` to the command for another virtual host than `/`.",
            "For another virtual host than `/`, see the runbook."
        ),
        " A classic queue has no such limit: remove its first message in RabbitMQ's management UI.",
    ];
    let command = Step::LimitDeliveries {
        queue: queue.to_owned(),
    };
    HealthFinding::new(FindingCode::QueueBlocked, headline, details, command)
}

fn incident(incident: &BrokerIncident, at: DateTime<Utc>, now: DateTime<Utc>) -> HealthFinding {
    let (code, detail) = (incident.code, &incident.detail);
    let (headline, details) = if code == FindingCode::BrokerBlocked {
        let details = format!(
            "It is {detail}. Producers wait or fail until the alarm clears. Workers keep consuming."
        );
        ("RabbitMQ blocks publishing".to_owned(), details.into())
    } else if code == FindingCode::TopologyRecreated {
        let details = text![
            "It was missing until ",
            RichText::since(at, now),
            ". Messages that it held, or that were published to it meanwhile, are gone: publish them again with the same keys.",
        ];
        (format!("A worker recreated {detail}"), details)
    } else {
        let details = format!("Messages may be lost, because a worker {detail}");
        (
            "A queue or exchange is missing or unusable".to_owned(),
            details.into(),
        )
    };
    HealthFinding {
        channel: incident.channel.clone(),
        ..HealthFinding::new(code, headline, details, Step::Check)
    }
}

fn foreign_consumers(foreign: &ForeignConsumers, now: DateTime<Utc>) -> HealthFinding {
    let headline = format!("Another program reads the queue of {}", foreign.channel);
    let details = text![
        "The queue has had more consumers than this ledger has workers since ",
        RichText::since(foreign.since, now),
        ". RabbitMQ gives each message to only one consumer, so some messages never reach this ledger. Look for a \
         staging system or an old consumer with `rabbitmqctl list_consumers`, and stop it or give it its own queue.",
    ];
    let command = Step::Workers;
    let finding = HealthFinding::new(FindingCode::ForeignConsumers, headline, details, command);
    HealthFinding {
        since: Some(foreign.since),
        ..finding.on_channel(&foreign.channel, 0)
    }
}

fn missing_queue(own: &QueueDepth) -> HealthFinding {
    let headline = format!("The queue {} is missing", format::name(&own.queue));
    let details = "Messages for it may be lost. `broker.declare` is false, so create and bind it, or start its node.";
    HealthFinding::new(FindingCode::TopologyBroken, headline, details, Step::Check)
        .on_channel(&own.channel, 0)
}

fn broker_unreachable(error: &str) -> HealthFinding {
    let headline = "RabbitMQ is unreachable";
    let details = format!(
        "Queues and dead letters cannot be counted: {error}. Workers that cannot reach it either receive no new messages."
    );
    HealthFinding::new(
        FindingCode::BrokerUnreachable,
        headline,
        details,
        Step::Check,
    )
}

fn dead_letters(dead: &QueueDepth) -> HealthFinding {
    let (channel, queue) = (format::name(&dead.channel), format::name(&dead.queue));
    let headline = format!("{} dead-lettered on {channel}", number(dead.messages));
    let details = format!(
        "RabbitMQ moved them to {queue}, so they are not in the ledger. Its reasons are a length limit (maxlen), a TTL (expired), crashing workers (delivery_limit) and another consumer (rejected). A redrive reports which applied."
    );
    let command = Step::Redrive {
        channel: dead.channel.to_string(),
    };
    HealthFinding::new(FindingCode::DeadLetters, headline, details, command)
        .on_channel(&dead.channel, dead.messages.into())
}

/// Whether an unreadable message explains why the channel's messages wait.
pub(super) fn is_queue_blocked(status: &StatusSnapshot, channel: &str) -> bool {
    status.health.broker_incidents.iter().any(|(one, _)| {
        one.code == FindingCode::QueueBlocked && one.channel.as_deref() == Some(channel)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_command_line_names_the_flag_for_a_virtual_host() {
        let details = blocked_queue("sms", "nuncio.sms").details;
        assert!(details.to_string().contains("`-p VHOST`"));
        assert!(!details.for_console().contains("-p "));
    }
}
