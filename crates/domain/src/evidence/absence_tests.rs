//! When "not found" in a log by reference is proof.

use super::*;
use crate::evidence::controls::ControlResult::{Found, FoundEarlier, Incomplete, Missing, Young};
use crate::evidence::scope_header::ScopeHeader;
use crate::policy::Policy::{AtLeastOnce, AtMostOnce};

const NONE_LATER: [ControlResult; 2] = [ControlResult::None, FoundEarlier];
const REQUEUE: Verdict = Verdict::Requeue { new_key: false };
const COUNTED: Verdict = Verdict::SendAgain { new_key: false };

fn absent(policy: Policy, controls: ControlResult) -> Case {
    Case {
        controls,
        ..case(policy, Dedupe::None, EXACT, ABSENT)
    }
}

fn crashed(policy: Policy, controls: ControlResult) -> Case {
    Case {
        cause: Doubt::WorkerLost,
        ..absent(policy, controls)
    }
}

#[test]
fn both_policies_wait_for_any_lacking_control_at_most_for_resolve_within() {
    for (controls, pause) in [(Young(MINUTE), 60), (Incomplete, 1), (Missing, 1)] {
        for trust_absence in AbsenceTrust::ALL {
            let after = |policy, failing_for| Case {
                failing_for,
                doubt_age: 9 * HOUR,
                trust_absence,
                ..absent(policy, controls)
            };
            both(&wait(pause), |p| after(p, HOUR));
            undecidable(false, |p| after(p, 2 * HOUR));
        }
        assert_eq!(
            absent(AtMostOnce, controls).lookup_failed(),
            controls == Missing
        );
    }
}

#[test]
fn row_19_without_a_later_control_at_least_once_counts_and_at_most_once_keeps_looking() {
    for controls in NONE_LATER {
        assert_eq!(decide(&absent(AtLeastOnce, controls)), COUNTED);
        let aged = |policy, last_request_age| Case {
            last_request_age,
            checks: 20,
            ..absent(policy, controls)
        };
        assert_eq!(decide(&aged(AtMostOnce, HOUR)), wait(300));
        assert_eq!(decide(&aged(AtMostOnce, 119 * MINUTE)), wait(60));
        let old = |policy| aged(policy, 2 * HOUR);
        both(&Verdict::LookUp, |p| Case {
            evidence: Evidence::None,
            ..old(p)
        });
        undecidable(false, old);
        both(&Verdict::Unconfirmed, |p| Case {
            expired: true,
            ..old(p)
        });
        both(&Verdict::Park, |p| Case {
            sends_left: false,
            ..old(p)
        });
        both(&Verdict::Park, |p| Case {
            possible_duplicates: 3,
            ..old(p)
        });
        both(&wait_for(PAUSED_RECHECK), |p| Case {
            paused: true,
            ..old(p)
        });
    }
}

#[test]
fn a_crash_needs_a_later_control_like_any_other_doubt() {
    for controls in NONE_LATER {
        undecidable(false, |p| Case {
            last_request_age: 2 * HOUR,
            ..crashed(p, controls)
        });
    }
    both(&REQUEUE, |p| crashed(p, Found));
    both(&wait_for(PAUSED_RECHECK), |p| Case {
        paused: true,
        trust_absence: AbsenceTrust::Always,
        ..absent(p, FoundEarlier)
    });
}

#[test]
fn a_stored_empty_read_changes_nothing_for_a_crashed_row_of_a_log_by_reference() {
    for empty_reads in [0, 1] {
        let stored = |controls| Case {
            empty_reads,
            ..crashed(AtMostOnce, controls)
        };
        for controls in [ControlResult::None, FoundEarlier, Incomplete, Missing] {
            assert_eq!(decide(&stored(controls)), wait(1));
        }
        let unread = Case {
            evidence: Evidence::None,
            ..stored(Found)
        };
        assert_eq!(decide(&unread), Verdict::LookUp);
        assert_eq!(decide(&stored(Found)), REQUEUE);
    }
}

#[test]
fn a_failed_lookup_after_a_crash_is_no_empty_read() {
    for log in [EXACT, FUZZY] {
        let case = Case {
            cause: Doubt::WorkerLost,
            ..case(AtMostOnce, Dedupe::None, log, failed_lookup(0))
        };
        assert_eq!(decide(&case), wait(1));
    }
}

#[test]
fn trust_absence_waives_the_later_control_or_all_proof() {
    for controls in NONE_LATER {
        both(&REQUEUE, |p| Case {
            trust_absence: AbsenceTrust::Always,
            ..absent(p, controls)
        });
    }
    let never = |p| Case {
        trust_absence: AbsenceTrust::Never,
        ..absent(p, Found)
    };
    assert!(never(AtLeastOnce).needs_controls() && !never(AtMostOnce).needs_controls());
    assert_eq!(decide(&never(AtMostOnce)), wait(1));
    undecidable(false, |p| Case {
        last_request_age: 2 * HOUR,
        ..never(p)
    });
}

#[test]
fn absence_outside_the_scope_proves_nothing_however_trusted_the_log_is() {
    for (other_scope, hidden_by) in [(true, None), (false, Some(ScopeHeader::PostmarkStream))] {
        undecidable(false, |p| Case {
            other_scope,
            hidden_by,
            trust_absence: AbsenceTrust::Always,
            ..crashed(p, Found)
        });
    }
}

#[test]
fn row_15_at_most_once_waits_for_a_receipt_before_it_resends_on_absence() {
    let within = |minutes: u32| ReceiptSupport::by_reference(true, minutes * MINUTE);
    for (policy, receipts, expected) in [
        (AtMostOnce, within(15), wait(600)),
        (AtMostOnce, within(5), REQUEUE),
        (AtMostOnce, ReceiptSupport::ById, REQUEUE),
        (AtLeastOnce, within(15), REQUEUE),
    ] {
        let mut case = absent(policy, Found);
        case.capability.receipts = receipts;
        assert_eq!(decide(&case), expected);
    }
}

#[test]
fn row_18_a_resend_that_lacks_only_a_control_is_looked_up_again() {
    assert_eq!(hold_back(&absent(AtLeastOnce, FoundEarlier)), wait(10));
}
