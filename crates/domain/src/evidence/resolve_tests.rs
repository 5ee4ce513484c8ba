//! The table of the resolver, row by row, for both policies.

use std::time::Duration;

use super::*;
use crate::evidence::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
use crate::evidence::controls::AbsenceTrust;
use crate::evidence::receipt::Delivery;
use crate::send::outcome::{Blame, NotSent};
use crate::send::resends::{ApiStatus, Resends};

#[path = "absence_tests.rs"]
mod absence;
#[path = "deadline_tests.rs"]
mod deadline;
#[path = "outage_tests.rs"]
mod outage;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const BOTH: [Policy; 2] = [Policy::AtMostOnce, Policy::AtLeastOnce];

const REPLAY: Dedupe = Dedupe::Replay { window: HOUR };
const EXACT: Lookup = Lookup::ByReference {
    settle: MINUTE,
    retention: Duration::from_hours(24),
};
const FUZZY: Lookup = Lookup::ByRecipient {
    settle: MINUTE,
    retention: Duration::from_hours(24),
};

fn case(policy: Policy, dedupe: Dedupe, look_up: Lookup, evidence: Evidence) -> Case {
    Case {
        policy,
        capability: Capability {
            dedupe,
            look_up,
            receipts: ReceiptSupport::None,
        },
        evidence,
        cause: Doubt::Timeout,
        key_age: 5 * MINUTE,
        since_read: Duration::ZERO,
        last_request_age: 5 * MINUTE,
        doubt_age: 5 * MINUTE,
        failing_for: Duration::ZERO,
        expired: false,
        superseded: false,
        overtaken: false,
        suppressed: false,
        cancelled: false,
        paused: false,
        request_unchanged: true,
        older_key_in_doubt: false,
        in_gap: false,
        awaits_listing: false,
        is_listed: false,
        awaits_logs: None,
        other_scope: false,
        hidden_by: None,
        trust_absence: AbsenceTrust::Checked,
        controls: ControlResult::Found,
        sends_left: true,
        possible_duplicates: 0,
        resends: Resends::DEFAULT,
        lifetime: None,
        has_spare: false,
        provider_is_failing: false,
        has_recovered: false,
        api: ApiStatus::Normal,
        lost_lease: Duration::ZERO,
        first_resend_at: None,
        was_resent_absent: false,
        replay_exhausted: false,
        empty_reads: 0,
        checks: 0,
        request_timeout: Duration::from_secs(10),
        resolve_within: 2 * HOUR,
    }
}

fn decide(case: &Case) -> Verdict {
    resolve(case, &Schedule::DEFAULT, 1.0)
}

#[test]
fn a_log_by_reference_is_searched_before_each_replay_after_the_first() {
    for (look_up, last_request_age, expected) in [
        (EXACT, 5 * MINUTE, false),
        (EXACT, MINUTE, true),
        (FUZZY, MINUTE, false),
        (Lookup::None, MINUTE, false),
    ] {
        let case = Case {
            last_request_age,
            ..case(Policy::AtMostOnce, REPLAY, look_up, Evidence::None)
        };
        assert_eq!(case.needs_lookup_before_replay(), expected, "{case:?}");
    }
}

#[test]
fn row_1_any_receipt_settles_without_a_request_even_after_expiry() {
    for delivery in Delivery::ALL {
        for (policy, expired) in [(BOTH[0], false), (BOTH[1], false), (BOTH[0], true)] {
            let case = Case {
                expired,
                ..case(policy, REPLAY, EXACT, Evidence::Receipt(delivery))
            };
            let sent = Verdict::Sent {
                provider_ids: Vec::new(),
                source: Source::Receipt,
            };
            assert_eq!(decide(&case), sent, "{delivery}");
        }
    }
}

fn found(ids: &[&str]) -> Evidence {
    Evidence::LookUp(LookupResult::Found(
        ids.iter().copied().map(LogRecord::accepted).collect(),
    ))
}

fn failed_lookup(seconds: u64) -> Evidence {
    Evidence::LookUp(LookupResult::Failed {
        retry_after: Some(Duration::from_secs(seconds)),
        text: String::new(),
    })
}

fn unknown(cause: Doubt, seconds: Option<u64>) -> Evidence {
    Evidence::Replay(Outcome::Unknown {
        cause,
        check_after: seconds.map(Duration::from_secs),
        text: String::new(),
    })
}

fn refused(opted_out: bool) -> Evidence {
    Evidence::Replay(Outcome::Refused {
        opted_out,
        blames: Blame::Message,
        error_code: None,
        text: String::new(),
    })
}

