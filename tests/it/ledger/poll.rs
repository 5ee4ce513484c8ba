//! What the poll reports about pauses, circuit breakers and events.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{join, maybe_done};
use nuncio::domain::event::Destination;
use nuncio::domain::send::breaker::TripCause::{Account, Throttled};
use nuncio::ledger::Ledger;
use nuncio::ledger::operator::pauses::PauseTarget::{Channel, Provider};
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::breakers::Breakers;
use sqlx::Connection as _;

use super::open;
use crate::harness::{World, execute, wait_until};

const HOUR: Duration = Duration::from_hours(1);

/// The hours for which a provider's circuit breaker stays open, rounded.
async fn hours_left(ledger: &Ledger, name: &str) -> Option<u64> {
    let all = ledger.poll(&[], &[]).await.unwrap().0.unavailable;
    let found = all.iter().find(|it| it.provider == name)?;
    Some((found.pause_left + HOUR / 2).as_secs() / HOUR.as_secs())
}

#[tokio::test]
async fn a_pause_leaves_the_breaker_alone_and_resume_keeps_only_a_retry_after() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    for (name, cause, detail) in [
        ("throttled", Throttled, "throttled"),
        ("both", Throttled, "throttled"),
        ("refused", Account, "401"),
    ] {
        ledger
            .mark_unavailable(name, cause, detail, 5 * HOUR, 1)
            .await
            .unwrap();
    }
    ledger.mark_unavailable_by_receipt("both").await.unwrap();
    let soon = ledger.now().await.unwrap() + HOUR;
    for (name, paused, resumed) in [
        ("healthy", None, None),
        ("throttled", Some(5), Some(5)),
        ("both", Some(5), Some(5)),
        ("refused", Some(5), Some(0)),
    ] {
        for until in [Some(soon), None] {
            ledger
                .pause(Provider, name, until, "ann", "a test")
                .await
                .unwrap();
            assert_eq!(hours_left(&ledger, name).await, paused, "{name}");
        }
        assert!(
            ledger
                .resume((Provider, name), None, "ann", None)
                .await
                .unwrap()
        );
        assert_eq!(hours_left(&ledger, name).await, resumed, "{name}");
    }
}

#[tokio::test]
async fn the_poll_reports_the_destinations_with_new_or_due_events() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let all = [
        Destination::Exchange,
        Destination::Webhook,
        Destination::named("shop").unwrap(),
    ];
    for (change, expected) in [
        ("select", &all[..0]),
        (
            "insert into queued_event (destination, notification_id, event_id, at, body)
             values ('webhook', gen_random_uuid(), '1', now(), '{}')",
            &all[1..2],
        ),
        (
            "insert into queued_event (destination, notification_id, event_id, at, body)
             values ('webhook:shop', gen_random_uuid(), '1', now(), '{}')",
            &all[1..],
        ),
        (
            "insert into event (destination, ids, attempt, phase) values ('exchange', array[gen_random_uuid()], 1, 'sent')",
            &all[..],
        ),
        (
            "update queued_event set due_at = now() + interval '1 hour' where destination = 'webhook:shop'",
            &all[..2],
        ),
        (
            "update queued_event set due_at = now() + interval '1 hour'",
            &all[..1],
        ),
    ] {
        execute(&world, change).await;
        let (_, work) = ledger.poll(&[], &all).await.unwrap();
        assert_eq!(work.events, expected, "{change}");
    }
}

#[tokio::test]
async fn a_slow_poll_does_not_replace_the_result_of_a_later_one() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let breakers = Breakers::new(ledger.clone(), Metrics::new().into());
    // Prepares the statement, so that the next poll needs only one round trip.
    breakers.poll().await.unwrap();

    // The slow poll reads the ledger, and is then suspended before it receives its result.
    let mut session = world.database.session().await;
    let mut transaction = session.begin().await.unwrap();
    let lock = sqlx::query("lock table pause").execute(&mut *transaction);
    lock.await.unwrap();
    let mut slow = pin!(breakers.poll());
    let pid = tokio::select! {
        pid = world.database.wait_for_blocked_session("the poll waits for the lock") => pid,
        result = &mut slow => panic!("the poll ended with {result:?}"),
    };
    transaction.rollback().await.unwrap();
    wait_until("Postgres has run the poll", async || {
        let idle = sqlx::query("select from pg_stat_activity where pid = $1 and state = 'idle'");
        let idle = idle.bind(pid).fetch_optional(&world.database.pool);
        idle.await.unwrap()
    })
    .await;

    let pause = ledger.pause(Channel, "sms", None, "ann", "a test");
    pause.await.unwrap();
    // The timeout gives the later poll a chance to overtake.
    let mut later = pin!(maybe_done(async { breakers.poll().await.unwrap() }));
    let _ = tokio::time::timeout(Duration::from_millis(500), &mut later).await;
    join(slow, later).await.0.unwrap();
    assert!(breakers.channel_paused("sms").is_some());
}
