//! Intake from RabbitMQ: invalid messages are quarantined once, valid ones are sent once, and nothing is acked before
//! it is committed.

mod deleted;
mod encoded;
mod large;
mod reschedule;
pub mod unreadable;

use std::time::Instant;

use lapin::options::BasicPublishOptions;
use lapin::types::{AMQPValue, FieldArray, FieldTable};
use lapin::{BasicProperties, ConnectionProperties};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::harness::{
    AMPLE_CONCURRENCY, Channel, Config, Depth, Flow, Proxy, Supports, World, body, execute_in,
    wait_until,
};

/// One channel with a classic queue, whose counts are exact and current, even on a busy machine.
fn sms(world: &World) -> Config {
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    channel.queue_type = "classic";
    world.config().channel(channel)
}

/// Every kind of invalid message, with its expected quarantine reason.
fn invalid_messages() -> Vec<(&'static str, Vec<u8>)> {
    let with = |name: &str, value: serde_json::Value| {
        let mut message = body("sms", &format!("bad {name} {value}"));
        message[name] = value;
        message.to_string().into_bytes()
    };
    let valid = body("sms", "bad").to_string();
    let twice = valid.replacen('{', r#"{"to":"+15550001234","#, 1);
    let deep = valid.replacen('{', &format!(r#"{{"metadata":{}1,"#, "[".repeat(200)), 1);
    let mut list = vec![
        ("not_json", br#"{"to":"+1"#.to_vec()),
        ("not_json", b"\xff\xfe\x00".to_vec()),
        (
            "nul_character",
            br#"{"key":"b\ud83d","to":"+442079460019","text":"x"}"#.to_vec(),
        ),
        ("not_json", Vec::new()),
        ("wrong_shape", b"null".to_vec()),
        ("wrong_shape", b"[]".to_vec()),
        ("wrong_shape", twice.into_bytes()),
        ("wrong_shape", deep.into_bytes()),
        (
            "wrong_shape",
            br#"{"key":"b","to":"+442079460019","text":"x","a\u0000b":1}"#.to_vec(),
        ),
        ("wrong_shape", with("to", json!(null))),
        ("wrong_shape", with("text", json!({"a": 1}))),
        ("bad_time", with("send_at", json!("2027-01-31T09:00:00"))),
        ("unknown_version", with("version", json!(99))),
        ("unknown_channel", with("channel", json!("mail"))),
        ("bad_key", with("key", json!("k".repeat(1025)))),
        ("missing_key", with("key", json!(""))),
        ("bad_recipient", with("to", json!("020 7946 0018"))),
        ("bad_content", with("subject", json!("a mail's"))),
        ("bad_stream", with("seq", json!(7))),
        ("too_large", vec![b'x'; 1 << 20]),
        (
            "unstorable",
            with("send_at", json!("-9999-01-01T00:00:00Z")),
        ),
    ];
    let mut long = body("sms", "bad long text");
    long["text"] = json!("a".repeat(1600));
    list.push(("too_many_segments", long.to_string().into_bytes()));
    for name in ["key", "to", "from"] {
        list.push(("nul_character", with(name, json!("a\0b"))));
    }
    list
}

#[tokio::test(flavor = "multi_thread")]
async fn every_invalid_message_is_quarantined_once_and_blocks_nothing() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let invalid = invalid_messages();
    for (i, (_, message)) in invalid.iter().enumerate() {
        publisher.raw("sms", message, None).await;
        publisher.send("sms", &format!("good {i:02}")).await;
    }
    let duplicates = 3;
    for i in 0..duplicates {
        publisher.send("sms", &format!("good {i:02}")).await;
    }
    let mut worker = world.start(&config).await;
    let rows = world.wait_until_terminal(invalid.len()).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");

    let published = (2 * invalid.len() + duplicates) as f64;
    let quarantined = wait_until("all are quarantined", async || {
        let quarantined = world.quarantine().await;
        (quarantined.len() == invalid.len()).then_some(quarantined)
    })
    .await;
    for (reason, message) in &invalid {
        let digest = Sha256::digest(message).to_vec();
        let found: Vec<_> = quarantined
            .iter()
            .filter(|q| q.body_sha256 == digest)
            .collect();
        assert_eq!(found.len(), 1, "{reason}: {found:?}");
        assert_eq!((&*found[0].reason, found[0].seen), (*reason, 1));
        assert_eq!(found[0].body_size, message.len() as i64);
        if *reason == "too_large" {
            assert!(found[0].body.is_empty(), "the body was stored");
        } else {
            assert_eq!(found[0].body, *message);
        }
        assert!(!found[0].detail.contains("+4479"), "{}", found[0].detail);
    }

    // Published = rows + duplicates + quarantined, and no message came twice.
    wait_until("the queue is empty", async || {
        (depth(&world, &config).await == Depth::default()).then_some(())
    })
    .await;
    let metrics = worker.metrics().await;
    let total = |name: &str| metrics.sum(name, "");
    assert_eq!(total("nuncio_received_total"), published);
    assert_eq!(total("nuncio_quarantined_total"), invalid.len() as f64);
    assert_eq!(total("nuncio_duplicates_dropped_total"), duplicates as f64);
    let ended = worker.stop().await;
    assert_eq!(ended.code, Some(0));
    for (reason, _) in &invalid {
        let field = format!("reason={reason:?}");
        let line = ended.stderr.lines().find(|line| line.contains(&field));
        assert!(line.is_some(), "{field}: {}", ended.stderr);
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_invalid_messages_is_counted_but_logging_is_throttled() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let (same, others): (u32, u32) = (300, 100);
    let bodies = (0..same).map(|_| "the same".to_owned());
    let bodies = bodies.chain((0..others).map(|n| format!("another {n}")));
    let all = bodies.map(|body| {
        let publisher = &publisher;
        async move { publisher.raw("sms", body.as_bytes(), None).await }
    });
    futures_util::future::join_all(all).await;
    let began = Instant::now();
    let mut worker = world.start(&config).await;
    wait_until("all are counted", async || {
        let counted = worker.metrics().await.sum("nuncio_quarantined_total", "");
        (counted == f64::from(same + others)).then_some(())
    })
    .await;
    let mut seen: Vec<_> = world.quarantine().await.iter().map(|q| q.seen).collect();
    seen.sort_unstable();
    assert_eq!(seen.pop(), Some(same.into()));
    assert_eq!(seen, vec![1; others as usize]);
    let ended = worker.stop().await;
    let log_lines = ended
        .stderr
        .lines()
        .filter(|line| line.contains("not_json"));
    let max_lines = 1 + began.elapsed().as_secs() / 10;
    assert!(
        (1..=max_lines).contains(&(log_lines.count() as u64)),
        "{}",
        ended.stderr
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_headers_are_ignored_and_cloudevents_supply_a_key() {
    let world = World::new().await;
    let mut config = sms(&world);
    let _declares = world.publisher(&config).await;
    // Headers must fit into one frame, and the harness's connections use a smaller frame size.
    config.broker_url().clone_from(&world.broker.url);
    let url = world.broker.url.as_str();
    let connection = lapin::Connection::connect(url, ConnectionProperties::default()).await;
    let connection = connection.expect("connected");
    let amqp = connection.create_channel().await.expect("a channel");
    let text = |text: &str| AMQPValue::LongString(text.into());
    let death = |count: AMQPValue| {
        let mut death = FieldTable::default();
        death.insert("count".into(), count);
        AMQPValue::FieldArray(FieldArray::from(vec![AMQPValue::FieldTable(death)]))
    };
    let odd = [
        ("x-death", text("a string")),
        ("x-death", AMQPValue::FieldArray(FieldArray::default())),
        ("x-death", death(AMQPValue::LongInt(3))),
        ("x-death", death(AMQPValue::LongLongInt(-1))),
        ("x-retry", AMQPValue::LongLongInt(i64::MIN)),
        ("timestamp", AMQPValue::Timestamp(u64::MAX)),
        ("large", text(&"x".repeat(100_000))),
        ("cloudEvents:id", AMQPValue::LongInt(7)),
    ];
    for (i, (name, value)) in odd.iter().enumerate() {
        let mut headers = FieldTable::default();
        headers.insert((*name).into(), value.clone());
        let properties = BasicProperties::default()
            .with_headers(headers)
            .with_timestamp(u64::MAX >> i);
        let message = body("sms", &format!("odd {i}"));
        publish(&config, &amqp, properties, &message).await;
    }
    let keyless = json!({"to": "+442079460018", "text": "an event"});
    let id = "i".repeat(255);
    let named = BasicProperties::default().with_message_id(id.as_str().into());
    publish(&config, &amqp, named, &keyless).await;
    let mut headers = FieldTable::default();
    headers.insert("cloudEvents:source".into(), text("/orders"));
    headers.insert("cloudEvents:id".into(), text("42"));
    let binary = BasicProperties::default().with_headers(headers);
    publish(&config, &amqp, binary, &keyless).await;
    let mut headers = FieldTable::default();
    headers.insert("ce-source".into(), text("/orders"));
    headers.insert("ce-id".into(), text("44"));
    let from_sdk = BasicProperties::default().with_headers(headers);
    publish(&config, &amqp, from_sdk.clone(), &keyless).await;
    let in_stream =
        json!({"to": "+442079460018", "text": "a step", "stream": "s", "seq": 1, "metadata": []});
    publish(&config, &amqp, from_sdk, &in_stream).await;
    let structured =
        BasicProperties::default().with_content_type("application/cloudevents+json".into());
    let event = json!({"specversion": "1.0", "id": "43", "source": "/orders", "type": "t",
        "data": keyless});
    publish(&config, &amqp, structured, &event).await;

    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(odd.len() + 5).await;
    let sent = |key: &str| rows.iter().any(|r| r.key == key && r.phase == Phase::Sent);
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    assert!(sent(&id) && sent("/orders 42") && sent("/orders 43"));
    assert!(sent("/orders 44") && sent("s#1"));
    worker.stop().await;
    world.audit(&config).await;
}

async fn publish(
    config: &Config,
    amqp: &lapin::Channel,
    properties: BasicProperties,
    message: &serde_json::Value,
) {
    let (exchange, options) = (config.exchange(), BasicPublishOptions::default());
    let bytes = message.to_string().into_bytes();
    amqp.basic_publish(exchange.into(), "sms".into(), options, &bytes, properties)
        .await
        .expect("published");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_known_key_with_other_content_is_quarantined_once_with_both_hashes() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let changed = |name: &str, value: serde_json::Value| {
        let mut message = body("sms", "order-1");
        message[name] = value;
        message
    };
    publisher.send("sms", "order-1").await;
    let mut worker = world.start(&config).await;
    world.wait_until_terminal(1).await;
    // Each conflicting content is quarantined once, however often it arrives.
    for _ in 0..3 {
        publisher
            .json("sms", &changed("to", json!("+442079460018")))
            .await;
        publisher
            .json("sms", &changed("text", json!("another text")))
            .await;
    }
    publisher
        .json("sms", &changed("metadata", json!({"trace": "9"})))
        .await;
    let quarantined = wait_until("the conflicts are quarantined", async || {
        let quarantined = world.quarantine().await;
        let seen: i64 = quarantined.iter().map(|q| q.seen).sum();
        (seen == 6).then_some(quarantined)
    })
    .await;
    assert_eq!(quarantined.len(), 2, "{quarantined:#?}");
    for message in &quarantined {
        assert_eq!(message.reason, "key_conflict");
        let is_hash = |word: &&str| word.len() == 16 && word.bytes().all(|b| b.is_ascii_hexdigit());
        let hashes: Vec<_> = message.detail.split([' ', ',']).filter(is_hash).collect();
        assert_eq!(hashes.len(), 2, "{}", message.detail);
        assert_ne!(hashes[0], hashes[1]);
    }
    wait_until("the last one is a duplicate", async || {
        let dropped = worker
            .metrics()
            .await
            .sum("nuncio_duplicates_dropped_total", "");
        (dropped == 1.0).then_some(())
    })
    .await;
    let row = world.row("sms", "order-1").await;
    assert_eq!((row.phase, row.sends), (Phase::Sent, 1));
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_conflicting_messages_one_is_sent_and_one_quarantined() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let keys: Vec<String> = (1..=20).map(|n| format!("order-{n}")).collect();
    for key in &keys {
        publisher.send("sms", key).await;
        let mut other = body("sms", key);
        other["text"] = json!("another text");
        publisher.json("sms", &other).await;
    }
    let worker = world.start(&config).await;
    // Two claims run at once, and either message may be in the one that commits first.
    let rows = world.wait_until_terminal(keys.len()).await;
    assert!(
        rows.iter()
            .all(|row| (row.phase, row.sends) == (Phase::Sent, 1))
    );
    let quarantined = wait_until("the conflicts are quarantined", async || {
        let quarantined = world.quarantine().await;
        (quarantined.len() == keys.len()).then_some(quarantined)
    })
    .await;
    assert!(
        quarantined
            .iter()
            .all(|q| (q.reason.as_str(), q.seen) == ("key_conflict", 1)),
        "{quarantined:#?}"
    );
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_publishes_of_one_key_to_four_workers_are_one_send() {
    let world = World::new().await;
    let mut config = sms(&world).pool(4);
    config.prefetch = 5;
    config.channels[0].concurrency = AMPLE_CONCURRENCY;
    let publisher = world.publisher(&config).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        workers.push(world.spawn(&config, &[]));
    }
    for worker in &mut workers {
        worker.ready().await;
    }
    // The lock blocks the claims of all four workers (up to two each), with five messages per worker.
    let mut barrier = world.database.session().await;
    execute_in(&mut barrier, "begin; lock table entry in share mode").await;
    for _ in 0..20 {
        publisher.send("sms", "order-1").await;
    }
    let all_taken = Depth {
        ready: 0,
        unacked: 20,
    };
    wait_until("the workers have them all", async || {
        (depth(&world, &config).await == all_taken).then_some(())
    })
    .await;
    for worker in &mut workers {
        wait_until("it has begun a claim", async || {
            let received = worker.metrics().await.sum("nuncio_received_total", "");
            (received > 0.0).then_some(())
        })
        .await;
    }
    world.database.wait_for_blocked_claims(4).await;
    execute_in(&mut barrier, "commit").await;
    let mut dropped = 0.0;
    wait_until("nineteen are dropped as duplicates", async || {
        dropped = 0.0;
        for worker in &mut workers {
            dropped += worker
                .metrics()
                .await
                .sum("nuncio_duplicates_dropped_total", "");
        }
        (dropped == 19.0).then_some(())
    })
    .await;
    world.wait_until_terminal(1).await;
    let reference = World::reference("sms", "order-1");
    assert_eq!(
        world.sandbox.requests_for(reference).await.requests.len(),
        1
    );
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_acked_before_its_row_is_committed() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.database.url).await;
    let config = sms(&world).database_via(proxy.address);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    // Before the outage, in which the worker unsubscribes.
    assert_eq!(
        ack_required(&world).await,
        ["true"],
        "one consumer with acks"
    );
    proxy.set_flow(Flow::Hold);
    for i in 0..20 {
        publisher.send("sms", &format!("order-{i}")).await;
    }
    let all_unacked = Depth {
        ready: 0,
        unacked: 20,
    };
    wait_until("the worker has them all", async || {
        (depth(&world, &config).await == all_unacked).then_some(())
    })
    .await;
    worker.kill().await;
    let all_ready = Depth {
        ready: 20,
        unacked: 0,
    };
    wait_until("they are in the queue again", async || {
        (depth(&world, &config).await == all_ready).then_some(())
    })
    .await;
    assert!(world.rows().await.is_empty());
    proxy.cut();
    proxy.set_flow(Flow::Pass);
    let worker = world.start(&config).await;
    world.wait_until_terminal(20).await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(
        counts.len() == 20 && counts.values().all(|sent| *sent == 1),
        "{counts:?}"
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_recognizes_its_own_claim_after_an_unconfirmed_commit() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.database.url).await;
    let config = sms(&world).database_via(proxy.address);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    // The key is a parameter of the INSERT, so the row is committed when the server responds.
    proxy.cut_after("order-lost-commit");
    publisher.send("sms", "order-lost-commit").await;
    proxy.wait_for_trap().await;
    let row = world.find("sms", "order-lost-commit").await;
    assert!(row.is_some(), "the cut came before the commit");
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.attempt, row.sends), (Phase::Sent, 1, 1));
    assert_eq!(
        row.settled_by.as_deref(),
        Some("answer"),
        "no lookup was needed"
    );
    let metrics = worker.metrics().await;
    assert_eq!(metrics.sum("nuncio_claims_total", "claimed"), 1.0);
    assert_eq!(metrics.sum("nuncio_duplicates_dropped_total", ""), 0.0);
    worker.stop().await;
    let reference = World::reference("sms", "order-lost-commit");
    assert_eq!(
        world.sandbox.requests_for(reference).await.requests.len(),
        1
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_data_that_postgres_refuses_sends_the_rest_once() {
    let world = World::new().await;
    let mut config = sms(&world).pool(4);
    config.channels[0].concurrency = AMPLE_CONCURRENCY;
    let publisher = world.publisher(&config).await;
    let mut barrier = world.database.session().await;
    let worker = world.start(&config).await;
    execute_in(&mut barrier, "begin; lock table entry in share mode").await;
    // A worker runs at most two claims at once, and reads no further until the first has finished.
    for claims in 1..=2 {
        publisher.send("sms", &format!("plug {claims}")).await;
        world.database.wait_for_blocked_claims(claims).await;
    }
    // These therefore form one batch. It is retried in halves, and "twice" is in both.
    let mut poison = body("sms", "poison");
    poison["send_at"] = json!("-9999-01-01T00:00:00Z");
    publisher.send("sms", "twice").await;
    publisher.json("sms", &poison).await;
    publisher.send("sms", "twice").await;
    publisher.send("sms", "good").await;
    wait_until("the worker has them all", async || {
        (depth(&world, &config).await.unacked == 6).then_some(())
    })
    .await;
    execute_in(&mut barrier, "commit").await;
    world.wait_until_terminal(4).await;
    let quarantined = wait_until("the unstorable message is quarantined", async || {
        world.quarantine().await.pop()
    })
    .await;
    assert_eq!((&*quarantined.reason, quarantined.seen), ("unstorable", 1));
    assert!(
        quarantined.detail.contains("22008"),
        "{}",
        quarantined.detail
    );
    wait_until("the queue is empty", async || {
        (depth(&world, &config).await == Depth::default()).then_some(())
    })
    .await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(
        counts.len() == 4 && counts.values().all(|sent| *sent == 1),
        "{counts:?}"
    );
    world.audit(&config).await;
}

async fn depth(world: &World, config: &Config) -> Depth {
    let depths = world.broker.depths().await;
    let depths = depths.expect("NUNCIO_RABBITMQCTL is set: run scripts/test");
    depths[&config.queue("sms")]
}

/// The column `ack_required` of this test's consumers, once the broker lists any.
async fn ack_required(world: &World) -> Vec<String> {
    wait_until("the broker lists a consumer", async || {
        let command = ["list_consumers", "queue_name", "ack_required"];
        let listed = crate::harness::rabbitmqctl::ctl(world, &command).await;
        let ours = listed
            .lines()
            .filter(|line| line.starts_with(&world.broker.prefix));
        let values = ours.filter_map(|line| line.split_whitespace().last());
        let values = Vec::from_iter(values.map(str::to_owned));
        (!values.is_empty()).then_some(values)
    })
    .await
}
