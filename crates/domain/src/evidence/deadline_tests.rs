//! The deadline of at-least-once.

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const COUNTED: Verdict = Verdict::SendAgain { new_key: false };

/// In doubt for this many seconds of its 20, at a provider whose receipts may take an hour.
fn aged(seconds: u32, dedupe: Dedupe, log: Lookup, evidence: Evidence) -> Case {
    let mut case = Case {
        doubt_age: seconds * SECOND,
        last_request_age: seconds * SECOND,
        ..case(Policy::AtLeastOnce, dedupe, log, evidence)
    };
    case.resends.within = Some(20 * SECOND);
    case.capability.receipts = ReceiptSupport::by_reference(true, HOUR);
    case
}

#[test]
fn the_deadline_is_the_setting_or_half_the_lifetime_whichever_is_shorter() {
    for (within, lifetime, expected) in [
        (None, None, None),
        (Some(MINUTE), None, Some(MINUTE)),
        (None, Some(10 * MINUTE), Some(5 * MINUTE)),
        (Some(MINUTE), Some(MINUTE), Some(30 * SECOND)),
    ] {
        assert_eq!(
            Resends {
                within,
                ..Resends::DEFAULT
            }
            .deadline(lifetime),
            expected
        );
    }
}

#[test]
fn the_deadline_caps_every_wait_and_ends_in_a_counted_resend() {
    for (log, evidence) in [
        (Lookup::None, Evidence::None),
        (EXACT, ABSENT),
        (FUZZY, ABSENT),
        (EXACT, failed_lookup(900)),
    ] {
        assert_eq!(
            decide(&aged(5, Dedupe::None, log, evidence.clone())),
            wait(15)
        );
        let overdue = aged(20, Dedupe::None, log, evidence);
        assert_eq!((decide(&overdue), hold_back(&overdue)), (COUNTED, wait(0)));
    }
}

#[test]
fn a_lookup_comes_first_and_presence_prevents_the_resend() {
    for log in [EXACT, FUZZY] {
        let overdue = |evidence| decide(&aged(20, Dedupe::None, log, evidence));
        assert_eq!(overdue(Evidence::None), Verdict::LookUp);
        assert!(matches!(overdue(found(&["id"])), Verdict::Sent { .. }));
    }
}

#[test]
fn a_safe_replay_is_given_up_only_at_a_failing_provider_with_a_healthy_spare() {
    for (has_spare, has_failed, expected) in [
        (true, true, Verdict::SendAgain { new_key: true }),
        (true, false, Verdict::Replay),
        (false, true, wait(1)),
    ] {
        let mut case = Case {
            has_spare,
            ..aged(20, REPLAY, Lookup::None, Evidence::None)
        };
        if has_failed && let Evidence::Replay(outcome) = unknown(Doubt::Timeout, None) {
            case.learn(&outcome);
            case.evidence = Evidence::Replay(outcome);
        }
        assert_eq!(decide(&case), expected);
    }
}

#[test]
fn only_a_first_resend_that_the_policy_and_the_gate_allow_is_hastened() {
    for mutate in [
        |c: &mut Case| c.resends.within = None,
        |c: &mut Case| c.policy = Policy::AtMostOnce,
        |c: &mut Case| c.possible_duplicates = 1,
        |c: &mut Case| c.resends.max = 0,
        |c: &mut Case| c.sends_left = false,
        |c: &mut Case| c.cause = Doubt::Unclassified,
        |c: &mut Case| c.suppressed = true,
        |c: &mut Case| c.paused = true,
    ] {
        let mut case = aged(20, Dedupe::None, EXACT, ABSENT);
        mutate(&mut case);
        assert_eq!(decide(&case), wait(40), "{case:?}");
    }
}

#[test]
fn a_row_of_a_gap_is_neither_resent_nor_given_up_before_the_logs_are_listed() {
    for policy in BOTH {
        let waiting = |evidence| Case {
            in_gap: true,
            awaits_logs: Some(HOUR),
            cause: Doubt::LedgerRestored,
            ..case(policy, Dedupe::None, EXACT, evidence)
        };
        let expired = Case {
            expired: true,
            ..waiting(ABSENT)
        };
        for case in [waiting(ABSENT), expired] {
            assert_eq!(decide(&case), wait(3600));
            let listed = Case {
                awaits_logs: None,
                ..case
            };
            assert!(!matches!(decide(&listed), Verdict::Wait { .. }));
        }
        assert!(matches!(
            decide(&waiting(found(&["id"]))),
            Verdict::Sent { .. }
        ));
    }
}

