//! Assumptions about the environment, each with a counterexample that shows why it is needed.

use nuncio::domain::policy::Policy::AtMostOnce;

use crate::check::find_counterexample;
use crate::properties::{AN_EFFECT, AT_MOST_ONE, NO_EFFECT};
use crate::scenario::{Assumption, Deduplication, Log, Scenario};

fn assert_needed(assumption: Assumption, dedupe: Deduplication, log: Log, property: &'static str) {
    let scenario = Scenario {
        violated: Some(assumption),
        ..Scenario::new(AtMostOnce, dedupe, log)
    };
    let Some(trace) = find_counterexample(&scenario, property) else {
        panic!("{assumption:?} is not needed");
    };
    println!("without {assumption:?}: {trace}");
}

#[test]
fn log_lag_beyond_the_settle_time_causes_a_duplicate() {
    assert_needed(
        Assumption::LogSettles,
        Deduplication::Nothing,
        Log::ByReference,
        AT_MOST_ONE,
    );
}

#[test]
fn a_request_arriving_after_the_settle_time_causes_a_duplicate() {
    assert_needed(
        Assumption::RequestLandsInTime,
        Deduplication::Nothing,
        Log::ByReference,
        AT_MOST_ONE,
    );
}

#[test]
fn early_expiry_of_an_idempotency_key_causes_a_duplicate() {
    assert_needed(
        Assumption::KeyRemembered,
        Deduplication::Replay,
        Log::Nothing,
        AT_MOST_ONE,
    );
}

#[test]
fn a_replay_delayed_past_the_dedupe_window_causes_a_duplicate() {
    assert_needed(
        Assumption::KeyOutlastsLateReplay,
        Deduplication::Replay,
        Log::Nothing,
        AT_MOST_ONE,
    );
}

#[test]
fn refusing_a_replay_before_deduplicating_hides_a_delivery() {
    assert_needed(
        Assumption::DedupeComesFirst,
        Deduplication::Replay,
        Log::Nothing,
        NO_EFFECT,
    );
}

#[test]
fn a_false_not_processed_response_causes_a_duplicate() {
    assert_needed(
        Assumption::NotProcessedIsTrue,
        Deduplication::Nothing,
        Log::Nothing,
        AT_MOST_ONE,
    );
}

#[test]
fn matching_a_foreign_log_record_loses_a_message() {
    assert_needed(
        Assumption::RecordIsOurs,
        Deduplication::Nothing,
        Log::ByRecipient,
        AN_EFFECT,
    );
}

#[test]
fn a_log_that_delays_one_record_makes_resend_absent_cause_a_duplicate() {
    let scenario = Scenario::resending_absent(|it| it.violated = Some(Assumption::LogSettles));
    let trace = find_counterexample(&scenario, AT_MOST_ONE);
    println!("{}", trace.expect("a duplicate"));
}
