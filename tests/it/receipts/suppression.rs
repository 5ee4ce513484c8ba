//! Receipts that say that somebody is not to be written to any more.

use nuncio::domain::phase::Phase::{Sent, Suppressed};
use serde_json::{Value, json};

use super::postmark::{Postmark, TO, event, mail, receipts_of, tell};
use crate::harness::{Row, World};

#[tokio::test]
async fn who_bounced_complained_or_opted_out_gets_no_more_mail_until_a_person_says_otherwise() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let mut worker = world.start_as(&config, "worker,receipts").await;
    let url = receipts_of(&mut worker).await;
    let publisher = world.publisher(&config).await;
    let send = async |key: &str| {
        publisher.json("mail", &mail(key)).await;
        let rests = |row: &Row| row.phase.is_final();
        world.row_when("rests", "mail", key, rests).await.phase
    };
    let list = async |what: &[&str]| -> Value {
        let asked = [&["suppress"], what, &[TO, "--json"]].concat();
        let answer = world.nuncio(&config, &asked).await;
        serde_json::from_str(&answer.stdout).expect("JSON")
    };

    let kinds = [
        ("Bounce", "bounced"),
        ("SpamComplaint", "complained"),
        ("SubscriptionChange", "opted_out"),
    ];
    for (number, (kind, reason)) in (1..).zip(kinds) {
        assert_eq!(send(&format!("{reason}: goes out")).await, Sent);
        let reference = postmark.taken().pop().expect("a mail");
        let mut told = event(kind, &reference);
        told["MessageID"] = json!(format!("id-{number}"));
        told["SuppressSending"] = json!(true);
        told["SuppressionReason"] = json!("ManualSuppression");
        told["Origin"] = json!("Recipient");
        told["DeliveredAt"] = json!(chrono::Utc::now());
        assert_eq!(tell(&url, &told).await, 200);
        assert_eq!(send(&format!("{reason}: held back")).await, Suppressed);
        let shown = list(&["show"]).await;
        assert_eq!(shown["entries"][0]["reason"], reason, "{shown}");
        assert_eq!(shown["entries"][0]["told_by"], "mail", "{shown}");

        // A person knows better, and the same receipt again does not change that.
        list(&["remove", "--reason", "they wrote to us", "--by", "anna"]).await;
        assert_eq!(tell(&url, &told).await, 200);
        assert_eq!(list(&["show"]).await["suppressed"], false);
    }
    assert_eq!(postmark.taken().len(), kinds.len());
    worker.stop().await;
    assert_eq!(world.said(TO), 0, "an address is in a log");
}
