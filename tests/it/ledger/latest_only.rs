//! What `latest_only` stores, which message is newer, and what counts against `per_recipient`.

use std::sync::Arc;
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::gate::quota::Quota;
use nuncio::domain::phase::Phase;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio::ledger::claim::quota::RecipientQuota::{Exhausted, Pending, Reserved};
use nuncio::ledger::claim::{Claim, ClaimTerms, NewClaim};
use nuncio::ledger::transition::Move;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use super::{claim, open, terms};
use crate::harness::ledger::fresh::due;
use crate::harness::{World, execute};

const HOUR: Duration = Duration::from_hours(1);

pub(super) fn codes() -> ClaimTerms {
    ClaimTerms {
        records_recipients: true,
        ..terms()
    }
}

/// A message to the recipient with this number, asked for `age` seconds ago.
pub(super) fn code(key: &str, recipient: usize, age: Option<i64>) -> NewClaim {
    let mut new = claim(key);
    let notification = Arc::make_mut(&mut new.notification);
    notification.to = format!("+1415555{}", 2000 + recipient);
    notification.occurred_at = age.map(|age| Utc::now() - TimeDelta::seconds(age));
    new
}

pub(super) async fn insert(ledger: &Ledger, terms: &ClaimTerms, new: &NewClaim) -> Claim {
    let claims = ledger.claim(terms, std::slice::from_ref(new), Uuid::new_v4());
    claims.await.unwrap().remove(0)
}

async fn is_overtaken(ledger: &Ledger, new: &NewClaim) -> bool {
    let new = &new.notification;
    ledger
        .has_newer_message(&new.channel, &new.to, new.id, false)
        .await
        .unwrap()
}

async fn records(world: &World) -> i64 {
    let count = sqlx::query_scalar("select count(*) from recipient_message");
    count.fetch_one(&world.database.pool).await.unwrap()
}

#[tokio::test]
async fn newer_is_three_seconds_later_by_the_timestamp_and_at_most_the_arrival() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    // The ages of two messages in one batch, and which is overtaken.
    let cases = [
        ([Some(64), Some(60)], [true, false]),
        ([Some(62), Some(60)], [false, false]),
        ([None, None], [false, false]),
        ([None, Some(60)], [false, true]),
        ([None, Some(-60)], [false, false]),
    ];
    for (recipient, (ages, expected)) in cases.into_iter().enumerate() {
        let batch = [0, 1].map(|n| code(&format!("{recipient}/{n}"), recipient, ages[n]));
        ledger
            .claim(&codes(), &batch, Uuid::new_v4())
            .await
            .unwrap();
        for (new, expected) in batch.iter().zip(expected) {
            assert_eq!(is_overtaken(&ledger, new).await, expected, "{ages:?}");
        }
    }
}

#[tokio::test]
async fn a_newer_message_overtakes_for_good_once_it_is_due() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let phases = [
        Phase::Queued,
        Phase::Expired,
        Phase::Failed,
        Phase::Suppressed,
        Phase::Cancelled,
    ];
    for (recipient, phase) in phases.into_iter().enumerate() {
        let [old, new] = [60, 30].map(|age| code(&format!("{phase}/{age}"), recipient, Some(age)));
        for one in [&old, &new] {
            insert(&ledger, &codes(), one).await;
        }
        let id = new.notification.id;
        let requeue = Move::new(id, 1, Phase::Sending, Phase::Queued).unwrap();
        ledger.apply(&[requeue.wait(HOUR)]).await.unwrap();
        if phase != Phase::Queued {
            let end =
                "update entry set phase = $2, due_at = null, settled_at = now() where id = $1";
            let end = sqlx::query(end).bind(id).bind(phase);
            end.execute(&world.database.pool).await.unwrap();
        }
        assert!(is_overtaken(&ledger, &old).await, "{phase}");
    }
    execute(
        &world,
        "update entry set send_at = now() where key = 'cancelled/30'",
    )
    .await;
    assert!(!is_overtaken(&ledger, &code("cancelled/60", 4, None)).await);
    let old = code("queued/60", 0, None);
    for (statement, expected) in [
        (
            "update entry set send_at = due_at where key = 'queued/30'",
            false,
        ),
        (
            "update entry set send_at = now() where key = 'queued/30'",
            true,
        ),
        (
            "update entry set expires_at = now() - interval '45 s' where key = 'queued/60'",
            false,
        ),
        ("update entry set expires_at = null", true),
        ("update recipient_message set channel = 'other'", false),
        ("update recipient_message set channel = 'sms'", true),
        // It arrived before the setting, so its arrival counts.
        (
            "delete from recipient_message where asked_at < now() - interval '59 s'
            and notification_id in (select id from entry where key = 'queued/60')",
            false,
        ),
        (
            "update entry set accepted_at = now() - interval '1 hour' where key = 'queued/60'",
            true,
        ),
    ] {
        execute(&world, statement).await;
        assert_eq!(is_overtaken(&ledger, &old).await, expected, "{statement}");
    }
}

#[tokio::test]
async fn each_insert_records_its_new_rows_once_and_only_with_the_setting() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let queued = ClaimTerms {
        queued: true,
        ..codes()
    };
    insert(&ledger, &terms(), &code("plain", 0, None)).await;
    assert_eq!(records(&world).await, 0);
    for _ in 0..2 {
        insert(&ledger, &codes(), &code("fast", 1, None)).await;
        insert(&ledger, &queued, &code("queued", 2, None)).await;
        let (terms, batch) = (codes(), [code("deferred", 3, None)]);
        let deferred = ledger.enqueue_strict(&terms, &batch, Uuid::new_v4());
        deferred.await.unwrap();
        assert_eq!(records(&world).await, 3);
    }
    execute(&world, "delete from entry where key = 'fast'").await;
    let pruned = ledger.prune_recipient_messages(Duration::ZERO, 1);
    pruned.await.unwrap();
    assert_eq!(records(&world).await, 2);
}

