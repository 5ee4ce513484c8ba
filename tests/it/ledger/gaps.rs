//! The ledger's statements after a gap.

use std::sync::Arc;

use chrono::{TimeDelta, Utc};
use nuncio::domain::message::identity::of_generation;
use nuncio::domain::phase::Phase::Unconfirmed;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::cancel::{CancelSource, Cancellation};
use nuncio::ledger::claim::{ClaimTerms, NewClaim};
use nuncio::ledger::restore::arrivals::ArrivalTerms;
use nuncio::ledger::restore::listings::{EndedListing, LostRecord};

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

#[tokio::test]
async fn a_retry_under_a_new_key_takes_the_record_of_a_message_that_was_never_stored() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let ledger = open(&world, 2);
    list_lost_text(&ledger, &["SM1"]).await;
    let [failed, retry, other] = ["failed", "retry", "other"].map(with_lost_text);
    assert!(compare(&ledger, &[&failed]).await.may_have_lost(&failed));
    let same_batch = compare(&ledger, &[&failed, &other]).await;
    assert!(same_batch.may_have_lost(&failed) && !same_batch.may_have_lost(&other));

    let compared = compare(&ledger, &[&retry]).await;
    assert!(compared.may_have_lost(&retry));
    // Without this row, the record's text would prove the retry sent.
    let query = sqlx::query("select from gap_arrival where notification_id = $1");
    let arrival = query.bind(retry.notification.id);
    arrival.fetch_one(&world.database.pool).await.unwrap();
    let (terms, claims) = (terms(), [retry]);
    let insert = compared.claim_in_doubt(&terms, &claims, ledger.token(), false);
    insert.await.unwrap();
    assert!(!compare(&ledger, &[&other]).await.may_have_lost(&other));
}

#[tokio::test]
async fn a_listing_gives_its_record_to_the_stored_retry_and_not_to_the_failed_messages() {
    // The failed messages precede the retry, on its page or on an earlier one.
    for failures in [1, 5000] {
        let world = World::new().await;
        execute(&world, GAP).await;
        let (ledger, terms) = (open(&world, 2), terms());
        let mut failed = Vec::from_iter((0..=failures).map(|n| with_lost_text(&n.to_string())));
        failed.sort_by_key(|it| it.notification.id);
        let retry = [failed.pop().unwrap()];
        compare(&ledger, &Vec::from_iter(&failed)).await;
        let compared = compare(&ledger, &[&retry[0]]).await;
        let insert = compared.claim_in_doubt(&terms, &retry, ledger.token(), false);
        insert.await.unwrap();

        list_lost_text(&ledger, &["SM1"]).await;
        ledger.apply_lost_records("sms").await.unwrap();
        let row = world.row("sms", &retry[0].notification.key).await;
        let cause = row.doubt_cause.as_deref();
        assert_eq!(cause, Some("ledger_restored"), "{failures}");
    }
}

#[tokio::test]
async fn equal_messages_take_one_record_each_and_prefer_those_that_nobody_has_taken() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let ledger = open(&world, 2);
    list_lost_text(&ledger, &["SM1", "SM2", "SM3", "SM4"]).await;
    let messages = ["a", "b", "c", "d"].map(with_lost_text);
    for batch in [&messages[..3], &messages[3..]] {
        let compared = compare(&ledger, &Vec::from_iter(batch)).await;
        assert!(batch.iter().all(|it| compared.may_have_lost(it)));
    }
    let query = sqlx::query_scalar::<_, i64>("select count(distinct taken_by) from gap_record");
    assert_eq!(query.fetch_one(&world.database.pool).await.unwrap(), 4);
}

#[tokio::test]
async fn a_later_listing_passes_a_failed_messages_record_to_the_retry_that_was_being_stored() {
    let world = World::new().await;
    execute(&world, GAP).await;
    let (ledger, terms) = (open(&world, 2), terms());
    let mut messages = ["a", "b"].map(with_lost_text);
    messages.sort_by_key(|it| it.notification.id);
    let (failed, retry) = messages.split_at(1);
    compare(&ledger, &[&failed[0]]).await;
    let compared = compare(&ledger, &[&retry[0]]).await;
    list_lost_text(&ledger, &["SM1"]).await;
    let insert = compared.claim_in_doubt(&terms, retry, ledger.token(), false);
    insert.await.unwrap();

    list_lost_text(&ledger, &["SM1"]).await;
    ledger.apply_lost_records("sms").await.unwrap();
    let row = world.row("sms", &retry[0].notification.key).await;
    assert_eq!(row.doubt_cause.as_deref(), Some("ledger_restored"));
}

/// A message under this key, with the recipient and text that [`list_lost_text`] finds.
fn with_lost_text(key: &str) -> NewClaim {
    let (mut message, lost) = (claim(key), claim("lost").notification);
    let own = Arc::make_mut(&mut message.notification);
    (own.to, own.content) = (lost.to.clone(), lost.content.clone());
    message
}

/// Completes a final listing whose records have these ids, the same text and no send key.
async fn list_lost_text(ledger: &Ledger, ids: &[&str]) {
    let to = recipient("lost");
    let gaps = ledger.recent_gaps("sms").await.unwrap().unwrap();
    let records = Vec::from_iter(ids.iter().map(|identity| LostRecord {
        identity,
        reference: None,
        recipient: Some(&to),
        text: Some("content of lost"),
        has_row: false,
    }));
    ledger.store_lost_records(&gaps, &records).await.unwrap();
    ledger.match_arrivals().await.unwrap();
    let ended = EndedListing {
        started_at: Utc::now(),
        has_failed: false,
        is_settled: true,
    };
    let recorded = ledger.record_gap_listing("sms", &gaps, ended);
    recorded.await.unwrap();
}

async fn compare(ledger: &Ledger, claims: &[&NewClaim]) -> Ledger {
    let claims = Vec::from_iter(claims.iter().copied().cloned());
    let (pinned, waiting) = (ledger.pin().await.unwrap(), waiting_terms());
    pinned.compare_arrivals(&claims, &waiting).await.unwrap()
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