#[test]
fn a_row_of_a_gap_keeps_its_deadline_but_waits_for_a_listing_that_is_due() {
    for dedupe in [Dedupe::None, REPLAY] {
        let in_gap = |seconds, evidence| Case {
            in_gap: true,
            awaits_logs: Some(HOUR),
            cause: Doubt::LedgerRestored,
            ..aged(seconds, dedupe, EXACT, evidence)
        };
        assert_eq!(decide(&in_gap(5, ABSENT)), wait(15));
        assert_eq!(decide(&in_gap(20, Evidence::None)), Verdict::LookUp);
        assert_eq!(decide(&in_gap(20, ABSENT)), COUNTED);
        let verdict = decide(&in_gap(20, found(&["id"])));
        assert!(matches!(verdict, Verdict::Sent { .. }));

        let listed = |seconds, awaits_listing, checks| Case {
            is_listed: true,
            awaits_listing,
            checks,
            ..in_gap(seconds, Evidence::None)
        };
        assert_eq!(decide(&listed(5, false, 0)), wait(15));
        assert_eq!(decide(&listed(20, false, 0)), COUNTED);
        assert_eq!(decide(&listed(20, true, 0)), wait(2));
        assert_eq!(decide(&listed(600, true, 100)), wait(45));
        for mutate in [
            |c: &mut Case| c.policy = Policy::AtMostOnce,
            |c: &mut Case| c.cancelled = true,
            |c: &mut Case| c.paused = true,
        ] {
            let mut case = listed(20, false, 0);
            mutate(&mut case);
            assert!(matches!(decide(&case), Verdict::Wait { .. }), "{case:?}");
        }
    }
}

#[test]
fn without_a_spare_the_second_resend_is_no_earlier_than_without_a_deadline() {
    for (has_spare, expected) in [(false, wait(3580)), (true, COUNTED)] {
        let case = Case {
            has_spare,
            possible_duplicates: 1,
            ..aged(3620, Dedupe::None, Lookup::None, Evidence::None)
        };
        assert_eq!(decide(&case), expected);
    }
}

#[test]
fn later_resends_wait_half_the_remaining_lifetime_or_until_a_usual_resend_that_is_in_time() {
    // In minutes. Without a deadline, there is a resend every hour.
    for (lifetime, copies, last_request, expected) in [
        (10, 1, 2, Some(6)),
        (10, 2, 6, Some(8)),
        (10, 3, 8, None),
        (90, 1, 2, Some(60)),
        (90, 2, 60, Some(75)),
        (130, 1, 2, Some(120)),
    ] {
        let case = Case {
            lifetime: Some(lifetime * MINUTE),
            possible_duplicates: copies,
            last_request_age: MINUTE,
            ..aged(
                60 * (last_request + 1),
                Dedupe::None,
                Lookup::None,
                Evidence::None,
            )
        };
        assert_eq!(case.deadline(), expected.map(|minutes| minutes * MINUTE));
        if let Some(left) = case.until_deadline() {
            let overdue = Case {
                since_read: left,
                ..case
            };
            assert_eq!(decide(&overdue), COUNTED);
        }
    }
}

#[test]
fn absence_just_after_a_replay_in_doubt_is_no_proof() {
    let mut case = Case {
        has_spare: true,
        ..aged(300, REPLAY, EXACT, ABSENT)
    };
    case.learn(&Outcome::Unknown {
        cause: Doubt::Timeout,
        check_after: None,
        text: String::new(),
    });
    assert_eq!(decide(&case), Verdict::SendAgain { new_key: true });
}

#[test]
fn failed_replays_do_not_postpone_a_later_resend() {
    let case = Case {
        lifetime: Some(10 * MINUTE),
        possible_duplicates: 1,
        key_age: 4 * MINUTE,
        last_request_age: Duration::ZERO,
        has_spare: true,
        provider_is_failing: true,
        ..aged(360, REPLAY, Lookup::None, unknown(Doubt::Timeout, None))
    };
    assert_eq!(decide(&case), Verdict::SendAgain { new_key: true });
}

