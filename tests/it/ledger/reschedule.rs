//! A key that comes again with other times.

use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::notification::Notification;
use nuncio::ledger::claim::reschedule::RequestedTimes;
use nuncio::ledger::claim::{Claim, NewClaim};
use sqlx::PgConnection;
use uuid::Uuid;

use super::{claim, execute, open, terms};
use crate::harness::World;
use crate::harness::wording::stable;

/// So many hours after noon of a day to come.
fn at(hours: i64) -> DateTime<Utc> {
    let noon: DateTime<Utc> = "2090-06-01T12:00:00Z".parse().expect("a time");
    noon + TimeDelta::hours(hours)
}

/// So many minutes before now: when something happened.
fn ago(minutes: i64) -> Option<DateTime<Utc>> {
    Some(Utc::now() - TimeDelta::minutes(minutes))
}

/// A new notification for a time, and with an end.
fn scheduled(key: &str, send_at: DateTime<Utc>, expires_at: Option<DateTime<Utc>>) -> NewClaim {
    let new = claim(key);
    let notification = Notification {
        send_at: Some(send_at),
        expires_at,
        ..(*new.notification).clone()
    };
    NewClaim {
        notification: Arc::new(notification),
        ..new
    }
}

/// What a message says that moves a notification.
fn moves(id: Uuid, send_at: DateTime<Utc>, occurred_at: Option<DateTime<Utc>>) -> RequestedTimes {
    RequestedTimes {
        id,
        send_at: Some(send_at),
        expires_at: None,
        occurred_at,
        redelivered: false,
        reschedule: true,
    }
}

/// When a notification is sent, when it expires, and when somebody looks at it.
async fn times(world: &World, id: Uuid) -> [Option<DateTime<Utc>>; 3] {
    let row: (Option<_>, Option<_>, Option<_>) =
        sqlx::query_as("select send_at, expires_at, due_at from entry where id = $1")
            .bind(id)
            .fetch_one(&world.database.pool)
            .await
            .expect("it is there");
    row.into()
}

#[tokio::test]
async fn of_messages_in_any_order_the_one_that_happened_last_sets_the_time() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let again = |times: &RequestedTimes| RequestedTimes {
        redelivered: true,
        ..times.clone()
    };
    let (first, second, third) = (ago(30), ago(20), ago(10));
    // What each message says, what becomes of it, and the hour that stands then. The first one is new.
    let stories = [
        // In their order, and each once more.
        vec![
            (1, first, false, "", 1),
            (2, second, false, "moved", 2),
            (2, second, true, "", 2),
            (1, first, true, "outdated", 2),
            (3, third, false, "moved", 3),
            (2, second, false, "outdated", 3),
            (3, third, true, "", 3),
        ],
        // The last one came first.
        vec![
            (3, third, false, "", 3),
            (1, first, false, "outdated", 3),
            (2, second, false, "outdated", 3),
        ],
        // Two of one moment: the one that comes second, but not what comes again.
        vec![
            (1, first, false, "", 1),
            (2, second, false, "moved", 2),
            (3, second, false, "moved", 3),
            (2, second, false, "outdated", 3),
        ],
        // None says when it happened: in the order in which they came, and back again.
        vec![
            (1, None, false, "", 1),
            (2, None, false, "moved", 2),
            (1, None, true, "outdated", 2),
            (1, None, false, "moved", 1),
            (3, None, true, "moved", 3),
            (2, None, true, "outdated", 3),
        ],
        // A clock that is ahead does not keep the times for ever.
        vec![
            (1, first, false, "", 1),
            (2, ago(-600), false, "moved", 2),
            (3, None, false, "moved", 3),
        ],
    ];
    for (story, messages) in stories.iter().enumerate() {
        let new = scheduled(&format!("story {story}"), at(messages[0].0), None);
        let id = new.notification.id;
        let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
        assert_eq!(claimed.expect("the database answers"), [Claim::Queued]);
        for (step, (hours, happened, redelivered, expected, stands)) in messages.iter().enumerate()
        {
            let mut said = moves(id, at(*hours), *happened);
            if *redelivered {
                said = again(&said);
            }
            let became = ledger.reschedule(&[said]).await;
            let became = became.expect("the database answers").concat();
            assert_eq!(became, *expected, "message {step} of story {story}");
            let time = Some(at(*stands));
            assert_eq!(
                times(&world, id).await,
                [time, None, time],
                "{step} {story}"
            );
        }
    }
}

