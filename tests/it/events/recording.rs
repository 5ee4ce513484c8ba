//! Every path to rest is noted, once for each change, whoever takes it.

use chrono::{TimeDelta, Utc};
use nuncio::domain::event::Destination::Exchange;
use nuncio::domain::outcome::Doubt;
use nuncio::domain::receipt::Delivery::{self, Bounced, Delivered};
use nuncio::ledger::receipt::DeliveryUpdate;
use uuid::Uuid;

use crate::ops::harness::{Harness, notification, on_a_fresh_ledger};

/// Key and news of all events, in their order.
async fn noted(h: &Harness) -> Vec<(String, &'static str)> {
    let events = h.ledger.events(Exchange, 1000, false).await.unwrap();
    let named = events.into_iter().map(|event| {
        let about = event.details.expect("its notification is there");
        assert_eq!(about.recipient, None);
        (about.key, event.news.as_str())
    });
    named.collect()
}

async fn hear(h: &Harness, id: Uuid, delivery: Delivery) {
    let told = DeliveryUpdate {
        id,
        provider: "gateway",
        provider_id: None,
        delivery,
        at: None,
        error_code: None,
        text: "",
    };
    h.ledger.record_deliveries(&[told]).await.unwrap();
}

#[test]
fn each_change_of_each_path_to_rest_makes_one_event_in_order() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        // Again, as the next start does.
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());

        let sent = h.sent("accepted").await;
        hear(&h, sent, Delivered).await;
        hear(&h, sent, Delivered).await;
        hear(&h, sent, Bounced).await;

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
        assert_eq!(noted(&h).await, expected);
    });
}

#[test]
fn what_a_receipt_says_of_an_accepted_one_tells_that_it_was_sent() {
    on_a_fresh_ledger(async |h| {
        let sent = h.sent("accepted").await;
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        hear(&h, sent, Delivered).await;
        let events = h.ledger.events(Exchange, 10, false).await.unwrap();
        let about = events[0].details.as_ref().expect("it is there");
        assert_eq!(about.phase, nuncio::domain::phase::Phase::Sent);
        assert_eq!(about.settled_by.as_deref(), Some("answer"));
        assert!(about.settled_at.is_some() && about.delivery_at.is_some());
    });
}

#[test]
fn what_is_restored_from_a_backup_is_no_news() {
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
        assert_eq!(noted(&h).await, []);
    });
}

#[test]
fn many_that_were_accepted_together_have_an_event_each() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        // As workers of every version write it: one record for all of a claim.
        sqlx::raw_sql(
            "insert into entry (id, channel, key, recipient, content, provider, request_hash, phase, attempt, sends,
                owner, first_request_at, last_request_at)
             select gen_random_uuid(), 'sms', n, '+44', '{}', 'p', '\\x00', 'sending', 1, 1,
                gen_random_uuid(), now(), now() from generate_series(100, 399) n;
             insert into acceptance select gen_random_uuid(), now(), array_agg(id order by key), array_agg(key)
                from entry;",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        let expected: Vec<_> = (100..400).map(|key| (key.to_string(), "sent")).collect();
        assert_eq!(noted(&h).await, expected);
    });
}
