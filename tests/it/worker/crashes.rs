//! Workers killed at each step of a send, for both policies and every provider capability. Messages are counted at the
//! provider.

use std::time::Duration;

use nuncio::domain::phase::Phase::{self, Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use sqlx::Connection;

use crate::harness::Supports::{FuzzyLookup, Lookup, Nothing, Replay, ReplayAndLookup, Tombstone};
use crate::harness::{Channel, Config, Flow, Proxy, Row, Supports, Worker, World, wait_until};

/// The expected state of a notification after its worker was killed and the doubt was resolved.
#[derive(Debug)]
struct Case {
    supports: Supports,
    policy: Policy,
    /// Messages that the provider sent, over all attempts.
    sent: u64,
    phase: Phase,
    proof: Option<&'static str>,
    possible_duplicates: i32,
    /// Part of an entry in its history.
    history: &'static str,
}

#[rustfmt::skip]
const NEVER_ARRIVED: [Case; 12] = [
    // Capability, policy, messages sent, phase, proof, possible duplicates, history.
    case(Nothing,         AtMostOnce,  0, Parked, None,           0, "cannot be settled, so at-most-once parks it"),
    case(Nothing,         AtLeastOnce, 1, Sent,   Some("answer"), 1, "cannot be settled, so at-least-once sends it again: a possible duplicate"),
    case(Replay,          AtMostOnce,  1, Sent,   Some("replay"), 0, "under the same key"),
    case(Replay,          AtLeastOnce, 1, Sent,   Some("replay"), 0, "under the same key"),
    case(Lookup,          AtMostOnce,  1, Sent,   Some("answer"), 0, "proved not sent, sent again"),
    case(Lookup,          AtLeastOnce, 1, Sent,   Some("answer"), 0, "proved not sent, sent again"),
    case(ReplayAndLookup, AtMostOnce,  1, Sent,   Some("replay"), 0, "under the same key"),
    case(ReplayAndLookup, AtLeastOnce, 1, Sent,   Some("replay"), 0, "under the same key"),
    case(FuzzyLookup,     AtMostOnce,  0, Parked, None,           0, "cannot be settled, so at-most-once parks it"),
    case(FuzzyLookup,     AtLeastOnce, 1, Sent,   Some("answer"), 1, "cannot be settled, so at-least-once sends it again: a possible duplicate"),
    case(Tombstone,       AtMostOnce,  1, Sent,   Some("replay"), 0, "under the same key"),
    case(Tombstone,       AtLeastOnce, 1, Sent,   Some("replay"), 0, "under the same key"),
];

#[rustfmt::skip]
const ACCEPTED: [Case; 12] = [
    // Capability, policy, messages sent, phase, proof, possible duplicates, history.
    case(Nothing,         AtMostOnce,  1, Parked, None,             0, "cannot be settled, so at-most-once parks it"),
    case(Nothing,         AtLeastOnce, 2, Sent,   Some("answer"),   1, "cannot be settled, so at-least-once sends it again: a possible duplicate"),
    case(Replay,          AtMostOnce,  1, Sent,   Some("replay"),   0, "under the same key"),
    case(Replay,          AtLeastOnce, 1, Sent,   Some("replay"),   0, "under the same key"),
    case(Lookup,          AtMostOnce,  1, Sent,   Some("look_up"),  0, "1 message"),
    case(Lookup,          AtLeastOnce, 1, Sent,   Some("look_up"),  0, "1 message"),
    case(ReplayAndLookup, AtMostOnce,  1, Sent,   Some("replay"),   0, "under the same key"),
    case(ReplayAndLookup, AtLeastOnce, 1, Sent,   Some("replay"),   0, "under the same key"),
    case(FuzzyLookup,     AtMostOnce,  1, Sent,   Some("inferred"), 0, "1 message"),
    case(FuzzyLookup,     AtLeastOnce, 1, Sent,   Some("inferred"), 0, "1 message"),
    case(Tombstone,       AtMostOnce,  1, Sent,   Some("replay"),   0, "the provider has it already"),
    case(Tombstone,       AtLeastOnce, 1, Sent,   Some("replay"),   0, "the provider has it already"),
];

const fn case(
    supports: Supports,
    policy: Policy,
    sent: u64,
    phase: Phase,
    proof: Option<&'static str>,
    possible_duplicates: i32,
    history: &'static str,
) -> Case {
    Case {
        supports,
        policy,
        sent,
        phase,
        proof,
        possible_duplicates,
        history,
    }
}

#[tokio::test]
async fn a_crash_between_claim_and_request_is_settled_by_evidence_or_policy() {
    crash_before_the_requests(true).await;
}

/// Copies, and so all email from SMTP, are claimed before their requests are rendered and recorded.
#[tokio::test]
async fn a_crash_before_the_request_is_recorded_is_settled_in_the_same_way() {
    crash_before_the_requests(false).await;
}

async fn crash_before_the_requests(are_recorded: bool) {
    let world = World::new().await;
    let provider_proxy = Proxy::for_address(world.sandbox.address).await;
    provider_proxy.set_flow(Flow::Hold);
    let mut config = channels(&world, &NEVER_ARRIVED);
    for channel in &mut config.channels {
        // No later message shows that the log has caught up.
        *channel = channel
            .clone()
            .provider_at(provider_proxy.address)
            .with_punctual_log();
    }
    let mut worker = world.start_with_roles(&config, "worker").await;
    publish_one_each(&world, &config).await;
    // Visible to another session, so the claims are committed.
    wait_for_claims(&world, &config).await;
    worker.kill().await;
    // Discard the requests that the proxy holds.
    provider_proxy.cut();
    provider_proxy.set_flow(Flow::Pass);
    assert_eq!(world.sandbox.summary().await["requests"], 0);
    if !are_recorded {
        let forget = sqlx::query("update entry set request_hash = null");
        forget
            .execute(&world.database.pool)
            .await
            .expect("the ledger can be written");
    }

    world.advance_time(LEASE).await;
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(config.channels.len()).await;
    worker.stop().await;
    for row in rows.iter().filter(|row| row.phase == Sent) {
        assert_eq!(row.request_hash.as_ref().map(Vec::len), Some(32), "{row:?}");
    }
    check(&world, &config, &NEVER_ARRIVED).await;
}

#[tokio::test]
async fn a_crash_between_acceptance_and_response_is_settled_by_evidence_or_policy() {
    let world = World::new().await;
    let config = channels(&world, &ACCEPTED);
    let mut worker = start_hanging_sends(&world, &config).await;
    wait_for_claims(&world, &config).await;
    worker.kill().await;

    world.age_leases(LEASE).await;
    // Run the resolver as repeated single passes, as a scheduler would.
    let worker = world.start_with_roles(&config, "worker").await;
    let mut parked = String::new();
    wait_until("reconcile settles all doubt", async || {
        let pass = world.reconcile(&config, &[]).await;
        match pass.code {
            Some(0) => {}
            Some(1) => parked += &pass.stdout,
            code => panic!("reconcile ended with {code:?}: {}", pass.stderr),
        }
        let open = |row: &Row| matches!(row.phase, Sending | Phase::Queued);
        (!world.rows().await.iter().any(open)).then_some(())
    })
    .await;
    worker.stop().await;
    check(&world, &config, &ACCEPTED).await;
    // Exactly the parked rows are reported, with exit code 1.
    for channel in &config.channels {
        let row = world.row(&channel.name, KEY).await;
        let line = format!("{} {KEY:?}: ", channel.name);
        assert_eq!(parked.contains(&line), row.phase == Parked, "{parked}");
    }
}

#[tokio::test]
async fn a_crash_between_response_and_commit_is_settled_by_evidence_or_policy() {
    let world = World::new().await;
    let config = channels(&world, &ACCEPTED).pool(4);
    let mut worker = start_hanging_sends(&world, &config).await;
    let mut holder = world.database.session().await;
    let mut lock = holder.begin().await.unwrap();
    world.database.block_outcome_writes(&mut lock).await;
    world.sandbox.release().await;
    wait_for_responses(&world, &config).await;
    world
        .database
        .wait_for_blocked_session("the outcome is being written")
        .await;
    worker.kill().await;
    // Postgres would otherwise finish the dead client's statement.
    world.database.terminate_program_sessions().await;
    lock.rollback().await.unwrap();
    wait_for_claims(&world, &config).await;

    world.advance_time(LEASE).await;
    let worker = world.start(&config).await;
    world.wait_until_terminal(config.channels.len()).await;
    worker.stop().await;
    check(&world, &config, &ACCEPTED).await;
}

#[tokio::test]
async fn an_outcome_already_sent_to_the_database_survives_a_crash() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Nothing))
        .pool(4);
    let mut worker = start_hanging_sends(&world, &config).await;
    let mut holder = world.database.session().await;
    let mut lock = holder.begin().await.unwrap();
    world.database.block_outcome_writes(&mut lock).await;
    world.sandbox.release().await;
    world
        .database
        .wait_for_blocked_session("the outcome is being written")
        .await;
    worker.kill().await;
    lock.rollback().await.unwrap();

    let row = world
        .wait_for_row("sent", "sms", KEY, |row| row.phase == Sent)
        .await;
    assert_eq!(
        (row.attempt, row.settled_by.as_deref()),
        (1, Some("answer"))
    );
    world.start(&config).await.stop().await;
    world.audit(&config).await;
}

