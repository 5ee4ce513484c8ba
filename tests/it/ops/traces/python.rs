//! A producer with OpenTelemetry's instrumentation of pika, and OpenTelemetry's decoder of the export.

use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::Collector;
use crate::harness::fake::Reply;
use crate::harness::{Channel, Supports, World, body, tools};

/// Runs a program of this directory, and parses its output.
async fn run(program: &str, arguments: &[&str]) -> Value {
    let root = env!("CARGO_MANIFEST_DIR");
    let mut python = tools::python().await;
    python.arg(format!("{root}/tests/it/ops/traces/{program}"));
    let output = python.args(arguments).output().await.expect("python3");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[tokio::test]
async fn the_producers_span_is_the_parent_after_a_retry_a_replay_and_a_crash() {
    let (world, collector) = tokio::join!(World::new(), Collector::serve(|| Reply::text(200, "")));
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Lookup).without_listing())
        .channel(Channel::new("keyed", AtMostOnce, Supports::Replay));
    let id = World::reference;
    let faults = [
        (id("sms", "retried"), vec![Fault::Refuse503]),
        (id("keyed", "replayed"), vec![Fault::AcceptThen502]),
        (id("sms", "crashed"), vec![Fault::Hang]),
    ];
    world.sandbox.script(faults).await;
    let publish = async |channel: &str, key: &str, sampler: &str| {
        let message = body(channel, key).to_string();
        world.record_published(channel, message.as_bytes());
        let (url, exchange) = (world.broker.url.as_str(), config.exchange());
        run("producer.py", &[url, &exchange, channel, &message, sampler]).await
    };

    let mut worker = collector.start_worker(&world, &config, &[]).await;
    publish("sms", "unsampled", "always_off").await;
    let retried = publish("sms", "retried", "always_on").await;
    let replayed = publish("keyed", "replayed", "always_on").await;
    world.wait_until_terminal(3).await;
    let crashed = publish("sms", "crashed", "always_on").await;
    world.sandbox.wait_for_sends(id("sms", "crashed"), 1).await;
    collector.wait_for("nuncio.outcome", 7).await;
    worker.kill().await;
    world.advance_time(Duration::from_mins(2)).await;
    let name = [("OTEL_SERVICE_NAME", "notifier")];
    let worker = collector.start_worker(&world, &config, &name).await;
    world.wait_until_terminal(4).await;
    collector.wait_for("nuncio.outcome", 8).await;
    worker.stop().await;
    world.audit(&config).await;

    let file = world.folder().join("spans.pb");
    std::fs::write(&file, collector.bytes()).unwrap();
    let spans = run("decode.py", &[file.to_str().unwrap()]).await;
    let spans = spans.as_array().unwrap();
    assert_eq!(spans.len(), 8, "{spans:#?}");
    assert!(spans.iter().all(|span| span["events"] == 0), "{spans:#?}");
    let children =
        |parent: &Value| Vec::from_iter(spans.iter().filter(|it| it["parent"] == *parent));
    let summary = |parent: &Value| {
        let fields = children(parent).into_iter().map(|span| {
            let (operation, outcome) = (&span["nuncio.operation"], &span["nuncio.outcome"]);
            json!([span["service"], operation, outcome])
        });
        Value::from_iter(fields)
    };
    let intake = json!(["nuncio", "intake", "claimed"]);
    assert_eq!(
        summary(&retried),
        json!([
            intake,
            ["nuncio", "send", "not_processed"],
            ["nuncio", "send", "accepted"]
        ])
    );
    assert_eq!(
        summary(&replayed),
        json!([
            intake,
            ["nuncio", "send", "server_error"],
            ["nuncio", "replay", "accepted"]
        ])
    );
    assert_eq!(
        summary(&crashed),
        json!([intake, ["notifier", "lookup", "found"]])
    );

    let (queue, id) = (config.queue("sms"), id("sms", "retried").to_string());
    let expected = [
        json!({
            "service": "nuncio", "parent": retried, "events": 0,
            "name": format!("process {queue}"), "kind": "SPAN_KIND_CONSUMER", "status": "STATUS_CODE_UNSET",
            "messaging.system": "rabbitmq", "messaging.destination.name": queue,
            "messaging.operation.name": "process", "messaging.operation.type": "process",
            "nuncio.operation": "intake", "nuncio.outcome": "claimed",
            "nuncio.channel": "sms", "nuncio.provider": "sms", "nuncio.notification.id": id,
        }),
        json!({
            "service": "nuncio", "parent": retried, "events": 0,
            "name": "POST", "kind": "SPAN_KIND_CLIENT", "status": "STATUS_CODE_ERROR",
            "http.request.method": "POST", "http.response.status_code": 503, "error.type": "not_processed",
            "server.address": "127.0.0.1", "server.port": world.sandbox.address.port(),
            "nuncio.operation": "send", "nuncio.outcome": "not_processed",
            "nuncio.channel": "sms", "nuncio.provider": "sms", "nuncio.notification.id": id,
        }),
    ];
    assert_eq!(children(&retried)[..2], expected.each_ref());
}
