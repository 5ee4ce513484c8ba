//! The short selection, which `scripts/chaos` runs when it is told nothing else: one round of each kind of
//! fault, from a fixed seed.
//! A round that restarts or cripples a server has it to itself.

use std::io::Write as _;

use crate::bite::until_it_bites;
use crate::draw;
use crate::features::{Fault, Round};
use crate::round;
use crate::servers::SERVERS;

/// On servers that others use at the same time.
async fn beside_others(kind: &str, seed: u64, bite: &[&str]) {
    let _shared = SERVERS.read().await;
    play(kind, seed, bite).await;
}

/// With the servers to itself.
async fn alone(kind: &str, seed: u64, bite: &[&str]) {
    let _alone = SERVERS.write().await;
    play(kind, seed, bite).await;
}

/// A worker asked the database in vain. Which statement it was depends on the instant.
const ASKED_IN_VAIN: &[&str] = &[
    "workers said: claim failed, retrying",
    "workers said: cannot claim due notifications",
    "workers said: cannot write outcomes yet",
];

/// One round, or more where the fault reaches nobody: `bite` is what is counted when it does.
async fn play(kind: &str, seed: u64, bite: &[&str]) {
    let round = async |seed| {
        let schedule = draw::schedule(kind, seed);
        eprintln!("{schedule}");
        let tally = round::run(&schedule).await;
        eprintln!("{tally}");
        tally
    };
    until_it_bites(seed, bite, round, |seed| {
        // Past the output that is captured: it is worth knowing of a test that passes, too.
        let _ = writeln!(
            std::io::stderr(),
            "chaos: the fault of round {kind}, seed {seed}, reached nobody; drawn again"
        );
    })
    .await;
}

macro_rules! rounds {
    ($($name:ident: $how:ident($kind:literal, $seed:literal), $bite:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            $how($kind, $seed, $bite).await;
        }
    )*};
}

rounds! {
    promises_hold_when_workers_are_killed_at_random:
        beside_others("kill", 1), &["rows: amo parked"];
    promises_hold_when_workers_are_killed_just_after_an_acceptance:
        beside_others("kill-after-send", 1), &["rows: amo parked"];
    promises_hold_when_workers_stand_still_past_their_leases:
        beside_others("stop", 1), &["did: continue"];
    promises_hold_in_a_rolling_restart_under_load:
        beside_others("rolling", 1), &["did: restart"];
    promises_hold_when_commits_are_unknown:
        beside_others("unknown-commit", 1), &["cuts around a statement"];
    promises_hold_when_the_database_lags_beyond_its_limit:
        beside_others("lag", 1), ASKED_IN_VAIN;
    living_workers_go_first_when_the_database_comes_back:
        beside_others("outage", 1), ASKED_IN_VAIN;
    promises_hold_when_the_database_is_read_only:
        beside_others("read-only", 1), ASKED_IN_VAIN;
    promises_hold_when_no_rule_fits_some_answers:
        beside_others("no-rule", 1), &["workers said: no rule matches"];
    promises_hold_when_the_provider_throttles_sends_and_lookups:
        beside_others("limits", 1), &["rounds that reached both limits"];
    promises_hold_in_a_storm_of_duplicates:
        beside_others("storm", 1), &["did: replay"];
    promises_hold_when_queues_are_deleted:
        beside_others("queue-deleted", 1), &["workers said: the subscription ended; subscribing again"];
    promises_hold_when_the_ledger_is_restored_under_its_workers:
        beside_others("restore", 1), &["workers said: the ledger has a gap"];
    promises_hold_when_the_ledger_is_restored_while_no_worker_runs:
        beside_others("restore-alone", 1), &["workers said: the ledger has a gap"];
}

/// What the operators of most feature rounds do.
const ACTIONS: &[&str] = &["Request", "Paused", "OptedOut", "Rescheduled"];

/// One feature round, whose journals must have the expected facts.
async fn features(fault: Fault, part: usize, expected: &[&str]) {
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
    features(Fault::Kill, 4, &["Hidden", "OptedIn", "Undelivered"]).await;
}

/// `scripts/chaos` runs these on servers of their own, beside the others.
mod alone {
    use super::{ASKED_IN_VAIN, alone};

    rounds! {
        promises_hold_when_postgres_restarts:
            alone("postgres-restart", 1), ASKED_IN_VAIN;
        promises_hold_when_postgres_crashes:
            alone("postgres-crash", 1), ASKED_IN_VAIN;
        promises_hold_when_a_standby_that_lagged_is_promoted:
            alone("standby", 1), &["workers said: the ledger has a gap"];
        promises_hold_when_rabbitmq_restarts:
            alone("rabbitmq-restart", 1), &["workers said: the subscription ended; subscribing again"];
        promises_hold_when_the_broker_closes_connections:
            alone("connections-closed", 1), &["workers said: the subscription ended; subscribing again"];
        promises_hold_when_the_broker_has_no_memory_left:
            alone("memory-alarm", 1), &["did: rabbitmq alarm"];
        promises_hold_when_the_broker_gives_up_deliveries:
            alone("ack-timeout", 1), &["workers said: delivery acknowledgement on channel"];
    }
}
