//! First claims are not indexed until a resolver needs them: they are cheap to settle and never lost.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::change::Change;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::batch::OwnClaim;
use nuncio::ledger::query::filter::Filter;
use nuncio::ledger::query::row::Row;
use nuncio::ledger::receipt::DeliveryUpdate;
use nuncio::ledger::transition::Move;
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::settler::{Settled, Settler};
use sqlx::Connection;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{claim, first, open, take_over, terms};
use crate::harness::{World, execute};

fn accepted(id: Uuid, token: Uuid) -> Move {
    sent(first(token, id))
}

fn sent(claim: OwnClaim) -> Move {
    let provider_id = Some(format!("provider's {}", claim.id));
    let sent = Move::accepted(claim, provider_id).expect("a legal transition");
    sent.with_send_key_reference()
}

async fn batch_count(world: &World) -> i64 {
    sqlx::query_scalar("select count(*) from claim_batch")
        .fetch_one(&world.database.pool)
        .await
        .expect("the query succeeds")
}

#[tokio::test(flavor = "multi_thread")]
async fn acceptances_insert_one_row_per_batch_and_update_no_entry() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    for batch in 0..10 {
        let token = Uuid::new_v4();
        let claims: Vec<_> = (0..100).map(|i| claim(&format!("{batch}-{i}"))).collect();
        let claimed = ledger.claim(&terms(), &claims, token).await;
        claimed.expect("claimed");
        let ids = claims.iter().map(|claim| claim.notification.id);
        let moves: Vec<_> = ids.map(|id| accepted(id, token)).collect();
        assert_eq!(ledger.apply(&moves).await.expect("settled").len(), 100);
    }
    let filter = Filter::default();
    let rows = ledger.rows(&filter, 2000).await.expect("listed");
    let is_fully_settled = |row: &&Row| {
        row.phase == Phase::Sent
            && row.provider_id == Some(format!("provider's {}", row.id))
            && row.settled_by.as_deref() == Some("answer")
            && row.settled_at.is_some()
    };
    assert_eq!(rows.iter().filter(is_fully_settled).count(), 1000);
    ledger.close().await;
    let (written, unchanged): (i64, i64) = sqlx::query_as(
        "select (select count(*) from acceptance), count(*) from entry where phase = 'sending'",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("counted");
    assert_eq!((written, unchanged), (10, 1000));
}

/// Outcomes that arrive after the lease has expired race with the resolver.
#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_applies_until_the_claim_is_taken_over() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let token = Uuid::new_v4();
    let claims = ["in time", "late", "too late"].map(claim);
    let ids = claims.each_ref().map(|claim| claim.notification.id);
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    let settle = async |index: usize| {
        let settled = ledger.apply(&[accepted(ids[index], token)]).await;
        settled.expect("the query succeeds").len()
    };
    world.age_leases(Duration::from_secs(61)).await;
    assert_eq!(settle(0).await, 1);
    // The grace period deletes the batch, takes over no claim, and leaves the attempt numbers unchanged.
    let channels = [("sms".to_owned(), None)];
    let lease = Duration::from_mins(1);
    let extended = ledger.grant_lease_grace(&channels, lease).await;
    assert_eq!(extended.expect("the query succeeds"), 2);
    assert_eq!(batch_count(&world).await, 0);
    let all: Vec<Uuid> = world.rows().await.iter().map(|row| row.id).collect();
    let taken = ledger
        .take_over(&channels, &all, lease, Uuid::new_v4())
        .await;
    assert!(taken.expect("the query succeeds").is_empty());
    assert_eq!(settle(1).await, 1);
    world.age_leases(lease).await;
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    let taken: Vec<_> = taken.iter().map(|row| row.notification.id).collect();
    assert_eq!(taken, [ids[2]]);
    assert_eq!(settle(2).await, 0, "the resolver has it");
    let phases = async |id| {
        let filter = Filter {
            ids: Some(vec![id]),
            ..Filter::default()
        };
        ledger.rows(&filter, 1).await.expect("read")[0].phase
    };
    assert_eq!(phases(ids[0]).await, Phase::Sent);
    assert_eq!(phases(ids[1]).await, Phase::Sent);
    assert_eq!(phases(ids[2]).await, Phase::Sending);
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_resolver_takes_a_claim_while_its_acceptance_is_being_written() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let token = Uuid::new_v4();
    let claims = [claim("order-1")];
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    world.age_leases(Duration::from_secs(61)).await;
    // Blocks the insert, at which point the statement has locked the batch.
    execute(
        &world,
        "create function waits() returns trigger language plpgsql as
            $$ begin perform pg_advisory_xact_lock(1); return new; end $$;
         create trigger waits before insert on acceptance for each row execute function waits()",
    )
    .await;
    let mut barrier = world.database.session().await;
    let mut barrier = barrier.begin().await.expect("begun");
    sqlx::query("select pg_advisory_xact_lock(1)")
        .execute(&mut *barrier)
        .await
        .expect("locked");
    let id = claims[0].notification.id;
    let moves = [accepted(id, token)];
    let meanwhile = async {
        world
            .database
            .wait_for_blocked_session("the acceptance waits")
            .await;
        let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
        barrier.rollback().await.expect("unlocked");
        taken.len()
    };
    let (settled, taken) = tokio::join!(ledger.apply(&moves), meanwhile);
    assert_eq!((settled.expect("settled").len(), taken), (1, 0));
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_claims_are_listed_as_stuck_before_and_after_takeover() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let claims = [claim("answered"), claim("lost")];
    let token = Uuid::new_v4();
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    let (answered, lost) = (claims[0].notification.id, claims[1].notification.id);
    let settled = ledger.apply(&[accepted(answered, token)]).await;
    assert_eq!(settled.expect("settled").len(), 1);
    let stuck = async || {
        let open = ledger.open_rows().await.expect("counted");
        let filter = Filter {
            stuck: true,
            ..Filter::default()
        };
        let listed = ledger.rows(&filter, 10).await.expect("listed");
        let grouped = ledger.stuck_groups(&filter).await.expect("grouped");
        let grouped: i64 = grouped.iter().map(|group| group.past_lease).sum();
        assert_eq!(open.stale, grouped);
        let listed: Vec<Uuid> = listed.iter().map(|row| row.id).collect();
        (open.sending, open.stale, listed)
    };
    assert_eq!(stuck().await, (1, 0, vec![]));
    world.age_leases(Duration::from_secs(61)).await;
    assert_eq!(stuck().await, (1, 1, vec![lost]));

    let channels = [("sms".to_owned(), None)];
    let lease = Duration::from_mins(1);
    let seen = ledger.peek_stale(&channels, 10, lease).await;
    assert_eq!(seen.expect("peeked").len(), 1);
    assert_eq!(stuck().await, (1, 1, vec![lost]), "peeking changes nothing");
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    let taken: Vec<_> = taken
        .iter()
        .map(|r| (r.notification.id, r.attempt))
        .collect();
    assert_eq!(taken, [(lost, 2)]);
    assert_eq!(batch_count(&world).await, 0);
    assert_eq!(stuck().await, (1, 0, vec![]), "held by the resolver");
    world.age_leases(lease).await;
    assert_eq!(stuck().await, (1, 1, vec![lost]));
    ledger.close().await;
}

