//! A broker that is short of memory or disk space reads nothing more from who publishes, and says so.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use url::Url;

use super::sms;
use crate::harness::{PATIENCE, World};

const WORDS: &str = "the broker blocks publishing";

#[tokio::test(flavor = "multi_thread")]
async fn who_publishes_to_a_broker_that_blocks_it_is_told_so_and_nothing_is_lost() {
    let world = World::new().await;
    let config = sms(&world);
    let blocking = config
        .clone()
        .broker_through(blocking(&world.broker.url).await);
    let publisher = world.publisher(&config).await;
    publisher.raw("sms", b"not JSON", None).await;
    let worker = world.start(&config).await;
    let kept =
        crate::harness::wait_until("it is quarantined", async || world.quarantine().await.pop());
    assert_eq!(kept.await.seen, 1);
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

    let told = async |line: &[&str], code| {
        let ended = tokio::time::timeout(PATIENCE, world.nuncio(&blocking, line)).await;
        let ended = ended.unwrap_or_else(|_| panic!("{line:?} does not end"));
        let said = ended.stdout + &ended.stderr;
        assert!(said.contains(WORDS), "{line:?}: {said}");
        assert_eq!(ended.code, Some(code), "{line:?}: {said}");
    };
    let message = ["--key", "a", "--to", "+442079460018", "--text", "Hello"];
    let publish = ["publish", "--channel", "sms"];
    told(&[&publish[..], &message].concat(), 1).await;
    told(&["redrive", "--channel", "sms"], 2).await;
    let release = ["quarantine", "release", "--all", "--yes", "--by", "anna"];
    told(&release, 2).await;
    told(&["check"], 1).await;

    crate::harness::wait_until("the dead letter is still there", async || {
        (world.broker.ready(&dead).await.0 == 1).then_some(())
    })
    .await;
    assert!(!world.quarantine().await[0].body.is_empty());
    let purge = lapin::options::QueuePurgeOptions::default();
    amqp.queue_purge(dead.into(), purge).await.expect("purged");
}

/// A proxy before the broker that blocks every connection on which somebody publishes, as the broker does during an
/// alarm. Such an alarm itself would stop every other test.
async fn blocking(broker: &Url) -> SocketAddr {
    let broker = broker.socket_addrs(|| Some(5672)).expect("an address")[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(broker).await.expect("it is there");
            let (mut from_client, to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let to_client = Arc::new(Mutex::new(to_client));
            let answers = to_client.clone();
            tokio::spawn(async move {
                while let Ok(frame) = frame(&mut from_server).await {
                    if answers.lock().await.write_all(&frame).await.is_err() {
                        return;
                    }
                }
            });
            tokio::spawn(async move {
                let mut greeting = [0; 8];
                let greeted = from_client.read_exact(&mut greeting).await;
                greeted.expect("a protocol header");
                let _ = to_server.write_all(&greeting).await;
                while let Ok(frame) = frame(&mut from_client).await {
                    let is_publish = frame[0] == 1 && frame[7..11] == [0, 60, 0, 40];
                    if is_publish {
                        let _ = to_client.lock().await.write_all(&blocked()).await;
                        // What follows is not read, and the connection stays.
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
fn blocked() -> Vec<u8> {
    let reason = b"low on memory";
    let payload = [&[0, 10, 0, 60, reason.len() as u8][..], reason].concat();
    let head = [1, 0, 0, 0, 0, 0, payload.len() as u8];
    [&head[..], &payload, b"\xce"].concat()
}

/// One whole frame of AMQP 0-9-1: kind, channel, size, payload, end.
pub(super) async fn frame(from: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut frame = vec![0; 7];
    from.read_exact(&mut frame).await?;
    let size = u32::from_be_bytes([frame[3], frame[4], frame[5], frame[6]]);
    frame.resize(8 + size as usize, 0);
    from.read_exact(&mut frame[7..]).await?;
    Ok(frame)
}
