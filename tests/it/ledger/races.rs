//! Two who want the same row: one wins, and the other changes nothing.

use std::collections::HashSet;
use std::time::Duration;

use nuncio::domain::outcome::Doubt;
use nuncio::domain::phase::Phase;
use nuncio::domain::settle::Source;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::Claim;
use nuncio::ledger::transition::due::RequestRecord;
use nuncio::ledger::transition::unclassified::NewUnclassified;
use nuncio::ledger::transition::{DoubtAfter, Move};
use uuid::Uuid;

use super::{claim, execute, first, open, take_over, terms};
use crate::harness::World;

fn sent(id: Uuid, attempt: u32) -> Move {
    Move::new(id, attempt, Phase::Sending, Phase::Sent)
        .expect("legal")
        .proof(Source::Response, Some("provider's".into()))
        .note("worker", "outcome", "the first".into())
}

fn queued(id: Uuid, attempt: u32) -> Move {
    Move::new(id, attempt, Phase::Sending, Phase::Queued)
        .expect("legal")
        .wait(Duration::from_secs(60))
        .note("resolver", "decision", "the second".into())
}

/// Has two sessions write at the same moment: both stand at these rows when the lock goes. Says which
/// moves took place.
async fn at_once(
    world: &World,
    rows: &[Uuid],
    (one, first): (&Ledger, Move),
    (two, second): (&Ledger, Move),
) -> (HashSet<Uuid>, HashSet<Uuid>) {
    let mut barrier = world.database.pool.begin().await.expect("a session");
    sqlx::query("select 1 from entry where id = any($1) for update")
        .bind(rows)
        .execute(&mut *barrier)
        .await
        .expect("locked");
    let (first, second) = ([first], [second]);
    let race = async { tokio::join!(one.apply(&first), two.apply(&second)) };
    let go = async {
        world.database.waiters(2).await;
        barrier.commit().await.expect("unlocked");
    };
    let ((first, second), ()) = tokio::join!(race, go);
    (first.expect("answered"), second.expect("answered"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_that_two_claim_at_the_same_moment_goes_to_one_and_holds_up_no_other() {
    let world = World::new().await;
    // Both have found all of theirs to be new when they write.
    execute(
        &world,
        "create function waits() returns trigger language plpgsql as
            $$ begin perform pg_advisory_xact_lock_shared(1); return new; end $$;
         create trigger waits before insert on entry for each row execute function waits()",
    )
    .await;
    let mut barrier = world.database.pool.begin().await.expect("a session");
    sqlx::query("select pg_advisory_xact_lock(1)")
        .execute(&mut *barrier)
        .await
        .expect("locked");
    let (one, two) = (open(&world, 1), open(&world, 1));
    let terms = terms();
    let first = ["order-1", "order-2"].map(claim);
    let second = ["order-2", "order-3"].map(claim);
    let race = async {
        tokio::join!(
            one.claim(&terms, &first, Uuid::new_v4()),
            two.claim(&terms, &second, Uuid::new_v4())
        )
    };
    let go = async {
        world.database.waiters(2).await;
        barrier.commit().await.expect("unlocked");
    };
    let ((first, second), ()) = tokio::join!(race, go);
    let (first, second) = (first.expect("claimed"), second.expect("claimed"));
    let claimed = Claim::Claimed { expires: None };
    let known = Claim::Duplicate(Phase::Sending);
    assert_eq!((&first[0], &second[1]), (&claimed, &claimed));
    let shared = (&first[1], &second[0]);
    assert!(
        shared == (&claimed, &known) || shared == (&known, &claimed),
        "{shared:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_record_that_looks_like_two_notifications_settles_one_of_them() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let new = ["order-1", "order-2"].map(claim);
    let ids = new.each_ref().map(|new| new.notification.id);
    let claimed = one.claim(&terms(), &new, Uuid::new_v4()).await;
    assert_eq!(claimed.expect("claimed").len(), 2);
    let found = |id| {
        let sent = Move::new(id, 1, Phase::Sending, Phase::Sent).expect("legal");
        sent.proof(Source::Inferred, Some("SM-1".into()))
    };
    let (first, second) = at_once(&world, &ids, (&one, found(ids[0])), (&two, found(ids[1]))).await;
    assert_eq!(first.len() + second.len(), 1, "{first:?} {second:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_sessions_that_settle_one_attempt_one_wins() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    for round in 0..10 {
        let key = format!("order-{round}");
        let new = claim(&key);
        let id = new.notification.id;
        let claimed = one
            .claim(&terms(), &[new], Uuid::new_v4())
            .await
            .expect("claimed");
        assert_eq!(claimed, [Claim::Claimed { expires: None }]);
        let (first, second) =
            at_once(&world, &[id], (&one, sent(id, 1)), (&two, queued(id, 1))).await;
        assert_eq!(first.len() + second.len(), 1, "{first:?} {second:?}");
        let row = world.row("sms", &key).await;
        let (phase, told) = if first.contains(&id) {
            (Phase::Sent, "the first")
        } else {
            (Phase::Queued, "the second")
        };
        assert_eq!(row.phase, phase);
        assert_eq!(row.provider_id.is_some(), phase == Phase::Sent);
        let history = world.history("sms", &key).await;
        assert!(
            history.len() == 1 && history[0].detail == told,
            "{history:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_attempt_or_another_phase_changes_nothing() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let id = new.notification.id;
    ledger
        .claim(&terms(), &[new], Uuid::new_v4())
        .await
        .expect("claimed");
    world.let_pass(Duration::from_secs(61)).await;
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    assert_eq!(taken[0].attempt, 2);

    let before = world.snapshot().await;
    let of = |attempt, from, to| Move::new(id, attempt, from, to).expect("legal");
    let parked = |attempt| {
        of(attempt, Phase::Sending, Phase::Parked).doubt(DoubtAfter::Because(Doubt::Timeout))
    };
    let stale = [
        sent(id, 1),
        sent(id, 3),
        queued(id, 1),
        parked(0),
        of(2, Phase::Queued, Phase::Expired),
        of(2, Phase::Queued, Phase::Cancelled),
        of(2, Phase::Parked, Phase::Queued).wait(Duration::ZERO),
        of(2, Phase::Parked, Phase::Sent).proof(Source::Operator, None),
        sent(Uuid::new_v4(), 2),
    ];
    for change in stale {
        let done = ledger
            .apply(std::slice::from_ref(&change))
            .await
            .expect("answered");
        assert!(done.is_empty(), "{change:?}");
        assert_eq!(world.snapshot().await, before, "{change:?}");
    }
    let request = RequestRecord {
        id,
        attempt: 1,
        provider: "another".into(),
        hash: [9; 32],
        new_key: true,
    };
    let stamped = ledger.record_requests(&[request]).await.expect("answered");
    assert!(
        stamped.is_empty() && world.snapshot().await == before,
        "a stale stamp"
    );
    let done = ledger.apply(&[sent(id, 2)]).await.expect("answered");
    assert!(done.contains(&id), "the present one wins");
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_of_the_same_keys_in_opposite_order_do_not_deadlock() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let terms = terms();
    for round in 0..200 {
        let there: Vec<_> = (0..10).map(|i| claim(&format!("{round} {i}"))).collect();
        let back: Vec<_> = there.iter().rev().cloned().collect();
        let (there, back) = tokio::join!(
            one.claim(&terms, &there, Uuid::new_v4()),
            two.claim(&terms, &back, Uuid::new_v4())
        );
        let (there, mut back) = (there.expect("no deadlock"), back.expect("no deadlock"));
        back.reverse();
        for pair in there.iter().zip(&back) {
            match pair {
                (Claim::Claimed { expires: None }, Claim::Duplicate(Phase::Sending))
                | (Claim::Duplicate(Phase::Sending), Claim::Claimed { expires: None }) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(world.rows().await.len(), 2000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_claim_is_ours_under_its_token_and_for_as_long_as_it_is_the_first_attempt() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let batch = [claim("a"), claim("b"), claim("a")];
    let (ours, other) = (Uuid::new_v4(), Uuid::new_v4());
    let known = Claim::Duplicate(Phase::Sending);
    for _ in 0..3 {
        let answers = ledger
            .claim(&terms(), &batch, ours)
            .await
            .expect("answered");
        assert_eq!(
            answers,
            [
                Claim::Claimed { expires: None },
                Claim::Claimed { expires: None },
                known.clone()
            ]
        );
    }
    let answers = ledger
        .claim(&terms(), &batch, other)
        .await
        .expect("answered");
    assert_eq!(answers, [known.clone(), known.clone(), known.clone()]);

    // What has gone on since is not taken back: "a" is sent, "b" somebody else's by now.
    let id = batch[0].notification.id;
    ledger.apply(&[sent(id, 1)]).await.expect("answered");
    world.let_pass(Duration::from_secs(61)).await;
    assert_eq!(take_over(&ledger, "sms", 10, ours).await.len(), 1);
    let answers = ledger
        .claim(&terms(), &batch, ours)
        .await
        .expect("answered");
    let is_sent = Claim::Duplicate(Phase::Sent);
    assert_eq!(answers, [is_sent.clone(), known, is_sent]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_batch_is_compared_with_what_stands() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    ledger
        .claim(&terms(), &[claim("a")], Uuid::new_v4())
        .await
        .expect("answered");
    let mut other = claim("a");
    let mut changed = (*other.notification).clone();
    changed.content.text = Some("another".into());
    other.notification = changed.into();
    let batch = [other.clone(), claim("a"), other];
    let answers = ledger
        .claim(&terms(), &batch, Uuid::new_v4())
        .await
        .expect("answered");
    assert!(matches!(answers[0], Claim::Conflict { .. }), "{answers:?}");
    assert_eq!(answers[1], Claim::Duplicate(Phase::Sending));
    assert_eq!(answers[2], answers[0], "the one before it does not stand");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_claim_that_is_plainly_sent_reads_as_one_with_more_to_say_does() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let claims = ["brief", "noted"].map(claim);
    let ids = claims.each_ref().map(|claim| claim.notification.id);
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    let sent = |id| Move::accepted(first(token, id), Some("theirs".to_owned())).expect("legal");
    let brief = [sent(ids[0])];
    assert!(brief[0].is_plain_acceptance());
    let noted = [sent(ids[1]).note("worker", "outcome", "accepted".into())];
    assert!(!noted[0].is_plain_acceptance());
    for moves in [&brief, &noted] {
        let done = ledger.apply(moves).await.expect("answered");
        assert_eq!(done.len(), 1);
    }
    let differing: Vec<String> = sqlx::query_scalar(
        "select a.key from notification m, notification n,
            jsonb_each_text(to_jsonb(m)) a, jsonb_each_text(to_jsonb(n)) b
         where m.id = $1 and n.id = $2 and a.key = b.key and a.value is distinct from b.value
         order by 1",
    )
    .bind(ids[0])
    .bind(ids[1])
    .fetch_all(&world.database.pool)
    .await
    .expect("the ledger can be read");
    let two = [
        "content",
        "entry_phase",
        "id",
        "key",
        "recipient",
        "settled_at",
    ];
    assert_eq!(differing, two, "only what makes them two");
    // Both are found by the provider's id.
    let owners = ledger.record_owners("sms", &[("theirs", None)]).await;
    let owners = owners.expect("read");
    assert_eq!(owners.len(), 2);
    assert!(
        ids.iter()
            .all(|id| owners.contains(&("theirs".into(), *id)))
    );
    let again = ledger.apply(&noted).await.expect("answered");
    assert!(again.is_empty(), "what rests is not moved");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_rests_or_is_at_another_attempt_is_not_moved() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("claimed");
    let plainly_sent = |attempt| {
        let sent = Move::new(id, attempt, Phase::Sending, Phase::Sent).expect("legal");
        sent.proof(Source::Response, None)
    };
    for (attempt, moved) in [(2, 0), (1, 1), (1, 0)] {
        let done = ledger.apply(&[plainly_sent(attempt)]).await;
        assert_eq!(done.expect("answered").len(), moved, "attempt {attempt}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_attempts_noted_in_one_batch_only_the_one_that_holds_is_on_record() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    assert_eq!(
        claimed.expect("claimed"),
        [Claim::Claimed { expires: None }]
    );
    let late = queued(id, 2);
    let done = ledger.apply(&[sent(id, 1), late]).await.expect("answered");
    assert!(done.contains(&id));
    let history: Vec<(i32, String)> =
        sqlx::query_as("select attempt, detail from history where notification_id = $1")
            .bind(id)
            .fetch_all(&world.database.pool)
            .await
            .expect("the ledger can be read");
    assert_eq!(history, [(1, "the first".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_without_a_rule_is_the_cause_also_where_its_worker_died_before_it_wrote_that() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let notification = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("claimed");
    let answer = NewUnclassified {
        notification,
        provider: "sms".into(),
        sends: 1,
        repeated: false,
        older_doubt: false,
        response: None,
    };
    ledger.store_unclassified(&[answer]).await.expect("kept");
    world.let_pass(Duration::from_secs(61)).await;
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    assert_eq!(taken[0].cause, Doubt::Unclassified);
}
