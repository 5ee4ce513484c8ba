//! First claims are in no index until somebody has to look at them: cheap to settle, and never lost.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::change::Change;
use nuncio::domain::phase::Phase;
use nuncio::domain::receipt::Delivery;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::batch::OwnClaim;
use nuncio::ledger::query::notifications::Filter;
use nuncio::ledger::query::row::Row;
use nuncio::ledger::receipt::DeliveryUpdate;
use nuncio::ledger::transition::Move;
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::settler::{Settled, Settler};
use sqlx::Connection;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{claim, execute, first, open, take_over, terms};
use crate::harness::World;

fn accepted(id: Uuid, token: Uuid) -> Move {
    sent(first(token, id))
}

fn sent(claim: OwnClaim) -> Move {
    let provider_id = Some(format!("provider's {}", claim.id));
    let sent = Move::accepted(claim, provider_id).expect("legal");
    sent.known_by_our_key()
}

async fn records(world: &World) -> i64 {
    sqlx::query_scalar("select count(*) from claim_batch")
        .fetch_one(&world.database.pool)
        .await
        .expect("the database answers")
}

#[tokio::test(flavor = "multi_thread")]
async fn writing_that_they_were_accepted_changes_no_entry_and_is_one_row_a_statement() {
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
    let is_whole = |row: &&Row| {
        row.phase == Phase::Sent
            && row.provider_id == Some(format!("provider's {}", row.id))
            && row.settled_by.as_deref() == Some("answer")
            && row.settled_at.is_some()
    };
    assert_eq!(rows.iter().filter(is_whole).count(), 1000);
    ledger.close().await;
    let (written, unchanged): (i64, i64) = sqlx::query_as(
        "select (select count(*) from acceptance), count(*) from entry where phase = 'sending'",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("counted");
    assert_eq!((written, unchanged), (10, 1000));
}

/// An outcome that comes when the lease is over, and a resolver that does.
#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_counts_until_somebody_has_taken_the_claim_over() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let token = Uuid::new_v4();
    let claims = ["in time", "late", "too late"].map(claim);
    let ids = claims.each_ref().map(|claim| claim.notification.id);
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    let settle = async |place: usize| {
        let settled = ledger.apply(&[accepted(ids[place], token)]).await;
        settled.expect("answered").len()
    };
    world.let_pass(Duration::from_secs(61)).await;
    assert_eq!(settle(0).await, 1);
    // The first look ends the record, takes none of them, and leaves them their attempt.
    let channels = [("sms".to_owned(), None)];
    let lease = Duration::from_secs(60);
    let looked = ledger.grant_lease_grace(&channels, lease).await;
    assert_eq!(looked.expect("answered"), 2);
    assert_eq!(records(&world).await, 0);
    let all: Vec<Uuid> = world.rows().await.iter().map(|row| row.id).collect();
    let taken = ledger
        .take_over(&channels, &all, lease, Uuid::new_v4())
        .await;
    assert!(taken.expect("answered").is_empty());
    assert_eq!(settle(1).await, 1);
    world.let_pass(lease).await;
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
    world.let_pass(Duration::from_secs(61)).await;
    // The statement has locked the record when it writes, and cannot go on.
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
        world.database.waiter("the acceptance waits").await;
        let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
        barrier.rollback().await.expect("let go");
        taken.len()
    };
    let (settled, taken) = tokio::join!(ledger.apply(&moves), meanwhile);
    assert_eq!((settled.expect("settled").len(), taken), (1, 0));
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn past_their_lease_they_are_on_the_stuck_list_before_and_after_a_resolver_looks() {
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
    world.let_pass(Duration::from_secs(61)).await;
    assert_eq!(stuck().await, (1, 1, vec![lost]));

    let channels = [("sms".to_owned(), None)];
    let lease = Duration::from_secs(60);
    let seen = ledger.peek_stale(&channels, 10, lease).await;
    assert_eq!(seen.expect("seen").len(), 1);
    assert_eq!(stuck().await, (1, 1, vec![lost]), "looking changes nothing");
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    let taken: Vec<_> = taken
        .iter()
        .map(|r| (r.notification.id, r.attempt))
        .collect();
    assert_eq!(taken, [(lost, 2)]);
    assert_eq!(records(&world).await, 0);
    assert_eq!(stuck().await, (1, 0, vec![]), "held by the resolver");
    world.let_pass(lease).await;
    assert_eq!(stuck().await, (1, 1, vec![lost]));
    ledger.close().await;
}

/// Has a writer of its own write one outcome, to the end.
async fn write(ledger: &Ledger, change: Move) {
    let abort = CancellationToken::new();
    let (settler, writer) = Settler::new(ledger.clone(), Arc::new(Metrics::new()), abort);
    let slots = Arc::new(Semaphore::new(1));
    let settled = Settled {
        channel: "sms".into(),
        provider: "sms".into(),
        unread: None,
        change,
        slot: slots.acquire_owned().await.expect("free"),
        suppression: None,
        stream: None,
    };
    settler.settle(settled).await;
    drop(settler);
    writer.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_a_claim_stays_until_its_last_outcome_is_committed() {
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
        write(&ledger, sent(claim)).await;
        assert_eq!(records(&world).await, left);
    }
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outcome_that_does_not_take_place_leaves_the_claim_to_be_found() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], token).await;
    claimed.expect("claimed");
    // With a receipt it is as good as sent, and not put back to be sent again.
    let told = DeliveryUpdate {
        id,
        provider: "sms",
        provider_id: None,
        delivery: Delivery::Delivered,
        at: None,
        error_code: None,
        text: "",
    };
    ledger.record_deliveries(&[told]).await.expect("written");
    let back = Move::of_claim(first(token, id), Change::to(Phase::Queued)).expect("legal");
    write(&ledger, back.wait(Duration::ZERO)).await;
    assert_eq!(records(&world).await, 1);
    world.let_pass(Duration::from_secs(61)).await;
    assert_eq!(take_over(&ledger, "sms", 10, Uuid::new_v4()).await.len(), 1);
    ledger.close().await;
}
