//! Rate limits, concurrency limits and `Retry-After`.

use serde_json::json;

use super::{Provider, Reply};

#[tokio::test]
async fn retry_after_is_given_in_seconds_or_as_a_date() {
    let script = json!({"script": {"*": ["throttle:1500ms", "throttle_date:1h", "refuse_503"]}});
    let provider = Provider::with_plan(script).await;
    let after = |reply: &Reply| reply.header("retry-after").unwrap().to_owned();
    assert_eq!(after(&provider.send("a", None).await.unwrap()), "2");
    let start = chrono::Utc::now();
    let date = after(&provider.send("b", None).await.unwrap());
    let end = chrono::Utc::now();
    let date = chrono::NaiveDateTime::parse_from_str(&date, "%a, %d %b %Y %H:%M:%S GMT").unwrap();
    // The date is rounded to whole seconds.
    let issued = date.and_utc().timestamp() - 3_600;
    let during_request = start.timestamp()..=end.timestamp() + 1;
    assert!(during_request.contains(&issued), "{date}");
    assert_eq!(after(&provider.send("c", None).await.unwrap()), "1");
}

#[tokio::test]
async fn sends_and_lookups_are_throttled_and_counted_separately() {
    let limits = json!({"send_limit": "1/m,burst=2", "log_limit": "1/m,retry-after"});
    let provider = Provider::with_plan(limits).await;
    for (reference, status) in [("a", 202), ("b", 202), ("c", 429)] {
        let reply = provider.send(reference, None).await.unwrap();
        assert_eq!((reply.status, reply.header("retry-after")), (status, None));
    }
    assert_eq!(provider.records("reference=a").await.len(), 1);
    let rejected = provider.try_get("/log?reference=a").await;
    let seconds: u64 = rejected.header("retry-after").unwrap().parse().unwrap();
    assert!(rejected.status == 429 && (1..=60).contains(&seconds));
    let summary = provider.get("/counts?summary=true").await;
    let totals = [
        "requests",
        "throttled",
        "sent",
        "lookups",
        "lookups_throttled",
    ];
    assert_eq!(totals.map(|name| summary[name].clone()), [3, 1, 2, 2, 1]);
}

#[tokio::test]
async fn a_send_over_the_concurrency_limit_consumes_no_key_or_fault() {
    let script = json!({"a": ["hang"], "b": ["twice"]});
    let provider =
        Provider::with_plan(json!({"send_limit": "concurrency=1", "script": script})).await;
    let open = provider.send_in_background("a", None);
    provider.get("/requests?reference=a&wait_for=1").await;
    assert_eq!(provider.send("b", Some("k")).await.unwrap().status, 429);
    provider.post("/release").await;
    open.await.unwrap().unwrap();
    assert!(!provider.send("b", Some("k")).await.unwrap().replayed());
    assert_eq!(provider.sent("b").await, 2);
}
