//! A known key that arrives again with different times.

use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::message::notification::Notification;
use nuncio::ledger::claim::reschedule::RequestedTimes;
use nuncio::ledger::claim::{Claim, NewClaim};
use nuncio::ledger::transition::due::DueQuery;
use uuid::Uuid;

use super::{claim, open, terms};
use crate::harness::ledger::fresh::due;
use crate::harness::wording::normalize;
use crate::harness::{World, execute, execute_in};

/// A fixed future time plus `hours`.
fn at(hours: i64) -> DateTime<Utc> {
    let noon: DateTime<Utc> = "2090-06-01T12:00:00Z".parse().expect("a time");
    noon + TimeDelta::hours(hours)
}

/// An `occurred_at` this many minutes ago.
fn ago(minutes: i64) -> Option<DateTime<Utc>> {
    Some(Utc::now() - TimeDelta::minutes(minutes))
}

/// A new scheduled notification with an optional expiry.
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

/// A request to reschedule a notification.
fn reschedule_to(
    id: Uuid,
    send_at: DateTime<Utc>,
    occurred_at: Option<DateTime<Utc>>,
) -> RequestedTimes {
    RequestedTimes {
        id,
        send_at: Some(send_at),
        expires_at: None,
        occurred_at,
        redelivered: false,
        reschedule: true,
    }
}

/// The row's `send_at`, `expires_at` and `due_at`.
async fn times(world: &World, id: Uuid) -> [Option<DateTime<Utc>>; 3] {
    let row: (Option<_>, Option<_>, Option<_>) =
        sqlx::query_as("select send_at, expires_at, due_at from entry where id = $1")
            .bind(id)
            .fetch_one(&world.database.pool)
            .await
            .expect("the row exists");
    row.into()
}

#[tokio::test]
async fn the_latest_occurred_at_wins_in_any_arrival_order() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let again = |times: &RequestedTimes| RequestedTimes {
        redelivered: true,
        ..times.clone()
    };
    let (first, second, third) = (ago(30), ago(20), ago(10));
    // Per message: requested hour, `occurred_at`, redelivered, expected result, stored hour. The first creates the row.
    let scenarios = [
        // In order, with duplicates.
        vec![
            (1, first, false, "", 1),
            (2, second, false, "moved", 2),
            (2, second, true, "", 2),
            (1, first, true, "outdated", 2),
            (3, third, false, "moved", 3),
            (2, second, false, "outdated", 3),
            (3, third, true, "", 3),
        ],
        // The newest arrives first.
        vec![
            (3, third, false, "", 3),
            (1, first, false, "outdated", 3),
            (2, second, false, "outdated", 3),
        ],
        // On a tie the later arrival wins, unless it is a duplicate.
        vec![
            (1, first, false, "", 1),
            (2, second, false, "moved", 2),
            (3, second, false, "moved", 3),
            (2, second, false, "outdated", 3),
        ],
        // Without `occurred_at`, arrival order decides, even back to an earlier time.
        vec![
            (1, None, false, "", 1),
            (2, None, false, "moved", 2),
            (1, None, true, "outdated", 2),
            (1, None, false, "moved", 1),
            (3, None, true, "moved", 3),
            (2, None, true, "outdated", 3),
        ],
        // An `occurred_at` in the future does not block later changes.
        vec![
            (1, first, false, "", 1),
            (2, ago(-600), false, "moved", 2),
            (3, None, false, "moved", 3),
        ],
    ];
    for (scenario, messages) in scenarios.iter().enumerate() {
        let new = scheduled(&format!("story {scenario}"), at(messages[0].0), None);
        let id = new.notification.id;
        let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
        assert_eq!(claimed.expect("the query succeeds"), [Claim::Queued]);
        for (step, (hours, occurred_at, redelivered, expected, stored)) in
            messages.iter().enumerate()
        {
            let mut request = reschedule_to(id, at(*hours), *occurred_at);
            if *redelivered {
                request = again(&request);
            }
            let result = ledger.reschedule(&[request]).await;
            let result = result.expect("the query succeeds").concat();
            assert_eq!(result, *expected, "message {step} of scenario {scenario}");
            let time = Some(at(*stored));
            assert_eq!(
                times(&world, id).await,
                [time, None, time],
                "{step} {scenario}"
            );
        }
    }
}