#[test]
fn after_a_recovery_a_further_resend_waits_for_the_setting_its_pause_and_a_lookup() {
    // In seconds. The pauses are 60 and 360, and a failed lookup asks for 900.
    for (has_recovered, copies, within, since_resend, expected) in [
        (false, 1, Some(20), 100, wait(900)),
        (true, 1, None, 100, wait(900)),
        (true, 1, Some(20), 50, wait(10)),
        (true, 1, Some(20), 60, COUNTED),
        (true, 1, Some(90), 60, wait(30)),
        (true, 2, Some(20), 60, wait(300)),
        (true, 3, Some(20), 400, wait(900)),
    ] {
        let mut case = Case {
            has_recovered,
            possible_duplicates: copies,
            last_request_age: since_resend * SECOND,
            ..aged(500, Dedupe::None, FUZZY, failed_lookup(900))
        };
        case.resends.within = within.map(Duration::from_secs);
        assert_eq!(decide(&case), expected, "{case:?}");
        case.evidence = Evidence::None;
        assert_eq!(decide(&case), Verdict::LookUp);
    }
}

#[test]
fn an_overtaken_message_is_neither_replayed_nor_resent_and_never_counts_as_expired() {
    for expired in [false, true] {
        for (dedupe, log, evidence, expected) in [
            (REPLAY, Lookup::None, Evidence::None, Verdict::Unconfirmed),
            (REPLAY, EXACT, Evidence::None, Verdict::LookUp),
            (Dedupe::None, EXACT, ABSENT, Verdict::Superseded),
        ] {
            let case = Case {
                overtaken: true,
                expired,
                ..aged(3600, dedupe, log, evidence)
            };
            assert_eq!(decide(&case), expected, "{case:?}");
        }
    }
}

/// The seconds at which a code is resent while every request ends with `cause`, and lookups fail.
fn resend_times(
    cause: Doubt,
    log: Lookup,
    has_recovered: bool,
    after_error: Option<Duration>,
) -> Vec<u32> {
    let mut times: Vec<u32> = Vec::new();
    for second in 0..600 {
        let evidence = if log == Lookup::None {
            Evidence::None
        } else {
            failed_lookup(1)
        };
        let mut case = Case {
            cause,
            has_recovered,
            lifetime: Some(10 * MINUTE),
            failing_for: Duration::ZERO,
            possible_duplicates: times.len().try_into().unwrap(),
            first_resend_at: times.first().map(|at| *at * SECOND),
            last_request_age: (second - times.last().unwrap_or(&0)) * SECOND,
            ..aged(second, Dedupe::None, log, evidence)
        };
        case.capability.receipts = ReceiptSupport::None;
        case.resends.after_error = after_error;
        times.extend((decide(&case) == COUNTED).then_some(second));
    }
    times
}

#[test]
fn only_an_error_response_adds_a_quick_resend_and_the_others_keep_their_times() {
    for log in [Lookup::None, EXACT, FUZZY] {
        for has_recovered in [false, true] {
            for cause in [
                Doubt::ServerError,
                Doubt::Timeout,
                Doubt::ConnectionLost,
                Doubt::WorkerLost,
            ] {
                let mut expected = resend_times(cause, log, has_recovered, None);
                assert_eq!(expected.len(), 3);
                if cause == Doubt::ServerError {
                    expected.insert(0, 4);
                }
                let times = resend_times(cause, log, has_recovered, Some(4 * SECOND));
                assert_eq!(times, expected, "{cause} {log:?} {has_recovered}");
            }
        }
    }
}

#[test]
fn a_quick_resend_yields_to_a_lookup_a_replay_a_pause_and_the_policy() {
    let due = |dedupe, evidence| {
        let mut case = aged(4, dedupe, FUZZY, evidence);
        (case.cause, case.resends.after_error) = (Doubt::ServerError, Some(4 * SECOND));
        case
    };
    assert_eq!(decide(&due(Dedupe::None, Evidence::None)), Verdict::LookUp);
    assert_eq!(decide(&due(REPLAY, Evidence::None)), Verdict::Replay);
    assert_eq!(decide(&due(Dedupe::None, ABSENT)), COUNTED);
    for change in [
        |c: &mut Case| c.paused = true,
        |c: &mut Case| c.overtaken = true,
        |c: &mut Case| c.policy = Policy::AtMostOnce,
    ] {
        let mut case = due(Dedupe::None, ABSENT);
        change(&mut case);
        assert!(matches!(decide(&case), Verdict::Wait { .. }), "{case:?}");
    }
}

#[test]
fn resends_start_after_seconds_and_are_at_most_an_hour_apart() {
    let pauses = [0, 1, 2, 3, 4, 4_000_000_000].map(|n| Resends::DEFAULT.pause(n).as_secs());
    assert_eq!(pauses, [10, 60, 360, 2160, 3600, 3600]);
}
