//! Receipts that suppress their recipient.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Sent, Suppressed};
use serde_json::{Value, json};

use super::postmark::{Postmark, TO, event, mail, post_event};
use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::receipts::{receipt, receipt_recorder, receipts_url};
use crate::harness::{Row, World};

#[tokio::test]
async fn a_bounce_complaint_or_opt_out_suppresses_until_an_operator_removes_it() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let url = receipts_url(&mut worker).await;
    let publisher = world.publisher(&config).await;
    let send = async |key: &str| {
        publisher.json("mail", &mail(key)).await;
        let is_final = |row: &Row| row.phase.is_final();
        world
            .wait_for_row("is final", "mail", key, is_final)
            .await
            .phase
    };
    let suppress = async |command: &[&str]| -> Value {
        let arguments = [&["suppress"], command, &[TO, "--json"]].concat();
        let ended = world.nuncio(&config, &arguments).await;
        serde_json::from_str(&ended.stdout).expect("JSON")
    };

    let kinds = [
        ("Bounce", "bounced"),
        ("SpamComplaint", "complained"),
        ("SubscriptionChange", "opted_out"),
    ];
    for (number, (kind, reason)) in (1..).zip(kinds) {
        assert_eq!(send(&format!("{reason}: goes out")).await, Sent);
        let reference = postmark.accepted().pop().expect("a mail");
        let mut receipt = event(kind, &reference);
        receipt["MessageID"] = json!(format!("id-{number}"));
        receipt["SuppressSending"] = json!(true);
        receipt["SuppressionReason"] = json!("ManualSuppression");
        receipt["Origin"] = json!("Recipient");
        receipt["DeliveredAt"] = json!(chrono::Utc::now());
        assert_eq!(post_event(&url, &receipt).await, 200);
        assert_eq!(send(&format!("{reason}: held back")).await, Suppressed);
        let shown = suppress(&["show"]).await;
        assert_eq!(shown["entries"][0]["reason"], reason, "{shown}");
        assert_eq!(shown["entries"][0]["told_by"], "mail", "{shown}");

        // An operator removes the entry, and a repeat of the receipt does not restore it.
        suppress(&["remove", "--reason", "they wrote to us", "--by", "anna"]).await;
        assert_eq!(post_event(&url, &receipt).await, 200);
        assert_eq!(suppress(&["show"]).await["suppressed"], false);
    }
    assert_eq!(postmark.accepted().len(), kinds.len());
    worker.stop().await;
    assert_eq!(world.count_log_lines(TO), 0, "an address is in a log");
}

#[test]
fn a_drop_after_an_earlier_bounce_or_complaint_suppresses_but_stays_undelivered() {
    for (code, reasons) in [
        ("bounced_address", &["bounced"][..]),
        ("suppress-complaint", &["complained"]),
        ("spam_content", &[]),
    ] {
        on_a_fresh_ledger(async |h| {
            let id = h.sent("k").await;
            let mut dropped = receipt(Some(id), None, Delivery::Undelivered);
            dropped.receipt.error_code = Some(code.into());
            receipt_recorder(&h).receive(&[dropped]).await.unwrap();
            let listed = sqlx::query_scalar("select reason from suppression");
            let listed: Vec<String> = listed.fetch_all(&h.pool).await.unwrap();
            assert_eq!(listed, reasons);
            assert_eq!(h.row(id).await.delivery, Some(Delivery::Undelivered));
        });
    }
}