fn not_sent(cause: NotSent) -> Evidence {
    Evidence::Replay(Outcome::NotSent {
        cause,
        retry_after: None,
        text: String::new(),
    })
}

fn wait(seconds: u64) -> Verdict {
    Verdict::Wait {
        pause: Duration::from_secs(seconds),
        empty_read: false,
    }
}

const ABSENT: Evidence = Evidence::LookUp(LookupResult::Absent);

/// Asserts one verdict for both policies.
fn both(expected: &Verdict, of: impl Fn(Policy) -> Case) {
    for policy in BOTH {
        assert_eq!(&decide(&of(policy)), expected, "{policy}");
    }
}

/// Asserts that at-most-once parks and that at-least-once sends again.
fn undecidable(new_key: bool, of: impl Fn(Policy) -> Case) {
    assert_eq!(decide(&of(Policy::AtMostOnce)), Verdict::Park);
    assert_eq!(
        decide(&of(Policy::AtLeastOnce)),
        Verdict::SendAgain { new_key }
    );
}

#[test]
fn row_1_evidence_of_acceptance_is_sent() {
    let accepted = Evidence::Replay(Outcome::Accepted {
        provider_id: Some("a".into()),
        already: true,
    });
    let sent = |ids: &[&str], source| Verdict::Sent {
        provider_ids: ids.iter().map(ToString::to_string).collect(),
        source,
    };
    both(&sent(&["a"], Source::Replay), |p| {
        case(p, REPLAY, Lookup::None, accepted.clone())
    });
    both(&sent(&["a"], Source::LookUp), |p| {
        case(p, Dedupe::None, EXACT, found(&["a"]))
    });
    // the provider shows a duplicate of its own: sent, both ids kept, never "no unique match"
    both(&sent(&["a", "b"], Source::LookUp), |p| {
        case(p, Dedupe::None, EXACT, found(&["a", "b"]))
    });
}

#[test]
fn row_2_a_replay_needs_time_in_the_window_the_same_bytes_and_no_expiry() {
    let first = |p| case(p, REPLAY, EXACT, Evidence::None);
    both(&Verdict::Replay, first);
    let almost = Duration::from_secs(3590);
    both(&Verdict::Replay, |p| Case {
        key_age: almost,
        ..first(p)
    });
    for mutate in [
        |c: &mut Case| c.key_age = Duration::from_secs(3591),
        |c: &mut Case| c.since_read = Duration::from_secs(3291),
        |c: &mut Case| c.request_unchanged = false,
        |c: &mut Case| c.expired = true,
        |c: &mut Case| c.superseded = true,
        |c: &mut Case| c.suppressed = true,
        |c: &mut Case| c.cause = Doubt::ReplayedFailure,
        |c: &mut Case| c.cause = Doubt::KeyMismatch,
    ] {
        both(&Verdict::LookUp, |p| {
            let mut mutated = first(p);
            mutate(&mut mutated);
            mutated
        });
    }
}

#[test]
fn row_3_a_replay_in_progress_waits_as_long_as_the_provider_asks() {
    both(&wait(30), |p| {
        case(p, REPLAY, EXACT, unknown(Doubt::InProgress, Some(30)))
    });
}

#[test]
fn row_4_a_key_used_with_another_body_is_parked() {
    both(&Verdict::Park, |p| {
        case(p, REPLAY, EXACT, unknown(Doubt::KeyMismatch, None))
    });
}

#[test]
fn row_5_a_refused_replay_is_failed_unless_an_older_key_is_in_doubt() {
    for (opted_out, verdict) in [(false, Verdict::Failed), (true, Verdict::Suppressed)] {
        let refused = |p| case(p, REPLAY, EXACT, refused(opted_out));
        both(&verdict, refused);
        undecidable(true, |p| Case {
            older_key_in_doubt: true,
            ..refused(p)
        });
    }
}

#[test]
fn row_6_an_inconclusive_replay_waits_longer_each_time() {
    for evidence in [
        not_sent(NotSent::Account),
        not_sent(NotSent::Throttled),
        unknown(Doubt::ServerError, None),
        unknown(Doubt::Timeout, None),
    ] {
        for (checks, pause) in [(0, 1), (1, 2), (4, 16)] {
            both(&wait(pause), |p| Case {
                checks,
                ..case(p, REPLAY, EXACT, evidence.clone())
            });
        }
    }
}

