//! Mutation tests: breaking any one decision or guard must violate a property.

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use crate::check::find_counterexample;
use crate::properties::{
    AN_EFFECT, AT_MOST_ONE, BOUNDED, BY_DEADLINE, CLAIMED, COUNTED, GATED, IN_TIME, LATEST_ONLY,
    LEGAL, NO_EFFECT, NO_GAP_COPY, NOT_EARLY, NOTHING_VANISHES, ONE_ABSENT_RESEND, ONE_BODY,
    ONE_OWNER, ONE_PROVIDER, PROOF_KEPT, REFUSAL_ENDS, TERMINATES, UNCLASSIFIED, UNSENT_HAS_REASON,
};
use crate::scenario::{Deduplication, Log, LogFault, Mutation, Scenario};

fn assert_detected(mutation: Mutation, scenario: Scenario, property: &'static str) {
    let scenario = Scenario {
        mutation: Some(mutation),
        ..scenario
    };
    let Some(trace) = find_counterexample(&scenario, property) else {
        panic!("{mutation:?} was not detected");
    };
    println!("{mutation:?}: {trace}");
}

/// At-most-once, with neither deduplication nor a log.
const NO_EVIDENCE: Scenario = Scenario::new(AtMostOnce, Deduplication::Nothing, Log::Nothing);
const BY_REFERENCE: Scenario = Scenario::new(AtMostOnce, Deduplication::Nothing, Log::ByReference);
const BY_RECIPIENT: Scenario = Scenario::new(AtMostOnce, Deduplication::Nothing, Log::ByRecipient);
const REPLAY: Scenario = Scenario::new(AtMostOnce, Deduplication::Replay, Log::Nothing);
const REPLAY_AND_LOOKUP: Scenario =
    Scenario::new(AtMostOnce, Deduplication::Replay, Log::ByReference);
const AT_LEAST_ONCE: Scenario = Scenario::new(AtLeastOnce, Deduplication::Nothing, Log::Nothing);

#[test]
fn detects_a_write_without_an_attempt_guard() {
    assert_detected(Mutation::GuardWithoutAttempt, NO_EVIDENCE, ONE_OWNER);
}

#[test]
fn detects_a_write_without_a_phase_guard() {
    assert_detected(Mutation::GuardWithoutPhase, NO_EVIDENCE, LEGAL);
}

#[test]
fn detects_a_takeover_that_keeps_the_attempt() {
    assert_detected(Mutation::TakeOverKeepsTheAttempt, NO_EVIDENCE, ONE_OWNER);
}

#[test]
fn detects_a_redelivery_that_claims_again() {
    assert_detected(Mutation::RedeliveryClaimsAgain, NO_EVIDENCE, AT_MOST_ONE);
}

#[test]
fn detects_an_ack_before_the_claim() {
    assert_detected(Mutation::AckBeforeTheClaim, NO_EVIDENCE, NOTHING_VANISHES);
}

#[test]
fn detects_a_request_after_lease_expiry() {
    assert_detected(Mutation::NoLeaseCheck, NO_EVIDENCE, CLAIMED);
    assert_detected(Mutation::NoLeaseCheck, BY_REFERENCE, AT_MOST_ONE);
}

#[test]
fn detects_a_timeout_treated_as_not_sent() {
    assert_detected(Mutation::TimeoutIsNotSent, NO_EVIDENCE, AT_MOST_ONE);
}

#[test]
fn detects_a_refusal_that_clears_earlier_doubt() {
    assert_detected(Mutation::RefusedInDoubtIsFailed, AT_LEAST_ONCE, NO_EFFECT);
}

#[test]
fn detects_a_lost_worker_treated_as_not_sent() {
    assert_detected(Mutation::LostWorkerIsNotSent, NO_EVIDENCE, AT_MOST_ONE);
}

#[test]
fn detects_abandoned_rows_that_are_never_taken_over() {
    assert_detected(Mutation::OnlyKnownDoubtIsTakenOver, NO_EVIDENCE, TERMINATES);
}

#[test]
fn detects_absence_trusted_before_the_settle_time() {
    assert_detected(
        Mutation::AbsentBeforeTheSettleTime,
        BY_REFERENCE,
        AT_MOST_ONE,
    );
}

#[test]
fn detects_a_failed_lookup_treated_as_absence() {
    assert_detected(Mutation::FailedLookUpIsAbsent, BY_REFERENCE, AT_MOST_ONE);
}

