//! How large the messages are that the broker lets through.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use url::Url;

use super::blocked::frame;
use super::sms;
use crate::harness::World;

/// What nuncio reads of a message, in bytes.
const READ: u64 = 256 * 1024;

const REMEDY: &str = "set `max_message_size = 262144` in rabbitmq.conf";

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_remedy_where_the_broker_takes_far_larger_messages_than_nuncio_reads() {
    let world = World::new().await;
    let config = sms(&world);
    let limited = config
        .clone()
        .broker_through(limited(&world.broker.url).await);
    for (config, is_said) in [(config, true), (limited, false)] {
        let checked = world.nuncio(&config, &["check"]).await;
        assert_eq!(checked.code, Some(0), "{}", checked.stdout);
        assert!(checked.stdout.contains("ok       the broker"));
        assert_eq!(
            checked.stdout.contains(REMEDY),
            is_said,
            "{}",
            checked.stdout
        );
    }
    assert!(world.broker.queues().await.is_empty());
}

/// A proxy before the broker that refuses larger messages, as one does with that in its configuration. It would be
/// the same for every other test.
async fn limited(broker: &Url) -> SocketAddr {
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
                let mut refused = None;
                while let Ok(frame) = frame(&mut from_client).await {
                    let channel = [frame[1], frame[2]];
                    let is_header = frame[0] == 2;
                    if is_header && body_size(&frame) > READ {
                        refused = Some(channel);
                        let _ = to_client.lock().await.write_all(&closed(channel)).await;
                    }
                    // The rest of a message that was refused is read and dropped.
                    if refused != Some(channel) && to_server.write_all(&frame).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

/// What a content header says, behind the class and the weight.
fn body_size(header: &[u8]) -> u64 {
    let size = header[11..19].try_into().expect("eight bytes");
    u64::from_be_bytes(size)
}

/// `channel.close`, in RabbitMQ's words for `basic.publish`.
fn closed(channel: [u8; 2]) -> Vec<u8> {
    let words =
        b"PRECONDITION_FAILED - message size 4194304 is larger than configured max size 262144";
    let code = 406_u16.to_be_bytes();
    let method = [&[0, 20, 0, 40][..], &code, &[words.len() as u8], words];
    let payload = [&method.concat()[..], &[0, 60, 0, 40]].concat();
    let size = (payload.len() as u32).to_be_bytes();
    [&[1][..], &channel, &size, &payload, b"\xce"].concat()
}
