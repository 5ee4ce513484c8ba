//! Recovery from a deleted queue, whether or not the broker notifies its consumers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::join_all;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use url::Url;

use super::sms;
use crate::harness::{Channel, Supports, World, wait_until};
use crate::intake::broker::passive::{read_frame, refusing_declares};

#[tokio::test(flavor = "multi_thread")]
async fn a_silently_deleted_queue_is_redeclared_and_consumed() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let silent = cancel_proxy(&world.broker.url, CancelMode::Swallow).await;
    let worker = world
        .start(&config.clone().broker_via(silent.address))
        .await;
    publisher.send("sms", "before").await;
    world.wait_until_terminal(1).await;
    silent.wait_for_checks(1).await;
    publisher.send("sms", "between").await;
    world.wait_until_terminal(2).await;

    let queue = config.queue("sms");
    world.broker.delete_queue(&queue).await;
    wait_until("the queue exists again and has a consumer", async || {
        let queues = world.broker.queues().await;
        (queues.get(&queue)?.1 == 1).then_some(())
    })
    .await;
    publisher.send("sms", "behind").await;
    let rows = world.wait_until_terminal(3).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    assert_eq!(
        world.count_log_lines("the subscription ended; subscribing again"),
        1
    );
    worker.stop().await;
    world.audit(&config).await;
}

