//! Reasons and error codes of receipts, and the filters by country and error.

use nuncio::domain::event::Destination::Exchange;
use nuncio::domain::evidence::receipt::Delivery::{Bounced, Delivered, Undelivered};
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use serde_json::{Value, json};

use super::{forget, receipt, recorder};
use crate::harness::ledger::fresh::{Harness, TO, notification, on_a_fresh_ledger};
use crate::harness::{execute, wait_until};

async fn explained(h: &Harness, key: &str) -> Value {
    let (_, json) = h.explain(&[key, "--channel", "sms", "--json"]).await;
    let json: Value = serde_json::from_str(&json).unwrap();
    let json = &json["notifications"][0];
    json!([json["reason"], json["error_code"], json["reason_text"]])
}

async fn listed(h: &Harness, filter: &[&str]) -> Vec<String> {
    let json = h.list(&[filter, &["--json"]].concat()).await;
    let json: Value = serde_json::from_str(&json).unwrap();
    let rows = json["rows"].as_array().unwrap().iter();
    let mut keys: Vec<String> = rows
        .map(|row| row["key"].as_str().unwrap().into())
        .collect();
    keys.sort();
    keys
}

#[test]
fn the_error_code_follows_the_final_status_and_events_keep_their_own() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        let id = h.sent("order").await;
        let undelivered = json!(["undelivered", "30003", "error 30003"]);
        let bounced = json!(["bounced", "5.1.1", "error 5.1.1"]);
        for (delivery, code, expected) in [
            (Undelivered, Some("30003"), &undelivered),
            (Undelivered, Some("30005"), &undelivered),
            (Delivered, None, &json!([null, null, null])),
            (Bounced, Some("5.1.1"), &bounced),
            (Undelivered, Some("30008"), &bounced),
        ] {
            recorder(&h.ledger)
                .receive(&[receipt(id, delivery, code)])
                .await
                .unwrap();
            assert_eq!(&explained(&h, "order").await, expected, "{delivery}");
        }
        let events = async || {
            let events = h.ledger.events(Exchange, 10, false).await.unwrap();
            let events = events.into_iter().map(|event| event.details.unwrap());
            let events = events.map(|it| json!([it.reason, it.error_code, it.reason_text]));
            events.collect::<Vec<_>>()
        };
        let none = json!([null, null, null]);
        let overtaken = json!(["undelivered", "30003", null]);
        assert_eq!(events().await, [none.clone(), overtaken, none, bounced]);

        forget(&h, TO).await;
        let erased = json!(["bounced", "5.1.1", null]);
        assert_eq!(explained(&h, "order").await, erased);
        assert_eq!(events().await[3], erased);

        // Workers of earlier releases store no error codes.
        h.set(id, "delivery = 'complained', delivery_at = now()")
            .await;
        assert_eq!(
            explained(&h, "order").await,
            json!(["complained", null, null])
        );
    });
}

#[test]
fn a_receipt_that_arrives_before_its_notification_keeps_its_code() {
    on_a_fresh_ledger(async |h| {
        let recorder = recorder(&h.ledger);
        let mut by_provider_id = receipt(notification_id("sms", "a"), Undelivered, Some("30003"));
        by_provider_id.receipt.reference = None;
        by_provider_id.receipt.provider_id = Some("SM-1".into());
        let by_reference = receipt(notification_id("sms", "b"), Undelivered, Some("30005"));
        recorder
            .receive(&[by_provider_id, by_reference])
            .await
            .unwrap();
        let rows = [h.sent("a").await, h.sending("b").await];
        execute(&h.pool, "update receipt set look_at = now()").await;
        for (id, code) in rows.into_iter().zip(["30003", "30005"]) {
            let found = wait_until("the receipt is matched", async || {
                recorder.retry_unmatched().await.unwrap();
                h.row(id).await.error_code
            });
            assert_eq!(found.await, code);
        }
    });
}

#[test]
fn the_error_filter_also_matches_rows_written_by_earlier_releases() {
    on_a_fresh_ledger(async |h| {
        for (key, code) in [
            ("new", Some("30005")),
            ("other", Some("30003")),
            ("bare", None),
        ] {
            let failure = receipt(h.sent(key).await, Undelivered, code);
            recorder(&h.ledger).receive(&[failure]).await.unwrap();
        }
        for (key, text) in [
            ("old", "30005: unknown"),
            ("old-longer", "300051"),
            ("old-dotted", "4.30005"),
        ] {
            let id = h.sent(key).await;
            h.set(id, "delivery = 'undelivered', delivery_at = now()")
                .await;
            let line = format!(
                "with coded as (insert into receipt_code values ('{id}', 'gateway', 'undelivered', false, 'recorded'))
                 insert into history (notification_id, attempt, actor, event, detail)
                 values ('{id}', 1, 'receipts', 'receipt', 'gateway reports: undelivered ({text})')"
            );
            execute(&h.pool, &line).await;
        }
        let refused = "phase = 'failed', settled_at = now(), last_text = 'HTTP 400: 21211.'";
        h.set(h.sending("old-refused").await, refused).await;
        h.set(h.sent("retried").await, "last_text = '30005 21211'")
            .await;

        assert_eq!(listed(&h, &["--error", "30005"]).await, ["new", "old"]);
        assert_eq!(listed(&h, &["--error", "21211"]).await, ["old-refused"]);
        let table = h.list(&["--error", "30005"]).await;
        assert!(table.contains("30005"), "{table}");
        let without_code = ["bare", "old", "old-dotted", "old-longer"];
        assert_eq!(listed(&h, &["--error", "undelivered"]).await, without_code);

        let (code, out) = h
            .resolve(&["--error", "30005", "--resend", "--yes", "--expect", "2"])
            .await;
        assert_eq!(code, 0, "{out}");
        assert_eq!(listed(&h, &["--phase", "queued"]).await, ["new", "old"]);
        assert_eq!(explained(&h, "new").await, json!([null, null, null]));
    });
}

#[test]
fn the_country_filter_distinguishes_regions_that_share_a_calling_code() {
    on_a_fresh_ledger(async |h| {
        let recipients = [
            ("GB", "+447400123456"),
            ("JE", "+447797712345"),
            ("US", "+12015550123"),
            ("CA", "+15062345678"),
            ("email", "+447400123456@example.org"),
        ];
        for (key, to) in recipients {
            let mut new = notification("sms", key);
            new.to = to.into();
            h.park(h.accept(new).await, 1, Doubt::Timeout).await;
        }
        for (country, _) in &recipients[..4] {
            assert_eq!(listed(&h, &["--country", country]).await, [*country]);
            assert_eq!(
                listed(&h, &["--country", country, "--stuck"]).await,
                [*country]
            );
        }
        let (code, out) = h
            .resolve(&["--country", "je", "--close", "--yes", "--expect", "1"])
            .await;
        assert_eq!(code, 0, "{out}");
        assert_eq!(
            listed(&h, &["--phase", Phase::Unconfirmed.as_str()]).await,
            ["JE"]
        );
        assert_eq!(explained(&h, "JE").await, json!(["timeout", null, null]));
    });
}
