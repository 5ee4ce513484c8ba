//! A message that the AMQP library cannot parse, which closes the connection before nuncio sees it.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use url::Url;

use crate::harness::rabbitmqctl::ctl;
use crate::harness::{Channel, Supports, World, wait_until};
use crate::intake::broker::wait_for_findings;

#[tokio::test(flavor = "multi_thread")]
async fn an_unparsable_message_is_dead_lettered_and_the_others_are_sent() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).setting("delivery_limit = 3");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "before").await;
    let invalid_id = b"cl\xe9";
    publish(
        &world.broker.url,
        &config.exchange(),
        "sms",
        invalid_id,
        b"{}",
    )
    .await;
    for i in 0..20 {
        publisher.send("sms", &format!("behind {i}")).await;
    }
    let mut worker = world.start(&config).await;
    let rows = world.wait_until_terminal(21).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    let queue = config.queue("sms");
    let dead = format!("{queue}.dead");
    // It is requeued behind the other messages, so they may all be sent before it is dead-lettered.
    wait_until("it is a dead letter", async || {
        (world.broker.ready(&dead).await.0 >= 1).then_some(())
    })
    .await;
    wait_until("the queue is empty", async || {
        (world.broker.ready(&queue).await.0 == 0).then_some(())
    })
    .await;
    worker.ready().await;
    assert_eq!(
        world.broker.ready(&dead).await.0,
        1,
        "only the unreadable message is a dead letter"
    );
    let (_connection, amqp) = world.broker.channel().await;
    amqp.queue_purge(dead.into(), lapin::options::QueuePurgeOptions::default())
        .await
        .expect("purged");
    // Audit before stopping: the worker may still hold a duplicate that it has not dropped.
    world.audit(&config).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_queue_is_a_finding_whose_policy_releases_the_other_messages() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let binary = b"\x9f\x1c\x44\xe2";
    publish(&world.broker.url, &config.exchange(), "sms", binary, b"{}").await;
    publisher.send("sms", "behind").await;
    let worker = world.spawn(&config, &[]);
    let found = wait_for_findings(&world, &config, "queue_blocked", 1).await;
    wait_for_findings(&world, &config, "no_worker", 0).await;

    let queue = config.queue("sms");
    let pattern = format!("^{}$", queue.replace('.', r"\."));
    let (set, limit) = (
        "set_operator_policy --apply-to queues",
        r#"{"delivery-limit": 20}"#,
    );
    let command = format!("rabbitmqctl {set} {queue} '{pattern}' '{limit}'");
    assert_eq!(found[0]["command"], command);
    // A lower limit saves the time of the remaining deliveries.
    let policy = [&*queue, &pattern, r#"{"delivery-limit": 3}"#];
    ctl(&world, &Vec::from_iter(set.split(' ').chain(policy))).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    wait_for_findings(&world, &config, "dead_letters", 1).await;
    wait_for_findings(&world, &config, "queue_blocked", 0).await;
    worker.stop().await;
}

/// Publishes with a correlation id that is not UTF-8, which the AMQP library cannot do.
pub async fn publish(url: &Url, exchange: &str, key: &str, id: &[u8], body: &[u8]) {
    let host = url.socket_addrs(|| Some(5672)).expect("an address");
    let mut broker = RawConnection(TcpStream::connect(host[0]).await.expect("connected"));
    broker
        .0
        .write_all(b"AMQP\0\0\x09\x01")
        .await
        .expect("written");
    broker.read_frame().await;
    let or_default = |text: &str, default: &str| match text {
        "" => default.to_owned(),
        text => text.to_owned(),
    };
    let name = or_default(url.username(), "guest");
    let password = or_default(url.password().unwrap_or_default(), "guest");
    let login = format!("\0{name}\0{password}");
    let start = [
        &[0, 10, 0, 11][..],
        &long_string(b""),
        &short_string(b"PLAIN"),
        &long_string(login.as_bytes()),
        &short_string(b"en_US"),
    ];
    broker.write_frame(1, 0, &start.concat()).await;
    let tune = broker.read_frame().await;
    broker
        .write_frame(1, 0, &[&[0, 10, 0, 31][..], &tune[4..10], &[0, 0]].concat())
        .await;
    let vhost = url.path().trim_start_matches('/').replace("%2f", "/");
    let open = [
        &[0, 10, 0, 40][..],
        &short_string(vhost.as_bytes()),
        &short_string(b""),
        &[0],
    ];
    broker.write_frame(1, 0, &open.concat()).await;
    broker.read_frame().await;
    broker
        .write_frame(1, 1, &[&[0, 20, 0, 10][..], &short_string(b"")].concat())
        .await;
    broker.read_frame().await;
    let publish = [
        &[0, 60, 0, 40, 0, 0][..],
        &short_string(exchange.as_bytes()),
        &short_string(key.as_bytes()),
        &[0],
    ];
    broker.write_frame(1, 1, &publish.concat()).await;
    let size = (body.len() as u64).to_be_bytes();
    let has_only_a_correlation_id = (1_u16 << 10).to_be_bytes();
    let header = [
        &[0, 60, 0, 0][..],
        &size,
        &has_only_a_correlation_id,
        &short_string(id),
    ];
    broker.write_frame(2, 1, &header.concat()).await;
    broker.write_frame(3, 1, body).await;
    let close = [&[0, 20, 0, 40, 0, 200][..], &short_string(b"done"), &[0; 4]];
    broker.write_frame(1, 1, &close.concat()).await;
    broker.read_frame().await;
}

fn short_string(text: &[u8]) -> Vec<u8> {
    let size = u8::try_from(text.len()).expect("fits in u8");
    [&[size][..], text].concat()
}

fn long_string(text: &[u8]) -> Vec<u8> {
    let size = u32::try_from(text.len()).expect("fits in u32");
    [&size.to_be_bytes()[..], text].concat()
}

/// A raw AMQP 0-9-1 connection.
struct RawConnection(TcpStream);

impl RawConnection {
    async fn write_frame(&mut self, kind: u8, channel: u16, payload: &[u8]) {
        let size = u32::try_from(payload.len()).expect("fits in u32");
        let head = [&[kind][..], &channel.to_be_bytes(), &size.to_be_bytes()].concat();
        let frame = [&head[..], payload, b"\xce"].concat();
        self.0.write_all(&frame).await.expect("written");
    }

    async fn read_frame(&mut self) -> Vec<u8> {
        let mut head = [0; 7];
        self.0.read_exact(&mut head).await.expect("a frame");
        let size = u32::from_be_bytes([head[3], head[4], head[5], head[6]]);
        let mut payload = vec![0; size as usize + 1];
        self.0.read_exact(&mut payload).await.expect("a payload");
        payload
    }
}