#[tokio::test]
async fn a_message_that_does_not_ask_moves_nothing_and_history_says_so_a_few_times() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = scheduled("order-1", at(1), Some(at(5)));
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("the database answers");
    let before = times(&world, id).await;
    let plain = |send_at, expires_at| RequestedTimes {
        send_at,
        expires_at,
        reschedule: false,
        ..moves(id, at(0), None)
    };
    for (times, expected) in [
        (plain(Some(at(1)), Some(at(5))), ""),
        (plain(Some(at(1)), None), ""),
        (plain(None, Some(at(5))), ""),
        (plain(Some(at(2)), None), "not_asked"),
        (plain(Some(at(2)), None), "not_asked"),
        (plain(Some(at(1)), Some(at(6))), "not_asked"),
    ] {
        let became = ledger.reschedule(&[times]).await;
        assert_eq!(became.expect("the database answers").concat(), expected);
    }
    assert_eq!(times(&world, id).await, before);
    let told = |lines: Vec<crate::harness::Line>| -> Vec<String> {
        lines.into_iter().map(|line| line.detail).collect()
    };
    assert_eq!(
        told(world.history("sms", "order-1").await),
        [
            "received again with send_at 2090-06-01T14:00:00Z: not moved, because the message does not set \"reschedule\"",
            "received again with send_at 2090-06-01T13:00:00Z and expires_at 2090-06-01T18:00:00Z: not moved, because the message does not set \"reschedule\"",
        ]
    );
    for minute in 0..30 {
        let new_each_time = Some(at(9) + TimeDelta::minutes(minute));
        let became = ledger.reschedule(&[plain(None, new_each_time)]).await;
        assert_eq!(became.expect("the database answers"), ["not_asked"]);
    }
    assert_eq!(world.history("sms", "order-1").await.len(), 20);
}

#[tokio::test]
async fn an_omitted_expiry_keeps_its_offset_and_a_past_one_expires_the_row() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = scheduled("order-1", at(1), Some(at(5)));
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("the database answers");
    let named = |send_at: Option<i64>, expires_at: Option<i64>| RequestedTimes {
        send_at: send_at.map(at),
        expires_at: expires_at.map(at),
        ..moves(id, at(0), None)
    };
    for (said, expected) in [
        (named(Some(48), None), (48, 52, 48)),
        (named(None, Some(60)), (48, 60, 48)),
        (named(Some(1), Some(2)), (1, 2, 1)),
    ] {
        let became = ledger.reschedule(&[said]).await;
        assert_eq!(became.expect("the database answers"), ["moved"]);
        let (send_at, expires_at, due_at) = expected;
        let expected = [send_at, expires_at, due_at].map(|hours| Some(at(hours)));
        assert_eq!(times(&world, id).await, expected);
    }
    // A time in the past means now, and the end is an hour later.
    let long_ago = "2020-01-31T09:00:00Z".parse().expect("a time");
    let became = ledger.reschedule(&[moves(id, long_ago, None)]).await;
    assert_eq!(became.expect("the database answers"), ["moved"]);
    let [send_at, expires_at, due_at] = times(&world, id).await;
    assert_eq!(send_at, Some(long_ago));
    let due_at = due_at.expect("it waits");
    assert_eq!(expires_at, Some(due_at + TimeDelta::hours(1)));
    assert!((Utc::now() - due_at).abs() < TimeDelta::minutes(1));
    let over = RequestedTimes {
        send_at: Some(at(1)),
        expires_at: Some(long_ago),
        ..moves(id, at(0), None)
    };
    let became = ledger.reschedule(&[over]).await;
    assert_eq!(became.expect("the database answers"), ["moved"]);
    let [.., due_at] = times(&world, id).await;
    assert!(due_at.expect("it waits") < at(0), "it would wait in vain");
}