#[test]
fn detects_absence_trusted_without_both_controls() {
    for (mutation, fault) in [
        (Mutation::NoOpeningControl, LogFault::Late),
        (Mutation::NoOpeningControl, LogFault::Blind),
        (Mutation::NoClosingControl, LogFault::Forgetful),
        (Mutation::NoClosingControl, LogFault::Blind),
    ] {
        let scenario = Scenario {
            log_fault: Some(fault),
            ..BY_REFERENCE
        };
        assert_detected(mutation, scenario, AT_MOST_ONE);
    }
}

#[test]
fn detects_absence_trusted_in_an_incident_without_a_later_control() {
    for (policy, property) in [(AtMostOnce, AT_MOST_ONE), (AtLeastOnce, COUNTED)] {
        let scenario = Scenario {
            policy,
            log_fault: Some(LogFault::Incident),
            ..BY_REFERENCE
        };
        assert_detected(Mutation::NoLaterControlNeeded, scenario, property);
    }
}

#[test]
fn detects_absence_in_another_scope_treated_as_proof() {
    let scenario = Scenario {
        may_change: true,
        changes_scope: true,
        ..BY_REFERENCE
    };
    assert_detected(Mutation::ScopeIsIgnored, scenario, AT_MOST_ONE);
}

#[test]
fn detects_absence_by_recipient_treated_as_proof() {
    assert_detected(
        Mutation::AbsentByRecipientIsProof,
        BY_RECIPIENT,
        AT_MOST_ONE,
    );
}

#[test]
fn detects_a_replay_after_the_dedupe_window() {
    assert_detected(Mutation::ReplayAfterTheWindow, REPLAY, AT_MOST_ONE);
}

#[test]
fn detects_a_replay_with_a_different_body() {
    let scenario = Scenario {
        may_change: true,
        ..REPLAY
    };
    assert_detected(Mutation::ReplayOfChangedBytes, scenario, ONE_BODY);
}

#[test]
fn detects_a_replay_not_recorded_in_the_ledger() {
    assert_detected(
        Mutation::ReplayIsNotAnnounced,
        REPLAY_AND_LOOKUP,
        AT_MOST_ONE,
    );
}

#[test]
fn detects_a_dedupe_window_checked_against_stale_ages() {
    assert_detected(Mutation::StaleAges, REPLAY, AT_MOST_ONE);
}

#[test]
fn detects_log_retention_checked_against_stale_ages() {
    let scenario = Scenario {
        retention: Some(3),
        ..BY_REFERENCE
    };
    assert_detected(Mutation::StaleAges, scenario, AT_MOST_ONE);
}

#[test]
fn detects_a_newer_key_clearing_doubt_about_an_older_one() {
    let scenario = Scenario::new(AtLeastOnce, Deduplication::Replay, Log::Nothing);
    assert_detected(Mutation::NewerKeyEndsOlderDoubt, scenario, NO_EFFECT);
}

#[test]
fn detects_a_request_without_a_final_expiry_check() {
    let scenario = Scenario {
        may_expire: true,
        ..BY_REFERENCE
    };
    assert_detected(Mutation::NoExpiryCheck, scenario, IN_TIME);
}

#[test]
fn detects_expiry_that_clears_doubt() {
    let scenario = Scenario {
        may_expire: true,
        ..BY_REFERENCE
    };
    assert_detected(Mutation::ExpiredInDoubtIsExpired, scenario, NO_EFFECT);
}

#[test]
fn detects_a_resend_under_at_most_once() {
    assert_detected(Mutation::ResendUnderAtMostOnce, NO_EVIDENCE, AT_MOST_ONE);
}

#[test]
fn detects_an_uncounted_resend() {
    assert_detected(Mutation::ResendIsNotCounted, AT_LEAST_ONCE, COUNTED);
}

#[test]
fn detects_unbounded_resends() {
    let scenario = Scenario {
        max_possible_duplicates: 1,
        max_sends: 4,
        ..AT_LEAST_ONCE
    };
    assert_detected(Mutation::UnboundedResends, scenario, BOUNDED);
}

#[test]
fn detects_a_resend_after_an_unclassified_response() {
    let scenario = Scenario {
        unclassified: true,
        ..AT_LEAST_ONCE
    };
    assert_detected(Mutation::UnclassifiedIsResent, scenario, UNCLASSIFIED);
}

#[test]
fn detects_a_dropped_late_acceptance() {
    assert_detected(Mutation::LateProofIsDropped, NO_EVIDENCE, PROOF_KEPT);
}

#[test]
fn detects_a_replay_at_another_provider() {
    assert_detected(Mutation::ReplayAtAnotherProvider, REPLAY, AT_MOST_ONE);
}