const KEY: &str = "order-1";

/// The lease of [`channels`].
const LEASE: Duration = Duration::from_mins(1);

/// One channel for each case.
fn channels(world: &World, table: &[Case]) -> Config {
    table.iter().fold(world.config(), |config, case| {
        config.channel(Channel::new(&name(case), case.policy, case.supports))
    })
}

fn name(case: &Case) -> String {
    format!("{:?}-{}", case.supports, case.policy).to_lowercase()
}

async fn publish_one_each(world: &World, config: &Config) {
    let publisher = world.publisher(config).await;
    for channel in &config.channels {
        // Distinct recipients, so that a lookup by recipient finds only one message.
        let mut message = crate::harness::body(&channel.name, KEY);
        message["to"] = crate::harness::recipient(&channel.name).into();
        publisher.json(&channel.name, &message).await;
    }
}

/// Starts a worker whose requests the provider accepts without responding.
async fn start_hanging_sends(world: &World, config: &Config) -> Worker {
    let hangs = config
        .channels
        .iter()
        .map(|channel| (World::reference(&channel.name, KEY), vec![Fault::Hang]));
    world.sandbox.script(hangs).await;
    let worker = world.start_with_roles(config, "worker").await;
    publish_one_each(world, config).await;
    for channel in &config.channels {
        world
            .sandbox
            .wait_for_sends(World::reference(&channel.name, KEY), 1)
            .await;
    }
    worker
}

