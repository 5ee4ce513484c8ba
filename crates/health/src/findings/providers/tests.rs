use super::*;
use nuncio_domain::health::cohort::Cohort;
use nuncio_ledger::availability::failure_runs::FailureRun;
use nuncio_ledger::incident::faults::FailedMinute;

#[test]
fn intermittent_failures_take_four_minutes_and_are_critical_once_messages_are_late() {
    let names = ConfiguredNames::of_sms(&[("sms", &["a"], "")]);
    let ago = |minutes| DateTime::UNIX_EPOCH - TimeDelta::minutes(minutes);
    // Ten messages fail in each of these minutes. `run` is the period of the latest unbroken failures.
    for (minutes, sent, late, run, expected) in [
        (Vec::from_iter(0..4), 20, 1, (0, 0), Some(Level::Critical)),
        // The request began in the minute before its failure.
        (vec![0, 2, 3, 4], 20, 1, (1, 1), Some(Level::Critical)),
        (Vec::from_iter(0..4), 50, 0, (0, 0), Some(Level::Warning)),
        (Vec::from_iter(0..4), 51, 1, (0, 0), None),
        (Vec::from_iter(0..3), 20, 9, (0, 0), None),
        (Vec::from_iter(0..9), 0, 9, (8, 0), None),
        (Vec::from_iter(2..9), 20, 9, (2, 2), None),
        (Vec::from_iter(5..9), 20, 9, (0, 0), None),
    ] {
        let mut status = StatusSnapshot::default();
        status.health.counted_until = Some(ago(0));
        status.outages.runs.push(FailureRun {
            provider: "a".into(),
            began_at: Some(ago(run.0)),
            last_at: Some(ago(run.1)),
            ..FailureRun::default()
        });
        for start in minutes.iter().copied().map(ago) {
            status.faults.failed_minutes.push(FailedMinute {
                channel: "sms".into(),
                start,
                count: 10,
                late,
            });
            status.health.cohorts.push(Cohort {
                channel: "sms".into(),
                start,
                sent,
                ..Cohort::default()
            });
        }
        let level = status.failing_providers(&names).pop().map(|it| it.level);
        assert_eq!(level, expected, "{minutes:?} {sent}");
    }
}

#[test]
fn a_provider_is_failing_once_three_messages_have_failed_over_half_a_minute() {
    let names = ConfiguredNames::of_sms(&[("sms", &["a"], ""), ("codes", &["b", "c"], "")]);
    let now = DateTime::UNIX_EPOCH;
    for (provider, messages, first, last, expected) in [
        ("a", 3, Some(40), 10, Some(Level::Critical)),
        ("b", 3, Some(40), 10, Some(Level::Warning)),
        ("a", 2, Some(40), 10, None),
        ("a", 3, Some(39), 10, None),
        ("a", 3, None, 10, None),
        ("a", 3, Some(4000), 3600, None),
    ] {
        let mut status = StatusSnapshot::default();
        status.outages.runs.push(FailureRun {
            provider: provider.into(),
            since: first.map(|seconds| now - TimeDelta::seconds(seconds)),
            last_at: Some(now - TimeDelta::seconds(last)),
            ids: vec![uuid::Uuid::nil(); messages],
            now,
            ..FailureRun::default()
        });
        let level = status.failing_providers(&names).pop().map(|it| it.level);
        assert_eq!(level, expected, "{provider} {messages} {first:?} {last}");
    }
}

#[test]
fn an_unavailable_provider_is_critical_only_while_messages_have_no_healthy_one() {
    use nuncio_domain::send::avoidance::{ProviderEvent, ProviderRecord};
    use nuncio_domain::send::breaker::TripCause;
    use nuncio_ledger::availability::routes::FailingProvider;
    use std::time::Duration;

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
