//! The broker's message size limit.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use url::Url;

use super::passive::read_frame;
use super::sms;
use crate::harness::World;

/// The largest message that nuncio reads.
const MAX_MESSAGE_BYTES: u64 = 256 * 1024;

const REMEDY: &str = "set `max_message_size = 262144` in rabbitmq.conf";

#[tokio::test(flavor = "multi_thread")]
async fn check_recommends_lowering_an_excessive_max_message_size() {
    let world = World::new().await;
    let config = sms(&world);
    let limited = config
        .clone()
        .broker_via(size_limiting_proxy(&world.broker.url).await);
    for (config, has_remedy) in [(config, true), (limited, false)] {
        let checked = world.nuncio(&config, &["check"]).await;
        assert_eq!(checked.code, Some(0), "{}", checked.stdout);
        assert!(checked.stdout.contains("ok       the broker"));
        assert_eq!(
            checked.stdout.contains(REMEDY),
            has_remedy,
            "{}",
            checked.stdout
        );
    }
    assert!(world.broker.queues().await.is_empty());
}

/// A proxy that rejects large messages, like a broker with `max_message_size` set. The real setting would affect all
/// other tests.
async fn size_limiting_proxy(broker: &Url) -> SocketAddr {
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
                let mut refused = None;
                while let Ok(frame) = read_frame(&mut from_client).await {
                    let channel = [frame[1], frame[2]];
                    let is_header = frame[0] == 2;
                    if is_header && body_size(&frame) > MAX_MESSAGE_BYTES {
                        refused = Some(channel);
                        let _ = to_client
                            .lock()
                            .await
                            .write_all(&close_frame(channel))
                            .await;
                    }
                    // Discard the remaining frames of a rejected message.
                    if refused != Some(channel) && to_server.write_all(&frame).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

/// The body size in a content header, which follows the class and the weight.
fn body_size(header: &[u8]) -> u64 {
    let size = header[11..19].try_into().expect("eight bytes");
    u64::from_be_bytes(size)
}

/// The `channel.close` with which RabbitMQ rejects an oversized `basic.publish`.
fn close_frame(channel: [u8; 2]) -> Vec<u8> {
    let reason =
        b"PRECONDITION_FAILED - message size 4194304 is larger than configured max size 262144";
    let code = 406_u16.to_be_bytes();
    let method = [&[0, 20, 0, 40][..], &code, &[reason.len() as u8], reason];
    let payload = [&method.concat()[..], &[0, 60, 0, 40]].concat();
    let size = (payload.len() as u32).to_be_bytes();
    [&[1][..], &channel, &size, &payload, b"\xce"].concat()
}
