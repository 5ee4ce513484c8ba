//! The short selection that `scripts/chaos` runs by default: one round of each kind of fault.
//! A round that disrupts a server has exclusive use of it.

use std::io::Write as _;

use crate::draw;
use crate::features::{ABSENCE_COUNTS, Fault, Round};
use crate::long::first_seed;
use crate::retry::until_fault_takes_effect;
use crate::round;
use crate::servers::SERVERS;
use crate::tally::Tally;

/// Runs on servers shared with other rounds.
async fn shared(kind: &str, evidence: &[&str]) {
    let _shared = SERVERS.read().await;
    run_rounds(kind, evidence).await;
}

/// Runs with exclusive use of the servers.
async fn alone(kind: &str, evidence: &[&str]) {
    let _exclusive = SERVERS.write().await;
    run_rounds(kind, evidence).await;
}

/// A worker's database call failed. Which statement fails depends on timing.
const DATABASE_ERRORS: &[&str] = &[
    "workers said: claim failed, retrying",
    "workers said: cannot claim due notifications",
    "workers said: cannot write outcomes yet",
];

/// Runs rounds until the fault takes effect, as shown by one of the counts in `evidence`.
async fn run_rounds(kind: &str, evidence: &[&str]) {
    let round = async |seed| {
        let schedule = draw::schedule(kind, seed);
        eprintln!("{schedule}");
        let tally = round::run(&schedule).await;
        eprintln!("{tally}");
        tally
    };
    until_fault_takes_effect(first_seed(), evidence, round, |seed| {
        // Bypasses output capture, so that the retry is visible even if the test passes.
        let _ = writeln!(
            std::io::stderr(),
            "chaos: the fault of round {kind}, seed {seed}, had no effect; trying the next seed"
        );
    })
    .await;
}

macro_rules! rounds {
    ($($name:ident: $how:ident($kind:literal), $evidence:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            $how($kind, $evidence).await;
        }
    )*};
}

