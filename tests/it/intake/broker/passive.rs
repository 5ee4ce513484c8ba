//! A broker that refuses passive declares, as RabbitMQ 4.2.6 and 4.3.0 do without the `configure` permission.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use url::Url;

use super::sms;
use crate::harness::World;

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_passive_declare_is_explained_by_check_and_by_the_worker() {
    let world = World::new().await;
    let config = sms(&world).broker_via(refusing_declares(&world.broker.url).await);
    let checked = world.nuncio(&config, &["check"]).await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
    let mut worker = world.spawn(&config, &[]);
    let logged = worker.wait_for_log("the queue is not available").await;
    for output in [checked.stdout, logged] {
        for part in ["ACCESS_REFUSED", "4.2.6 and 4.3.0", "`configure`"] {
            assert!(output.contains(part), "{part}: {output}");
        }
    }
}

/// A proxy that turns every declare into one that the broker refuses: not passive, and with a reserved name.
pub async fn refusing_declares(broker: &Url) -> SocketAddr {
    let broker = broker.socket_addrs(|| Some(5672)).expect("an address")[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(broker).await.expect("connected");
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
            tokio::spawn(async move {
                let mut header = [0; 8];
                from_client.read_exact(&mut header).await?;
                to_server.write_all(&header).await?;
                while let Ok(mut frame) = read_frame(&mut from_client).await {
                    spoil_declare(&mut frame);
                    to_server.write_all(&frame).await?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    address
}

/// The payload has the class, the method, a reserved field, the name, an exchange's type, and the flags.
fn spoil_declare(frame: &mut [u8]) {
    const NAME: usize = 13;
    let strings = match frame {
        [1, _, _, _, _, _, _, 0, 40, 0, 10, ..] => 2,
        [1, _, _, _, _, _, _, 0, 50, 0, 10, ..] => 1,
        _ => return,
    };
    frame[NAME + 1..NAME + 5].copy_from_slice(b"amq.");
    let flags = (0..strings).fold(NAME, |at, _| at + 1 + usize::from(frame[at]));
    frame[flags] &= !1;
}

/// Reads one AMQP 0-9-1 frame: type, channel, size, payload and end marker.
pub async fn read_frame(from: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut frame = vec![0; 7];
    from.read_exact(&mut frame).await?;
    let size = u32::from_be_bytes([frame[3], frame[4], frame[5], frame[6]]);
    frame.resize(8 + size as usize, 0);
    from.read_exact(&mut frame[7..]).await?;
    Ok(frame)
}