async fn wait_for_responses(world: &World, config: &Config) {
    for channel in &config.channels {
        let reference = World::reference(&channel.name, KEY);
        world.sandbox.wait_for_responses(reference, 1).await;
    }
}

/// Waits until every row is a committed first attempt without an outcome.
async fn wait_for_claims(world: &World, config: &Config) {
    for channel in &config.channels {
        world
            .wait_for_row("claimed", &channel.name, KEY, |row| {
                (row.phase, row.attempt) == (Sending, 1) && row.doubt_since.is_none()
            })
            .await;
    }
}

async fn check(world: &World, config: &Config, table: &[Case]) {
    for case in table {
        let channel = name(case);
        let row = world.row(&channel, KEY).await;
        let sent = world.sandbox.requests_for(row.id).await.accepted;
        assert_eq!(
            (
                sent,
                row.phase,
                row.settled_by.as_deref(),
                row.possible_duplicates
            ),
            (case.sent, case.phase, case.proof, case.possible_duplicates),
            "{case:?}\n{row:?}\n{:#?}",
            world.history(&channel, KEY).await
        );
        assert_eq!(row.generation, 1, "the send key must not change: {row:?}");
        assert_eq!(row.provider_id.is_some(), row.phase == Sent, "{row:?}");
        let history = world.history(&channel, KEY).await;
        assert!(
            history
                .iter()
                .any(|entry| entry.detail.contains(case.history)),
            "{:?} is not in the history: {history:#?}",
            case.history
        );
        if row.phase == Parked {
            assert_eq!(row.doubt_cause.as_deref(), Some("worker_lost"));
        }
    }
    world.audit(config).await;
}
