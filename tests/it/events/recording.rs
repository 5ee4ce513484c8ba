//! Each status change records one event, whichever process makes it.

use chrono::{TimeDelta, Utc};
use nuncio::domain::event::Destination::Exchange;
use nuncio::domain::evidence::receipt::Delivery::{self, Bounced, Delivered};
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::receipt::DeliveryUpdate;
use uuid::Uuid;

use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};

/// The key and type of every recorded event, in order.
async fn recorded_events(h: &Harness) -> Vec<(String, &'static str)> {
    let events = h.ledger.events(Exchange, 1000, false).await.unwrap();
    let named = events.into_iter().map(|event| {
        let details = event.details.expect("the notification exists");
        assert_eq!(details.recipient, None);
        (details.key, event.change.as_str())
    });
    named.collect()
}

async fn record_delivery(h: &Harness, id: Uuid, delivery: Delivery) {
    let update = DeliveryUpdate {
        generation: None,
        id,
        provider: "gateway",
        provider_id: None,
        delivery,
        at: None,
        error_code: None,
        text: "",
    };
    h.ledger.record_deliveries(&[update]).await.unwrap();
}

#[test]
fn each_status_change_records_one_event_in_order() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        // Enabling is idempotent: every start does it.
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());

        let sent = h.sent("accepted").await;
        record_delivery(&h, sent, Delivered).await;
        record_delivery(&h, sent, Delivered).await;
        record_delivery(&h, sent, Bounced).await;

        let parked = h.parked("parked", Doubt::Timeout).await;
        let close = "phase = 'unconfirmed', parked_at = null, settled_at = now()";
        h.set(parked, close).await;
        let prove =
            "phase = 'sent', settled_by = 'receipt', doubt_since = null, doubt_cause = null,
            doubt_generation = null";
        h.set(parked, prove).await;

        let now = Utc::now();
        let mut expired = notification("sms", "expired at once");
        expired.expires_at = Some(now - TimeDelta::hours(1));
        h.accept(expired).await;

        let mut later = notification("sms", "cancelled");
        later.send_at = Some(now + TimeDelta::hours(1));
        let later = h.accept(later).await;
        h.set(later, "due_at = due_at + interval '1 hour'").await;
        let cancel = "phase = 'cancelled', due_at = null, settled_at = now()";
        h.set(later, cancel).await;

        let expected = [
            ("accepted", "sent"),
            ("accepted", "delivered"),
            ("accepted", "bounced"),
            ("parked", "parked"),
            ("parked", "unconfirmed"),
            ("parked", "sent"),
            ("expired at once", "expired"),
            ("cancelled", "cancelled"),
        ];
        let expected = expected.map(|(key, news)| (key.to_owned(), news));
        assert_eq!(recorded_events(&h).await, expected);
    });
}

#[test]
fn a_delivery_event_reports_an_accepted_notification_as_sent() {
    on_a_fresh_ledger(async |h| {
        let sent = h.sent("accepted").await;
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        record_delivery(&h, sent, Delivered).await;
        let events = h.ledger.events(Exchange, 10, false).await.unwrap();
        let details = events[0].details.as_ref().expect("the notification exists");
        assert_eq!(details.phase, nuncio::domain::phase::Phase::Sent);
        assert_eq!(details.settled_by.as_deref(), Some("answer"));
        assert!(details.settled_at.is_some() && details.delivery_at.is_some());
    });
}

#[test]
fn rows_restored_from_a_backup_record_no_events() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        sqlx::raw_sql(
            "insert into entry (id, channel, key, recipient, content, provider, phase, attempt, sends, accepted_at,
                settled_at)
             values (gen_random_uuid(), 'sms', 'old', '+44', '{}', 'p', 'expired', 0, 0, now() - interval '1 day', now());
             insert into acceptance select id, now() - interval '1 day', array[id], array['SM-1'] from entry",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        assert_eq!(recorded_events(&h).await, []);
    });
}

#[test]
fn each_notification_in_an_accepted_batch_gets_an_event() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        // A worker writes one acceptance record for a whole batch.
        sqlx::raw_sql(
            "insert into entry (id, channel, key, recipient, content, provider, request_hash, phase, attempt, sends,
                token, first_request_at, last_request_at)
             select gen_random_uuid(), 'sms', n, '+44', '{}', 'p', '\\x00', 'sending', 1, 1,
                gen_random_uuid(), now(), now() from generate_series(100, 399) n;
             insert into acceptance select gen_random_uuid(), now(), array_agg(id order by key), array_agg(key)
                from entry;",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        let expected: Vec<_> = (100..400).map(|key| (key.to_string(), "sent")).collect();
        assert_eq!(recorded_events(&h).await, expected);
    });
}