#[tokio::test]
async fn only_a_recipient_who_still_waits_is_left_to_the_poller() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let diverting = ClaimTerms {
        diversion_look_back: Some(HOUR),
        ..codes()
    };
    let claimed = Claim::Claimed {
        expires: None,
        at: None,
    };
    for (key, recipient, age, expected) in [
        ("long ago", 0, 4000, &claimed),
        ("first", 0, 90, &claimed),
        ("another", 1, 90, &claimed),
        ("again", 0, 60, &Claim::Queued),
        ("after a delivery", 1, 0, &claimed),
    ] {
        let new = code(key, recipient, Some(age));
        assert_eq!(&insert(&ledger, &diverting, &new).await, expected, "{key}");
        let deliver =
            "update entry set delivery = 'delivered', delivery_at = now() where key = 'another'";
        execute(&world, deliver).await;
    }
}

#[tokio::test]
async fn an_overtaken_row_that_waited_beyond_its_expiry_ends_as_superseded() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let queued = ClaimTerms {
        queued: true,
        ..codes()
    };
    for (key, age) in [("old", 60), ("new", 30)] {
        insert(&ledger, &queued, &code(key, 0, Some(age))).await;
    }
    execute(&world, "update entry set expires_at = now()").await;
    ledger.claim_due(&due(&queued)).await.unwrap();
    assert_eq!(world.row("sms", "old").await.phase, Phase::Superseded);
    assert_eq!(world.row("sms", "new").await.phase, Phase::Expired);
}

#[tokio::test]
async fn failures_count_towards_twice_the_quota_and_without_an_accepted_code_there_is_one_more() {
    const SENT: &str = "phase = 'sent', settled_by = 'answer', settled_at = now()";
    const IN_DOUBT: &str =
        "due_at = now(), doubt_since = now(), doubt_cause = 'timeout', doubt_generation = 1";
    let (sent, doubt, in_flight) = ((SENT, None), (IN_DOUBT, None), ("sends = 1", None));
    let failed = |cause| (SENT, Some(cause));
    let unpaid = failed("account");
    // In doubt at a provider that has accepted a later request.
    let at_recovered = format!("{IN_DOUBT}, provider = 'recovered'");
    let outlasted = (&*at_recovered, None);
    let world = World::new().await;
    let ledger = open(&world, 1);
    let quota = Quota {
        limit: 2,
        period: HOUR,
    };
    let acceptances =
        "insert into last_acceptance values ('sms', now()), ('recovered', 'infinity')";
    execute(&world, acceptances).await;
    let cases: [(bool, &[_], _); 14] = [
        (true, &[sent, sent], Exhausted),
        (false, &[doubt, failed("route")], Exhausted),
        (true, &[doubt, failed("route"), failed("unclear")], Reserved),
        (true, &[doubt, doubt, failed("route"), doubt], Exhausted),
        (true, &[doubt, doubt, doubt, doubt, in_flight], Pending),
        (true, &[doubt; 5], Pending),
        (true, &[outlasted; 6], Exhausted),
        (true, &[sent, outlasted, outlasted, outlasted], Exhausted),
        (true, &[unpaid; 7], Reserved),
        (true, &[unpaid, sent, sent], Exhausted),
        (false, &[unpaid; 2], Exhausted),
        (true, &[sent, doubt, doubt], Reserved),
        (true, &[doubt, sent, sent], Exhausted),
        (true, &[failed("refused"), failed("recipient")], Exhausted),
    ];
    for (recipient, (latest_only, earlier, expected)) in cases.into_iter().enumerate() {
        let reserve = async |number: usize| {
            let new = code(&format!("{recipient}/{number}"), recipient, None);
            insert(&ledger, &codes(), &new).await;
            let terms = GateTerms {
                channel: "sms".into(),
                latest_only,
                per_recipient: Some(quota),
                ..GateTerms::default()
            };
            let query = GateQuery {
                reserves: true,
                ..GateQuery::facts_of(&new.notification)
            };
            // However slow the test is, none overtakes another.
            execute(&world, "delete from recipient_message").await;
            let snapshot = ledger.query_gate(terms, query).await.unwrap();
            (new.notification, snapshot.recipient_quota.unwrap().0)
        };
        for (number, (columns, cause)) in earlier.iter().enumerate() {
            let (notification, state) = reserve(number).await;
            assert_eq!(state, Reserved, "case {recipient}, message {number}");
            let change = format!(
                "with changed as (update entry set {columns} where id = $1)
                 insert into provider_request
                    (notification_id, sends, provider, send_key, requested_at, ended_at, outcome, delivery, cause,
                     blames_account)
                 select $1, 1, 'sms', $1, now(), now(), 'accepted', 'undelivered', replace($2, 'account', 'route'),
                    $2 = 'account' where $2::text is not null"
            );
            let change = sqlx::query(AssertSqlSafe(change))
                .bind(notification.id)
                .bind(cause);
            change.execute(&world.database.pool).await.unwrap();
        }
        let (last, state) = reserve(earlier.len()).await;
        assert_eq!(state, expected, "case {recipient}");
        let is_exhausted = ledger.is_recipient_exhausted(&last, quota, latest_only);
        assert_eq!(is_exhausted.await.unwrap(), expected == Exhausted);
    }
}