#[test]
fn row_7_proved_absence_is_queued_again() {
    let absent = |p| case(p, Dedupe::None, EXACT, ABSENT);
    both(&Verdict::Requeue { new_key: false }, absent);
    both(&Verdict::Requeue { new_key: true }, |p| Case {
        cause: Doubt::ReplayedFailure,
        ..absent(p)
    });
    both(&Verdict::Requeue { new_key: true }, |p| Case {
        request_unchanged: false,
        ..absent(p)
    });
    both(&Verdict::Failed, |p| Case {
        sends_left: false,
        ..absent(p)
    });
    undecidable(false, |p| Case {
        key_age: Duration::from_hours(24),
        ..absent(p)
    });
    // It was within the retention when the row was taken over, but not when the log responded.
    undecidable(false, |p| Case {
        since_read: Duration::from_secs(86_100),
        ..absent(p)
    });
    undecidable(false, |p| Case {
        older_key_in_doubt: true,
        ..absent(p)
    });
}

#[test]
fn row_8_absence_before_the_settle_time_means_nothing() {
    both(&wait(40), |p| Case {
        last_request_age: Duration::from_secs(20),
        ..case(p, Dedupe::None, EXACT, ABSENT)
    });
}

#[test]
fn row_9_the_only_matching_record_is_taken_as_ours() {
    both(
        &Verdict::Sent {
            provider_ids: vec!["a".into()],
            source: Source::Inferred,
        },
        |p| case(p, Dedupe::None, FUZZY, found(&["a"])),
    );
}

#[test]
fn row_10_two_settled_empty_reads_by_recipient_are_still_no_proof() {
    let absent = |p| case(p, Dedupe::None, FUZZY, ABSENT);
    both(
        &Verdict::Wait {
            pause: MINUTE,
            empty_read: true,
        },
        absent,
    );
    undecidable(false, |p| Case {
        empty_reads: 1,
        ..absent(p)
    });
}

#[test]
fn row_11_several_matching_records_need_an_operator() {
    both(&Verdict::Park, |p| {
        case(p, Dedupe::None, FUZZY, found(&["a", "b"]))
    });
}

#[test]
fn row_12_a_failed_lookup_is_never_absence() {
    both(&wait(9), |p| case(p, Dedupe::None, EXACT, failed_lookup(9)));
    undecidable(false, |p| Case {
        doubt_age: 2 * HOUR,
        failing_for: 2 * HOUR,
        ..case(p, Dedupe::None, EXACT, failed_lookup(9))
    });
}

#[test]
fn row_12_only_the_time_in_doubt_during_which_lookups_failed_counts() {
    for (doubt_age, failing_for) in [(9 * HOUR, HOUR), (HOUR, 9 * HOUR)] {
        both(&wait(9), |p| Case {
            doubt_age,
            failing_for,
            ..case(p, Dedupe::None, EXACT, failed_lookup(9))
        });
    }
}

#[test]
fn row_13_the_policy_decides_when_no_evidence_can() {
    let blind = |p| case(p, Dedupe::None, Lookup::None, Evidence::None);
    undecidable(false, blind);
    both(&Verdict::Park, |p| Case {
        sends_left: false,
        ..blind(p)
    });
    // past the window a repeat would be a second message anyway: a new key has a window again
    undecidable(true, |p| Case {
        key_age: 2 * HOUR,
        ..case(p, REPLAY, Lookup::None, Evidence::None)
    });
    // a stored failure under the old key would only be given again
    undecidable(true, |p| {
        case(
            p,
            REPLAY,
            Lookup::None,
            unknown(Doubt::ReplayedFailure, None),
        )
    });
    both(&Verdict::Park, |p| Case {
        cause: Doubt::KeyMismatch,
        ..blind(p)
    });
}

#[test]
fn row_13_at_least_once_resends_with_backoff_up_to_a_limit() {
    let blind = case(
        Policy::AtLeastOnce,
        Dedupe::None,
        Lookup::None,
        Evidence::None,
    );
    let after = |possible_duplicates, seconds| {
        decide(&Case {
            possible_duplicates,
            last_request_age: Duration::from_secs(seconds),
            ..blind.clone()
        })
    };
    let again = Verdict::SendAgain { new_key: false };
    for (made, pause) in [(0, 10), (1, 60), (2, 360)] {
        assert_eq!(after(made, pause - 1), wait(1));
        assert_eq!(after(made, pause), again);
    }
    assert_eq!(after(3, 86_400), Verdict::Park);
    let mut never = blind.clone();
    never.resends.max = 0;
    assert_eq!(decide(&never), Verdict::Park);
    // Nobody waits for what will not be sent again.
    never.last_request_age = Duration::ZERO;
    assert_eq!(decide(&never), Verdict::Park);
}

