//! The message log and its lookup faults.

use std::time::Duration;

use serde_json::{Value, json};

use super::Provider;
use crate::harness::wait_until;

#[tokio::test]
async fn the_log_shows_a_record_between_its_lag_and_its_retention() {
    let provider = Provider::start().await;
    provider.send("r", None).await.unwrap();
    for (lag, retention, shown) in [("5m", "7d", 0), ("1us", "7d", 1), ("0s", "1us", 0)] {
        provider
            .put_plan(json!({"log_lag": lag, "log_retention": retention}))
            .await;
        let records = provider.records("reference=r").await;
        assert_eq!(records.len(), shown, "{lag} {retention}");
    }
    assert_eq!(provider.sent("r").await, 1);
}

#[tokio::test]
async fn the_log_finds_by_recipient_in_order_of_acceptance() {
    let provider = Provider::start().await;
    for reference in ["a", "b", "c"] {
        provider.send(reference, None).await.unwrap();
    }
    provider
        .send_body(&json!({"to": "x@example.org", "reference": "d"}))
        .await;
    let records = provider.records("to=%2B420777000111").await;
    let found: Vec<_> = records.iter().map(|record| &record["reference"]).collect();
    assert_eq!(found, ["a", "b", "c"]);
    assert_eq!(
        provider
            .records("to=x%40example.org&reference=d")
            .await
            .len(),
        1
    );
    assert_eq!(
        provider
            .records("to=x%40example.org&reference=a")
            .await
            .len(),
        0
    );
    assert_eq!(provider.try_get("/log").await.status, 400);
}

#[tokio::test]
async fn a_lookup_fails_as_planned() {
    let provider = Provider::start().await;
    for (fail, status) in [("401", 401), ("429", 429), ("500", 500), ("nonsense", 200)] {
        provider
            .put_plan(json!({"log": {"fail": fail, "times": 1}}))
            .await;
        let reply = provider.try_get("/log?reference=r").await;
        assert_eq!(reply.status, status, "{fail}");
        assert!(serde_json::from_slice::<Value>(&reply.body).is_err() == (fail == "nonsense"));
        assert_eq!(reply.header("retry-after"), (fail == "429").then_some("1"));
        assert_eq!(provider.records("reference=r").await.len(), 0, "only once");
    }
}

#[tokio::test]
async fn a_lookup_can_hang_until_the_client_gives_up() {
    let provider = Provider::with_plan(json!({"log": {"fail": "hang", "times": 1}})).await;
    let lookup = provider.try_get("/log?reference=r");
    let give_up = async {
        let has_arrived = async || (provider.summary().await["lookups"] == 1).then_some(());
        wait_until("the lookup arrives", has_arrived).await;
        // Time for a wrong response to arrive.
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    tokio::select! {
        reply = lookup => panic!("the lookup ended with {}", reply.status),
        () = give_up => {}
    }
    assert_eq!(provider.records("reference=r").await.len(), 0);
}

#[tokio::test]
async fn lookup_failures_follow_their_rate_and_seed() {
    let provider = Provider::start().await;
    let mut runs = Vec::new();
    for seed in [1, 1, 2] {
        provider
            .put_plan(json!({"seed": seed, "log": {"fail": "500", "rate": 0.3}}))
            .await;
        let mut run = Vec::new();
        for i in 0..100 {
            run.push(
                provider
                    .try_get(&format!("/log?reference=r{}", i % 20))
                    .await
                    .status,
            );
        }
        runs.push(run);
    }
    let failed = runs[0].iter().filter(|status| **status == 500).count();
    assert!((15..45).contains(&failed), "{failed}");
    assert_eq!(runs[0], runs[1]);
    assert_ne!(runs[0], runs[2]);
}

#[tokio::test]
async fn a_refused_request_is_logged_only_on_request_and_is_no_send() {
    let provider = Provider::start().await;
    for log_refusals in [false, true] {
        let script = json!({"r": ["fail_500", "drop", "bad_number"]});
        provider
            .put_plan(json!({"log_refusals": log_refusals, "script": script}))
            .await;
        for _ in 0..3 {
            let _ = provider.send("r", None).await;
        }
    }
    let records = provider.records("reference=r").await;
    let found = Vec::from_iter(records.iter().map(|it| [&it["status"], &it["error_code"]]));
    assert_eq!(
        found,
        [["failed", "internal_error"], ["failed", "bad_number"]]
    );
    assert_eq!(provider.sent("r").await, 0);
}
