//! An SMTP relay with the limits of a hosted one, served in this process.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// What the relay allows. The default is unlimited.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelayLimits {
    /// Further connections are greeted with 421.
    pub connections: Option<usize>,
    /// The next `MAIL FROM` gets 421, and the connection is closed.
    pub mails_per_connection: Option<u64>,
    /// Time from the end of a mail to its 250.
    pub latency: Duration,
}

/// Totals since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelayCounts {
    /// Mails accepted.
    pub mails: u64,
    /// Connections greeted with 220.
    pub connections: u64,
    /// Connections greeted with 421.
    pub refused: u64,
    /// Connections closed because of `mails_per_connection`.
    pub closed: u64,
}

/// A relay that stops when dropped.
pub struct SmtpRelay {
    /// Where it listens.
    pub address: SocketAddr,
    state: Arc<State>,
    _task: AbortOnDropHandle<()>,
}

struct State {
    limits: RelayLimits,
    slots: Semaphore,
    counts: Mutex<RelayCounts>,
}

impl SmtpRelay {
    /// Serves one on a free port.
    pub async fn serve(limits: RelayLimits) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let state = Arc::new(State {
            limits,
            slots: Semaphore::new(limits.connections.unwrap_or(Semaphore::MAX_PERMITS)),
            counts: Mutex::default(),
        });
        Self {
            address: listener.local_addr().expect("the socket is bound"),
            state: state.clone(),
            _task: AbortOnDropHandle::new(tokio::spawn(async move {
                let mut sessions = JoinSet::new();
                while let Ok((stream, _)) = listener.accept().await {
                    sessions.spawn(session(stream, state.clone()));
                }
            })),
        }
    }

    /// The lines of a `[providers.NAME]` that sends to it.
    pub fn provider(&self) -> String {
        let address = self.address;
        format!("kind = \"smtp\"\nurl = \"smtp://{address}\"\nplain = true\n")
    }

    /// The current totals.
    pub fn counts(&self) -> RelayCounts {
        *self.state.counts.lock().expect("the lock is not poisoned")
    }
}

async fn session(mut stream: TcpStream, state: Arc<State>) -> io::Result<()> {
    let counts = || state.counts.lock().expect("the lock is not poisoned");
    stream.set_nodelay(true)?;
    let Ok(slot) = state.slots.try_acquire() else {
        counts().refused += 1;
        return stream
            .write_all(b"421 4.7.0 Error: too many connections\r\n")
            .await;
    };
    counts().connections += 1;
    let (reader, mut writer) = stream.split();
    writer.write_all(b"220 relay.test ESMTP\r\n").await?;
    let mut lines = BufReader::new(reader).lines();
    let mut read = async move || {
        let line = lines.next_line().await?;
        line.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))
    };
    let mut mails = 0;
    let last_reply = loop {
        let reply = match read().await?.get(..4) {
            Some("EHLO") => "250-relay.test\r\n250 8BITMIME\r\n",
            Some("MAIL") if state.limits.mails_per_connection == Some(mails) => {
                counts().closed += 1;
                break "421 4.7.0 too many messages in this connection\r\n";
            }
            Some("DATA") => {
                writer.write_all(b"354 End data with a dot\r\n").await?;
                while read().await? != "." {}
                mails += 1;
                counts().mails += 1;
                tokio::time::sleep(state.limits.latency).await;
                "250 2.0.0 Ok: queued\r\n"
            }
            Some("QUIT") => break "221 2.0.0 Bye\r\n",
            _ => "250 2.0.0 Ok\r\n",
        };
        writer.write_all(reply.as_bytes()).await?;
    };
    // A client that reconnects immediately finds its slot free.
    drop(slot);
    writer.write_all(last_reply.as_bytes()).await
}
