//! RabbitMQ failures: outages, refused logins, and lost connections, queues and channels.

mod blocked;
mod disabled;
mod existing;
mod foreign_consumers;
pub mod hosts;
mod message_size;
pub mod passive;
mod permissions;
mod renewal;
mod rotation;
mod shared;
mod tls;
mod topology;

use std::process::Stdio;

use lapin::options::{
    BasicPublishOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions,
    QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, ExchangeKind};
use nuncio::broker::publisher::{PublishError, Publisher};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;

use crate::harness::rabbitmqctl::{add_user, rabbitmqctl, rabbitmqctl_command};
use crate::harness::wording::stdout_json;
use crate::harness::{
    AMPLE_CONCURRENCY, Broker, Channel, Config, Depth, Exit, Flow, Proxy, Supports, WAIT_TIMEOUT,
    Worker, World, wait_until,
};

/// A world with its own virtual host, so that disrupting it does not affect other tests.
struct IsolatedWorld {
    world: World,
    vhost: String,
}

impl IsolatedWorld {
    async fn new() -> Self {
        let mut world = World::new().await;
        let vhost = format!("{}alone", world.broker.prefix);
        Broker::add_vhost(&vhost, world.broker.url.username()).await;
        world.broker.url.set_path(&vhost);
        Self { world, vhost }
    }
}

