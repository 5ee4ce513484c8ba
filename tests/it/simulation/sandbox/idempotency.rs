//! Idempotency keys: replays, mismatches and expiry.

use serde_json::json;
use tokio::task::JoinSet;

use super::{Cut, Provider, exchange, message};

#[tokio::test]
async fn magic_numbers_are_refused_and_the_refusal_is_replayed() {
    let provider = Provider::start().await;
    for (to, code) in [
        ("+15550000001", "bad_number"),
        ("+15550000002", "opted_out"),
    ] {
        let body = json!({"to": to, "text": "x", "reference": code}).to_string();
        let send = || exchange(provider.address, "POST", "/send", Some(code), &body);
        let (first, repeated) = (send().await.unwrap(), send().await.unwrap());
        assert_eq!(first.status, 400);
        assert_eq!(first.json(), json!({"status": "refused", "code": code}));
        assert_eq!((repeated.status, &repeated.body), (400, &first.body));
        assert!(!first.replayed() && repeated.replayed());
        assert_eq!(provider.sent(code).await, 0);
    }
}

#[tokio::test]
async fn the_same_key_and_body_replay_the_first_response() {
    let provider = Provider::start().await;
    for reference in ["plain text", "67e55044-10b1-426f-9247-bb680e5fe0c8"] {
        let first = provider.send(reference, Some(reference)).await.unwrap();
        let repeated = provider.send(reference, Some(reference)).await.unwrap();
        assert_eq!((repeated.status, &repeated.body), (202, &first.body));
        assert!(!first.replayed() && repeated.replayed());
        assert_eq!(provider.sent(&reference.replace(' ', "%20")).await, 1);
    }
    assert_eq!(provider.summary().await["replays"], 2);
}

#[tokio::test]
async fn the_same_key_with_a_different_body_is_a_mismatch() {
    let provider = Provider::start().await;
    provider.send("r1", Some("k")).await.unwrap();
    let reply = provider.send("r2", Some("k")).await.unwrap();
    assert_eq!(
        (reply.status, &reply.json()["code"]),
        (409, &json!("key_mismatch"))
    );
    assert_eq!(provider.sent("r2").await, 0);
    assert_eq!(provider.summary().await["mismatches"], 1);
}

#[tokio::test]
async fn with_idempotency_off_every_repeat_is_sent() {
    let provider = Provider::with_plan(json!({"idempotency": false})).await;
    for _ in 0..3 {
        assert!(!provider.send("r", Some("k")).await.unwrap().replayed());
    }
    assert_eq!(provider.sent("r").await, 3);
    assert_eq!(provider.summary().await["sent_more_than_once"], 1);
    // The key is still recorded.
    assert_eq!(provider.requests("r").await["requests"][2]["key"], "k");
}

#[tokio::test]
async fn a_repeat_during_the_first_request_gets_in_progress() {
    let provider = Provider::with_plan(json!({"script": {"r": ["hang"]}})).await;
    let first = provider.send_in_background("r", Some("k"));
    provider.wait("r&wait_for=1&accepted=true").await;

    let early = provider.send("r", Some("k")).await.unwrap();
    assert_eq!(
        (early.status, &early.json()["code"]),
        (409, &json!("in_progress"))
    );
    assert_eq!(early.header("retry-after"), Some("1"));

    provider.post("/release").await;
    let first = first.await.unwrap().unwrap();
    let late = provider.send("r", Some("k")).await.unwrap();
    assert_eq!((late.status, &late.body), (202, &first.body));
    assert!(late.replayed());
    assert_eq!(provider.sent("r").await, 1);
}

#[tokio::test]
async fn concurrent_requests_with_one_key_send_once() {
    let provider = Provider::start().await;
    let mut racing = JoinSet::new();
    for _ in 0..50 {
        let (address, body) = (provider.address, message("r"));
        racing.spawn(async move { exchange(address, "POST", "/send", Some("k"), &body).await });
    }
    let replies = racing.join_all().await;
    assert!(
        replies
            .iter()
            .all(|reply| [202, 409].contains(&reply.as_ref().unwrap().status))
    );
    assert_eq!(provider.sent("r").await, 1);
}

#[tokio::test]
async fn a_key_expires_after_the_idempotency_window() {
    let provider = Provider::with_plan(json!({"window": "1h"})).await;
    provider.send("r", Some("k")).await.unwrap();
    assert!(provider.send("r", Some("k")).await.unwrap().replayed());
    provider.put_plan(json!({"window": "1us"})).await;
    assert!(!provider.send("r", Some("k")).await.unwrap().replayed());
    assert_eq!(provider.sent("r").await, 2);
}

#[tokio::test]
async fn the_replay_after_a_cut_has_the_logged_message_id() {
    let provider = Provider::with_plan(json!({"script": {"*": ["cut_after_accept"]}})).await;
    assert_eq!(provider.send("r", Some("k")).await, Err(Cut));
    let replay = provider.send("r", Some("k")).await.unwrap();
    assert_eq!(
        replay.json()["id"],
        provider.records("reference=r").await[0]["id"]
    );
}

#[tokio::test]
async fn response_faults_also_apply_to_replays() {
    let script = json!({"script": {"r": ["ok", "cut_after_accept", "accept_then_504"]}});
    let provider = Provider::with_plan(script).await;
    assert_eq!(provider.send("r", Some("k")).await.unwrap().status, 202);
    assert_eq!(provider.send("r", Some("k")).await, Err(Cut));
    assert_eq!(provider.send("r", Some("k")).await.unwrap().status, 504);
    assert_eq!(provider.sent("r").await, 1);
}
