//! A message's `traceparent` appears in its log lines, whichever intake it came through.

use std::time::Duration;

use lapin::BasicProperties;
use lapin::options::BasicPublishOptions;
use lapin::types::{AMQPValue, FieldTable};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::Value;

use crate::harness::{Channel, Row, Supports, World, body};

/// The trace of the nth message.
fn trace(n: u32) -> String {
    format!("00-4bf92f3577b34da6a3ce929d0e0e473{n}-00f067aa0ba902b7-01")
}

#[tokio::test]
async fn log_lines_carry_the_traceparent_from_every_intake() {
    let world = World::new().await;
    // The first request is refused, so the retry's trace must come from the ledger.
    let keys = ["by-field", "by-amqp", "by-http", "none"];
    let script = keys.map(|key| (World::reference("sms", key), vec![Fault::Refuse503]));
    world.sandbox.script(script).await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    config.end = "[intake]\nlisten = \"127.0.0.1:0\"\n".into();
    let debug = [("RUST_LOG", "nuncio=debug".to_owned())];
    let mut worker = world.spawn_with(&config, &["--role", "worker,intake"], &debug);
    worker.ready().await;

    let publisher = world.publisher(&config).await;
    let mut message = body("sms", "by-field");
    message["traceparent"] = trace(1).into();
    publisher.json("sms", &message).await;
    let mut message = body("sms", "none");
    message["traceparent"] = "Your code is QXZW".into();
    publisher.json("sms", &message).await;

    let (_connection, amqp) = world.broker.channel().await;
    let mut headers = FieldTable::default();
    headers.insert("traceparent".into(), AMQPValue::LongString(trace(2).into()));
    let bytes = body("sms", "by-amqp").to_string().into_bytes();
    let published = amqp.basic_publish(
        config.exchange().into(),
        "sms".into(),
        BasicPublishOptions::default(),
        &bytes,
        BasicProperties::default().with_headers(headers),
    );
    published.await.expect("published");
    world.record_published("sms", &bytes);

    let line = worker.wait_for_log("listening for notifications").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    let posted = crate::harness::reqwest_client()
        .post(format!("http://{}/v1/notifications", address.trim()))
        .header("Content-Type", "application/json")
        .header("Traceparent", trace(3))
        .body(body("sms", "by-http").to_string());
    assert_eq!(posted.send().await.expect("a response").status(), 202);

    world.wait_until_terminal(keys.len()).await;
    // One more message ends up in doubt.
    let lost = World::reference("sms", "lost");
    world.sandbox.script([(lost, vec![Fault::Drop])]).await;
    let mut message = body("sms", "lost");
    message["traceparent"] = trace(4).into();
    publisher.json("sms", &message).await;
    let in_doubt = |row: &Row| row.doubt_since.is_some();
    world
        .wait_for_row("is in doubt", "sms", "lost", in_doubt)
        .await;
    let log = worker.stop().await.stderr;
    for (n, key) in [(1, "by-field"), (2, "by-amqp"), (3, "by-http")] {
        let id = World::reference("sms", key).to_string();
        let lines: Vec<&str> = log.lines().filter(|line| line.contains(&id)).collect();
        assert_eq!(lines.len(), 2, "{log}");
        assert!(
            lines.iter().all(|line| line.contains(&trace(n))),
            "{lines:#?}"
        );
    }
    let id = World::reference("sms", "none").to_string();
    let without = log.lines().filter(|line| line.contains(&id));
    assert_eq!(
        without.filter(|line| !line.contains("trace")).count(),
        2,
        "{log}"
    );
    assert!(!log.contains("QXZW"), "a producer's text is in the log");

    // The resolver logs its outcome, here in JSON format.
    world.advance_time(Duration::from_hours(1)).await;
    config.end = "[log]\nformat = \"json\"\n".into();
    let reconciled = world.nuncio_with(&config, &["reconcile"], &debug).await;
    let lines = reconciled.stderr.lines().map(serde_json::from_str::<Value>);
    let mut lines = lines.map(|line| line.expect("JSON"));
    let line = lines.find(|line| line["id"] == lost.to_string());
    let line = line.unwrap_or_else(|| panic!("no log line for the message: {reconciled:?}"));
    assert_eq!(line["span"]["traceparent"], trace(4), "{line}");
    world.audit(&config).await;
}
