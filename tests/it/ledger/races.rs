//! Concurrent writes to one row: one wins, and the other changes nothing.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use nuncio::domain::message::copies::DroppedRecipient;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::domain::send::settle::Source;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::Claim;
use nuncio::ledger::quarantine::keys::KeyedMessage;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ledger::transition::due::RequestRecord;
use nuncio::ledger::transition::unclassified::NewUnclassified;
use nuncio::ledger::transition::{DoubtAfter, Move};
use uuid::Uuid;

use super::{claim, first, open, take_over, terms};
use crate::harness::{World, execute};

fn sent(id: Uuid, attempt: u32) -> Move {
    Move::new(id, attempt, Phase::Sending, Phase::Sent)
        .expect("a legal transition")
        .proof(Source::Response, Some("provider's".into()))
        .note("worker", "outcome", "the first".into())
}

fn queued(id: Uuid, attempt: u32) -> Move {
    Move::new(id, attempt, Phase::Sending, Phase::Queued)
        .expect("a legal transition")
        .wait(Duration::from_mins(1))
        .note("resolver", "decision", "the second".into())
}

async fn count(world: &World, query: &'static str) -> i64 {
    let count = sqlx::query_scalar(query).fetch_one(&world.database.pool);
    count.await.expect("the ledger can be read")
}

/// Blocks two sessions on `rows`, and releases them together. Returns the ids that each one changed.
async fn apply_concurrently(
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
    let release = async {
        world.database.wait_for_blocked_sessions(2).await;
        barrier.commit().await.expect("unlocked");
    };
    let ((first, second), ()) = tokio::join!(race, release);
    (
        first.expect("the query succeeds"),
        second.expect("the query succeeds"),
    )
}

