//! Delivery resends, rules, findings and alerts of c8bc0fb survive an upgrade.

use reqwest::Method;
use serde_json::{Value, json};

use super::upgraded::{Receiver, Upgraded, assert_outcome_fields, lines, url};
use crate::harness::releases::SEVENTH;
use crate::harness::{HttpClient, wait_until};

/// Starts with a receiver for both gateways, events and alerts, and with a rule that also takes `settled`. The skip rule's
/// optional field gets the `default` that the upgrade guide asks for.
async fn start() -> (Upgraded, Receiver) {
    let receiver = Receiver::serve().await;
    let upgraded = Upgraded::start_edited(&SEVENTH, |file, sandbox| {
        file.replace(
            &format!("http://{sandbox}/"),
            &format!("http://{}/", receiver.address),
        )
        .replace("== 'paid'", "in ['paid', 'settled']")
        .replace("event.test", "event.test | default(false)")
    });
    (upgraded.await, receiver)
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_render_the_same_keys_and_the_waiting_and_quarantined_orders_are_sent() {
    let (
        Upgraded {
            worker,
            config,
            world,
            ..
        },
        receiver,
    ) = start().await;
    for id in [11, 13] {
        let event = json!({
            "type": "paid", "id": id, "time": "2026-12-31T08:30:00Z", "total": 1249.5,
            "phone": format!("+4420794602{id}"), "locale": "en",
        });
        let repeat =
            sqlx::query("select nuncio.send('orders', 'x', $1::text)").bind(event.to_string());
        repeat.execute(&world.database.pool).await.unwrap();
    }
    wait_until("the repeats have left the outbox", async || {
        let waiting = lines(
            &world,
            "select key from nuncio.outbox where set_aside_at is null",
        )
        .await;
        waiting.is_empty().then_some(())
    })
    .await;
    let rows = "select concat_ws('|', channel, key, phase, possible_duplicates) from notification order by 1";
    assert_eq!(
        lines(&world, rows).await.join("\n"),
        SEVENTH.read("rows.txt").trim_end()
    );
    assert_eq!(world.quarantine().await.len(), 1);

    for command in [
        "resume --channel orders --by ann",
        "quarantine release 1 --by ann",
    ] {
        let done = world
            .nuncio(&config, &Vec::from_iter(command.split(' ')))
            .await;
        assert_eq!(done.code, Some(0), "{done:?}");
    }
    world.wait_until_terminal(6).await;
    worker.stop().await;
    world.row("orders", "order/12/31Dec/1,249.50").await;
    let mut sent = receiver.bodies("gateway");
    sent.sort_by_key(|request| request["to"].to_string());
    assert_eq!(
        Vec::from_iter(sent.iter().map(|request| &request["text"])),
        [
            "Auftrag 12: 1.249,50 am 31.12.",
            "Order 13: 1,249.50 on 31 December"
        ]
    );
    assert!(receiver.bodies("spare").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_events_and_an_open_finding_are_posted_and_an_open_resend_takes_its_receipt() {
    let (
        Upgraded {
            mut worker, world, ..
        },
        receiver,
    ) = start().await;
    let events = receiver.refused_events(&world, 8).await;
    assert_outcome_fields(&events, &["possible_duplicates", "provider"]);

    let receipts =
        url(&mut worker, "receipts").await + "/receipts/spare?token=made-up-made-up-made-up";
    let receipt = json!({ "id": "spare-02", "status": "delivered" }).to_string();
    let http = HttpClient::new();
    let response = http.request(Method::POST, &receipts, receipt).await;
    assert_eq!(response.status, 200);
    let requests = "select concat_ws(' ', provider_id, delivery) from provider_request order by 1";
    assert_eq!(
        lines(&world, requests).await,
        [
            "gateway-01 undelivered",
            "gateway-02 undelivered",
            "gateway-03 undelivered",
            "spare-01 delivered",
            "spare-02 delivered"
        ]
    );
    let delivered = "select key from notification where delivery = 'delivered' order by 1";
    assert_eq!(lines(&world, delivered).await, ["alert/1", "alert/2"]);

    let health = format!("http://{}/health", worker.address().await);
    let health = http.get(&health).await.json();
    assert!(health["status"].is_string(), "{health}");

    let post_again = sqlx::query("update incident_change set alert_states = null");
    post_again.execute(&world.database.pool).await.unwrap();
    let released: Value = serde_json::from_str(&SEVENTH.read("alert.json")).unwrap();
    let alert = wait_until("the finding's alert is posted", async || {
        let mut alerts = receiver.bodies("alerts").into_iter();
        alerts.find(|alert| alert["finding"]["id"] == released["finding"]["id"])
    })
    .await;
    worker.stop().await;
    for field in [
        "/event",
        "/finding/code",
        "/finding/level",
        "/finding/count",
    ] {
        assert_eq!(alert.pointer(field), released.pointer(field), "{field}");
    }
    assert!(receiver.bodies("gateway").is_empty() && receiver.bodies("spare").is_empty());
}
