//! Two workers at one stream.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::identity::notification_id;
use nuncio::domain::notification::{Content, Notification};
use nuncio::domain::phase::Phase;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::{Claim, ClaimTerms, NewClaim};
use sqlx::Connection;
use uuid::Uuid;

use crate::harness::{World, recipient};

fn open(world: &World) -> Ledger {
    Ledger::open(&world.database.url.to_string().into(), 1, false).expect("the URL can be read")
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
    }
}

fn terms() -> ClaimTerms {
    ClaimTerms {
        channel: "sms".into(),
        provider: "sms".into(),
        lease: Duration::from_secs(60),
        retention: Duration::from_secs(90 * 86_400),
        queued: false,
        suppression: None,
    }
}

const CLAIMED: Claim = Claim::Claimed { expires: None };

async fn take(ledger: &Ledger, batch: &[NewClaim]) -> Vec<Claim> {
    let claimed = ledger.claim_latest(&terms(), batch, Uuid::new_v4()).await;
    claimed.expect("the database answers").0
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_workers_at_one_stream_the_second_sees_what_the_first_took() {
    let world = World::new().await;
    let (one, two) = (open(&world), open(&world));
    for (first, second, answers) in [
        (1, 2, [CLAIMED, CLAIMED]),
        (2, 1, [CLAIMED, Claim::Superseded]),
        (2, 2, [CLAIMED, Claim::Superseded]),
    ] {
        let stream = format!("{first} before {second}");
        take(&one, &[claim(&stream, 0, &format!("{stream}: 0"))]).await;
        let mut session = world.database.session().await;
        let mut barrier = session.begin().await.expect("a transaction");
        sqlx::query("select 1 from stream where name = $1 for update")
            .bind(&stream)
            .execute(&mut *barrier)
            .await
            .expect("locked");
        let batch = [claim(&stream, first, &format!("{stream}: first"))];
        let one = take(&one, &batch);
        let batch = [claim(&stream, second, &format!("{stream}: second"))];
        let two = async {
            world.database.waiters(1).await;
            take(&two, &batch).await
        };
        let go = async {
            world.database.waiters(2).await;
            barrier.commit().await.expect("unlocked");
        };
        let (one, two, ()) = tokio::join!(one, two, go);
        assert_eq!([&one[..], &two[..]].concat(), answers, "{stream}");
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
        let there = batch(0);
        let back: Vec<_> = batch(1).into_iter().rev().collect();
        let (there, back) = tokio::join!(take(&one, &there), take(&two, &back));
        assert!(back.iter().all(|claim| *claim == CLAIMED), "{back:?}");
        let same = there.iter().all(|claim| *claim == there[0]);
        assert!(same, "places are taken together: {there:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_one_batch_only_the_newest_of_each_stream_is_claimed_and_its_repeat_is_ours() {
    let world = World::new().await;
    let ledger = open(&world);
    let batch = [
        claim("a", 1, "a1"),
        claim("a", 3, "a3"),
        claim("b", 7, "b7"),
        claim("a", 2, "a2"),
    ];
    let token = Uuid::new_v4();
    for known in [false, true] {
        let claimed = ledger.claim_latest(&terms(), &batch, token).await;
        let (answers, gaps) = claimed.expect("the database answers");
        let late = match known {
            false => Claim::Superseded,
            true => Claim::Duplicate(Phase::Superseded),
        };
        let expected = [late.clone(), CLAIMED, CLAIMED, late];
        assert_eq!(answers, expected);
        assert_eq!((gaps.opened, gaps.filled), (0, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_claim_gives_up_what_is_behind_by_now() {
    let world = World::new().await;
    let (one, two) = (open(&world), open(&world));
    let batch = [claim("a", 1, "older"), claim("b", 1, "other")];
    let token = Uuid::new_v4();
    let claimed = async || {
        let claimed = one.claim_latest(&terms(), &batch, token).await;
        claimed.expect("the database answers").0
    };
    assert_eq!(claimed().await, [CLAIMED, CLAIMED]);
    assert_eq!(take(&two, &[claim("a", 2, "newer")]).await, [CLAIMED]);
    // As after a commit of which the worker heard nothing: no request was made.
    assert_eq!(claimed().await, [Claim::Superseded, CLAIMED]);
    let older = world.row("sms", "older").await;
    assert_eq!((older.phase, older.sends), (Phase::Superseded, 0));
    let told = world.history("sms", "older").await;
    insta::assert_snapshot!(told[0].detail, @"superseded by a newer notification of its stream: no request was made");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_of_late_ones_only_leaves_no_record_and_one_for_later_opens_no_gap() {
    let world = World::new().await;
    let ledger = open(&world);
    let mut later = claim("a", 8, "later");
    let notification = Arc::get_mut(&mut later.notification).expect("nobody else has it");
    notification.send_at = Some(chrono::Utc::now() + Duration::from_secs(3600));
    let batch = [claim("a", 5, "now"), later];
    let claimed = ledger.claim_latest(&terms(), &batch, Uuid::new_v4()).await;
    let (answers, gaps) = claimed.expect("the database answers");
    assert_eq!(answers, [CLAIMED, Claim::Queued]);
    assert_eq!((gaps.opened, gaps.filled), (0, 0));

    let late = [claim("a", 3, "late"), claim("a", 4, "less late")];
    let both = [Claim::Superseded, Claim::Superseded];
    assert_eq!(take(&ledger, &late).await, both);
    let records: i64 = sqlx::query_scalar("select count(*) from claim_batch")
        .fetch_one(&world.database.pool)
        .await
        .expect("the database answers");
    assert_eq!(records, 1, "that of the one that is being sent");
}
