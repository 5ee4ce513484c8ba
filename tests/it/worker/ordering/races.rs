//! Concurrent and repeated claims on one stream.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Content, Notification};
use nuncio::domain::phase::Phase;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::{Claim, ClaimTerms, NewClaim};
use sqlx::Connection;
use uuid::Uuid;

use crate::harness::{World, recipient};

fn open(world: &World) -> Ledger {
    Ledger::open(world.database.url.as_str()).expect("a valid URL")
}

fn claim(stream: &str, seq: i64, key: &str) -> NewClaim {
    NewClaim {
        notification: Arc::new(Notification {
            id: notification_id("sms", key),
            channel: "sms".into(),
            key: key.into(),
            to: recipient(key),
            content: Content::default(),
            send_at: None,
            expires_at: None,
            occurred_at: None,
            stream: Some(stream.into()),
            seq: Some(seq),
        }),
        request_hash: [7; 32],
        redelivered: false,
        reschedule: false,
    }
}

fn terms() -> ClaimTerms {
    ClaimTerms {
        channel: "sms".into(),
        provider: "sms".into(),
        lease: Duration::from_mins(1),
        retention: Duration::from_hours(90 * 24),
        queued: false,
        records_recipients: false,
        is_from_caller: false,
        deadline: None,
        diversion_look_back: None,
        suppression: None,
    }
}

const CLAIMED: Claim = Claim::Claimed {
    expires: None,
    at: None,
};

async fn claim_batch(ledger: &Ledger, batch: &[NewClaim]) -> Vec<Claim> {
    let claimed = ledger.claim_latest(&terms(), batch, Uuid::new_v4()).await;
    claimed.expect("the query succeeds").0
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_of_two_concurrent_claims_sees_the_firsts_position() {
    let world = World::new().await;
    let (one, two) = (open(&world), open(&world));
    for (first, second, results) in [
        (1, 2, [CLAIMED, CLAIMED]),
        (2, 1, [CLAIMED, Claim::Superseded]),
        (2, 2, [CLAIMED, Claim::Superseded]),
    ] {
        let stream = format!("{first} before {second}");
        claim_batch(&one, &[claim(&stream, 0, &format!("{stream}: 0"))]).await;
        let mut session = world.database.session().await;
        let mut barrier = session.begin().await.expect("a transaction");
        sqlx::query("select 1 from stream where name = $1 for update")
            .bind(&stream)
            .execute(&mut *barrier)
            .await
            .expect("locked");
        let batch = [claim(&stream, first, &format!("{stream}: first"))];
        let one = claim_batch(&one, &batch);
        let batch = [claim(&stream, second, &format!("{stream}: second"))];
        let two = async {
            world.database.wait_for_blocked_sessions(1).await;
            claim_batch(&two, &batch).await
        };
        let release = async {
            world.database.wait_for_blocked_sessions(2).await;
            barrier.commit().await.expect("unlocked");
        };
        let (one, two, ()) = tokio::join!(one, two, release);
        assert_eq!([&one[..], &two[..]].concat(), results, "{stream}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_over_the_same_streams_in_opposite_order_do_not_deadlock() {
    let world = World::new().await;
    let (one, two) = (open(&world), open(&world));
    for round in 0..100 {
        let batch = |worker: i64| -> Vec<NewClaim> {
            let key = |n| format!("{round} {worker} {n}");
            let claims = (0..10).map(|n| claim(&n.to_string(), 2 * round + worker, &key(n)));
            claims.collect()
        };
        let forward = batch(0);
        let reversed: Vec<_> = batch(1).into_iter().rev().collect();
        let (forward, reversed) =
            tokio::join!(claim_batch(&one, &forward), claim_batch(&two, &reversed));
        assert!(
            reversed.iter().all(|claim| *claim == CLAIMED),
            "{reversed:?}"
        );
        let same = forward.iter().all(|claim| *claim == forward[0]);
        assert!(
            same,
            "a batch advances all its streams atomically: {forward:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_claims_only_the_newest_of_each_stream_and_is_idempotent() {
    let world = World::new().await;
    let ledger = open(&world);
    let batch = [
        claim("a", 1, "a1"),
        claim("a", 3, "a3"),
        claim("b", 7, "b7"),
        claim("a", 2, "a2"),
    ];
    let token = Uuid::new_v4();
    for _try in 0..2 {
        let claimed = ledger.claim_latest(&terms(), &batch, token).await;
        let (results, gaps) = claimed.expect("the query succeeds");
        let expected = [Claim::Superseded, CLAIMED, CLAIMED, Claim::Superseded];
        assert_eq!(results, expected);
        assert_eq!((gaps.opened, gaps.filled), (0, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_claim_drops_messages_superseded_in_the_meantime() {
    let world = World::new().await;
    let (one, two) = (open(&world), open(&world));
    let batch = [claim("a", 1, "older"), claim("b", 1, "other")];
    let token = Uuid::new_v4();
    let claimed = async || {
        let claimed = one.claim_latest(&terms(), &batch, token).await;
        claimed.expect("the query succeeds").0
    };
    assert_eq!(claimed().await, [CLAIMED, CLAIMED]);
    assert_eq!(
        claim_batch(&two, &[claim("a", 2, "newer")]).await,
        [CLAIMED]
    );
    // The retry after an unconfirmed commit. No request has been made.
    assert_eq!(claimed().await, [Claim::Superseded, CLAIMED]);
    let older = world.row("sms", "older").await;
    assert_eq!((older.phase, older.sends), (Phase::Superseded, 0));
    let history = world.history("sms", "older").await;
    insta::assert_snapshot!(history[0].detail, @"superseded by a newer notification of its stream: no request was made");
}

#[tokio::test(flavor = "multi_thread")]
async fn superseded_claims_record_no_batch_and_scheduled_ones_open_no_gap() {
    let world = World::new().await;
    let ledger = open(&world);
    let mut later = claim("a", 8, "later");
    let notification = Arc::get_mut(&mut later.notification).expect("not shared");
    notification.send_at = Some(chrono::Utc::now() + Duration::from_hours(1));
    let batch = [claim("a", 5, "now"), later];
    let claimed = ledger.claim_latest(&terms(), &batch, Uuid::new_v4()).await;
    let (results, gaps) = claimed.expect("the query succeeds");
    assert_eq!(results, [CLAIMED, Claim::Queued]);
    assert_eq!((gaps.opened, gaps.filled), (0, 0));

    let late = [claim("a", 3, "late"), claim("a", 4, "less late")];
    let both = [Claim::Superseded, Claim::Superseded];
    assert_eq!(claim_batch(&ledger, &late).await, both);
    let records: i64 = sqlx::query_scalar("select count(*) from claim_batch")
        .fetch_one(&world.database.pool)
        .await
        .expect("the query succeeds");
    assert_eq!(records, 1, "only the batch of the claimed message");
}
