//! `nuncio redrive`: dead letters go back through intake, whatever interrupts it.

use futures_util::StreamExt;
use lapin::BasicProperties;
use lapin::options::{
    BasicConsumeOptions, BasicPublishOptions, BasicRejectOptions, QueueBindOptions,
    QueueDeclareOptions, QueuePurgeOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::dead_letters::{dead, dead_letter, depths, take};
use crate::harness::ledger::audit_entries;
use crate::harness::wording::{last_line, normalize, stdout_json, transcript};
use crate::harness::{Channel, Config, Exit, Proxy, Supports, World, body, wait_until};
use crate::intake::queue::unreadable;

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

async fn redrive(world: &World, config: &Config, more: &[&str]) -> Exit {
    let line = [&["redrive", "--channel", "sms"], more].concat();
    world.nuncio(config, &line).await
}

/// The counts of a redrive with `--json`.
fn counts(ended: &Exit) -> Value {
    let report = stdout_json(ended);
    json!({ "there": report["there"], "moved": report["moved"], "others": report["others"] })
}

async fn wait_for_dead_letters(world: &World, config: &Config, messages: u32) {
    wait_until(&format!("{messages} dead letters wait"), async || {
        let dead = format!("{}.dead", config.queue("sms"));
        let depth = world.broker.ready(&dead).await.0;
        if depth != messages {
            eprintln!("{depth} dead letters, expected {messages}");
        }
        (depth == messages).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redriven_message_keeps_its_properties_and_gains_no_death_headers() {
    let world = World::new().await;
    let config = sms(&world);
    let (_connection, amqp) = world.broker.channel().await;
    drop(world.publisher(&config).await); // declares the queues
    let mut headers = FieldTable::default();
    headers.insert("trace".into(), AMQPValue::LongString("t-1".into()));
    headers.insert(
        "cloudEvents:id".into(),
        AMQPValue::LongString("orders/7".into()),
    );
    let user = match world.broker.url.username() {
        "" => "guest",
        user => user,
    };
    let original = BasicProperties::default()
        .with_content_type("application/json".into())
        .with_correlation_id("c-1".into())
        .with_reply_to("answers".into())
        .with_message_id("m-1".into())
        .with_timestamp(1_800_000_000)
        .with_type("order".into())
        .with_app_id("shop".into())
        .with_priority(3)
        .with_headers(headers.clone());
    let bytes = body("sms", "order-1").to_string().into_bytes();
    amqp.basic_publish(
        config.exchange().into(),
        "sms".into(),
        BasicPublishOptions::default(),
        &bytes,
        // The broker requires `user_id` to match the publisher, and nuncio may log in as another user.
        original.clone().with_user_id(user.into()),
    )
    .await
    .expect("published");
    world.record_published("sms", &bytes);
    for _ in 0..3 {
        dead_letter(&world, &config, 1).await;
        let done = redrive(&world, &config, &["--json"]).await;
        assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
        assert_eq!(
            counts(&done),
            json!({ "there": 1, "moved": 1, "others": 0 })
        );
        assert_eq!(depths(&world, &config).await, (1, 0));
        let message = take(&amqp, &config.queue("sms")).await;
        assert_eq!(message.data, bytes);
        let persistent = original.clone().with_delivery_mode(2);
        let mut properties = message.properties.clone();
        // A quorum queue counts deliveries in a header of its own.
        let is_delivery_count = |name: &str| name == "x-delivery-count";
        let mut kept = FieldTable::default();
        for (name, value) in properties.headers().clone().expect("headers").inner() {
            if !is_delivery_count(name.as_str()) {
                kept.insert(name.clone(), value.clone());
            }
        }
        properties = properties.with_headers(kept);
        assert_eq!(properties, persistent);
        let requeue = BasicRejectOptions { requeue: true };
        message.reject(requeue).await.expect("requeued");
        wait_until("it is in the queue", async || {
            (depths(&world, &config).await == (1, 0)).then_some(())
        })
        .await;
    }
    let worker = world.start(&config).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_killed_before_its_ack_leaves_two_copies_and_one_is_sent() {
    let world = World::new().await;
    let config = sms(&world);
    dead(&world, &config, &["order-1", "order-2"]).await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    let proxied = config.clone().broker_via(proxy.address);
    // The proxy holds the confirm: the queue has the copy, but the dead letter is not acked yet.
    proxy.hold_after("content of order-1");
    let mut killed = world.spawn_command(&proxied, &["redrive", "--channel", "sms"]);
    proxy.wait_for_trap().await;
    wait_until("the queue has it", async || {
        (depths(&world, &config).await.0 >= 1).then_some(())
    })
    .await;
    killed.kill().await;
    proxy.cut();
    // The first message is moved on its own, so the second never left the dead-letter queue.
    wait_for_dead_letters(&world, &config, 2).await;

    let done = redrive(&world, &config, &[]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    assert_eq!(depths(&world, &config).await.1, 0);
    let mut worker = world.start(&config).await;
    let rows = world.wait_until_terminal(2).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    wait_until("the extra copy is dropped as a duplicate", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_duplicates_dropped_total", "") >= 1.0).then_some(())
    })
    .await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(counts.values().all(|sent| *sent == 1), "{counts:?}");
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_redrive_loses_nothing_and_a_rerun_moves_the_rest() {
    let world = World::new().await;
    let config = sms(&world);
    let keys: Vec<String> = (0..20).map(|n| format!("order-{n:02}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    dead(&world, &config, &keys).await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    let proxied = config.clone().broker_via(proxy.address);
    proxy.cut_after("content of order-07");
    let cut = redrive(&world, &proxied, &["--json"]).await;
    proxy.wait_for_trap().await;
    assert_eq!(cut.code, Some(2), "{} {}", cut.stdout, cut.stderr);
    let cut = stdout_json(&cut);
    assert!(cut["failed"].is_string(), "{cut}");
    // Unacked messages return shortly after the connection closes. The report says how many were acked.
    let moved = cut["moved"].as_u64().expect("a number");
    let moved = u32::try_from(moved).expect("at most 20");
    wait_until("the unacked messages return", async || {
        (depths(&world, &config).await.1 >= 20 - moved).then_some(())
    })
    .await;

    let done = redrive(&world, &config, &["--json"]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    let report: Value = serde_json::from_str(&done.stdout).expect("JSON");
    assert_eq!(report["there"], report["moved"], "{report}");
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(20).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    wait_until("the queue is empty", async || {
        (depths(&world, &config).await == (0, 0)).then_some(())
    })
    .await;
    let counts = world.sandbox.counts().await;
    assert!(
        counts.len() == 20 && counts.values().all(|sent| *sent == 1),
        "{counts:?}"
    );
    // Audit before stopping: the worker may still hold a duplicate that it has not dropped.
    world.audit(&config).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unroutable_or_refused_message_stays_a_dead_letter() {
    let world = World::new().await;
    let config = sms(&world);
    dead(&world, &config, &["order-1", "order-2", "order-3"]).await;
    let queue = config.queue("sms");
    // Deleting the queue also deletes its binding.
    world.broker.delete_queue(&queue).await;
    let done = redrive(&world, &config, &[]).await;
    assert_eq!(done.code, Some(2), "{} {}", done.stdout, done.stderr);
    insta::assert_snapshot!(normalize(&done.stdout), @r#"
    Dead-letter reasons: 3 rejected.
    Moved 0 of 3 from WORLD.nuncio.sms.dead to WORLD.nuncio.sms.
    The rest is still in WORLD.nuncio.sms.dead: there is no queue for channel "sms": start a worker with this channel first, or bind its queue
    "#);
    wait_for_dead_letters(&world, &config, 3).await;

    // A full queue that rejects publishes.
    let (_connection, amqp) = world.broker.channel().await;
    let mut full = FieldTable::default();
    full.insert("x-max-length".into(), AMQPValue::LongInt(0));
    full.insert(
        "x-overflow".into(),
        AMQPValue::LongString("reject-publish".into()),
    );
    let name = || queue.as_str().into();
    amqp.queue_declare(name(), QueueDeclareOptions::durable(), full)
        .await
        .expect("declared");
    amqp.queue_bind(
        name(),
        config.exchange().into(),
        "sms".into(),
        QueueBindOptions::default(),
        FieldTable::default(),
    )
    .await
    .expect("bound");
    let done = redrive(&world, &config, &[]).await;
    assert_eq!(done.code, Some(2), "{} {}", done.stdout, done.stderr);
    insta::assert_snapshot!(normalize(&done.stdout), @r#"
    Dead-letter reasons: 3 rejected.
    Moved 0 of 3 from WORLD.nuncio.sms.dead to WORLD.nuncio.sms.
    The rest is still in WORLD.nuncio.sms.dead: the queue of channel "sms" refused the message; it may be full
    "#);
    wait_for_dead_letters(&world, &config, 3).await;

    world.broker.delete_queue(&queue).await;
    let worker = world.start(&config).await; // declares the right one
    let done = redrive(&world, &config, &[]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    world.wait_until_terminal(3).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_stops_at_the_initial_depth_even_if_messages_return() {
    let world = World::new().await;
    let config = sms(&world);
    dead(&world, &config, &["a", "b", "c", "d", "e"]).await;
    let dry = redrive(&world, &config, &["--dry-run", "--limit", "4"]).await;
    let (queue, dead) = (config.queue("sms"), format!("{}.dead", config.queue("sms")));
    assert_eq!(
        (dry.code, &*dry.stdout),
        (
            Some(0),
            &*format!("5 in {dead}; would move 4 to {queue}.\n")
        )
    );
    assert_eq!(depths(&world, &config).await, (0, 5));
    let limited = redrive(&world, &config, &["--limit", "2"]).await;
    assert_eq!(
        (limited.code, &*limited.stdout),
        (
            Some(0),
            &*format!("Dead-letter reasons: 2 rejected.\nMoved 2 of 5 from {dead} to {queue}.\n")
        )
    );
    assert_eq!(depths(&world, &config).await, (2, 3));
    // A consumer that dead-letters every message immediately.
    let (_connection, amqp) = world.broker.channel().await;
    let mut consumer = amqp
        .basic_consume(
            queue.as_str().into(),
            "".into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        )
        .await
        .expect("a consumer");
    let rejecter = tokio::spawn(async move {
        while let Some(Ok(message)) = consumer.next().await {
            let no_requeue = BasicRejectOptions { requeue: false };
            message.reject(no_requeue).await.expect("rejected");
        }
    });
    // More than one batch, so that some return while others are still waiting.
    let many = (5..300).map(|n| ("sms".to_owned(), format!("order-{n}")));
    world.publisher(&config).await.send_all(many).await;
    wait_for_dead_letters(&world, &config, 300).await;
    let done = redrive(&world, &config, &[]).await;
    assert_eq!(
        done.stdout,
        format!("Dead-letter reasons: 300 rejected.\nMoved 300 of 300 from {dead} to {queue}.\n")
    );
    wait_for_dead_letters(&world, &config, 300).await;
    rejecter.abort();
    let _ = rejecter.await;

    let unknown_channel = world
        .nuncio(&config, &["redrive", "--channel", "mail"])
        .await;
    assert_eq!(unknown_channel.code, Some(64), "{}", unknown_channel.stderr);
    insta::assert_snapshot!(normalize(&unknown_channel.stderr), @r#"nuncio: there is no channel "mail". There is only sms"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_redrive_keeps_the_order_of_the_remaining_messages() {
    let world = World::new().await;
    let config = sms(&world);
    let keys: Vec<String> = (0..120).map(|n| format!("{}/{n:03}", n % 3)).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    dead(&world, &config, &keys).await;
    let line = ["--key-prefix", "1/"];
    let dry = redrive(&world, &config, &[&line[..], &["--dry-run"]].concat()).await;
    insta::assert_snapshot!(normalize(&dry.stdout), @r"
    Dead-letter reasons: 120 rejected.
    120 in WORLD.nuncio.sms.dead; would move 40 to WORLD.nuncio.sms.
    ");
    wait_for_dead_letters(&world, &config, 120).await;
    let limited = redrive(
        &world,
        &config,
        &[&line[..], &["--limit", "3", "--by", "anna", "--json"]].concat(),
    )
    .await;
    let limited = counts(&limited);
    assert_eq!(
        (&limited["moved"], &limited["there"]),
        (&json!(3), &json!(120))
    );
    assert_eq!(
        audit_entries(&world.database.url).await,
        [json!(["redrive", "anna", 3])]
    );
    wait_for_dead_letters(&world, &config, 117).await;
    let done = redrive(&world, &config, &line).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    insta::assert_snapshot!(normalize(&done.stdout), @r"
    Dead-letter reasons: 117 rejected.
    Moved 37 of 117 from WORLD.nuncio.sms.dead to WORLD.nuncio.sms.
    80 do not match the filters and stay in WORLD.nuncio.sms.dead.
    ");
    wait_for_dead_letters(&world, &config, 80).await;
    let (_connection, amqp) = world.broker.channel().await;
    let dead = format!("{}.dead", config.queue("sms"));
    let mut remaining = Vec::new();
    for _ in 0..80 {
        let message = take(&amqp, &dead).await;
        let body: Value = serde_json::from_slice(&message.data).expect("JSON");
        remaining.push(body["key"].as_str().expect("a key").to_owned());
    }
    let others = keys.iter().filter(|key| !key.starts_with("1/"));
    assert!(others.eq(remaining.iter()), "{remaining:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_works_without_the_ledger_and_warns_that_it_is_not_audited() {
    let world = World::new().await;
    let config = sms(&world);
    dead(&world, &config, &["order-1"]).await;
    let mut without = config.clone();
    without.database_url().set_path("nuncio_missing");
    let done = redrive(&world, &without, &[]).await;
    insta::assert_snapshot!(transcript(&done), @r#"
    exit 0
    Dead-letter reasons: 1 rejected.
    Moved 1 of 1 from WORLD.nuncio.sms.dead to WORLD.nuncio.sms.
    nuncio: the redrive is not in the audit log: database error: error returned from database: database "nuncio_missing" does not exist
    "#);
    assert_eq!(depths(&world, &config).await, (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_dead_letter_is_reported_and_stays() {
    let world = World::new().await;
    let config = sms(&world);
    dead(&world, &config, &["order-1", "order-2", "order-3"]).await;
    let exchange = format!("{}.dead", config.exchange());
    let queue = config.queue("sms");
    unreadable::publish(&world.broker.url, &exchange, &queue, b"cl\xe9", b"{}").await;
    wait_for_dead_letters(&world, &config, 4).await;
    // The messages ahead of it are moved once, however often the redrive runs.
    for _ in 0..4 {
        let done = redrive(&world, &config, &[]).await;
        assert_eq!(done.code, Some(2), "{} {}", done.stdout, done.stderr);
        insta::allow_duplicates! {
        insta::assert_snapshot!(last_line(&done.stdout), @"The rest is still in WORLD.nuncio.sms.dead: the next message in WORLD.nuncio.sms.dead cannot be read because its properties are not UTF-8, and blocks that queue. Move or delete it with RabbitMQ's tools first: each run counts towards its delivery limit");
        }
        // Unacked messages return shortly after the connection closes.
        let both = wait_until("none is lost", async || {
            let both = depths(&world, &config).await;
            (both.0 + both.1 >= 4).then_some(both)
        })
        .await;
        assert_eq!(both.0 + both.1, 4, "a message was duplicated: {both:?}");
    }
    assert_eq!(depths(&world, &config).await, (3, 1));
    let (_connection, amqp) = world.broker.channel().await;
    let dead = format!("{queue}.dead");
    amqp.queue_purge(dead.into(), QueuePurgeOptions::default())
        .await
        .expect("purged");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_in_the_stuck_list_and_the_metrics() {
    let world = World::new().await;
    let config = sms(&world);
    let worker = world.start(&config).await;
    worker.stop().await;
    let nothing = world.nuncio(&config, &["list", "--stuck"]).await;
    assert_eq!(nothing.stdout, "Nothing is stuck.\n");
    dead(&world, &config, &["order-1", "order-2"]).await;
    let listed = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
    let queue = format!("{}.dead", config.queue("sms"));
    assert!(
        listed.contains("2 dead-lettered on sms") && listed.contains(&queue),
        "{listed}"
    );
    insta::assert_snapshot!(last_line(&listed), @"Nothing else is stuck.");
    let listed = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
    let listed: Value = serde_json::from_str(&listed.stdout).expect("JSON");
    assert_eq!(listed["dead_letters"][0]["messages"], 2, "{listed}");

    let mut worker = world.start(&config).await;
    wait_until("they are counted", async || {
        let counted = worker.metrics().await.sum("nuncio_dead_letters", "");
        (counted == 2.0).then_some(())
    })
    .await;
    redrive(&world, &config, &[]).await;
    world.wait_until_terminal(2).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_and_refused_runs_do_not_count_towards_the_delivery_limit() {
    let world = World::new().await;
    let config = sms(&world);
    let keys = ["a/1", "b/2", "a/3", "b/4"];
    dead(&world, &config, &keys).await;
    world.broker.delete_queue(&config.queue("sms")).await;
    // RabbitMQ 4 deletes a message that is returned for the 21st time.
    for _ in 0..22 {
        let dry = redrive(&world, &config, &["--key-prefix", "a/", "--dry-run"]).await;
        insta::allow_duplicates! {
        insta::assert_snapshot!(normalize(dry.stdout.split_once("; ").expect("a plan").1), @"would move 2 to WORLD.nuncio.sms.");
        }
    }
    assert_eq!(
        redrive(&world, &config, &["--limit", "1"]).await.code,
        Some(2)
    );
    wait_for_dead_letters(&world, &config, 4).await;
    let (_connection, amqp) = world.broker.channel().await;
    for key in keys {
        let message = take(&amqp, &format!("{}.dead", config.queue("sms"))).await;
        assert_eq!(message.data, body("sms", key).to_string().into_bytes());
        assert!(!message.redelivered, "{key} was returned to the queue");
    }
}
