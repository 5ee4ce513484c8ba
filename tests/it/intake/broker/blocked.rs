//! A broker that is low on memory or disk space stops reading from publishers, and notifies them.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use url::Url;

use super::sms;
use crate::harness::{WAIT_TIMEOUT, World};

const BLOCKED_MESSAGE: &str = "the broker blocks publishing";

#[tokio::test(flavor = "multi_thread")]
async fn commands_report_a_blocked_broker_and_lose_nothing() {
    let world = World::new().await;
    let config = sms(&world);
    let blocking = config
        .clone()
        .broker_via(blocking_proxy(&world.broker.url).await);
    let publisher = world.publisher(&config).await;
    publisher.raw("sms", b"not JSON", None).await;
    let worker = world.start(&config).await;
    let quarantined =
        crate::harness::wait_until("it is quarantined", async || world.quarantine().await.pop());
    assert_eq!(quarantined.await.seen, 1);
    worker.stop().await;
    let dead = format!("{}.dead", config.queue("sms"));
    let (_connection, amqp) = world.broker.channel().await;
    amqp.basic_publish(
        "".into(),
        dead.as_str().into(),
        lapin::options::BasicPublishOptions::default(),
        b"{}",
        lapin::BasicProperties::default(),
    )
    .await
    .expect("published");
    crate::harness::wait_until("it is a dead letter", async || {
        (world.broker.ready(&dead).await.0 == 1).then_some(())
    })
    .await;

    let assert_blocked = async |line: &[&str], code| {
        let ended = tokio::time::timeout(WAIT_TIMEOUT, world.nuncio(&blocking, line)).await;
        let ended = ended.unwrap_or_else(|_| panic!("{line:?} does not exit"));
        let output = ended.stdout + &ended.stderr;
        assert!(output.contains(BLOCKED_MESSAGE), "{line:?}: {output}");
        assert_eq!(ended.code, Some(code), "{line:?}: {output}");
    };
    let message = ["--key", "a", "--to", "+442079460018", "--text", "Hello"];
    let publish = ["publish", "--channel", "sms"];
    assert_blocked(&[&publish[..], &message].concat(), 1).await;
    assert_blocked(&["redrive", "--channel", "sms"], 2).await;
    let release = ["quarantine", "release", "--all", "--yes", "--by", "anna"];
    assert_blocked(&release, 2).await;
    assert_blocked(&["check"], 1).await;

    crate::harness::wait_until("the dead letter is still there", async || {
        (world.broker.ready(&dead).await.0 == 1).then_some(())
    })
    .await;
    assert!(!world.quarantine().await[0].body.is_empty());
    let purge = lapin::options::QueuePurgeOptions::default();
    amqp.queue_purge(dead.into(), purge).await.expect("purged");
}

/// A proxy that blocks every connection that publishes, as the broker does during an alarm. A real alarm would stop all
/// other tests.
async fn blocking_proxy(broker: &Url) -> SocketAddr {
    let broker = broker.socket_addrs(|| Some(5672)).expect("an address")[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(broker).await.expect("connected");
            let (mut from_client, to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let to_client = Arc::new(Mutex::new(to_client));
            let responses = to_client.clone();
            tokio::spawn(async move {
                while let Ok(frame) = read_frame(&mut from_server).await {
                    if responses.lock().await.write_all(&frame).await.is_err() {
                        return;
                    }
                }
            });
            tokio::spawn(async move {
                let mut protocol_header = [0; 8];
                let read = from_client.read_exact(&mut protocol_header).await;
                read.expect("a protocol header");
                let _ = to_server.write_all(&protocol_header).await;
                while let Ok(frame) = read_frame(&mut from_client).await {
                    let is_publish = frame[0] == 1 && frame[7..11] == [0, 60, 0, 40];
                    if is_publish {
                        let _ = to_client.lock().await.write_all(&blocked_frame()).await;
                        // Stop reading, but keep the connection open.
                        std::future::pending::<()>().await;
                    }
                    if to_server.write_all(&frame).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

/// `connection.blocked`, with the broker's own reason.
fn blocked_frame() -> Vec<u8> {
    let reason = b"low on memory";
    let payload = [&[0, 10, 0, 60, reason.len() as u8][..], reason].concat();
    let head = [1, 0, 0, 0, 0, 0, payload.len() as u8];
    [&head[..], &payload, b"\xce"].concat()
}

/// Reads one AMQP 0-9-1 frame: type, channel, size, payload and end marker.
pub(super) async fn read_frame(from: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut frame = vec![0; 7];
    from.read_exact(&mut frame).await?;
    let size = u32::from_be_bytes([frame[3], frame[4], frame[5], frame[6]]);
    frame.resize(8 + size as usize, 0);
    from.read_exact(&mut frame[7..]).await?;
    Ok(frame)
}