rounds! {
    guarantees_hold_when_workers_are_killed_at_random:
        shared("kill"), &["rows: amo parked"];
    guarantees_hold_when_workers_are_killed_just_after_an_acceptance:
        shared("kill-after-send"), &["rows: amo parked"];
    guarantees_hold_when_workers_are_suspended_past_their_leases:
        shared("stop"), &["did: continue"];
    guarantees_hold_in_a_rolling_restart_under_load:
        shared("rolling"), &["did: restart"];
    guarantees_hold_when_commits_are_unknown:
        shared("unknown-commit"), &["cuts around a statement"];
    guarantees_hold_when_the_database_lags_beyond_its_limit:
        shared("lag"), DATABASE_ERRORS;
    live_workers_record_outcomes_first_after_a_database_outage:
        shared("outage"), DATABASE_ERRORS;
    guarantees_hold_when_the_database_is_read_only:
        shared("read-only"), DATABASE_ERRORS;
    guarantees_hold_with_unclassified_responses:
        shared("no-rule"), &["workers said: no rule matches"];
    guarantees_hold_when_the_provider_throttles_sends_and_lookups:
        shared("limits"), &["rounds that reached both limits"];
    guarantees_hold_in_a_storm_of_duplicates:
        shared("storm"), &["did: replay"];
    guarantees_hold_when_queues_are_deleted:
        shared("queue-deleted"), &["workers said: the subscription ended; subscribing again"];
    guarantees_hold_when_the_ledger_is_restored_under_its_workers:
        shared("restore"), &["workers said: the ledger has a gap"];
    guarantees_hold_when_the_ledger_is_restored_while_no_worker_runs:
        shared("restore-alone"), &["workers said: the ledger has a gap"];
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_round_has_findings_only_until_its_workers_start() {
    let _shared = SERVERS.read().await;
    let schedule = "schedule healthy seed 1; \
        setting workers 2 pool 4 messages 40 copies 1 over 0ms clocks 0 lease 30000ms provider busy";
    let tally = round::run(&schedule.parse().expect("a valid schedule")).await;
    assert!(tally.of("channels with a finding") >= 4, "{tally}");
}

/// What the operators of most feature rounds do.
const ACTIONS: &[&str] = &[
    "Stored",
    "Request",
    "Paused",
    "OptedOut",
    "Rescheduled",
    "RescheduleStored",
];

/// One feature round, whose journals must have the expected facts. Its seed is fixed, because not every seed has them.
async fn features(fault: Fault, part: usize, expected: &[&str]) -> Tally {
    let _shared = SERVERS.read().await;
    let round = &Round::covering(fault, 1)[part];
    let tally = round.run().await;
    assert_eq!(tally.of("violations"), 0, "{tally}\nrepeat with: {round}");
    for fact in expected {
        assert!(
            tally.of(&format!("journal: {fact}")) > 0,
            "no {fact}:\n{tally}"
        );
    }
    tally
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_hours_and_stream_limits_hold_when_workers_are_killed() {
    features(Fault::Kill, 10, &["Request", "Paused", "OptedOut"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resends_at_a_spare_are_counted_when_workers_are_killed() {
    let tally = features(Fault::Kill, 5, &["LeftInDoubt", "AccountLimit"]).await;
    assert!(tally.of("moves in doubt") > 0, "{tally}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resends_are_counted_when_workers_are_killed() {
    let tally = features(Fault::Kill, 6, &["Concluded"]).await;
    assert!(tally.of("delivery resends") > 0, "{tally}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resends_wait_and_rest_when_workers_are_killed() {
    let facts = ["ReportedUndelivered", "AccountRecovered", "TimerResting"];
    let tally = features(Fault::Kill, 8, &facts).await;
    assert!(tally.of("resends after credit") > 0, "{tally}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_latest_code_goes_out_when_workers_are_killed() {
    let tally = features(Fault::Kill, 7, &["LeftInDoubt"]).await;
    assert!(tally.of("rows: superseded") > 0, "{tally}");
    assert!(tally.of("rows: diverted") > 0, "{tally}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_messages_follow_the_schedule_and_the_log_when_workers_are_killed() {
    let tally = features(Fault::Kill, 9, &["RefusalLogged", "ApiDown"]).await;
    for name in ABSENCE_COUNTS
        .into_iter()
        .chain(["rows: at the last resend"])
    {
        assert!(tally.of(name) > 0, "{name}: {tally}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn combined_features_hold_when_workers_are_killed() {
    features(Fault::Kill, 0, ACTIONS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn combined_features_hold_in_a_rolling_restart() {
    features(Fault::Rolling, 1, ACTIONS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn combined_features_hold_when_the_ledger_is_restored() {
    features(Fault::Restore, 0, ACTIONS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evidence_and_limits_hold_when_workers_are_killed() {
    let tally = features(Fault::Kill, 4, &["Hidden", "OptedIn", "Undelivered"]).await;
    for name in [
        "final log decision: sent",
        "final log decision: queued",
        "posts with key_optional",
    ] {
        assert!(tally.of(name) > 0, "{name}: {tally}");
    }
}

#[path = "restores.rs"]
mod restores;

/// `scripts/chaos` runs these on servers of their own, beside the others.
mod alone {
    use super::{DATABASE_ERRORS, alone};

    rounds! {
        guarantees_hold_when_postgres_restarts:
            alone("postgres-restart"), DATABASE_ERRORS;
        guarantees_hold_when_postgres_crashes:
            alone("postgres-crash"), DATABASE_ERRORS;
        guarantees_hold_when_a_standby_that_lagged_is_promoted:
            alone("standby"), &["workers said: the ledger has a gap"];
        guarantees_hold_when_rabbitmq_restarts:
            alone("rabbitmq-restart"), &["workers said: the subscription ended; subscribing again"];
        guarantees_hold_when_the_broker_closes_connections:
            alone("connections-closed"), &["workers said: the subscription ended; subscribing again"];
        guarantees_hold_during_a_broker_memory_alarm:
            alone("memory-alarm"), &["did: rabbitmq alarm"];
        guarantees_hold_when_the_broker_ack_timeout_fires:
            alone("ack-timeout"), &["workers said: delivery acknowledgement on channel"];
    }
}
