//! Recovery from a deleted queue, whether or not the broker notifies its consumers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use url::Url;

use crate::harness::{Channel, Supports, World, wait_until};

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
    let subscriptions = silent.subscribed.load(Ordering::Relaxed);
    wait_until("the idle consumer resubscribes", async || {
        (silent.subscribed.load(Ordering::Relaxed) > subscriptions).then_some(())
    })
    .await;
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

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_deleted_while_deliveries_wait_for_a_slot_is_redeclared() {
    // The cancellation must cause the repair, before a renewal does.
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
    /// Holds the worker's until `may_unsubscribe` fires.
    Hold,
}

/// A proxy in front of the broker that counts consumer frames.
struct CancelProxy {
    address: SocketAddr,
    subscribed: Arc<AtomicU32>,
    cancelled: Arc<AtomicU32>,
    delivered: Arc<AtomicU32>,
    unsubscribing: Arc<AtomicU32>,
    may_unsubscribe: CancellationToken,
}

async fn cancel_proxy(broker: &Url, mode: CancelMode) -> CancelProxy {
    let broker = broker.socket_addrs(|| Some(5672)).expect("an address")[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let proxy = CancelProxy {
        address: listener.local_addr().expect("bound"),
        subscribed: Arc::default(),
        cancelled: Arc::default(),
        delivered: Arc::default(),
        unsubscribing: Arc::default(),
        may_unsubscribe: CancellationToken::new(),
    };
    let (subscribed, cancelled) = (proxy.subscribed.clone(), proxy.cancelled.clone());
    let (delivered, unsubscribing) = (proxy.delivered.clone(), proxy.unsubscribing.clone());
    let may_unsubscribe = proxy.may_unsubscribe.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (subscribed, cancelled) = (subscribed.clone(), cancelled.clone());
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
                    if is_basic_method(&frame, 30) && mode == CancelMode::Hold {
                        unsubscribing.fetch_add(1, Ordering::Relaxed);
                        may_unsubscribe.cancelled().await;
                    }
                    to_server.write_all(&frame).await?;
                }
                #[expect(unreachable_code, reason = "it sets the error type of the block")]
                std::io::Result::Ok(())
            });
            tokio::spawn(async move {
                while let Ok(frame) = read_frame(&mut from_server).await {
                    let (consume_ok, cancel) =
                        (is_basic_method(&frame, 21), is_basic_method(&frame, 30));
                    delivered.fetch_add(u32::from(is_basic_method(&frame, 60)), Ordering::Relaxed);
                    let swallowed = cancel && mode == CancelMode::Swallow;
                    if !swallowed && to_client.write_all(&frame).await.is_err() {
                        return;
                    }
                    subscribed.fetch_add(u32::from(consume_ok), Ordering::Relaxed);
                    cancelled.fetch_add(u32::from(cancel), Ordering::Relaxed);
                }
            });
        }
    });
    proxy
}

/// Whether a frame is this method of the class `basic`.
fn is_basic_method(frame: &[u8], method: u8) -> bool {
    frame[0] == 1 && frame[7..11] == [0, 60, 0, method]
}

/// Reads one AMQP 0-9-1 frame: type, channel, size, payload and end marker.
async fn read_frame(from: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut frame = vec![0; 7];
    from.read_exact(&mut frame).await?;
    let size = u32::from_be_bytes([frame[3], frame[4], frame[5], frame[6]]);
    frame.resize(8 + size as usize, 0);
    from.read_exact(&mut frame[7..]).await?;
    Ok(frame)
}
