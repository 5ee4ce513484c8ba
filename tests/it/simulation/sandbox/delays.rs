//! Slow and hanging requests.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{Provider, message, request};

#[tokio::test]
async fn latency_and_the_slow_fault_delay_the_response() {
    let script = json!({"script": {"s": ["slow:200ms"]}, "latency": "50ms"});
    let provider = Provider::with_plan(script).await;
    for (reference, late) in [("s", 250), ("r", 50)] {
        let start = Instant::now();
        provider.send(reference, None).await.unwrap();
        let took = start.elapsed();
        assert!(took >= Duration::from_millis(late), "{reference} {took:?}");
    }
}

#[tokio::test]
async fn a_slow_acceptance_happens_even_if_the_client_gave_up() {
    let provider = Provider::with_plan(json!({"script": {"r": ["slow_accept:300ms"]}})).await;
    let mut stream = TcpStream::connect(provider.address).await.unwrap();
    let body = message("r");
    stream
        .write_all(request("POST", "/send", None, true, &body).as_bytes())
        .await
        .unwrap();
    provider.wait("r&wait_for=1").await;
    drop(stream);
    let seen = provider.wait("r&wait_for=1&accepted=true&timeout=1m").await;
    assert_eq!(
        (&seen["reached"], &seen["accepted"]),
        (&json!(true), &json!(1))
    );
    let time = |text: &Value| chrono::DateTime::parse_from_rfc3339(text.as_str().unwrap()).unwrap();
    let accepted = time(&provider.records("reference=r").await[0]["at"]);
    assert!(accepted - time(&seen["requests"][0]["at"]) >= chrono::TimeDelta::milliseconds(300));
}

#[tokio::test]
async fn an_abandoned_hanging_request_is_sent_and_can_be_replayed() {
    let provider = Provider::with_plan(json!({"script": {"r": ["hang"]}})).await;
    let client = provider.send_in_background("r", Some("k"));
    provider.wait("r&wait_for=1&accepted=true").await;
    client.abort();
    let seen = provider.wait("r&wait_for=1&answered=true").await;
    assert_eq!(seen["requests"][0]["answer"], "client_gone");
    assert!(provider.send("r", Some("k")).await.unwrap().replayed());
    assert_eq!(provider.sent("r").await, 1);
}

#[tokio::test]
async fn a_request_held_before_acceptance_is_sent_when_released() {
    let provider = Provider::with_plan(json!({"script": {"r": ["hang_before"]}})).await;
    let first = provider.send_in_background("r", Some("k"));
    assert_eq!(provider.wait("r&wait_for=1").await["accepted"], 0);
    provider.post("/release").await;
    assert_eq!(first.await.unwrap().unwrap().status, 202);
    assert_eq!(provider.sent("r").await, 1);
    assert_eq!(provider.summary().await["holding"], 0);
}

#[tokio::test]
async fn a_request_held_before_acceptance_is_dropped_if_the_client_disconnects() {
    let provider = Provider::with_plan(json!({"script": {"r": ["hang_before"]}})).await;
    let client = provider.send_in_background("r", Some("k"));
    provider.wait("r&wait_for=1").await;
    client.abort();
    let seen = provider.wait("r&wait_for=1&answered=true").await;
    assert_eq!(seen["requests"][0]["answer"], "client_gone");
    provider.post("/release").await;
    assert_eq!(provider.sent("r").await, 0);
    assert!(
        !provider.send("r", Some("k")).await.unwrap().replayed(),
        "the key is free again"
    );
}