/// Records one outcome through a new settler, and waits for it to finish.
async fn record_outcome(ledger: &Ledger, change: Move) {
    let abort = CancellationToken::new();
    let (settler, writer) = Settler::new(ledger.clone(), Arc::new(Metrics::new()), abort);
    let slots = Arc::new(Semaphore::new(1));
    let settled = Settled {
        channel: "sms".into(),
        provider: "sms".into(),
        unclassified: None,
        change,
        slot: slots.acquire_owned().await.expect("free"),
        suppression: None,
        stream: None,
        written: None,
    };
    settler.settle(settled).await;
    drop(settler);
    writer.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_batch_is_kept_until_its_last_outcome_commits() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let claims = ["one", "other"].map(claim);
    ledger
        .claim(&terms(), &claims, token)
        .await
        .expect("claimed");
    let ids = claims.each_ref().map(|claim| claim.notification.id);
    for (claim, left) in OwnClaim::first_claims(token, ids.into_iter()).zip([1, 0]) {
        record_outcome(&ledger, sent(claim)).await;
        assert_eq!(batch_count(&world).await, left);
    }
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_transition_leaves_the_claim_for_the_resolver() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], token).await;
    claimed.expect("claimed");
    // A receipt proves that it was sent, so it must not be requeued.
    let update = DeliveryUpdate {
        generation: None,
        id,
        provider: "sms",
        provider_id: None,
        delivery: Delivery::Delivered,
        at: None,
        error_code: None,
        text: "",
    };
    ledger.record_deliveries(&[update]).await.expect("written");
    let requeue =
        Move::of_claim(first(token, id), Change::to(Phase::Queued)).expect("a legal transition");
    let requeue = [requeue.wait(Duration::ZERO)];
    assert!(ledger.apply(&requeue).await.expect("written").is_empty());
    ledger.delete_finished_batches(true).await;
    assert_eq!(batch_count(&world).await, 1);
    // The worker then ends its lease, so the resolver need not wait for it.
    record_outcome(&ledger, requeue[0].clone()).await;
    assert_eq!(batch_count(&world).await, 0);
    assert_eq!(take_over(&ledger, "sms", 10, Uuid::new_v4()).await.len(), 1);
    // The same outcome cannot end the resolver's lease.
    record_outcome(&ledger, requeue[0].clone()).await;
    assert_eq!(take_over(&ledger, "sms", 10, Uuid::new_v4()).await.len(), 0);
    // Ending a lease keeps the doubt.
    let requeue = Move::new(id, 2, Phase::Sending, Phase::Queued).expect("a legal transition");
    record_outcome(&ledger, requeue.wait(Duration::ZERO)).await;
    let released = "select from entry where due_at <= now() and doubt_since is not null";
    assert_eq!(execute(&world, released).await, 1);
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outcome_whose_data_postgres_rejects_becomes_a_lost_claim() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let new = claim("order-1");
    let own = first(token, new.notification.id);
    let claimed = ledger.claim(&terms(), &[new], token).await;
    claimed.expect("claimed");
    execute(&world, "alter table entry add check (phase <> 'queued')").await;
    let requeue = Move::of_claim(own, Change::to(Phase::Queued)).expect("a legal transition");
    record_outcome(&ledger, requeue.wait(Duration::ZERO)).await;
    assert_eq!(take_over(&ledger, "sms", 10, Uuid::new_v4()).await.len(), 0);
    world.age_leases(Duration::from_secs(61)).await;
    assert_eq!(take_over(&ledger, "sms", 10, Uuid::new_v4()).await.len(), 1);
    assert_eq!(execute(&world, "select from lost_claim").await, 1);
    ledger.close().await;
}
