//! The thresholds of failing channels.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{self, ChannelFailing};
use nuncio_domain::send::breaker::TripCause;
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_ledger::availability::failed_requests::FailedRequests;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::traffic::channel_stats::ChannelCounts;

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
            category_change: None,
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
    let names = ConfiguredNames::of_sms(&[("sms", &["sms"], "")]);
    status.findings(&names).iter().any(|one| one.code == code)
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
fn a_tripped_breaker_neither_delays_nor_ends_the_finding() {
    for (first, last, cause, expected) in [
        (9, 9, Some(TripCause::Failing), false),
        (10, 10, Some(TripCause::Failing), true),
        (50, 30, Some(TripCause::Account), true),
        (50, 30, None, false),
        (50, 30, Some(TripCause::Throttled), false),
        (50, 9, Some(TripCause::Throttled), true),
    ] {
        let mut status = status(None);
        status
            .outages
            .unavailable
            .extend(cause.map(|cause| UnavailableProvider {
                provider: "sms".into(),
                cause,
                detail: String::new(),
                since: ago(last),
                times: 1,
                pause_left: Duration::ZERO,
                probe_left: Duration::ZERO,
                probed_at: None,
                now: ago(0),
            }));
        status.health.failed_requests.push(FailedRequests {
            channel: "sms".into(),
            first_at: ago(first),
            last_at: ago(last),
            is_over: true,
            ..FailedRequests::default()
        });
        assert_eq!(
            has(&status, ChannelFailing),
            expected,
            "{first} {last} {cause:?}"
        );
    }
}