#[tokio::test]
async fn a_concurrently_claimed_row_is_not_moved() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let new = scheduled("order-1", at(1), None);
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("the database answers");
    execute(&world, "update entry set due_at = now()").await;
    // Whoever comes first has the row: here the claim, which is not committed yet.
    let mut barrier = world.database.session().await;
    step(
        &mut barrier,
        "begin;
         update entry set phase = 'sending', attempt = 1, sends = 1, owner = gen_random_uuid(),
            last_request_at = now() + interval '1 minute', due_at = now() + interval '1 minute'",
    )
    .await;
    let said = [moves(id, at(2), None)];
    let reschedule = ledger.reschedule(&said);
    let commit = async {
        world.database.waiters(1).await;
        step(&mut barrier, "commit").await;
    };
    let (became, ()) = tokio::join!(reschedule, commit);
    assert_eq!(became.expect("the database answers"), ["too_late"]);
    let [send_at, ..] = times(&world, id).await;
    assert_eq!(send_at, Some(at(1)));
    let told = world.history("sms", "order-1").await;
    insta::assert_snapshot!(stable(&told[0].detail), @"received again with send_at TIME: not moved, because it was no longer waiting to be sent");
}

#[tokio::test]
async fn of_two_concurrent_reschedules_the_later_message_wins() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let (older, newer) = (ago(20), ago(10));
    for first in ["the older one", "the newer one"] {
        let new = scheduled(first, at(1), None);
        let id = new.notification.id;
        let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
        claimed.expect("the database answers");
        let mut barrier = world.database.session().await;
        step(&mut barrier, "begin; select from entry for update").await;
        // The newer one asks for the time that stands. Should it not look again once the other is through, it would
        // change nothing.
        let mut said = [[moves(id, at(2), older)], [moves(id, at(1), newer)]];
        if first == "the newer one" {
            said.reverse();
        }
        let second = async {
            world.database.waiters(1).await;
            ledger.reschedule(&said[1]).await
        };
        let commit = async {
            world.database.waiters(2).await;
            step(&mut barrier, "commit").await;
        };
        let (one, two, ()) = tokio::join!(ledger.reschedule(&said[0]), second, commit);
        one.and(two).expect("the database answers");
        assert_eq!(
            times(&world, id).await[0],
            Some(at(1)),
            "{first} came first"
        );
    }
}

async fn step(session: &mut PgConnection, statement: &'static str) {
    let done = sqlx::raw_sql(statement).execute(session).await;
    done.expect("the database takes it");
}

#[tokio::test]
async fn a_rescheduled_row_keeps_its_stream_position_and_pruning_leaves_nothing() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = scheduled("order-1", at(1), None);
    let notification = Notification {
        stream: Some("order".into()),
        seq: Some(2),
        ..(*new.notification).clone()
    };
    let id = notification.id;
    let new = NewClaim {
        notification: Arc::new(notification),
        ..new
    };
    let claimed = ledger
        .enqueue_strict(&terms(), &[new], Uuid::new_v4())
        .await;
    claimed.expect("the database answers");
    let became = ledger.reschedule(&[moves(id, at(2), None)]).await;
    assert_eq!(became.expect("the database answers"), ["moved"]);
    assert_eq!(times(&world, id).await, [Some(at(2)), None, None]);

    let left = async || -> i64 {
        let left = sqlx::query_scalar("select count(*) from reschedule");
        let left = left.fetch_one(&world.database.pool).await;
        left.expect("the ledger can be read")
    };
    let now = std::time::Duration::ZERO;
    let forget = async || ledger.prune_reschedules(now, 10).await;
    forget().await.expect("the database answers");
    assert_eq!(left().await, 1, "its notification is still there");
    execute(&world, "delete from entry").await;
    forget().await.expect("the database answers");
    assert_eq!(left().await, 0);
}
