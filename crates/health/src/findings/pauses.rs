//! Findings about paused channels and providers.
//!
//! For `long_pause`, messages in RabbitMQ are assumed to have waited since the pause began.

use chrono::TimeDelta;

use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ledger::unsent::waiting::capped;
use nuncio_ops::outages::describe_pause;
use nuncio_output::format::{self, number};

/// A pause that holds messages for this long may have been forgotten.
const LONG_PAUSE: TimeDelta = TimeDelta::hours(1);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::CategoryRenamed,
            Urgency::Critical,
            "A channel's category has changed",
            "runbook.md#task-a-category-was-renamed",
        )
        .acknowledgeable()
        .alert("NuncioCategoryRenamed", 0)
        .remedy("Give {channel} its former category again, or acknowledge the change if it may send to those who opted out of that category."),
        define(
            FindingCode::LongPause,
            Urgency::Warning,
            "A long pause holds messages",
            "runbook.md#task-pause-a-channel",
        )
        .reads(&[Input::Queues])
        .alert("NuncioLongPause", 0)
        .remedy("Resume sending on {channel}, or cancel the messages that it holds."),
        define(
            FindingCode::Paused,
            Urgency::Warning,
            "Sending is paused",
            "runbook.md#task-pause-a-channel",
        )
        .remedy("Resume sending once the pause is no longer needed."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let pauses = status
        .outages
        .pauses
        .iter()
        .map(|it| paused(status, names, it));
    let long = status
        .channels
        .iter()
        .filter_map(|it| long_pause(status, names, it));
    pauses.chain(long).collect()
}

fn paused(status: &StatusSnapshot, names: &ConfiguredNames, pause: &Pause) -> HealthFinding {
    let name = format::name(&pause.name);
    let (count, blocked) = blocked_by(status, names, pause.part, &pause.name);
    if let Some(change) = &pause.category_change {
        let headline = format!("The channel {name} is held: {}", pause.reason);
        let details = format!(
            "It would send to people who have opted out of {:?}. Restore that category, and restart every process.{blocked}",
            change.old
        );
        let command = Step::List(vec![
            Condition::Phase(PhaseFilter::Queued),
            Condition::Channel(pause.name.clone()),
        ]);
        return HealthFinding::new(FindingCode::CategoryRenamed, headline, details, command)
            .on_channel(&pause.name, count);
    }
    let (headline, details) = (
        format!("The {} {name} is paused", pause.part.as_str()),
        describe_pause(pause).then(blocked),
    );
    let command = Step::Resume(pause.part, pause.name.clone());
    HealthFinding {
        channel: (pause.part == PauseTarget::Channel).then(|| pause.name.clone()),
        provider: (pause.part == PauseTarget::Provider).then(|| pause.name.clone()),
        count,
        total: count,
        ..HealthFinding::new(FindingCode::Paused, headline, details, command)
    }
}

fn long_pause(
    status: &StatusSnapshot,
    names: &ConfiguredNames,
    counts: &ChannelCounts,
) -> Option<HealthFinding> {
    let channel = &counts.channel;
    let pause = status.outages.stop_of(names, channel)?.pause?;
    let in_queue = u64::from(status.queues.waiting(channel).unwrap_or_default());
    // AMQP cannot peek at a message's age.
    let oldest = counts.waiting_since.filter(|_| in_queue == 0);
    let count = (counts.waiting + counts.in_line).unsigned_abs() + in_queue;
    let held = counts.now - pause.since.max(oldest.unwrap_or(pause.since));
    let headline = format!("{} held by a long pause on {channel}", number(count));
    let details = format!("It has held them for up to {}.", format::span(held));
    let command = Step::Resume(pause.part, pause.name.clone());
    let finding = HealthFinding::new(FindingCode::LongPause, headline, details, command);
    (count > 0 && held >= LONG_PAUSE && pause.category_change.is_none())
        .then(|| finding.on_channel(channel, count))
}

/// Counts and describes what waits on the stopped channels that an outage affects.
pub(super) fn blocked_by(
    status: &StatusSnapshot,
    names: &ConfiguredNames,
    part: PauseTarget,
    name: &String,
) -> (u64, String) {
    let (mut count, mut text) = (0, String::new());
    for one in &status.blocked {
        let channel = &one.channel;
        let is_affected = match part {
            PauseTarget::Channel => channel == name,
            PauseTarget::Provider => names.providers_of(channel).contains(name),
        };
        let in_queue = u64::from(status.queues.waiting(channel).unwrap_or_default());
        if !is_affected || (one.rows == 0 && in_queue == 0) {
            continue;
        }
        count += one.rows as u64 + in_queue;
        text += &format!(
            " Waiting on {channel}: {} in the ledger{}.",
            capped(one.rows),
            status.describe_queued(in_queue)
        );
        if let expiring @ 1.. = one.expire + status.expiring_in_queue(names, channel) {
            text += &format!(" Up to {} expire within an hour.", number(expiring));
        }
    }
    (count, text)
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;
    use nuncio_engine::broker::queue_depth::QueueDepth;
    use nuncio_ops::queues::ChannelQueues;

    #[test]
    fn a_pause_is_long_once_it_has_held_messages_for_an_hour() {
        let ago = |minutes: i64| DateTime::UNIX_EPOCH - TimeDelta::minutes(minutes);
        let names = ConfiguredNames::of_sms(&[("sms", &["sms"], "")]);
        for part in [PauseTarget::Channel, PauseTarget::Provider] {
            for (paused, due, in_queue, expected) in [
                (600, None, 0, false),
                (600, Some(59), 0, false),
                (59, Some(600), 1, false),
                (60, Some(60), 0, true),
                (60, None, 1, true),
            ] {
                let mut status = StatusSnapshot::default();
                status.outages.pauses.push(Pause {
                    category_change: None,
                    part,
                    name: "sms".into(),
                    since: ago(paused),
                    until: None,
                    by: "ann".into(),
                    reason: "ticket 7".into(),
                    now: ago(0),
                });
                status.channels.push(ChannelCounts {
                    channel: "sms".into(),
                    waiting: due.is_some().into(),
                    waiting_since: due.map(ago),
                    ..ChannelCounts::default()
                });
                status.queues.queues.push(ChannelQueues {
                    own: QueueDepth {
                        channel: "sms".into(),
                        queue: "nuncio.sms".into(),
                        messages: in_queue,
                        consumers: 0,
                    },
                    is_missing: false,
                    dead: None,
                    skip_dead_until: None,
                    expires_after: None,
                });
                assert_eq!(
                    evaluate(&status, &names)
                        .iter()
                        .any(|it| it.code == FindingCode::LongPause),
                    expected,
                    "{paused} {due:?} {in_queue}"
                );
            }
        }
    }
}
