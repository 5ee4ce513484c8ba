//! The rule step by step, and in a seeded simulation of outages.

use super::ProviderEvent::{Failed, Served, TestFailed, TestPassed, TestStarted, TrialStarted};
use super::*;
use crate::send::outcome::Doubt;

const SECOND: Duration = Duration::from_secs(1);
const OUTAGE: std::ops::Range<u32> = 300..3900;
const SEEDS: u64 = 10;

fn at(seconds: u32) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH + seconds * SECOND
}

fn unknown(cause: Doubt) -> Outcome {
    Outcome::Unknown {
        cause,
        check_after: None,
        text: String::new(),
    }
}

/// The share of requests that fail, by the second.
type Shape = fn(u32) -> f64;

/// Messages of all seeds. A third are at-most-once, and the others have a deadline.
#[derive(Debug, Default)]
struct Totals {
    during: u32,
    in_doubt: u32,
    at_most_once_in_doubt: u32,
    at_spare: u32,
    /// From twenty minutes after the outage.
    later: u32,
    later_at_spare: u32,
}

fn simulate(
    totals: &mut Totals,
    seed: u64,
    (per_second, workers): (f64, usize),
    sends: Shape,
    tests: Shape,
) {
    let mut random = fastrand::Rng::with_seed(seed);
    let (mut record, mut tallies) = (
        ProviderRecord::default(),
        vec![RequestTally::default(); workers],
    );
    let accepted = Outcome::Accepted {
        provider_id: None,
        already: false,
    };
    for second in 0..OUTAGE.end + 1800 {
        let (is_during, is_later) = (OUTAGE.contains(&second), second >= OUTAGE.end + 1200);
        let is_avoided = record.avoidance.is_some();
        let mut apply = |event| {
            let after = record.after(event, at(second));
            std::mem::replace(&mut record, after) != after
        };
        if apply(TestStarted(SECOND)) {
            apply(if is_during && random.f64() < tests(second) {
                TestFailed
            } else {
                TestPassed
            });
        }
        for _ in 0..(per_second + random.f64()) as u32 {
            let policy = if random.u8(..3) == 0 {
                Policy::AtMostOnce
            } else {
                Policy::AtLeastOnce
            };
            let (delay, lease) = (trial_delay(policy, Some(SECOND)), 20 * SECOND);
            let is_at_spare = is_avoided && !apply(TrialStarted { delay, lease });
            let fails = !is_at_spare && is_during && random.f64() < sends(second);
            if !is_at_spare {
                let outcome = if fails {
                    &unknown(Doubt::Timeout)
                } else {
                    &accepted
                };
                tallies[random.usize(..workers)].count(outcome, false);
            }
            totals.during += u32::from(is_during);
            totals.in_doubt += u32::from(fails);
            totals.at_most_once_in_doubt += u32::from(fails && policy == Policy::AtMostOnce);
            totals.at_spare += u32::from(is_during && is_at_spare);
            totals.later += u32::from(is_later);
            totals.later_at_spare += u32::from(is_later && is_at_spare);
        }
        for event in tallies.iter_mut().filter_map(|tally| tally.report(SECOND)) {
            apply(event);
        }
    }
}

#[test]
fn outages_of_any_shape_leave_few_messages_in_doubt_and_traffic_returns() {
    let shapes: [(&str, Shape); 4] = [
        ("total", |_| 1.0),
        ("partial", |_| 0.4),
        ("slight", |_| 0.1),
        ("flapping", |second| f64::from(second / 180 % 2)),
    ];
    for (name, sends) in shapes {
        for (tests_show_it, tests) in [(true, sends), (false, (|_| 0.0) as Shape)] {
            for load in [(1.0 / 60.0, 1), (0.15, 3), (5.0, 3)] {
                let mut totals = Totals::default();
                (0..SEEDS).for_each(|seed| simulate(&mut totals, seed, load, sends, tests));
                let case = format!("{name}, {tests_show_it}, {load:?}: {totals:?}");
                // 5 %, or in a small sample 3 at-most-once messages and a trial every ten minutes.
                let few =
                    |messages: u32, per_outage: u32| (messages / 20).max(per_outage * SEEDS as u32);
                assert!(
                    totals.at_most_once_in_doubt <= few(totals.during / 3, 3),
                    "{case}"
                );
                assert!(totals.in_doubt <= few(totals.during, 10), "{case}");
                assert!(totals.later_at_spare <= totals.later / 100, "{case}");
            }
        }
    }
}

