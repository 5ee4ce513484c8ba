//! The thresholds of failing channels and long pauses.

use chrono::{DateTime, TimeDelta, Utc};

use super::StatusSnapshot;
use super::queues::ChannelQueues;
use crate::broker::queue_depth::QueueDepth;
use crate::config::ConfiguredNames;
use crate::domain::health::FindingCode::{self, ChannelFailing, LongPause};
use crate::ledger::control::pauses::{Pause, PauseTarget};
use crate::ledger::status::channel_stats::ChannelCounts;
use crate::ledger::status::failed_requests::FailedRequests;

fn ago(minutes: i64) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH - TimeDelta::minutes(minutes)
}

/// The channel `sms`, whose provider has the same name.
fn status(pause: Option<(PauseTarget, i64)>) -> StatusSnapshot {
    let mut status = StatusSnapshot::default();
    status.channels.push(ChannelCounts {
        channel: "sms".into(),
        ..ChannelCounts::default()
    });
    status
        .outages
        .pauses
        .extend(pause.map(|(part, minutes)| Pause {
            part,
            name: "sms".into(),
            since: ago(minutes),
            until: None,
            by: "ann".into(),
            reason: "ticket 7".into(),
            now: ago(0),
        }));
    status
}

fn has(status: &StatusSnapshot, code: FindingCode) -> bool {
    let names = ConfiguredNames {
        channel_providers: [("sms".into(), vec!["sms".into()])].into(),
        ..ConfiguredNames::default()
    };
    status.stalls(&names).iter().any(|one| one.code == code)
}

#[test]
fn a_channel_is_failing_after_ten_minutes_unless_the_failures_were_brief_or_it_is_paused() {
    for (first, last, pause, expected) in [
        (9, 0, None, false),
        (10, 5, None, true),
        (10, 6, None, false),
        (59, 1, Some((PauseTarget::Channel, 0)), false),
    ] {
        let mut status = status(pause);
        status.health.failed_requests.push(FailedRequests {
            channel: "sms".into(),
            first_at: ago(first),
            last_at: ago(last),
            ..FailedRequests::default()
        });
        assert_eq!(has(&status, ChannelFailing), expected, "{first} {last}");
    }
}

#[test]
fn a_pause_is_long_once_it_has_held_messages_for_an_hour() {
    for part in [PauseTarget::Channel, PauseTarget::Provider] {
        for (paused, due, in_queue, expected) in [
            (600, None, 0, false),
            (600, Some(59), 0, false),
            (59, Some(600), 1, false),
            (60, Some(60), 0, true),
            (60, None, 1, true),
        ] {
            let mut status = status(Some((part, paused)));
            status.channels[0].waiting = due.is_some().into();
            status.channels[0].waiting_since = due.map(ago);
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
                has(&status, LongPause),
                expected,
                "{paused} {due:?} {in_queue}"
            );
        }
    }
}
