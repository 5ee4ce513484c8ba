//! Faults that change the response to a send.

use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Provider, message, request};

/// For each fault that responds immediately: the status (0 for a cut) and the number of sends. Then, for a repeat with
/// the same key: the status, whether it is a replay, and the total number of sends.
const FAULTS: [(&str, u16, u64, u16, bool, u64); 28] = [
    ("ok", 202, 1, 202, true, 1),
    ("drop", 0, 0, 202, false, 1),
    ("cut_after_accept", 0, 1, 202, true, 1),
    ("accept_then_500", 500, 1, 202, true, 1),
    ("accept_then_500_forget", 500, 1, 202, false, 2),
    ("accept_then_502", 502, 1, 202, true, 1),
    ("accept_then_504", 504, 1, 202, true, 1),
    ("refuse_503", 503, 0, 202, false, 1),
    ("fail_500", 500, 0, 202, false, 1),
    ("fail_500_cached", 500, 0, 500, true, 0),
    ("throttle", 429, 0, 202, false, 1),
    ("throttle:7s", 429, 0, 202, false, 1),
    ("throttle_date", 429, 0, 202, false, 1),
    ("unauthorized", 401, 0, 202, false, 1),
    ("forbidden", 403, 0, 202, false, 1),
    ("redirect", 302, 0, 202, false, 1),
    ("slow:1ms", 202, 1, 202, true, 1),
    ("slow_accept:1ms", 202, 1, 202, true, 1),
    ("error_in_200", 200, 0, 200, true, 0),
    ("empty_200", 200, 1, 202, true, 1),
    ("html_200", 200, 1, 202, true, 1),
    ("garbage", 202, 1, 202, true, 1),
    ("nul_in_body", 202, 1, 202, true, 1),
    ("lying_2xx", 202, 0, 202, true, 0),
    ("retry_after_in_202", 202, 1, 202, true, 1),
    ("bounce", 202, 1, 202, true, 1),
    ("bad_number", 400, 0, 400, true, 0),
    ("twice", 202, 2, 202, true, 2),
];

#[tokio::test]
async fn each_fault_responds_sends_and_replays_as_documented() {
    let provider = Provider::start().await;
    for (fault, status, sent, repeat_status, replayed, sent_again) in FAULTS {
        provider.put_plan(json!({"script": {"*": [fault]}})).await;
        let first = provider
            .send(fault, Some(fault))
            .await
            .map_or(0, |reply| reply.status);
        assert_eq!(
            (first, provider.sent(fault).await),
            (status, sent),
            "{fault}"
        );
        let repeat = provider.send(fault, Some(fault)).await.unwrap();
        assert_eq!(
            (repeat.status, repeat.replayed()),
            (repeat_status, replayed),
            "repeat of {fault}"
        );
        assert_eq!(provider.sent(fault).await, sent_again, "repeat of {fault}");

        let seen = &provider.requests(fault).await["requests"][0];
        let expected = if status == 0 {
            json!("cut")
        } else {
            json!(status)
        };
        assert_eq!(seen["answer"], expected, "{fault}");
        let log = provider.records(&format!("reference={fault}")).await;
        assert_eq!(log.len() as u64, sent_again, "{fault}");
    }
    assert_eq!(provider.summary().await["redirects_followed"], 0);
}

#[tokio::test]
async fn malformed_responses_match_their_fault_names() {
    let faults = [
        "accept_then_504",
        "empty_200",
        "html_200",
        "garbage",
        "nul_in_body",
        "error_in_200",
        "redirect",
    ];
    let provider = Provider::with_plan(json!({"script": {"*": faults}})).await;
    let mut replies = Vec::new();
    for fault in faults {
        replies.push(provider.send(fault, None).await.unwrap());
    }
    assert!(
        replies[0]
            .header("content-type")
            .unwrap()
            .starts_with("text/html")
    );
    assert!(replies[1].body.is_empty());
    assert!(replies[2].body.starts_with(b"<html>"));
    assert!(std::str::from_utf8(&replies[3].body).is_err());
    assert!(String::from_utf8_lossy(&replies[4].body).contains("\\u0000"));
    assert!(replies[4].json()["id"].as_str().unwrap().ends_with('\0'));
    assert_eq!(replies[5].json(), json!({"status": "error", "code": 14}));
    assert_eq!(replies[6].header("location"), Some("/redirected"));
    provider.try_get("/redirected").await;
    assert_eq!(provider.summary().await["redirects_followed"], 1);
}

#[tokio::test]
async fn an_endless_response_has_valid_headers_and_keeps_trickling() {
    let provider = Provider::with_plan(json!({"script": {"*": ["endless"]}})).await;
    let mut stream = TcpStream::connect(provider.address).await.unwrap();
    let body = message("r");
    stream
        .write_all(request("POST", "/send", None, true, &body).as_bytes())
        .await
        .unwrap();
    let start = Instant::now();
    let (mut text, mut chunk) = (String::new(), [0_u8; 256]);
    while text.matches("1\r\n \r\n").count() < 4 {
        let read = stream.read(&mut chunk).await.unwrap();
        assert!(read > 0, "ended: {text}");
        text.push_str(&String::from_utf8_lossy(&chunk[..read]));
    }
    assert!(
        text.starts_with("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n"),
        "{text}"
    );
    assert!(start.elapsed() >= Duration::from_millis(1_100));
    assert_eq!(provider.sent("r").await, 1);
}

#[tokio::test]
async fn a_flood_streams_as_much_as_the_client_reads() {
    let provider = Provider::with_plan(json!({"script": {"*": ["flood"]}})).await;
    let mut stream = TcpStream::connect(provider.address).await.unwrap();
    let body = message("r");
    stream
        .write_all(request("POST", "/send", None, true, &body).as_bytes())
        .await
        .unwrap();
    let mut bytes = vec![0; 4 << 20];
    stream.read_exact(&mut bytes).await.unwrap();
    assert!(bytes.starts_with(b"HTTP/1.1 200 OK"));
}

#[tokio::test]
async fn a_wrong_length_announces_more_than_it_sends() {
    let provider = Provider::with_plan(json!({"script": {"*": ["wrong_length"]}})).await;
    let reply = provider.send("r", Some("k")).await.unwrap();
    let announced: usize = reply.header("content-length").unwrap().parse().unwrap();
    assert_eq!(reply.status, 202);
    assert!(
        !reply.body.is_empty() && reply.body.len() < announced,
        "{reply:?}"
    );
    assert!(provider.send("r", Some("k")).await.unwrap().replayed());
}