#[test]
fn background_errors_do_not_move_a_busy_channel() {
    for load in [(100.0, 1), (100.0, 50), (2.0, 1)] {
        let mut totals = Totals::default();
        simulate(&mut totals, 0, load, |_| 0.005, |_| 0.005);
        assert!(
            totals.in_doubt > 0 && totals.at_spare < totals.during / 100,
            "{load:?}: {totals:?}"
        );
    }
}

#[test]
fn only_the_providers_own_failures_count() {
    let counted: Vec<_> = Doubt::ALL
        .into_iter()
        .filter(|it| is_failure(&unknown(*it)))
        .collect();
    assert_eq!(
        counted,
        [
            Doubt::Timeout,
            Doubt::ConnectionLost,
            Doubt::ServerError,
            Doubt::Unclassified
        ]
    );
}

#[test]
fn a_trip_in_doubt_is_no_background_error_however_busy_the_provider_is() {
    let mut tally = RequestTally {
        served: 5000,
        ..RequestTally::default()
    };
    tally.count(&unknown(Doubt::Timeout), true);
    assert_eq!(tally.report(SECOND), Some(Failed(FAILURES_TO_LEAVE)));
}

#[test]
fn each_failed_trial_lengthens_the_wait_and_at_most_once_returns_last() {
    let (mut record, mut now) = (ProviderRecord::default().after(Failed(1), at(0)), 0);
    assert_eq!(record.avoidance, None);
    let is_due = |record: ProviderRecord, policy, second| {
        record
            .avoidance
            .is_some_and(|it| it.is_trial_due(trial_delay(policy, Some(SECOND)), at(second)))
    };
    for wait in [30, 120, 480, 600, 600] {
        record = record.after(Failed(1), at(now));
        assert!(
            !is_due(record, Policy::AtLeastOnce, now + wait),
            "it is untested"
        );
        record = record.after(TestPassed, at(now));
        now += wait;
        assert_eq!(
            [now - 1, now].map(|second| is_due(record, Policy::AtLeastOnce, second)),
            [false, true]
        );
        assert_eq!(
            [now, now + 300].map(|second| is_due(record, Policy::AtMostOnce, second)),
            [false, true]
        );
    }
    assert!(record.after(Served(4), at(now)).avoidance.is_some());
    assert_eq!(record.after(Served(5), at(now)).avoidance, None);
    assert_eq!(record.after(TestPassed, at(now + 600)).avoidance, None);
}

#[test]
fn risky_probes_are_ten_minutes_apart_for_as_long_as_the_test_fails() {
    let at = |seconds| DateTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let mut record = ProviderRecord::default();
    for (seconds, event, next) in [
        (0, ProviderEvent::Failed(2), None),
        (1, ProviderEvent::TestFailed, Some(601)),
        (60, ProviderEvent::TestFailed, Some(601)),
        (600, ProviderEvent::RiskyProbeStarted, Some(601)),
        (610, ProviderEvent::RiskyProbeStarted, Some(1210)),
        (611, ProviderEvent::Failed(2), Some(1210)),
        (620, ProviderEvent::TestPassed, None),
    ] {
        record = record.after(event, at(seconds));
        assert_eq!(
            record.avoidance.unwrap().next_risky_probe,
            next.map(at),
            "{seconds}"
        );
    }
    assert!(is_risky_probe(Policy::AtMostOnce, false));
    assert!(
        !is_risky_probe(Policy::AtMostOnce, true) && !is_risky_probe(Policy::AtLeastOnce, false)
    );
}
