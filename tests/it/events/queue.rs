//! The queue of encoded events, which all destinations share.

use chrono::Utc;
use nuncio::domain::event::Destination::{self, Exchange, Webhook};
use nuncio::domain::event::EncodedEvent;
use nuncio::ledger::Ledger;
use nuncio::ledger::event::failed::FailedEventFilter;
use nuncio::ledger::event::webhook::{NewWebhookEvent, Pick, WebhookResult};
use nuncio::ledger::operator::bulk_action::{BulkAction, BulkKind};

use super::{count, sent};
use crate::harness::ledger::open;
use crate::harness::{World, execute, execute_in};

/// Queues an event with a provider's text, as the destination's sender does.
async fn enqueue(world: &World, ledger: &Ledger, destination: Destination, key: &str, id: &str) {
    let event = EncodedEvent {
        id: id.into(),
        ordering_key: World::reference("sms", key),
        at: Utc::now(),
        routing_key: "sms.failed".into(),
        body: r#"{"data":{"reason_text":"secret"}}"#.into(),
    };
    if destination == Exchange {
        return ledger.store_refused_events(&[&event]).await.unwrap();
    }
    let source = "insert into event (destination, ids, attempt, phase) values ($1, '{}', 1, 'failed') returning id";
    let source = sqlx::query_scalar(source).bind(destination.to_string());
    let row = source.fetch_one(&world.database.pool).await.unwrap();
    let ready = [NewWebhookEvent {
        row,
        notification_id: event.ordering_key,
        event_id: event.id,
        at: event.at,
        body: event.body,
    }];
    let rows = [row];
    let enqueued = ledger.enqueue_webhook_events(destination, &rows, &ready);
    enqueued.await.unwrap();
}

/// The ids of the retries that the destination's sender would make next.
async fn due_retries(ledger: &Ledger, destination: Destination, limit: u16) -> Vec<String> {
    if destination == Exchange {
        let due = ledger.due_refused_events(limit.into(), false).await;
        return due.unwrap().into_iter().map(|event| event.id).collect();
    }
    let (first, retries) = (Pick::Oldest(0), Pick::Oldest(limit.into()));
    let due = ledger.due_webhook_events(destination, first, retries, &[]);
    let due = due.await.unwrap().into_iter();
    due.map(|event| event.event_id).collect()
}

#[tokio::test]
async fn a_requested_retry_comes_first_once_and_only_at_its_destination() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let shop = Destination::named("shop").unwrap();
    for destination in [Exchange, Webhook, shop] {
        for (key, id) in [("a", "a1"), ("b", "b1"), ("b", "b2")] {
            enqueue(&world, &ledger, destination, key, id).await;
        }
    }
    let fail = "update queued_event set tries = 1, error = 'failed',
        due_at = now() + case event_id when 'a1' then interval '-1 day' else interval '1 day' end";
    execute(&world, fail).await;

    for destination in [Exchange, Webhook] {
        let filter = FailedEventFilter {
            ids: vec!["b1".into()],
            destination: Some(destination),
            ..FailedEventFilter::default()
        };
        let failed = ledger.failed_events(&filter, 9).await.unwrap();
        let action = BulkAction::new(BulkKind::EventRetry, "ann", "");
        let retried = ledger.resolve_failed_events(&failed, false, &action).await;
        assert_eq!(retried.unwrap(), 1);
        assert_eq!(due_retries(&ledger, destination, 1).await, ["b1"]);
        assert_eq!(due_retries(&ledger, destination, 9).await, ["b1", "a1"]);
    }
    assert_eq!(due_retries(&ledger, shop, 9).await, ["a1"]);

    let requested = ledger.due_refused_events(9, true).await.unwrap();
    assert_eq!(requested.len(), 1);
    let refused = [&requested[0]];
    ledger.record_refused_retries(&[], &refused).await.unwrap();
    let rejected = [WebhookResult {
        notification_id: World::reference("sms", "b"),
        event_id: "b1".into(),
        error: Some("failed again".into()),
    }];
    let recorded = ledger.record_webhook_results(Webhook, &rejected);
    recorded.await.unwrap();
    for destination in [Exchange, Webhook] {
        assert_eq!(due_retries(&ledger, destination, 1).await, ["a1"]);
    }
    let retried = "select count(*) from queued_event where tries = 2";
    assert_eq!(count(&world, retried).await, 2);
}

#[tokio::test]
async fn an_event_that_waits_for_an_erasure_is_queued_without_the_providers_text() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let mut eraser = world.database.session().await;
    sent(&world, "kept").await;
    for destination in [Exchange, Webhook, Destination::named("shop").unwrap()] {
        enqueue(&world, &ledger, destination, "kept", "kept").await;
        let key = destination.as_str();
        sent(&world, key).await;
        let erase = format!(
            r#"begin;
            update entry set content = '{{"content_erased":{{}}}}', request_hash = 'erased' where key = '{key}';
            select scrub_erased(array(select id from entry where key = '{key}'), '{{}}', '', '')"#
        );
        execute_in(&mut eraser, erase).await;
        tokio::join!(
            enqueue(&world, &ledger, destination, key, "erased"),
            async {
                world.database.wait_for_blocked_sessions(1).await;
                execute_in(&mut eraser, "commit").await;
            }
        );
    }
    let as_expected =
        "select count(*) from queued_event where (body like '%secret%') = (event_id = 'kept')";
    assert_eq!(count(&world, as_expected).await, 6);
}

#[tokio::test]
async fn queued_events_can_be_restored_into_a_ledger_that_has_used_their_ids() {
    let (old, new) = (World::new().await, World::new().await);
    for world in [&old, &new] {
        enqueue(world, &open(world, 1), Webhook, "a", "a1").await;
    }
    let backup = old.database.dump().await;
    let arguments = ["--data-only", "--exit-on-error", "--table=queued_event"];
    let restored = new.database.restore_with(&backup, &arguments).await;
    assert!(restored.status.success(), "{restored:?}");
    let first = "select count(*) from queued_event where id = 1";
    assert_eq!(count(&new, first).await, 2);
}
