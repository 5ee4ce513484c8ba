//! The ledger's statements after a gap.

use std::sync::Arc;

use chrono::{TimeDelta, Utc};
use nuncio::domain::message::identity::of_generation;
use nuncio::domain::phase::Phase::Unconfirmed;
use nuncio::ledger::claim::ClaimTerms;
use nuncio::ledger::claim::cancel::{CancelSource, Cancellation};
use nuncio::ledger::restore::arrivals::ArrivalTerms;
use nuncio::ledger::restore::listings::LostRecord;

use super::round_trips::wait_for_blocked;
use super::{claim, open, terms};
use crate::harness::{World, execute, recipient};

const GAP: &str = "insert into gap (since, until, sends_end, sign, done)
    values (now() - interval '5 minutes', now() - interval '2 minutes', now(), 'restored', true)";

#[tokio::test]
async fn an_arrival_takes_a_record_that_a_later_listing_is_storing_again() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let ledger = open(&world, 2);
    let gaps = ledger.recent_gaps("sms").await.unwrap().unwrap();
    let to = recipient("lost");
    let records = [LostRecord {
        identity: "SM1",
        reference: None,
        recipient: Some(&to),
        text: Some("content of lost"),
        has_row: false,
    }];
    let pinned = ledger.pin().await.unwrap();
    ledger.store_lost_records(&gaps, &records).await.unwrap();
    execute(
        &world,
        "create function stall() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return null; end';
         create trigger stall after insert on gap_record for each statement execute function stall()",
    )
    .await;
    let mut stall = world.database.pool.begin().await.unwrap();
    let lock = sqlx::query("select pg_advisory_xact_lock(1)");
    lock.execute(&mut *stall).await.unwrap();
    let arrival = async {
        wait_for_blocked(&world, 1).await;
        let terms = ArrivalTerms {
            providers: vec!["sms"],
            may_wait: false,
        };
        let claims = [claim("lost")];
        let compared = pinned.compare_arrivals(&claims, &terms).await.unwrap();
        stall.commit().await.unwrap();
        compared.may_have_lost(&claims[0])
    };
    let (stored, is_matched) = tokio::join!(ledger.store_lost_records(&gaps, &records), arrival);
    stored.unwrap();
    assert!(is_matched);
}

#[tokio::test]
async fn a_listing_finds_a_message_with_a_new_timestamp_whose_insert_is_in_progress() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let ledger = open(&world, 2);
    let mut claims = [claim("lost")];
    Arc::make_mut(&mut claims[0].notification).occurred_at = Some(Utc::now() + TimeDelta::hours(1));
    let (pinned, waiting) = (ledger.pin().await.unwrap(), waiting_terms());
    let compared = pinned.compare_arrivals(&claims, &waiting).await.unwrap();
    assert!(!compared.awaits_listing(&claims[0]));

    let gaps = ledger.recent_gaps("sms").await.unwrap().unwrap();
    let to = recipient("lost");
    let records = [LostRecord {
        identity: "SM1",
        reference: Some(of_generation(claims[0].notification.id, 1)),
        recipient: Some(&to),
        text: None,
        has_row: false,
    }];
    ledger.store_lost_records(&gaps, &records).await.unwrap();
    ledger.match_arrivals().await.unwrap();

    let queued = ClaimTerms {
        queued: true,
        ..terms()
    };
    let insert = compared.claim(&queued, &claims, ledger.token());
    insert.await.unwrap();
    ledger.apply_lost_records("sms").await.unwrap();
    let row = world.row("sms", "lost").await;
    assert_eq!(row.doubt_cause.as_deref(), Some("ledger_restored"));
}

#[tokio::test]
async fn a_rule_that_cancels_a_message_awaiting_the_listing_ends_it_as_unconfirmed() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let ledger = open(&world, 2);
    let (claims, terms) = ([claim("lost")], terms());
    let (pinned, waiting) = (ledger.pin().await.unwrap(), waiting_terms());
    let compared = pinned.compare_arrivals(&claims, &waiting).await.unwrap();
    assert!(compared.awaits_listing(&claims[0]));
    let insert = compared.claim_in_doubt(&terms, &claims, ledger.token(), false);
    insert.await.unwrap();
    let keys = [Cancellation {
        key: "lost",
        reason: "test",
    }];
    let cancel = ledger.cancel_keys("sms", "sms", &keys, CancelSource::Rule);
    cancel.await.unwrap();
    assert_eq!(world.row("sms", "lost").await.phase, Unconfirmed);
}

fn waiting_terms() -> ArrivalTerms<'static> {
    ArrivalTerms {
        providers: vec!["sms"],
        may_wait: true,
    }
}

#[tokio::test]
async fn a_process_whose_end_a_gap_has_lost_has_not_crashed() {
    let world = World::new().await;
    execute(&world, GAP).await;
    execute(
        &world,
        "insert into process (id, host, pid, version, roles, started_at, seen_at)
         select age::text, 'web-1', age, '1', 'worker', now() - interval '30 minutes', now() - make_interval(secs => age)
         from unnest(array[60, 305, 400]) age",
    )
    .await;
    let processes = open(&world, 1).processes().await.unwrap();
    let ends = Vec::from_iter(processes.iter().map(|it| (it.pid, it.died, it.stopped)));
    let expected = [(60, true, false), (305, false, true), (400, true, false)];
    assert_eq!(ends, expected);
}