#[test]
fn detects_a_resend_that_moves_under_its_old_key() {
    let scenario = Scenario {
        policy: AtLeastOnce,
        fails_over: true,
        deadline: Some(1),
        ..BY_REFERENCE
    };
    assert_detected(Mutation::MoveKeepsTheKey, scenario, NO_EFFECT);
}

#[test]
fn detects_a_wait_beyond_the_deadline() {
    let scenario = Scenario {
        policy: AtLeastOnce,
        deadline: Some(1),
        ..BY_REFERENCE
    };
    assert_detected(Mutation::DeadlineIsIgnored, scenario, BY_DEADLINE);
}

#[test]
fn detects_a_quick_resend_that_is_late_or_replaces_another() {
    let scenario = Scenario {
        policy: AtLeastOnce,
        after_error: Some(1),
        deadline: Some(2),
        max_possible_duplicates: 1,
        max_sends: 4,
        log: Log::ByRecipient,
        ..BY_REFERENCE
    };
    assert_detected(
        Mutation::QuickResendIsIgnored,
        scenario.clone(),
        BY_DEADLINE,
    );
    assert_detected(
        Mutation::QuickResendUsesUpTheLimit,
        scenario,
        UNSENT_HAS_REASON,
    );
}

#[test]
fn detects_a_listed_resend_that_is_late_or_early() {
    for (mutation, held_until, max_possible_duplicates, property) in [
        (Mutation::ListIsIgnored, None, 2, BY_DEADLINE),
        (Mutation::HoldIsIgnored, Some(5), 3, NOT_EARLY),
        (Mutation::EveryResendIsHeld, Some(5), 4, BY_DEADLINE),
        (Mutation::RecoveryHastensTheLast, None, 2, NOT_EARLY),
    ] {
        let may_recover = mutation == Mutation::RecoveryHastensTheLast;
        let scenario = Scenario {
            policy: AtLeastOnce,
            deadline: Some(1),
            again_at: Some(2 + u8::from(may_recover)),
            held_until,
            may_recover,
            max_possible_duplicates,
            max_sends: 3,
            log: Log::ByRecipient,
            ..BY_REFERENCE
        };
        assert_detected(mutation, scenario, property);
    }
}

#[test]
fn detects_failover_after_a_timeout() {
    let scenario = Scenario {
        fails_over: true,
        ..NO_EVIDENCE
    };
    assert_detected(Mutation::TimeoutIsNotSent, scenario, ONE_PROVIDER);
}

#[test]
fn detects_an_operator_decision_on_a_stale_version() {
    let scenario = Scenario {
        operator_actions: 1,
        ..NO_EVIDENCE
    };
    assert_detected(Mutation::OperatorIgnoresTheVersion, scenario, LEGAL);
}

#[test]
fn detects_exhausted_attempts_treated_as_failure_while_in_doubt() {
    assert_detected(
        Mutation::AttemptsUsedUpInDoubtIsFailed,
        AT_LEAST_ONCE,
        NO_EFFECT,
    );
}

#[test]
fn detects_an_in_doubt_row_moving_to_another_provider() {
    let scenario = Scenario {
        may_move: true,
        faults: 4,
        redeliveries: 0,
        ..Scenario::new(AtLeastOnce, Deduplication::Nothing, Log::ByReference)
    };
    assert_detected(Mutation::DueClaimMovesDoubt, scenario, NO_EFFECT);
}

#[test]
fn detects_a_path_that_ignores_an_opt_out_or_a_pause() {
    for mutation in [Mutation::ClaimSkipsTheGate, Mutation::ReplaySkipsTheGate] {
        for may_pause in [false, true] {
            let scenario = Scenario {
                may_pause,
                may_opt_out: !may_pause,
                redeliveries: 0,
                ..REPLAY
            };
            assert_detected(mutation, scenario, GATED);
        }
    }
}

#[test]
fn detects_a_gap_that_covers_only_the_recorded_send_key() {
    let scenario = Scenario {
        may_restore: true,
        fails_over: true,
        redeliveries: 0,
        ..BY_REFERENCE
    };
    assert_detected(Mutation::GapCoversOneKey, scenario, AT_MOST_ONE);
}

#[test]
fn detects_each_missing_condition_of_the_listing_after_a_gap() {
    for mutation in [
        Mutation::GapCoversOneProvider,
        Mutation::GapListingIsNotAwaited,
        Mutation::GapIsListedEarly,
    ] {
        assert_detected(mutation, Scenario::listing_gap(|_| {}), NO_GAP_COPY);
    }
    for mutation in [
        Mutation::GapCoversOneProvider,
        Mutation::GapDeadlineNeedsNoListing,
    ] {
        let scenario = Scenario::listing_gap(|it| it.deadline = Some(1));
        assert_detected(mutation, scenario, NO_GAP_COPY);
    }
}