#[test]
fn row_16_without_a_spare_an_unclassified_response_never_leads_to_a_possible_duplicate() {
    let unclassified = |p, dedupe, look_up, evidence| Case {
        cause: Doubt::Unclassified,
        ..case(p, dedupe, look_up, evidence)
    };
    both(&Verdict::Park, |p| {
        unclassified(p, Dedupe::None, Lookup::None, Evidence::None)
    });
    both(&Verdict::Replay, |p| {
        unclassified(p, REPLAY, EXACT, Evidence::None)
    });
    // A repeat that was not understood either is the last one: then the log, then an operator.
    for first_cause in [Doubt::Unclassified, Doubt::ReplayedFailure] {
        both(&Verdict::LookUp, |p| {
            unclassified(p, REPLAY, EXACT, unknown(first_cause, None))
        });
        both(&Verdict::Park, |p| {
            unclassified(p, REPLAY, Lookup::None, unknown(first_cause, None))
        });
    }
    // That repeat may have sent it: the log has to settle anew.
    both(&wait(60), |p| {
        let mut case = unclassified(p, REPLAY, EXACT, ABSENT);
        case.learn(&Outcome::Unknown {
            cause: Doubt::Unclassified,
            check_after: None,
            text: String::new(),
        });
        case
    });
    both(&Verdict::LookUp, |p| Case {
        replay_exhausted: true,
        ..unclassified(p, REPLAY, EXACT, Evidence::None)
    });
    both(&Verdict::Park, |p| Case {
        empty_reads: 1,
        ..unclassified(p, Dedupe::None, FUZZY, ABSENT)
    });
    both(&Verdict::Requeue { new_key: false }, |p| {
        unclassified(p, Dedupe::None, EXACT, ABSENT)
    });
}

#[test]
fn row_16_at_least_once_resends_once_through_a_healthy_spare() {
    let with_spare = |dedupe, look_up| Case {
        cause: Doubt::Unclassified,
        has_spare: true,
        ..case(Policy::AtLeastOnce, dedupe, look_up, Evidence::None)
    };
    let plain = || with_spare(Dedupe::None, Lookup::None);
    let replayed = || with_spare(REPLAY, Lookup::None);
    #[rustfmt::skip]
    let table = [
        (plain(), Verdict::SendAgain { new_key: false }),
        (Case { possible_duplicates: 1, ..plain() }, Verdict::Park),
        (Case { policy: Policy::AtMostOnce, ..plain() }, Verdict::Park),
        (Case { cause: Doubt::KeyMismatch, ..plain() }, Verdict::Park),
        (Case { expired: true, ..plain() }, Verdict::Unconfirmed),
        (with_spare(Dedupe::None, EXACT), Verdict::LookUp),
        (replayed(), Verdict::Replay),
        // Under the old key, the resend would stay with the provider that deduplicates it.
        (Case { replay_exhausted: true, ..replayed() }, Verdict::SendAgain { new_key: true }),
    ];
    for (case, expected) in table {
        assert_eq!(decide(&case), expected, "{case:?}");
    }
}

#[test]
fn an_unclassified_response_remains_the_cause_after_replays() {
    let resulting_cause = |first, later| {
        let mut case = case(Policy::AtLeastOnce, REPLAY, EXACT, Evidence::None);
        case.cause = first;
        case.learn(&Outcome::Unknown {
            cause: later,
            check_after: None,
            text: String::new(),
        });
        (case.cause, case.replay_exhausted)
    };
    let unclassified = Doubt::Unclassified;
    assert_eq!(
        resulting_cause(unclassified, Doubt::Timeout),
        (unclassified, false)
    );
    assert_eq!(
        resulting_cause(unclassified, Doubt::ReplayedFailure),
        (unclassified, true)
    );
    assert_eq!(
        resulting_cause(unclassified, Doubt::KeyMismatch).0,
        Doubt::KeyMismatch
    );
    assert_eq!(
        resulting_cause(Doubt::Timeout, unclassified),
        (unclassified, true)
    );
    assert_eq!(
        resulting_cause(Doubt::Timeout, Doubt::ServerError),
        (Doubt::ServerError, false)
    );
}

