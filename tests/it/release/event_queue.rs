//! The migration merges three event queues, and two tables about their destinations.

use super::leftovers::{migrated, texts};
use crate::harness::releases::PREVIOUS;

/// Rows as restores leave them: ids repeat, and a destination has two leases or none.
const SETUP: &str = "
    truncate webhook_event, named_webhook_event, refused_event, event_sender, event_subscription;
    insert into webhook_event (id, notification_id, event_id, at, body, tries, due_at, error) overriding system value
    select id, md5('')::uuid, event_id, at::date, event_id, tries, due_at::timestamptz, error
    from (values (9, 'new', '2020-01-01', 0, '2020-01-01', null), (2, 'repeated id', '2020-01-03', 3, '2999-01-01', '500'),
        (2, 'requested', '2020-01-02', 1, '-infinity', null)) e (id, event_id, at, tries, due_at, error);
    insert into named_webhook_event (id, destination, notification_id, event_id, at, body, tries, due_at, error)
    overriding system value
    values (2, 'webhook:shop', md5('')::uuid, 'requested', '2020-01-02', 'requested', 2, '2999-01-01', '422');
    insert into refused_event (id, notification_id, event_id, routing_key, at, body, tries, due_at) overriding system value
    values (2, md5('')::uuid, 'requested', 'sms.sent', '2020-01-02', 'requested', 6, '-infinity'),
        (1, md5('')::uuid, 'exhausted', 'sms.failed', '2020-01-02', 'exhausted', 6, 'infinity');
    insert into event_sender select destination, gen_random_uuid(), until::timestamptz
    from (values ('webhook', '-infinity'), ('webhook', '2999-01-01'), ('exchange', '-infinity')) s (destination, until);
    insert into event_subscription
    values ('webhook', 'reply'), ('webhook', 'reply'), ('webhook', 'quarantine'), ('webhook:new', 'reply');
    grant select, delete on entry to public";

#[tokio::test]
async fn every_destination_keeps_its_events_order_schedule_and_topics() {
    let world = migrated(&PREVIOUS, SETUP).await;
    let events = "
        select concat_ws(', ', destination, event_id, routing_key, tries,
            case when due_at <= now() then 'due' when due_at > now() then 'later' else 'never' end,
            case when is_requested then 'first' end, left(error, 7))
        from queued_event where body = event_id order by destination, id";
    assert_eq!(
        texts(&world, events).await,
        [
            "exchange, exhausted, sms.failed, 6, never, a queue",
            "exchange, requested, sms.sent, 6, due, first, a queue",
            "webhook, requested, 1, due, first",
            "webhook, repeated id, 3, later, 500",
            "webhook, new, 0, due",
            "webhook:shop, requested, 2, later, 422",
        ]
    );
    let destinations = "
        select concat_ws(' ', destination, topics, is_enabled, until::date) from event_destination order by destination";
    assert_eq!(
        texts(&world, destinations).await,
        [
            "exchange {} t",
            "webhook {quarantine,reply} t 2999-01-01",
            "webhook:new {reply} f"
        ]
    );
    let subscribed = texts(&world, "select subscribed_destinations('reply')").await;
    assert_eq!(subscribed, ["webhook"]);
    let privileges = "
        select privilege from unnest('{select,insert,delete}'::text[]) privilege
        where has_table_privilege('public', 'queued_event', privilege)
            and has_table_privilege('public', 'event_destination', privilege)";
    assert_eq!(texts(&world, privileges).await, ["select", "delete"]);
}
