//! Decides how urgent a finding is, for `/health`, the chat, the console, `nuncio status` and Prometheus alike.
//!
//! A dead letter counts from when a worker first sees it, normally within 15 seconds.

use super::definition;
use crate::findings::HealthFinding;
use crate::status::StatusSnapshot;
use nuncio_domain::health::{FindingCode, Level, MAX_SET_ASIDE};

/// Fewer failed messages may be somebody's experiment on an idle channel.
pub(super) const MIN_FAILURES: u64 = 5;

/// What decides a finding's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Critical,
    Warning,
    /// Its rule has a threshold for each level.
    ByRule,
    /// Messages are set aside for an operator. That is critical if they are many, or have replaced the channel's sends.
    ByCount,
}

/// What is known about the extent of a finding.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    /// Its rule's critical threshold is reached.
    pub is_severe: bool,
    /// The messages of all findings with its code and channel, except parked ones for which `resend_absent` only waits.
    pub on_channel: u64,
    /// Those of them that failed after the channel's last send. Parked messages may have been sent, and do not count.
    pub since_last_send: u64,
}

/// Sets the level of each finding, which can depend on the others of its channel.
pub(super) fn set_levels(status: &StatusSnapshot, all: &mut [HealthFinding]) {
    let levels = Vec::from_iter(all.iter().map(|it| level(it.code, extent(status, it, all))));
    for (finding, level) in all.iter_mut().zip(levels) {
        finding.level = level;
    }
}

/// The level of a finding with this code.
pub(super) fn level(code: FindingCode, extent: Extent) -> Level {
    let is_critical = match definition(code).urgency {
        Urgency::Critical => true,
        Urgency::Warning => false,
        Urgency::ByRule => extent.is_severe,
        Urgency::ByCount => {
            extent.on_channel > MAX_SET_ASIDE
                || extent.since_last_send.min(extent.on_channel) >= MIN_FAILURES
        }
    };
    if is_critical {
        Level::Critical
    } else {
        Level::Warning
    }
}

fn extent(status: &StatusSnapshot, finding: &HealthFinding, all: &[HealthFinding]) -> Extent {
    let (code, channel) = (finding.code, finding.channel.as_ref());
    let alike = all
        .iter()
        .filter(|one| one.code == code && one.channel.as_ref() == channel);
    let run = status
        .unsendable_runs
        .iter()
        .find(|run| Some(&run.channel) == channel);
    let since_last_send = match (code, run) {
        (FindingCode::DeadLetters, Some(run)) => run.dead,
        (FindingCode::Unrenderable, Some(run)) => run.unrenderable,
        (_, _) => 0,
    };
    let waiting = status
        .stuck
        .iter()
        .filter(|it| code == FindingCode::Parked && Some(&it.channel) == channel)
        .map(|it| it.waiting.unsigned_abs());
    Extent {
        is_severe: finding.level == Level::Critical,
        on_channel: alike
            .map(|one| one.count)
            .sum::<u64>()
            .saturating_sub(waiting.sum()),
        since_last_send: since_last_send.unsigned_abs(),
    }
}

#[cfg(test)]
mod tests {
    use super::FindingCode::{NoWorker, Overdue, Parked, Paused};
    use super::Level::{Critical, Warning};
    use super::*;
    use chrono::DateTime;
    use nuncio_config::ConfiguredNames;
    use nuncio_engine::broker::queue_depth::QueueDepth;
    use nuncio_ledger::unsent::missing_template::MissingTemplate;
    use nuncio_ledger::unsent::unsendable::UnsendableRun;
    use nuncio_ops::queues::ChannelQueues;

    #[test]
    fn only_the_measure_that_its_entry_names_decides_the_level_of_a_finding() {
        for (code, is_severe, on_channel, expected) in [
            (Parked, true, 64, Warning),
            (Parked, false, 65, Critical),
            (Overdue, false, 65, Warning),
            (Overdue, true, 1, Critical),
            (Paused, true, 65, Warning),
            (NoWorker, false, 1, Critical),
        ] {
            let extent = Extent {
                is_severe,
                on_channel,
                since_last_send: 0,
            };
            assert_eq!(level(code, extent), expected, "{code} {extent:?}");
        }
    }

    #[test]
    fn set_aside_messages_are_critical_above_64_on_a_channel_or_from_five_with_none_sent_since() {
        let names = ConfiguredNames::of_sms(&[("sms", &["a", "b"], "")]);
        // The unrenderable messages of two providers, dead letters, and the run of each kind on a channel.
        for (unrenderable, dead, run, expected) in [
            (
                [("sms", 60), ("sms", 4)],
                64,
                ("sms", 4, 4),
                [Warning, Warning],
            ),
            (
                [("sms", 60), ("sms", 5)],
                1,
                ("sms", 0, 0),
                [Critical, Warning],
            ),
            (
                [("sms", 60), ("mail", 5)],
                65,
                ("mail", 0, 5),
                [Warning, Critical],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("sms", 5, 0),
                [Critical, Warning],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("sms", 0, 5),
                [Warning, Critical],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("mail", 5, 5),
                [Warning, Warning],
            ),
            (
                [("sms", 3), ("sms", 1)],
                4,
                ("sms", 5, 5),
                [Warning, Warning],
            ),
        ] {
            let mut status = StatusSnapshot::default();
            for ((channel, rows), provider) in unrenderable.into_iter().zip(["a", "b"]) {
                status.missing_templates.push(MissingTemplate {
                    channel: channel.into(),
                    provider: provider.into(),
                    rows,
                    since: DateTime::UNIX_EPOCH,
                    key: "k".into(),
                    now: DateTime::UNIX_EPOCH,
                });
            }
            let own = QueueDepth::empty(&"sms".into(), "sms");
            status.queues.queues.push(ChannelQueues {
                dead: Some(QueueDepth {
                    messages: dead,
                    ..own.clone()
                }),
                own,
                is_missing: false,
                skip_dead_until: None,
                expires_after: None,
            });
            status.unsendable_runs.push(UnsendableRun {
                channel: run.0.into(),
                unrenderable: run.1,
                dead: run.2,
            });
            let findings = status.findings(&names);
            let levels = [FindingCode::Unrenderable, FindingCode::DeadLetters].map(|code| {
                let mut on_sms = findings
                    .iter()
                    .filter(|one| one.channel.as_deref() == Some("sms"));
                on_sms.find(|one| one.code == code).map(|one| one.level)
            });
            assert_eq!(
                levels,
                expected.map(Some),
                "{unrenderable:?} {dead} {run:?}"
            );
        }
    }
}