#[test]
fn row_14_an_expired_notification_is_looked_up_and_never_sent() {
    let expired: fn(&mut Case) = |case| case.expired = true;
    let behind: fn(&mut Case) = |case| case.superseded = true;
    let suppressed: fn(&mut Case) = |case| case.suppressed = true;
    let cancelled: fn(&mut Case) = |case| case.block(crate::phase::Phase::Cancelled);
    for (mutate, absent) in [
        (expired, Verdict::Expired),
        (behind, Verdict::Superseded),
        (suppressed, Verdict::Suppressed),
        (cancelled, Verdict::Cancelled),
    ] {
        let late = |p, look_up, evidence| {
            let mut case = case(p, REPLAY, look_up, evidence);
            mutate(&mut case);
            case
        };
        both(&Verdict::LookUp, |p| late(p, EXACT, Evidence::None));
        both(&absent, |p| late(p, EXACT, ABSENT));
        both(&Verdict::Unconfirmed, |p| {
            late(p, Lookup::None, Evidence::None)
        });
        both(&Verdict::Unconfirmed, |p| Case {
            empty_reads: 1,
            ..late(p, FUZZY, ABSENT)
        });
        both(&Verdict::Unconfirmed, |p| {
            late(p, FUZZY, found(&["a", "b"]))
        });
        both(&Verdict::Unconfirmed, |p| Case {
            doubt_age: 3 * HOUR,
            failing_for: 3 * HOUR,
            ..late(p, EXACT, failed_lookup(1))
        });
    }
}

#[test]
fn row_15_the_resolver_waits_for_an_expected_receipt() {
    for policy in BOTH {
        let mut case = case(policy, Dedupe::None, Lookup::None, Evidence::None);
        case.capability.receipts = ReceiptSupport::ByReference {
            within: 15 * MINUTE,
        };
        let ten_more_minutes = Verdict::Wait {
            pause: 10 * MINUTE,
            empty_read: false,
        };
        assert_eq!(decide(&case), ten_more_minutes);
        case.last_request_age = 15 * MINUTE;
        assert_ne!(decide(&case), ten_more_minutes);
        assert!(!matches!(decide(&case), Verdict::Wait { .. }));
        case.capability.receipts = ReceiptSupport::ById;
        case.last_request_age = MINUTE;
        assert!(!matches!(decide(&case), Verdict::Wait { .. }));
    }
}

#[test]
fn row_17_a_paused_channel_asks_the_log_and_makes_no_request() {
    for policy in BOTH {
        let paused = |dedupe, look_up, evidence| {
            decide(&Case {
                paused: true,
                ..case(policy, dedupe, look_up, evidence)
            })
        };
        let waits = Verdict::Wait {
            pause: PAUSED_RECHECK,
            empty_read: false,
        };
        assert_eq!(paused(REPLAY, EXACT, Evidence::None), Verdict::LookUp);
        assert_eq!(paused(REPLAY, Lookup::None, Evidence::None), waits);
        let absent = Evidence::LookUp(LookupResult::Absent);
        assert!(matches!(
            paused(REPLAY, EXACT, absent),
            Verdict::Requeue { .. }
        ));
        // Without a repeat to wait for, the policy decides as ever, unless that is another request.
        let undecidable = paused(Dedupe::None, Lookup::None, Evidence::None);
        match policy {
            Policy::AtMostOnce => assert_eq!(undecidable, Verdict::Park),
            Policy::AtLeastOnce => assert_eq!(undecidable, waits),
        }
    }
}

#[test]
fn row_18_a_resend_that_was_held_back_needs_no_third_read() {
    let after = |evidence| hold_back(&case(Policy::AtLeastOnce, Dedupe::None, FUZZY, evidence));
    assert_eq!(
        after(ABSENT),
        Verdict::Wait {
            pause: Duration::ZERO,
            empty_read: true
        }
    );
    assert_eq!(after(Evidence::None), wait(0));
    assert_eq!(after(failed_lookup(1)), wait(10));
    let read = |p, empty_reads| Case {
        empty_reads,
        ..case(p, Dedupe::None, FUZZY, Evidence::None)
    };
    both(&Verdict::LookUp, |p| read(p, 1));
    undecidable(false, |p| read(p, 2));
}

#[test]
fn a_row_from_a_gap_is_never_replayed_or_proved_absent() {
    let verdict = |policy, evidence| {
        decide(&Case {
            in_gap: true,
            ..case(policy, REPLAY, EXACT, evidence)
        })
    };
    for (policy, if_absent) in BOTH
        .into_iter()
        .zip([Verdict::Park, Verdict::SendAgain { new_key: false }])
    {
        assert_eq!(verdict(policy, Evidence::None), Verdict::LookUp);
        assert_eq!(
            verdict(policy, Evidence::LookUp(LookupResult::Absent)),
            if_absent
        );
        assert!(matches!(
            verdict(policy, found(&["a"])),
            Verdict::Sent { .. }
        ));
    }
}