#[tokio::test]
async fn without_the_reschedule_flag_times_are_kept_and_history_is_capped() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let new = scheduled("order-1", at(1), Some(at(5)));
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("the query succeeds");
    let before = times(&world, id).await;
    let plain = |send_at, expires_at| RequestedTimes {
        send_at,
        expires_at,
        reschedule: false,
        ..reschedule_to(id, at(0), None)
    };
    for (times, expected) in [
        (plain(Some(at(1)), Some(at(5))), ""),
        (plain(Some(at(1)), None), ""),
        (plain(None, Some(at(5))), ""),
        (plain(Some(at(2)), None), "not_asked"),
        (plain(Some(at(2)), None), "not_asked"),
        (plain(Some(at(1)), Some(at(6))), "not_asked"),
    ] {
        let result = ledger.reschedule(&[times]).await;
        assert_eq!(result.expect("the query succeeds").concat(), expected);
    }
    assert_eq!(times(&world, id).await, before);
    let details = |lines: Vec<crate::harness::Line>| -> Vec<String> {
        lines.into_iter().map(|line| line.detail).collect()
    };
    assert_eq!(
        details(world.history("sms", "order-1").await),
        [
            "received again with send_at 2090-06-01T14:00:00Z: not moved, because the message does not set \"reschedule\"",
            "received again with send_at 2090-06-01T13:00:00Z and expires_at 2090-06-01T18:00:00Z: not moved, because the message does not set \"reschedule\"",
        ]
    );
    for minute in 0..30 {
        let new_each_time = Some(at(9) + TimeDelta::minutes(minute));
        let result = ledger.reschedule(&[plain(None, new_each_time)]).await;
        assert_eq!(result.expect("the query succeeds"), ["not_asked"]);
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
    claimed.expect("the query succeeds");
    let named = |send_at: Option<i64>, expires_at: Option<i64>| RequestedTimes {
        send_at: send_at.map(at),
        expires_at: expires_at.map(at),
        ..reschedule_to(id, at(0), None)
    };
    for (request, expected) in [
        (named(Some(48), None), (48, 52, 48)),
        (named(None, Some(60)), (48, 60, 48)),
        (named(Some(1), Some(2)), (1, 2, 1)),
    ] {
        let result = ledger.reschedule(&[request]).await;
        assert_eq!(result.expect("the query succeeds"), ["moved"]);
        let (send_at, expires_at, due_at) = expected;
        let expected = [send_at, expires_at, due_at].map(|hours| Some(at(hours)));
        assert_eq!(times(&world, id).await, expected);
    }
    // A past `send_at` means now, so the expiry is an hour from now.
    let long_ago = "2020-01-31T09:00:00Z".parse().expect("a time");
    let result = ledger
        .reschedule(&[reschedule_to(id, long_ago, None)])
        .await;
    assert_eq!(result.expect("the query succeeds"), ["moved"]);
    let [send_at, expires_at, due_at] = times(&world, id).await;
    assert_eq!(send_at, Some(long_ago));
    let due_at = due_at.expect("a due time");
    assert_eq!(expires_at, Some(due_at + TimeDelta::hours(1)));
    assert!((Utc::now() - due_at).abs() < TimeDelta::minutes(1));
    let expired = RequestedTimes {
        send_at: Some(at(1)),
        expires_at: Some(long_ago),
        ..reschedule_to(id, at(0), None)
    };
    let result = ledger.reschedule(&[expired]).await;
    assert_eq!(result.expect("the query succeeds"), ["moved"]);
    let [.., due_at] = times(&world, id).await;
    assert!(
        due_at.expect("a due time") < at(0),
        "an expired row must be due now"
    );
}

