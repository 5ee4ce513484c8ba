//! An uplink of limited bandwidth, which all connections through it share.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Connections take turns with this many bytes.
const CHUNK_BYTES: usize = 4096;

/// Idle time that may be made up for, since timers are late.
const MAX_CREDIT: Duration = Duration::from_millis(20);

/// Forwards to servers, and limits only the clients' bytes. It stops when dropped.
pub struct SlowLink {
    bytes_per_second: f64,
    /// When the bytes that were read so far have passed.
    free_at: Arc<Mutex<Instant>>,
    listeners: JoinSet<()>,
}

impl SlowLink {
    pub fn new(bytes_per_second: f64) -> Self {
        Self {
            bytes_per_second,
            free_at: Arc::new(Mutex::new(Instant::now())),
            listeners: JoinSet::new(),
        }
    }

    /// An address that leads to `server` over this link.
    pub async fn forward(&mut self, server: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("the socket is bound");
        let (rate, free_at) = (self.bytes_per_second, self.free_at.clone());
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(connection(client, server, rate, free_at.clone()));
            }
        });
        address
    }
}

async fn connection(
    mut client: TcpStream,
    server: SocketAddr,
    rate: f64,
    free_at: Arc<Mutex<Instant>>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let up = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let read @ 1.. = from_client.read(&mut chunk).await? {
            let passed_at = {
                let mut free_at = free_at.lock().expect("the lock is not poisoned");
                *free_at = (*free_at).max(Instant::now() - MAX_CREDIT)
                    + Duration::from_secs_f64(read as f64 / rate);
                *free_at
            };
            sleep_until(passed_at).await;
            to_server.write_all(&chunk[..read]).await?;
        }
        to_server.shutdown().await
    };
    let down = async {
        tokio::io::copy(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await
    };
    let (up, down) = tokio::join!(up, down);
    up.and(down)
}
