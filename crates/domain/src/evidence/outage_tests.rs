//! The schedule of resends, played against outages of every length. Times are seconds since the first request.

use super::*;
use crate::send::resends::ResendTimes;

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const TWILIO: Lookup = Lookup::ByRecipient {
    settle: secs(900),
    retention: Duration::MAX,
};
const POSTMARK: Lookup = Lookup::ByReference {
    settle: secs(300),
    retention: Duration::MAX,
};
const SLOW_LOG: Lookup = Lookup::ByReference {
    settle: HOUR,
    retention: Duration::MAX,
};
const LOGS: [Lookup; 3] = [Lookup::None, TWILIO, POSTMARK];

fn listed(log: Lookup, within: u64, again_at: [u64; 3]) -> Case {
    Case {
        resends: Resends {
            max: 4,
            within: Some(secs(within)),
            again_at: ResendTimes::new(&again_at.map(secs)).unwrap(),
            is_absent_extra: true,
            ..Resends::DEFAULT
        },
        controls: ControlResult::None,
        resolve_within: HOUR,
        cause: Doubt::ServerError,
        request_timeout: secs(24),
        ..case(Policy::AtLeastOnce, Dedupe::None, log, Evidence::None)
    }
}

fn order(log: Lookup) -> Case {
    listed(log, 60, [180, 900, 5400])
}

fn code(log: Lookup) -> Case {
    let mut case = listed(log, 20, [80, 300, 450]);
    (case.resends.after_error, case.lifetime) = (Some(secs(4)), Some(secs(600)));
    case.resends.spans_lifetime = true;
    case
}

fn unlisted(mut case: Case) -> Case {
    (case.resends.max, case.resends.again_at) = (3, ResendTimes::NONE);
    case.resends.is_absent_extra = false;
    case
}

/// Until when each part of a provider fails.
#[derive(Clone, Copy, Debug)]
struct Outage {
    sends: u64,
    log: u64,
    tests: u64,
    /// How long a failing request takes.
    hangs: u64,
    /// Other messages are accepted from this time.
    traffic: u64,
    paused: u64,
}

const NEVER: u64 = 1_000_000;
const ENDLESS: Outage = Outage {
    sends: NEVER,
    log: 0,
    tests: 0,
    hangs: 0,
    traffic: NEVER,
    paused: 0,
};

const fn whole_api(until: u64) -> Outage {
    Outage {
        sends: until,
        log: until,
        tests: until,
        ..ENDLESS
    }
}

/// The time of each resend, until one succeeds or the resolver gives up.
fn play(mut case: Case, outage: Outage) -> Vec<u64> {
    let began = outage.hangs;
    let (mut now, mut ended, mut times) = (began, began, Vec::new());
    let three_passes = outage.tests + 15;
    case.cause = if began > 0 {
        Doubt::Timeout
    } else {
        Doubt::ServerError
    };
    case.lifetime = case.lifetime.map(|time| time - secs(began));
    loop {
        (case.key_age, case.doubt_age) = (secs(now), secs(now - began));
        (case.last_request_age, case.failing_for) = (secs(now - ended), case.doubt_age);
        case.expired = case.lifetime.is_some_and(|end| case.doubt_age >= end);
        case.paused = !times.is_empty() && now < outage.paused;
        case.has_recovered = now >= outage.traffic;
        case.api = match outage.tests {
            1.. if now < three_passes => ApiStatus::Down,
            end if end > ended - outage.hangs => ApiStatus::Restored,
            _ => ApiStatus::Normal,
        };
        let verdict = decide(&case);
        case.evidence = Evidence::None;
        if verdict == Verdict::LookUp {
            case.evidence = if now < outage.log {
                failed_lookup(60)
            } else {
                ABSENT
            };
        } else if let Verdict::Wait { pause, empty_read } = verdict {
            case.empty_reads += u32::from(empty_read);
            let wakes = [
                outage.traffic,
                if outage.tests > 0 { three_passes } else { 0 },
            ];
            now = wakes
                .into_iter()
                .filter(|at| *at > now)
                .fold(now + pause.as_secs().max(1), u64::min);
        } else if matches!(verdict, Verdict::SendAgain { .. }) {
            times.push(now);
            if now >= outage.sends {
                return times;
            }
            case.first_resend_at.get_or_insert(case.doubt_age);
            (case.possible_duplicates, case.empty_reads) = (case.possible_duplicates + 1, 0);
            now += outage.hangs;
            ended = now;
        } else {
            return times;
        }
    }
}