impl Drop for IsolatedWorld {
    fn drop(&mut self) {
        let (program, command_line) = rabbitmqctl_command();
        // No need to wait: the name is never reused.
        let _ = std::process::Command::new(program)
            .args(command_line)
            .args(["-q", "delete_vhost", &self.vhost])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
}

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

#[track_caller]
fn assert_output(ended: &Exit, code: i32, parts: &[&str]) {
    let output = format!("{}{}", ended.stdout, ended.stderr);
    assert_eq!(ended.code, Some(code), "{output}");
    for part in parts {
        assert!(output.contains(part), "{part}: {output}");
    }
}

/// Waits until `list --stuck` has exactly `count` findings with this code.
pub(super) async fn wait_for_findings(
    world: &World,
    config: &Config,
    code: &str,
    count: usize,
) -> Vec<Value> {
    wait_until(&format!("there are {count} of {code}"), async || {
        let listed = stdout_json(&world.nuncio(config, &["list", "--stuck", "--json"]).await);
        let mut found = listed["health"].as_array().expect("a list").clone();
        found.retain(|one| one["code"] == code);
        (found.len() == count).then_some(found)
    })
    .await
}

async fn replace_exchange(world: &World, name: &str, kind: ExchangeKind) {
    let (_connection, amqp) = world.broker.channel().await;
    amqp.exchange_delete(name.into(), Default::default())
        .await
        .expect("deleted");
    let durable = ExchangeDeclareOptions {
        durable: true,
        ..ExchangeDeclareOptions::default()
    };
    amqp.exchange_declare(name.into(), kind, durable, FieldTable::default())
        .await
        .expect("declared");
}

/// Adds a user whose permissions the caller restricts. Returns its name, and a configuration that logs in with it.
async fn add_restricted_user(world: &World, config: &Config) -> (String, Config) {
    let (user, mut config) = (format!("{}reader", world.broker.prefix), config.clone());
    add_user(world, &user, "reader").await;
    let url = config.broker_url();
    url.set_username(&user).expect("a host");
    url.set_password(Some("reader")).expect("a host");
    (user, config)
}

async fn attached(worker: &mut Worker) -> Value {
    worker.readiness().await.json()["consumers"]["sms"].clone()
}

/// Waits until the consumer has reconnected `times` times.
async fn wait_for_reconnects(worker: &mut Worker, times: usize) {
    wait_until(&format!("opened {times} times"), async || {
        let opened = worker.log().matches("reading channel=sms").count();
        (opened == times + 1).then_some(())
    })
    .await;
    worker.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_with_different_arguments_fails_startup_and_is_left_unchanged() {
    let world = World::new().await;
    let config = sms(&world);
    let (_connection, amqp) = world.broker.channel().await;
    let queue = config.queue("sms");
    let durable = QueueDeclareOptions::durable();
    // The same arguments as nuncio's, except for the queue type.
    let mut arguments = FieldTable::default();
    let dead = format!("{}.dead", config.exchange());
    arguments.insert(
        "x-queue-type".into(),
        AMQPValue::LongString("classic".into()),
    );
    for (name, value) in [("exchange", &dead), ("routing-key", &queue)] {
        let name = format!("x-dead-letter-{name}");
        arguments.insert(name.into(), AMQPValue::LongString(value.as_str().into()));
    }
    amqp.queue_declare(queue.as_str().into(), durable, arguments)
        .await
        .expect("declared");
    let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
    amqp.basic_publish(
        "".into(),
        queue.as_str().into(),
        options,
        b"precious",
        properties,
    )
    .await
    .expect("published");
    let mut worker = world.spawn(&config, &[]);
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(1));
    for part in [&*queue, "x-queue-type", "quorum", "classic"] {
        assert!(ended.stderr.contains(part), "{part}: {}", ended.stderr);
    }
    assert!(!ended.stderr.contains("reading"), "{}", ended.stderr);
    assert_eq!(world.broker.ready(&queue).await, (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_connection_is_logged_and_the_worker_stays_unready() {
    let world = World::new().await;
    let mut misconfigured = Vec::new();
    let mut config = sms(&world);
    config
        .broker_url()
        .set_password(Some("PWMARK"))
        .expect("a host");
    misconfigured.push((config, "ACCESS_REFUSED"));
    let mut config = sms(&world);
    config.broker_url().set_path("nowhere");
    misconfigured.push((config, "vhost nowhere not found"));
    for (config, expected) in misconfigured {
        let mut worker = world.spawn(&config, &[]);
        let line = worker.wait_for_log("waiting for the broker").await;
        assert!(line.contains(expected), "{line}");
        let readiness = worker.readiness().await;
        assert_eq!(
            (readiness.status, &readiness.json()["consumers"]["sms"]),
            (503, &false.into())
        );
        let ended = worker.stop().await;
        assert_eq!(ended.code, Some(0), "it shuts down cleanly while it waits");
        assert!(!ended.stderr.contains("PWMARK"), "{}", ended.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_waits_for_an_unreachable_broker_at_startup_and_later() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    let config = sms(&world).broker_via(proxy.address);
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "before").await;
    proxy.set_flow(Flow::Refuse);
    let mut worker = world.spawn(&config, &[]);
    worker.wait_for_log("waiting for the broker").await;
    assert_eq!(worker.readiness().await.status, 503);
    proxy.set_flow(Flow::Pass);
    worker.ready().await;
    world.wait_until_terminal(1).await;

    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    worker.wait_for_log("cannot read the queue").await;
    assert_eq!(attached(&mut worker).await, false);
    assert_eq!(worker.readiness().await.status, 503);
    assert_eq!(
        worker.metrics().await.sum("nuncio_consumer_attached", ""),
        0.0
    );
    publisher.send("sms", "meanwhile").await;
    proxy.set_flow(Flow::Pass);
    worker.ready().await;
    assert_eq!(
        worker.metrics().await.sum("nuncio_consumer_attached", ""),
        1.0
    );
    world.wait_until_terminal(2).await;
    worker.stop().await;
    world.audit(&config).await;
}

/// Makes the broker close the worker's AMQP channel, as it does after an ack timeout, and prints how many it closed.
/// The prefetch count identifies that channel.
const CLOSE_CHANNELS: &str = r#"
    length([rabbit_misc:pget(connection, I) ! {channel_exit, rabbit_misc:pget(number, I),
        rabbit_misc:amqp_error(precondition_failed, "delivery acknowledgement timed out", [], none)}
     || I <- rabbit_channel:info_all([connection, number, vhost, prefetch_count]),
        rabbit_misc:pget(vhost, I) =:= <<"VHOST">>, rabbit_misc:pget(prefetch_count, I) > 0])."#;

#[tokio::test(flavor = "multi_thread")]
async fn the_consumer_recovers_from_a_lost_channel_queue_or_connection() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let config = sms(world);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    publisher.send("sms", "at first").await;
    world.wait_until_terminal(1).await;

    let closed = rabbitmqctl(&["eval", &CLOSE_CHANNELS.replace("VHOST", &isolated.vhost)]).await;
    assert_eq!(closed.trim(), "1");
    wait_for_reconnects(&mut worker, 1).await;
    publisher.send("sms", "after the channel was closed").await;
    world.wait_until_terminal(2).await;

    let (_connection, amqp) = world.broker.channel().await;
    amqp.queue_delete(config.queue("sms").into(), QueueDeleteOptions::default())
        .await
        .expect("deleted");
    wait_for_reconnects(&mut worker, 2).await;
    publisher.send("sms", "after the queue was deleted").await;
    world.wait_until_terminal(3).await;
    wait_for_findings(world, &config, "topology_recreated", 1).await;

    rabbitmqctl(&[
        "close_all_connections",
        "--vhost",
        &isolated.vhost,
        "maintenance",
    ])
    .await;
    wait_for_reconnects(&mut worker, 3).await;
    let publisher = world.publisher(&config).await;
    publisher
        .send("sms", "after the connection was closed")
        .await;
    let rows = world.wait_until_terminal(4).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_is_never_acked_on_a_later_connection() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let mut channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(AMPLE_CONCURRENCY);
    // A classic queue reports its unacked count without delay.
    channel.queue_type = "classic";
    let config = world.config().channel(channel).pool(4);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    // Block the claims before their commit while the connection of their deliveries is closed.
    let mut barrier = world.database.pool.begin().await.expect("a session");
    for round in 1..=2 {
        sqlx::query("lock table entry in share mode")
            .execute(&mut *barrier)
            .await
            .expect("locked");
        let first = 10 * (round - 1);
        let keys = (first..first + 10).map(|i| ("sms".into(), format!("order-{i}")));
        let publisher = if round == 1 {
            &publisher
        } else {
            &world.publisher(&config).await
        };
        publisher.send_all(keys).await;
        world.database.wait_for_blocked_claims(1).await;
        rabbitmqctl(&[
            "close_all_connections",
            "--vhost",
            &isolated.vhost,
            "maintenance",
        ])
        .await;
        barrier.commit().await.expect("unlocked");
        wait_for_reconnects(&mut worker, round).await;
        world.wait_until_terminal(10 * round).await;
        barrier = world.database.pool.begin().await.expect("a session");
    }
    drop(barrier);
    // All are sent, but redeliveries on the last connection may not be acked yet.
    wait_until("every message is acked", async || {
        let depths = world.broker.depths().await.expect("rabbitmqctl");
        (depths[&config.queue("sms")] == Depth::default()).then_some(())
    })
    .await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(
        counts.len() == 20 && counts.values().all(|sent| *sent == 1),
        "{counts:?}"
    );
    let log_paths = rabbitmqctl(&[
        "eval",
        "[io:format(\"~s~n\", [F]) || F <- rabbit:log_locations()].",
    ])
    .await;
    let logs: Vec<String> = log_paths
        .lines()
        .filter_map(|path| std::fs::read_to_string(path).ok())
        .collect();
    assert!(
        !logs.is_empty(),
        "the broker's log is in none of {log_paths}"
    );
    let errors = logs.iter().flat_map(|log| log.lines());
    let errors: Vec<&str> = errors
        .filter(|line| line.contains(&isolated.vhost) && line.contains("unknown delivery tag"))
        .collect();
    assert!(errors.is_empty(), "{errors:#?}");
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publishing_fails_if_the_queue_is_full_or_missing() {
    let world = World::new().await;
    let config = sms(&world);
    let (_connection, amqp) = world.broker.channel().await;
    let exchange = format!("{}full", config.exchange());
    let queue = format!("{}.full", config.queue("sms"));
    let direct = ExchangeDeclareOptions {
        auto_delete: true,
        ..ExchangeDeclareOptions::default()
    };
    amqp.exchange_declare(
        exchange.as_str().into(),
        ExchangeKind::Direct,
        direct,
        FieldTable::default(),
    )
    .await
    .expect("declared");
    let mut full = FieldTable::default();
    full.insert("x-max-length".into(), AMQPValue::LongInt(1));
    full.insert(
        "x-overflow".into(),
        AMQPValue::LongString("reject-publish".into()),
    );
    let exclusive = QueueDeclareOptions {
        exclusive: true,
        ..QueueDeclareOptions::default()
    };
    amqp.queue_declare(queue.as_str().into(), exclusive, full)
        .await
        .expect("declared");
    amqp.queue_bind(
        queue.as_str().into(),
        exchange.as_str().into(),
        "full".into(),
        QueueBindOptions::default(),
        FieldTable::default(),
    )
    .await
    .expect("bound");
    let publisher = Publisher::new(amqp, &exchange).await.expect("confirms");
    let publish = async |channel: &str| {
        let publishing = publisher.publish(channel, b"{}", None);
        tokio::time::timeout(WAIT_TIMEOUT, publishing)
            .await
            .expect("the broker responds")
    };
    publish("full").await.expect("the first message fits");
    let error = publish("full").await.expect_err("the queue is full");
    assert!(
        matches!(&error, PublishError::Refused(name) if name == "full"),
        "{error}"
    );
    let error = publish("nobody").await.expect_err("no queue is bound");
    assert!(
        matches!(&error, PublishError::Unroutable(name) if name == "nobody"),
        "{error}"
    );
}