/// Blocks inserts into `table` after they have found their rows to be new, until both writes wait for a lock.
async fn insert_concurrently<T>(
    world: &World,
    table: &str,
    first: impl Future<Output = T>,
    second: impl Future<Output = T>,
) -> (T, T) {
    let trigger = format!(
        "create function waits() returns trigger language plpgsql as
            $$ begin perform pg_advisory_xact_lock_shared(1); return new; end $$;
         create trigger waits before insert on {table} for each row execute function waits()"
    );
    execute(world, trigger).await;
    let mut barrier = world.database.pool.begin().await.expect("a session");
    sqlx::query("select pg_advisory_xact_lock(1)")
        .execute(&mut *barrier)
        .await
        .expect("locked");
    let release = async {
        world.database.wait_for_blocked_sessions(2).await;
        barrier.commit().await.expect("unlocked");
    };
    let (first, second, ()) = tokio::join!(first, second, release);
    (first, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contested_key_has_one_winner_and_blocks_no_other_key() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let terms = terms();
    let first = ["order-1", "order-2"].map(claim);
    let second = ["order-2", "order-3"].map(claim);
    let first = one.claim(&terms, &first, Uuid::new_v4());
    let second = two.claim(&terms, &second, Uuid::new_v4());
    let (first, second) = insert_concurrently(&world, "entry", first, second).await;
    let (first, second) = (first.expect("claimed"), second.expect("claimed"));
    let claimed = Claim::Claimed {
        expires: None,
        at: None,
    };
    let duplicate = Claim::Duplicate(Phase::Sending);
    assert_eq!((&first[0], &second[1]), (&claimed, &claimed));
    let shared = (&first[1], &second[0]);
    assert!(
        shared == (&claimed, &duplicate) || shared == (&duplicate, &claimed),
        "{shared:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn two_batches_with_the_same_quarantined_message_record_one_event() {
    for reason in ["key_conflict", "malformed"] {
        let world = World::new().await;
        let (one, two) = (open(&world, 1), open(&world, 1));
        execute(
            &world,
            "insert into event_destination (destination, is_enabled, topics)
             values ('webhook', true, '{key_conflict,quarantine}')",
        )
        .await;
        let quarantined = [Quarantined {
            queue: "sms".into(),
            reason,
            detail: String::new(),
            detail_without_hashes: None,
            person: None,
            message: StoredMessage::default(),
        }];
        one.quarantine(&quarantined).await.expect("stored");
        let keyed = [KeyedMessage {
            quarantined: &quarantined[0],
            key: "order-1".into(),
            metadata: BTreeMap::new(),
            phase: Phase::Failed,
        }];
        let [first, second] = [&one, &two].map(|ledger| ledger.link_quarantined("sms", &keyed));
        let (first, second) = insert_concurrently(&world, "quarantined_key", first, second).await;
        first.and(second).expect("linked");
        let links = count(&world, "select count(*) from quarantined_key").await;
        let events = count(&world, "select count(*) from recipient_event").await;
        assert_eq!((links, events), (1, 1), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_batches_with_the_same_dropped_recipient_count_it_once() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let new = claim("report-1");
    let (id, channel) = (new.notification.id, new.notification.channel.clone());
    let claimed = one.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("claimed");
    let recipient = DroppedRecipient {
        field: "to[1]".into(),
        detail: "to[1] is empty".into(),
    };
    let dropped = HashMap::from([(id, vec![recipient])]);
    let [first, second] =
        [&one, &two].map(|ledger| ledger.record_dropped_recipients(&channel, &dropped));
    let (first, second) = insert_concurrently(&world, "history", first, second).await;
    first.and(second).expect("recorded");
    assert_eq!(world.history("sms", "report-1").await.len(), 1);
    let refusals = "select sum(count)::bigint from intake_refusal";
    assert_eq!(count(&world, refusals).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_consoles_that_find_no_key_get_the_same_key() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    execute(&world, "delete from console_key").await;
    let (first, second) =
        insert_concurrently(&world, "console_key", one.console_key(), two.console_key()).await;
    assert_eq!(first.expect("a key"), second.expect("a key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_matching_two_notifications_settles_only_one() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let new = ["order-1", "order-2"].map(claim);
    let ids = new.each_ref().map(|new| new.notification.id);
    let claimed = one.claim(&terms(), &new, Uuid::new_v4()).await;
    assert_eq!(claimed.expect("claimed").len(), 2);
    let found = |id| {
        let sent = Move::new(id, 1, Phase::Sending, Phase::Sent).expect("a legal transition");
        sent.proof(Source::Inferred, Some("SM-1".into()))
    };
    let (first, second) =
        apply_concurrently(&world, &ids, (&one, found(ids[0])), (&two, found(ids[1]))).await;
    assert_eq!(first.len() + second.len(), 1, "{first:?} {second:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_sessions_settles_an_attempt() {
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
        assert_eq!(
            claimed,
            [Claim::Claimed {
                expires: None,
                at: None
            }]
        );
        let (first, second) =
            apply_concurrently(&world, &[id], (&one, sent(id, 1)), (&two, queued(id, 1))).await;
        assert_eq!(first.len() + second.len(), 1, "{first:?} {second:?}");
        let row = world.row("sms", &key).await;
        let (phase, detail) = if first.contains(&id) {
            (Phase::Sent, "the first")
        } else {
            (Phase::Queued, "the second")
        };
        assert_eq!(row.phase, phase);
        assert_eq!(row.provider_id.is_some(), phase == Phase::Sent);
        let history = world.history("sms", &key).await;
        assert!(
            history.len() == 1 && history[0].detail == detail,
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
    world.age_leases(Duration::from_secs(61)).await;
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    assert_eq!(taken[0].attempt, 2);

    let before = world.snapshot().await;
    let of = |attempt, from, to| Move::new(id, attempt, from, to).expect("a legal transition");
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
            .expect("the query succeeds");
        assert!(done.is_empty(), "{change:?}");
        assert_eq!(world.snapshot().await, before, "{change:?}");
    }
    let request = RequestRecord {
        note: None,
        diversion: None,
        id,
        attempt: 1,
        provider: "another".into(),
        hash: [9; 32],
        new_key: true,
    };
    let recorded = ledger
        .record_requests(&[request])
        .await
        .expect("the query succeeds");
    assert!(
        recorded.is_empty() && world.snapshot().await == before,
        "a stale attempt recorded its request"
    );
    let done = ledger
        .apply(&[sent(id, 2)])
        .await
        .expect("the query succeeds");
    assert!(done.contains(&id), "the current attempt wins");
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_of_the_same_keys_in_opposite_order_do_not_deadlock() {
    let world = World::new().await;
    let (one, two) = (open(&world, 1), open(&world, 1));
    let terms = terms();
    for round in 0..200 {
        let forward: Vec<_> = (0..10).map(|i| claim(&format!("{round} {i}"))).collect();
        let reversed: Vec<_> = forward.iter().rev().cloned().collect();
        let (forward, reversed) = tokio::join!(
            one.claim(&terms, &forward, Uuid::new_v4()),
            two.claim(&terms, &reversed, Uuid::new_v4())
        );
        let (forward, mut reversed) = (
            forward.expect("no deadlock"),
            reversed.expect("no deadlock"),
        );
        reversed.reverse();
        for pair in forward.iter().zip(&reversed) {
            match pair {
                (
                    Claim::Claimed {
                        expires: None,
                        at: None,
                    },
                    Claim::Duplicate(Phase::Sending),
                )
                | (
                    Claim::Duplicate(Phase::Sending),
                    Claim::Claimed {
                        expires: None,
                        at: None,
                    },
                ) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(world.rows().await.len(), 2000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_claim_succeeds_only_with_its_token_and_first_attempt() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let batch = [claim("a"), claim("b"), claim("a")];
    let (ours, other) = (Uuid::new_v4(), Uuid::new_v4());
    let duplicate = Claim::Duplicate(Phase::Sending);
    for _ in 0..3 {
        let results = ledger
            .claim(&terms(), &batch, ours)
            .await
            .expect("the query succeeds");
        assert_eq!(
            results,
            [
                Claim::Claimed {
                    expires: None,
                    at: None
                },
                Claim::Claimed {
                    expires: None,
                    at: None
                },
                duplicate.clone()
            ]
        );
    }
    let results = ledger
        .claim(&terms(), &batch, other)
        .await
        .expect("the query succeeds");
    assert_eq!(
        results,
        [duplicate.clone(), duplicate.clone(), duplicate.clone()]
    );

    // A retry does not undo later progress: "a" is sent, and "b" has been taken over.
    let id = batch[0].notification.id;
    ledger
        .apply(&[sent(id, 1)])
        .await
        .expect("the query succeeds");
    world.age_leases(Duration::from_secs(61)).await;
    // It claims neither again, but both are still its own. The second takeover happens to have its token.
    for resolver in [other, ours] {
        assert_eq!(take_over(&ledger, "sms", 10, resolver).await.len(), 1);
        let results = ledger
            .claim(&terms(), &batch, ours)
            .await
            .expect("the query succeeds");
        let repeat = Claim::Duplicate(Phase::Sent);
        assert_eq!(results, [Claim::Queued, Claim::InDoubt, repeat]);
        let expire = sqlx::query("update entry set due_at = now() where due_at is not null");
        expire.execute(&world.database.pool).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_batch_is_compared_with_the_stored_row() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    ledger
        .claim(&terms(), &[claim("a")], Uuid::new_v4())
        .await
        .expect("the query succeeds");
    let mut other = claim("a");
    let mut changed = (*other.notification).clone();
    changed.content.text = Some("another".into());
    other.notification = changed.into();
    let batch = [other.clone(), claim("a"), other];
    let results = ledger
        .claim(&terms(), &batch, Uuid::new_v4())
        .await
        .expect("the query succeeds");
    assert!(matches!(results[0], Claim::Conflict { .. }), "{results:?}");
    assert_eq!(results[1], Claim::Duplicate(Phase::Sending));
    assert_eq!(
        results[2], results[0],
        "a conflicting message is not stored"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_and_annotated_acceptances_look_the_same_in_the_view() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let token = Uuid::new_v4();
    let claims = ["brief", "noted"].map(claim);
    let ids = claims.each_ref().map(|claim| claim.notification.id);
    let claimed = ledger.claim(&terms(), &claims, token).await;
    claimed.expect("claimed");
    let sent = |id| {
        Move::accepted(first(token, id), Some("theirs".to_owned())).expect("a legal transition")
    };
    let brief = [sent(ids[0])];
    assert!(brief[0].is_plain_acceptance());
    let noted = [sent(ids[1]).note("worker", "outcome", "accepted".into())];
    assert!(!noted[0].is_plain_acceptance());
    for moves in [&brief, &noted] {
        let done = ledger.apply(moves).await.expect("the query succeeds");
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
    let expected = [
        "content",
        "entry_phase",
        "id",
        "key",
        "recipient",
        "settled_at",
    ];
    assert_eq!(differing, expected, "no other column may differ");
    // Both are found by the provider's id.
    let owners = ledger.record_owners("sms", &[("theirs", None)]).await;
    let owners = owners.expect("read");
    assert_eq!(owners.len(), 2);
    assert!(
        ids.iter()
            .all(|id| owners.contains(&("theirs".into(), *id)))
    );
    let again = ledger.apply(&noted).await.expect("the query succeeds");
    assert!(again.is_empty(), "a final row does not change");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_final_row_or_another_attempt_is_not_changed() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("claimed");
    let accepted = |attempt| {
        let sent = Move::new(id, attempt, Phase::Sending, Phase::Sent).expect("a legal transition");
        sent.proof(Source::Response, None)
    };
    for (attempt, moved) in [(2, 0), (1, 1), (1, 0)] {
        let done = ledger.apply(&[accepted(attempt)]).await;
        assert_eq!(
            done.expect("the query succeeds").len(),
            moved,
            "attempt {attempt}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_current_attempt_in_a_batch_writes_history() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    assert_eq!(
        claimed.expect("claimed"),
        [Claim::Claimed {
            expires: None,
            at: None
        }]
    );
    let late = queued(id, 2);
    let done = ledger
        .apply(&[sent(id, 1), late])
        .await
        .expect("the query succeeds");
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
async fn a_stored_unclassified_response_is_the_doubt_cause_after_a_crash() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = claim("order-1");
    let notification = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("claimed");
    let unclassified = NewUnclassified {
        notification,
        provider: "sms".into(),
        sends: 1,
        repeated: false,
        older_doubt: false,
        response: None,
    };
    ledger
        .store_unclassified(&[unclassified])
        .await
        .expect("kept");
    world.age_leases(Duration::from_secs(61)).await;
    let taken = take_over(&ledger, "sms", 10, Uuid::new_v4()).await;
    assert_eq!(taken[0].cause, Doubt::Unclassified);
}