fn sent_at(case: Case, outage: Outage) -> u64 {
    play(case, outage)
        .pop()
        .filter(|at| *at >= outage.sends)
        .unwrap_or(NEVER)
}

#[test]
fn resends_come_at_the_times_that_check_shows() {
    for (case, expected) in [
        (order(TWILIO), &[60, 180, 900, 5400][..]),
        (order(Lookup::None), &[10, 180, 900, 5400]),
        (order(SLOW_LOG), &[60, 180, 900, 5400]),
        (
            Case {
                lifetime: Some(secs(1200)),
                ..order(TWILIO)
            },
            &[60, 180, 690, 945],
        ),
        (code(TWILIO), &[4, 20, 80, 300, 450]),
        (
            Case {
                lifetime: Some(HOUR),
                ..code(TWILIO)
            },
            &[4, 20, 80, 300, 2700],
        ),
        // Without a list, the times are those of 0.7.0.
        (unlisted(order(TWILIO)), &[60, 3600, 5400]),
        (unlisted(order(POSTMARK)), &[60, 600, 960]),
        (unlisted(order(Lookup::None)), &[10, 70, 430]),
        (unlisted(code(TWILIO)), &[4, 20, 310, 455]),
        (unlisted(code(Lookup::None)), &[4, 10, 70, 430]),
    ] {
        let shown = case
            .resends
            .after_error
            .into_iter()
            .chain(case.resend_schedule().times());
        assert_eq!(Vec::from_iter(shown.map(|at| at.as_secs())), expected);
        assert_eq!(play(case, ENDLESS), expected);
    }
}

#[test]
fn a_message_follows_soon_after_sends_work_again() {
    for (log, hangs) in LOGS.into_iter().flat_map(|log| [(log, 0), (log, 24)]) {
        for (case, longest, by) in [
            (code(log), 30, 80),
            (order(log), 120, 240),
            (order(log), 840, 1000),
        ] {
            for sends in 1..=longest {
                let outage = Outage {
                    sends,
                    hangs,
                    ..ENDLESS
                };
                assert!(sent_at(case.clone(), outage) <= by, "{log:?} {outage:?}");
            }
        }
    }
}

#[test]
fn a_message_follows_soon_after_the_whole_api_returns() {
    for (log, hangs) in LOGS.into_iter().flat_map(|log| [(log, 0), (log, 24)]) {
        for (case, longest, within) in [(code(log), 540, 45), (order(log), 3600, 85)] {
            for end in (1..=longest).filter(|end| *end < 600 || end % 25 == 0) {
                let outage = Outage {
                    hangs,
                    ..whole_api(end)
                };
                assert!(
                    sent_at(case.clone(), outage) <= end + within,
                    "{log:?} {outage:?}"
                );
            }
        }
    }
}

#[test]
fn the_last_two_resends_are_held_until_an_hour_the_expiry_a_spare_or_an_acceptance() {
    let down = whole_api(NEVER);
    for (case, outage, expected) in [
        (order(TWILIO), down, &[60, 180, 4500, 12_600][..]),
        (code(TWILIO), down, &[4, 20, 80, 540, 570]),
        (unlisted(order(Lookup::None)), down, &[10, 3670, 7630]),
        (
            Case {
                lifetime: Some(secs(1200)),
                ..order(TWILIO)
            },
            down,
            &[60, 180, 1140, 1170],
        ),
        (
            Case {
                has_spare: true,
                ..order(TWILIO)
            },
            down,
            &[60, 180, 900, 5400],
        ),
        (
            order(TWILIO),
            Outage {
                traffic: 1000,
                ..down
            },
            &[60, 180, 1000, 2800],
        ),
    ] {
        assert_eq!(play(case, outage), expected);
    }
}