#[tokio::test]
async fn a_claim_during_a_catch_up_skips_only_rows_that_could_still_move() {
    for is_listed in [false, true] {
        let world = World::new().await;
        let (ledger, terms) = (open(&world, 1), terms());
        let rows = ["scheduled", "expired", "retry"].map(|key| scheduled(key, at(0), None));
        let stored = ledger.claim(&terms, &rows, Uuid::new_v4()).await;
        stored.expect("stored");
        for statement in [
            "update entry set send_at = now(), due_at = now()",
            "update entry set send_at = null, expires_at = now() where key = 'expired'",
            "update entry set sends = 1 where key = 'retry'",
        ] {
            execute(&world, statement).await;
        }
        let ids = rows.map(|row| row.notification.id);
        for (skips_reschedulable, key, expired) in [(true, "retry", 0), (false, "scheduled", 1)] {
            let query = DueQuery {
                only: is_listed.then_some(&ids[..]),
                skips_reschedulable,
                ..due(&terms)
            };
            let page = ledger.claim_due(&query).await.expect("claimed");
            let keys = page.claimed.iter().map(|row| &*row.notification.key);
            assert_eq!(keys.collect::<Vec<_>>(), [key]);
            assert_eq!(page.finalized.len(), expired);
        }
        ledger.close().await;
    }
}

#[tokio::test]
async fn a_concurrently_claimed_row_is_not_moved() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let new = scheduled("order-1", at(1), None);
    let id = new.notification.id;
    let claimed = ledger.claim(&terms(), &[new], Uuid::new_v4()).await;
    claimed.expect("the query succeeds");
    execute(&world, "update entry set due_at = now()").await;
    // An uncommitted claim locks the row first.
    let mut barrier = world.database.session().await;
    execute_in(
        &mut barrier,
        "begin;
         update entry set phase = 'sending', attempt = 1, sends = 1, token = gen_random_uuid(),
            last_request_at = now() + interval '1 minute', due_at = now() + interval '1 minute'",
    )
    .await;
    let request = [reschedule_to(id, at(2), None)];
    let reschedule = ledger.reschedule(&request);
    let commit = async {
        world.database.wait_for_blocked_sessions(1).await;
        execute_in(&mut barrier, "commit").await;
    };
    let (result, ()) = tokio::join!(reschedule, commit);
    assert_eq!(result.expect("the query succeeds"), ["too_late"]);
    let [send_at, ..] = times(&world, id).await;
    assert_eq!(send_at, Some(at(1)));
    let history = world.history("sms", "order-1").await;
    insta::assert_snapshot!(normalize(&history[0].detail), @"received again with send_at TIME: not moved, because it was no longer waiting to be sent");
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
        claimed.expect("the query succeeds");
        let mut barrier = world.database.session().await;
        execute_in(&mut barrier, "begin; select from entry for update").await;
        // The newer message requests the stored time. It has an effect only if it rereads the row after the older
        // commits.
        let mut request = [
            [reschedule_to(id, at(2), older)],
            [reschedule_to(id, at(1), newer)],
        ];
        if first == "the newer one" {
            request.reverse();
        }
        let second = async {
            world.database.wait_for_blocked_sessions(1).await;
            ledger.reschedule(&request[1]).await
        };
        let commit = async {
            world.database.wait_for_blocked_sessions(2).await;
            execute_in(&mut barrier, "commit").await;
        };
        let (one, two, ()) = tokio::join!(ledger.reschedule(&request[0]), second, commit);
        one.and(two).expect("the query succeeds");
        assert_eq!(
            times(&world, id).await[0],
            Some(at(1)),
            "{first} came first"
        );
    }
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
    claimed.expect("the query succeeds");
    let result = ledger.reschedule(&[reschedule_to(id, at(2), None)]).await;
    assert_eq!(result.expect("the query succeeds"), ["moved"]);
    assert_eq!(times(&world, id).await, [Some(at(2)), None, None]);

    let left = async || -> i64 {
        let left = sqlx::query_scalar("select count(*) from reschedule");
        let left = left.fetch_one(&world.database.pool).await;
        left.expect("the ledger can be read")
    };
    let now = std::time::Duration::ZERO;
    let prune = async || ledger.prune_reschedules(now, 10).await;
    prune().await.expect("the query succeeds");
    assert_eq!(left().await, 1, "its notification is still there");
    execute(&world, "delete from entry").await;
    prune().await.expect("the query succeeds");
    assert_eq!(left().await, 0);
}