#[test]
fn detects_a_lost_row_treated_as_new() {
    let scenario = Scenario {
        may_restore: true,
        ..NO_EVIDENCE
    };
    assert_detected(Mutation::LostRowIsNew, scenario, AT_MOST_ONE);
}

#[test]
fn detects_each_misreading_of_logged_refusals() {
    for (mutation, property) in [
        (Mutation::FailedRecordIsSent, AN_EFFECT),
        (Mutation::LoggedRefusalIsIgnored, REFUSAL_ENDS),
        (Mutation::LoggedRefusalIsFailed, NO_EFFECT),
        (Mutation::RetryableRecordIsFinal, UNSENT_HAS_REASON),
    ] {
        let scenario = Scenario {
            logs_refusals: true,
            log: Log::ByRecipient,
            deadline: Some(1),
            fails_over: true,
            faults: 3,
            ..AT_LEAST_ONCE
        };
        assert_detected(mutation, scenario, property);
    }
}

#[test]
fn detects_a_spare_whose_account_limit_ends_the_message() {
    let scenario = Scenario {
        fails_over: true,
        has_limited_spare: true,
        ..AT_LEAST_ONCE
    };
    assert_detected(Mutation::AccountLimitIsFinal, scenario, UNSENT_HAS_REASON);
}

#[test]
fn detects_a_recovery_that_hastens_nothing_or_ends_a_lease() {
    for (mutation, dedupe, property) in [
        (
            Mutation::RecoveryIsIgnored,
            Deduplication::Nothing,
            BY_DEADLINE,
        ),
        (Mutation::RecoveryEndsALease, Deduplication::Replay, CLAIMED),
    ] {
        let scenario = Scenario {
            deadline: Some(1),
            may_recover: true,
            max_sends: 3,
            redeliveries: 0,
            ..Scenario::new(AtLeastOnce, dedupe, Log::ByRecipient)
        };
        assert_detected(mutation, scenario, property);
    }
}

#[test]
fn detects_an_old_code_that_goes_out_or_loses_its_doubt_and_an_unrecorded_diversion() {
    for (mutation, scenario, property) in [
        (Mutation::ClaimSkipsTheGate, NO_EVIDENCE, LATEST_ONLY),
        (Mutation::ReplaySkipsTheGate, REPLAY, LATEST_ONLY),
        (
            Mutation::OvertakenInDoubtIsSuperseded,
            AT_LEAST_ONCE,
            NO_EFFECT,
        ),
        (Mutation::DiversionIsNotRecorded, BY_REFERENCE, AT_MOST_ONE),
    ] {
        let scenario = Scenario {
            latest_only: true,
            fails_over: true,
            redeliveries: 0,
            ..scenario
        };
        assert_detected(mutation, scenario, property);
    }
}

#[test]
fn detects_each_missing_condition_of_resend_absent() {
    let detects = |mutation, property, edit: fn(&mut Scenario)| {
        assert_detected(mutation, Scenario::resending_absent(edit), property);
    };
    detects(Mutation::AbsenceIsNotAwaited, AT_MOST_ONE, |_| {});
    detects(Mutation::AbsenceNeedsNoLookup, AT_MOST_ONE, |_| {});
    detects(Mutation::AbsentResendIsNotMarked, ONE_ABSENT_RESEND, |_| {});
    detects(Mutation::ResendIsNotCounted, ONE_ABSENT_RESEND, |_| {});
    detects(Mutation::AbsenceNeedsNoLaterControl, AT_MOST_ONE, |it| {
        it.log_fault = Some(LogFault::Late);
    });
    detects(Mutation::ScopeIsIgnored, AT_MOST_ONE, |it| {
        (it.may_change, it.changes_scope) = (true, true);
    });
    detects(Mutation::AbsenceIgnoresARestore, ONE_ABSENT_RESEND, |it| {
        it.may_restore = true;
    });
    detects(Mutation::AbsenceIgnoresTheCause, UNCLASSIFIED, |it| {
        it.unclassified = true;
    });
    detects(
        Mutation::AbsentResendUsesUpTheLimit,
        UNSENT_HAS_REASON,
        |it| {
            (it.policy, it.max_possible_duplicates, it.is_absent_extra) = (AtLeastOnce, 1, true);
        },
    );
    detects(Mutation::AbsenceIgnoresTheLimit, BOUNDED, |it| {
        (it.policy, it.max_possible_duplicates) = (AtLeastOnce, 1);
    });
}