#[test]
fn the_return_of_the_api_releases_one_resend_and_never_the_last() {
    let times = |tests| play(order(TWILIO), Outage { tests, ..ENDLESS });
    assert_eq!(times(100), [60, 115, 900, 5400]);
    assert_eq!(times(6000), [60, 180, 4500, 9000]);
    let outage = Outage {
        tests: 100,
        ..ENDLESS
    };
    assert_eq!(play(unlisted(order(TWILIO)), outage), [60, 115, 5400]);
    assert_eq!(play(unlisted(code(TWILIO)), outage), [4, 20, 115, 455]);
}

#[test]
fn a_resend_that_was_held_or_paused_delays_the_following_ones() {
    for (tests, paused, expected) in [
        (2985, 0, [60, 180, 3000, 7500]),
        (0, 3000, [60, 3000, 3720, 8220]),
    ] {
        let outage = Outage {
            tests,
            paused,
            ..ENDLESS
        };
        assert_eq!(play(order(TWILIO), outage), expected);
    }
}

#[test]
fn acceptances_bring_resends_forward_to_a_minute_apart_and_the_last_of_a_list_to_thirty() {
    let partial = Outage {
        traffic: 0,
        ..ENDLESS
    };
    for (case, expected) in [
        (order(TWILIO), &[60, 120, 180, 1980][..]),
        (code(TWILIO), &[4, 20, 80, 140, 450]),
        (unlisted(order(TWILIO)), &[60, 120, 480]),
    ] {
        assert_eq!(play(case, partial), expected);
    }
}

#[test]
fn a_resend_on_absence_takes_no_position_in_a_list_and_gets_time_for_evidence() {
    for (is_extra, resends, deadline) in [
        (true, 1, Some(1060)),
        (true, 4, Some(5500)),
        (true, 5, None),
        (false, 4, None),
    ] {
        let mut case = order(TWILIO);
        (case.doubt_age, case.last_request_age) = (secs(1000), secs(0));
        (case.possible_duplicates, case.was_resent_absent) = (resends, true);
        case.resends.is_absent_extra = is_extra;
        assert_eq!(case.deadline(), deadline.map(secs), "{is_extra} {resends}");
    }
}

#[test]
fn the_first_resend_follows_a_resend_on_absence_as_it_follows_the_first_request() {
    for (log, expected) in [(Lookup::None, 10), (TWILIO, 60), (POSTMARK, 60)] {
        for (was_resent_absent, last_request_at) in [(false, 0), (true, 1000)] {
            let first = (0..3600).find(|age| {
                let mut case = order(log);
                case.doubt_age = secs(last_request_at + age);
                case.last_request_age = secs(*age);
                case.possible_duplicates = was_resent_absent.into();
                case.was_resent_absent = was_resent_absent;
                if log != Lookup::None {
                    case.evidence = ABSENT;
                }
                matches!(decide(&case), Verdict::SendAgain { .. })
            });
            assert_eq!(first, Some(expected), "{log:?} {was_resent_absent}");
        }
    }
}

#[test]
fn after_a_crash_the_first_deadline_counts_from_the_claim() {
    for (case, expected) in [(order(TWILIO), 16), (code(TWILIO), 0)] {
        let crashed = Case {
            cause: Doubt::WorkerLost,
            lost_lease: secs(44),
            ..case
        };
        assert_eq!(crashed.deadline(), Some(secs(expected)));
    }
}