/// A cancel can make a quorum queue redeliver a message. This queue is classic, so that a slow count cannot cause one.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_consumer_does_not_cancel_a_working_subscription() {
    let world = World::new().await;
    let config = sms(&world);
    let proxy = cancel_proxy(&world.broker.url, CancelMode::Pass).await;
    let _worker = world.start(&config.broker_via(proxy.address)).await;
    proxy.wait_for_checks(2).await;
    assert_eq!(proxy.unsubscribing.load(Ordering::Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_may_not_inspect_its_queue_resubscribes_without_ending_its_session() {
    let world = World::new().await;
    let mut config = sms(&world);
    let publisher = world.publisher(&config).await;
    config.declare = false;
    let mut config = config.broker_via(refusing_declares(&world.broker.url).await);
    let proxy = cancel_proxy(config.broker_url(), CancelMode::Pass).await;
    let _worker = world.start(&config.broker_via(proxy.address)).await;
    wait_until("the idle consumer resubscribes", async || {
        (proxy.unsubscribing.load(Ordering::Relaxed) > 0).then_some(())
    })
    .await;
    publisher.send("sms", "after").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    assert_eq!(world.count_log_lines("the subscription ended"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_workers_resubscribe_to_a_queue_that_was_silently_replaced() {
    let world = World::new().await;
    let config = sms(&world);
    let mut workers = Vec::new();
    for _ in 0..2 {
        let proxy = cancel_proxy(&world.broker.url, CancelMode::Swallow).await;
        let worker = world.start(&config.clone().broker_via(proxy.address)).await;
        workers.push((proxy, worker));
    }
    let queue = config.queue("sms");
    let wait_for_both = async || {
        wait_until("the queue has both consumers", async || {
            (world.broker.queues().await.get(&queue)?.1 == 2).then_some(())
        })
        .await;
    };
    wait_for_both().await;
    // The first check may have begun before the other worker subscribed.
    join_all(workers.iter().map(|(proxy, _)| proxy.wait_for_checks(2))).await;
    world.broker.delete_queue(&queue).await;
    wait_for_both().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_deleted_while_deliveries_wait_for_a_slot_is_redeclared() {
    // The cancellation must cause the repair, before the idle consumer's check does.
    let world = World::new().await.with_real_intervals();
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(1);
    let config = world.config().channel(channel);
    let proxy = cancel_proxy(&world.broker.url, CancelMode::Pass).await;
    let first = World::reference("sms", "order-1");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    let publisher = world.publisher(&config).await;
    let keys = (1..=3).map(|n| ("sms".to_owned(), format!("order-{n}")));
    publisher.send_all(keys).await;
    let worker = world.start(&config.clone().broker_via(proxy.address)).await;
    // The first holds the slot. The cancellation arrives behind the two deliveries that wait for it.
    world.sandbox.wait_for_sends(first, 1).await;
    let queue = config.queue("sms");
    world.broker.delete_queue(&queue).await;
    wait_until("the worker receives the cancellation", async || {
        (proxy.cancelled.load(Ordering::Relaxed) == 1).then_some(())
    })
    .await;
    world.sandbox.release().await;
    world.wait_until_terminal(3).await;
    wait_until("the queue exists again and has a consumer", async || {
        let queues = world.broker.queues().await;
        (queues.get(&queue)?.1 == 1).then_some(())
    })
    .await;
    assert_eq!(
        world.count_log_lines("the subscription ended; subscribing again"),
        1
    );
    assert_eq!(
        world.count_log_lines("cannot subscribe to the queue again"),
        0,
        "the broker had reported the deletion"
    );
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_delivered_during_resubscription_is_sent() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let proxy = cancel_proxy(&world.broker.url, CancelMode::Hold).await;
    let worker = world.start(&config.clone().broker_via(proxy.address)).await;
    let wait_for_count = async |what: &str, counter: &AtomicU32, times: u32| {
        wait_until(what, async || {
            (counter.load(Ordering::Relaxed) >= times).then_some(())
        })
        .await;
    };
    wait_for_count("the worker begins to resubscribe", &proxy.unsubscribing, 1).await;
    publisher.send("sms", "between").await;
    wait_for_count("the message is delivered", &proxy.delivered, 1).await;
    proxy.may_unsubscribe.cancel();
    let rows = world.wait_until_terminal(1).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    worker.stop().await;
    world.audit(&config).await;
}

/// What the proxy does with a `basic.cancel`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CancelMode {
    Pass,
    /// Drops the broker's.
    Swallow,
    /// Provokes the worker's by reporting a second consumer except in its checks. Holds it until `may_unsubscribe` fires.
    Hold,
}

/// A proxy in front of the broker that counts consumer frames.
struct CancelProxy {
    address: SocketAddr,
    /// How often the worker has inspected the queue on the AMQP channel of its subscription.
    checked: Arc<AtomicU32>,
    cancelled: Arc<AtomicU32>,
    delivered: Arc<AtomicU32>,
    unsubscribing: Arc<AtomicU32>,
    may_unsubscribe: CancellationToken,
}

impl CancelProxy {
    /// Waits until the idle consumer has checked its subscription this many more times.
    async fn wait_for_checks(&self, times: u32) {
        let total = self.checked.load(Ordering::Relaxed) + times;
        wait_until("the idle consumer checks its subscription", async || {
            (self.checked.load(Ordering::Relaxed) >= total).then_some(())
        })
        .await;
    }
}

async fn cancel_proxy(broker: &Url, mode: CancelMode) -> CancelProxy {
    let broker = broker.socket_addrs(|| Some(5672)).expect("an address")[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let proxy = CancelProxy {
        address: listener.local_addr().expect("bound"),
        checked: Arc::default(),
        cancelled: Arc::default(),
        delivered: Arc::default(),
        unsubscribing: Arc::default(),
        may_unsubscribe: CancellationToken::new(),
    };
    let (checked, cancelled) = (proxy.checked.clone(), proxy.cancelled.clone());
    let (delivered, unsubscribing) = (proxy.delivered.clone(), proxy.unsubscribing.clone());
    let may_unsubscribe = proxy.may_unsubscribe.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (checked, cancelled) = (checked.clone(), cancelled.clone());
            let (delivered, unsubscribing) = (delivered.clone(), unsubscribing.clone());
            let may_unsubscribe = may_unsubscribe.clone();
            let server = TcpStream::connect(broker).await.expect("connected");
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            tokio::spawn(async move {
                let mut header = [0; 8];
                from_client.read_exact(&mut header).await?;
                to_server.write_all(&header).await?;
                loop {
                    let frame = read_frame(&mut from_client).await?;
                    if is_method(&frame, BASIC_CANCEL) {
                        unsubscribing.fetch_add(1, Ordering::Relaxed);
                        if mode == CancelMode::Hold {
                            may_unsubscribe.cancelled().await;
                        }
                    }
                    to_server.write_all(&frame).await?;
                }
                #[expect(unreachable_code, reason = "it sets the error type of the block")]
                std::io::Result::Ok(())
            });
            tokio::spawn(async move {
                let mut consuming = None;
                while let Ok(mut frame) = read_frame(&mut from_server).await {
                    let amqp_channel = Some([frame[1], frame[2]]);
                    if is_method(&frame, BASIC_CONSUME_OK) {
                        consuming = amqp_channel;
                    }
                    let has_counts = is_method(&frame, QUEUE_DECLARE_OK);
                    let is_check = has_counts && amqp_channel == consuming;
                    if has_counts && !is_check && mode == CancelMode::Hold {
                        // The consumer count precedes the end marker.
                        let end = frame.len() - 1;
                        frame[end - 4..end].copy_from_slice(&2_u32.to_be_bytes());
                    }
                    let cancel = is_method(&frame, BASIC_CANCEL);
                    let is_delivery = is_method(&frame, BASIC_DELIVER);
                    delivered.fetch_add(u32::from(is_delivery), Ordering::Relaxed);
                    let swallowed = cancel && mode == CancelMode::Swallow;
                    if !swallowed && to_client.write_all(&frame).await.is_err() {
                        return;
                    }
                    checked.fetch_add(u32::from(is_check), Ordering::Relaxed);
                    cancelled.fetch_add(u32::from(cancel), Ordering::Relaxed);
                }
            });
        }
    });
    proxy
}

const QUEUE_DECLARE_OK: [u8; 2] = [50, 11];
const BASIC_CONSUME_OK: [u8; 2] = [60, 21];
const BASIC_CANCEL: [u8; 2] = [60, 30];
const BASIC_DELIVER: [u8; 2] = [60, 60];

fn is_method(frame: &[u8], [class, method]: [u8; 2]) -> bool {
    frame[0] == 1 && frame[7..11] == [0, class, 0, method]
}
