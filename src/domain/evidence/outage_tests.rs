//! The schedule of resends, played against outages of every length. Times are seconds since the first request.

use super::*;
use crate::domain::send::resends::ResendTimes;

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
            outlasts_default: true,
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
    case
}

fn unlisted(mut case: Case) -> Case {
    (case.resends.max, case.resends.again_at) = (3, ResendTimes::NONE);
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
        (order(SLOW_LOG), &[60, 180, 900, 10_800]),
        (
            Case {
                lifetime: Some(secs(1200)),
                ..order(TWILIO)
            },
            &[60, 180, 690, 945],
        ),
        (code(TWILIO), &[4, 20, 80, 300, 455]),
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

/// A message outlasts every outage that ends before its last resend.
#[test]
fn a_purposes_list_outlasts_every_outage_that_three_resends_without_a_list_outlast() {
    let lifetimes = [2, 5, 6, 10, 16, 30, 45, 62, 90, 240].map(|minutes| Some(minutes * MINUTE));
    for lifetime in lifetimes.into_iter().chain([None]) {
        for log in [Lookup::None, TWILIO, POSTMARK, SLOW_LOG] {
            for variant in 0..32 {
                let has = |bit: u32| variant >> bit & 1 == 1;
                let mut case = Case {
                    lifetime,
                    ..if has(0) { code(log) } else { order(log) }
                };
                case.capability.receipts = ReceiptSupport::by_reference(has(1), secs(900));
                let outage = Outage {
                    log: if has(2) { NEVER } else { 0 },
                    hangs: if has(3) { 24 } else { 0 },
                    ..ENDLESS
                };
                let before = play(unlisted(case.clone()), outage);
                let now = play(
                    case,
                    Outage {
                        tests: if has(4) { NEVER } else { 0 },
                        ..outage
                    },
                );
                let context = format!("{lifetime:?} {log:?} {variant}: {now:?} {before:?}");
                // No resend can follow a request that hangs until the expiry.
                let hung_until = secs(now[now.len() - 1] + outage.hangs);
                assert!(
                    now.last() >= before.last() || lifetime.is_some_and(|end| hung_until >= end),
                    "{context}"
                );
                assert!(
                    now.first() == before.first() && now.len() <= before.len() + 1,
                    "{context}"
                );
            }
        }
    }
}

#[test]
fn a_hold_ends_after_an_hour_near_the_expiry_with_a_spare_or_with_an_acceptance() {
    let down = whole_api(NEVER);
    for (case, outage, second) in [
        (order(TWILIO), down, 180 + 3600),
        (unlisted(order(Lookup::None)), down, 70 + 3600),
        (
            Case {
                lifetime: Some(secs(1200)),
                ..order(TWILIO)
            },
            down,
            1140,
        ),
        (
            Case {
                has_spare: true,
                ..order(TWILIO)
            },
            down,
            180,
        ),
        (
            order(TWILIO),
            Outage {
                traffic: 500,
                ..down
            },
            500,
        ),
    ] {
        assert_eq!(play(case, outage)[1], second);
    }
}

#[test]
fn the_return_of_the_api_releases_one_resend_and_never_the_last() {
    let times = |tests| play(order(TWILIO), Outage { tests, ..ENDLESS });
    assert_eq!(times(100), [60, 115, 900, 5400]);
    assert_eq!(times(9000), [60, 3780, 8100, 12_600]);
    let outage = Outage {
        tests: 100,
        ..ENDLESS
    };
    assert_eq!(play(unlisted(order(TWILIO)), outage), [60, 115, 5400]);
    assert_eq!(play(unlisted(code(TWILIO)), outage), [4, 20, 115, 455]);
}

#[test]
fn a_resend_that_was_held_or_paused_delays_the_following_ones() {
    for outage in [
        Outage {
            tests: 2985,
            ..ENDLESS
        },
        Outage {
            paused: 3000,
            ..ENDLESS
        },
    ] {
        assert_eq!(play(order(TWILIO), outage), [60, 3000, 3720, 8220]);
    }
}

#[test]
fn acceptances_bring_resends_forward_to_a_minute_apart_and_the_last_to_six() {
    assert_eq!(
        play(
            order(TWILIO),
            Outage {
                traffic: 0,
                ..ENDLESS
            }
        ),
        [60, 120, 180, 540]
    );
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
