//! The ledger's statements after a gap.

use nuncio::ledger::restore::arrivals::ArrivalTerms;
use nuncio::ledger::restore::listings::LostRecord;

use super::round_trips::wait_for_blocked;
use super::{claim, open};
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
