//! What the sandbox records and counts.

use std::collections::BTreeSet;

use nuncio::simulation::sandbox::Settings;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{Provider, exchange, message};

#[tokio::test]
async fn an_accepted_message_appears_in_the_response_log_and_counts() {
    let provider = Provider::start().await;
    let reply = provider.send("r1", None).await.unwrap();
    let id = reply.json()["id"].clone();
    assert_eq!(reply.status, 202);
    assert_eq!(
        reply.json(),
        json!({"status": "accepted", "id": id, "reference": "r1"})
    );

    let records = provider.records("reference=r1").await;
    assert_eq!(records.len(), 1);
    assert_eq!(records[0]["id"], id);
    assert_eq!(records[0]["to"], "+420777000111");
    assert_eq!(records[0]["status"], "delivered");
    let hash = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    assert_eq!(records[0]["text_sha256"], hash);
    assert_eq!(
        provider.get("/counts").await,
        json!({"total": 1, "references": {"r1": 1}})
    );
}

#[tokio::test]
async fn a_body_without_recipient_or_reference_is_refused_and_sends_nothing() {
    let provider = Provider::start().await;
    let bodies = [
        json!({"text": "x", "reference": "r"}),
        json!({"to": "+1", "text": "x"}),
        json!({"to": 5, "reference": "r"}),
        json!({"to": "+1", "reference": null}),
        json!([]),
    ];
    for body in &bodies {
        let reply = provider.send_body(body).await;
        assert_eq!(
            (reply.status, &reply.json()["code"]),
            (400, &json!("bad_request")),
            "{body}"
        );
    }
    let summary = provider.summary().await;
    assert_eq!(
        (&summary["malformed"], &summary["sent"]),
        (&json!(5), &json!(0))
    );
}

#[tokio::test]
async fn concurrent_requests_are_all_counted() {
    let provider = Provider::start().await;
    let mut running = JoinSet::new();
    for worker in 0..40 {
        let address = provider.address;
        running.spawn(async move {
            let mut replies = Vec::new();
            for i in 0..10 {
                let body = message(&format!("r{}", (worker * 10 + i) % 100));
                replies.push(exchange(address, "POST", "/send", None, &body).await);
            }
            replies
        });
    }
    let replies = running.join_all().await.concat();
    let ids: BTreeSet<_> = replies
        .iter()
        .map(|reply| reply.as_ref().unwrap().json()["id"].to_string())
        .collect();
    assert_eq!(ids.len(), 400);
    let counts = provider.get("/counts").await;
    assert_eq!(counts["total"], 400);
    assert!(
        counts["references"]
            .as_object()
            .unwrap()
            .values()
            .all(|count| count == 4)
    );
    let summary = provider.summary().await;
    assert_eq!(summary["references"], 100);
    assert_eq!(summary["sent_more_than_once"], 100);
}

#[tokio::test]
async fn recorded_requests_show_key_hash_fault_and_response_in_order() {
    let script = json!({"script": {"r": ["drop", "refuse_503"]}});
    let provider = Provider::with(Settings {
        keep_bodies: true,
        ..Settings::default()
    })
    .await;
    provider.put_plan(script).await;
    provider.send("r", Some("k1")).await.unwrap_err();
    provider.send("r", Some("k1")).await.unwrap();
    provider.send("r", None).await.unwrap();
    let seen = provider.requests("r&bodies=true").await;
    let column = |name: &str| -> Vec<Value> {
        seen["requests"]
            .as_array()
            .unwrap()
            .iter()
            .map(|seen| seen[name].clone())
            .collect()
    };
    assert_eq!(column("number"), [1, 2, 3]);
    assert_eq!(column("key"), [json!("k1"), json!("k1"), Value::Null]);
    assert_eq!(column("fault"), ["drop", "refuse_503", "ok"]);
    assert_eq!(column("answer"), [json!("cut"), json!(503), json!(202)]);
    assert_eq!(column("body"), [message("r"), message("r"), message("r")]);
    assert_eq!(column("body_sha256")[0], column("body_sha256")[2]);
    assert_eq!(seen["accepted"], 1);
}

#[tokio::test]
async fn wait_for_returns_when_requests_arrive_or_on_timeout() {
    let provider = Provider::start().await;
    let address = provider.address;
    let waiting = tokio::spawn(async move {
        exchange(address, "GET", "/requests?reference=r&wait_for=2", None, "").await
    });
    provider.send("r", None).await.unwrap();
    provider.send("r", None).await.unwrap();
    let seen = waiting.await.unwrap().unwrap().json();
    assert_eq!(
        (&seen["reached"], &seen["accepted"]),
        (&json!(true), &json!(2))
    );

    let seen = provider.requests("other&wait_for=1&timeout=1ms").await;
    assert_eq!(
        (&seen["reached"], &seen["requests"]),
        (&json!(false), &json!([]))
    );
}

#[tokio::test]
async fn a_reset_forgets_records_and_keys_and_keeps_the_plan() {
    let provider = Provider::with_plan(json!({"seed": 7})).await;
    provider.send("r", Some("k")).await.unwrap();
    provider.post("/reset").await;
    assert_eq!(
        provider.get("/counts").await,
        json!({"total": 0, "references": {}})
    );
    assert_eq!(provider.summary().await["requests"], 0);
    assert!(!provider.send("r", Some("k")).await.unwrap().replayed());
    assert_eq!(provider.get("/faults").await["seed"], 7);
}

#[tokio::test]
async fn forget_mode_keeps_totals_and_publish_to_arrival_latency() {
    let provider = Provider::with(Settings {
        forget: true,
        ..Settings::default()
    })
    .await;
    let now = chrono::Utc::now().timestamp_micros();
    for (i, published) in [json!(now.to_string()), json!(now - 1_000_000)]
        .into_iter()
        .enumerate()
    {
        let metadata = json!({"published_us": published});
        let body = json!({"to": "+1", "reference": i.to_string(), "metadata": metadata});
        assert_eq!(provider.send_body(&body).await.status, 202);
    }
    let summary = provider.summary().await;
    assert_eq!(
        (&summary["sent"], &summary["references"]),
        (&json!(2), &Value::Null)
    );
    let delays = &summary["publish_to_arrival"];
    assert_eq!(delays["count"], 2);
    assert!(delays["max_us"].as_u64().unwrap() >= 1_000_000, "{delays}");
    assert_eq!(
        provider.get("/counts").await,
        json!({"total": 2, "references": {}})
    );
}
