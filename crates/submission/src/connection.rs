//! One client's connection. Replies are buffered until the input runs out, so pipelined commands get one packet.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::SmtpServer;
use super::reply::Reply;
use nuncio_engine::intake::refusals::Refusal;

/// The longest command line. RFC 5321 asks for 512 bytes, and more for parameters and credentials.
const MAX_LINE_BYTES: usize = 4096;

/// The size of one read, and of a TLS record.
const READ_BYTES: usize = 16 << 10;

/// The time from connecting to logging in, including the TLS handshake.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(1);

/// How long the last replies may wait for a client that does not read.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a session may go on after its listener has closed. A client that gets 421 for its QUIT raises an error, and its
/// job sends the email again. An idle connection delays shutdown by this much.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// In `nuncio dev`, where a pooled connection would delay every reset.
const DEV_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(100);

/// It has no reply, and so no code.
const FAILED_HANDSHAKE: Refusal = Refusal {
    protocol: "smtp",
    code: 0,
    reason: "tls_handshake",
    caller: None,
    channel: None,
    loses_message: false,
};

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The end of a connection, with the last reply if the client can still read one.
pub(super) struct Closing(pub(super) Option<Reply>);

pub(super) struct Connection {
    server: Arc<SmtpServer>,
    stream: Box<dyn Stream>,
    /// Received, and not yet consumed.
    pub(super) input: BytesMut,
    output: BytesMut,
    /// Completes when the client has taken too long, or the connection is evicted.
    timer: BoxFuture<'static, ()>,
    /// Completes when the client has had its time to end the session during shutdown.
    shutdown_timer: BoxFuture<'static, ()>,
}

impl Connection {
    pub(super) fn new(server: Arc<SmtpServer>, stream: TcpStream) -> Self {
        // Without it, replies are only slower.
        let _ = stream.set_nodelay(true);
        server.connections.open().inc();
        Self {
            timer: timer(&server, LOGIN_TIMEOUT),
            shutdown_timer: shutdown_timer(&server),
            server,
            stream: Box::new(stream),
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }

    pub(super) fn restart_timer(&mut self, limit: Duration) {
        self.timer = timer(&self.server, limit);
    }

    /// Call this after an email, whose commit may have used up the time for QUIT. No further email can begin.
    pub(super) fn restart_shutdown_timer(&mut self) {
        self.shutdown_timer = shutdown_timer(&self.server);
    }

    pub(super) fn reply(&mut self, reply: &Reply) {
        if reply.code >= 400 {
            self.server.metrics.errors(reply.code).inc();
        }
        self.output.extend_from_slice(reply.render().as_bytes());
    }

    /// The next line, with its line ending.
    pub(super) async fn read_line(&mut self) -> Result<BytesMut, Closing> {
        loop {
            let mut line = self.input.iter().take(MAX_LINE_BYTES);
            if let Some(end) = line.position(|byte| *byte == b'\n') {
                return Ok(self.input.split_to(end + 1));
            }
            if self.input.len() >= MAX_LINE_BYTES {
                let text = format!("the line exceeds {MAX_LINE_BYTES} bytes");
                return Err(Closing(Some(Reply::new(500, "5.5.2", text))));
            }
            self.read_more().await?;
        }
    }

    /// Sends the buffered replies, and waits for more input.
    pub(super) async fn read_more(&mut self) -> Result<(), Closing> {
        self.input.reserve(READ_BYTES);
        let read = async {
            self.stream.write_all_buf(&mut self.output).await?;
            self.stream.flush().await?;
            self.stream.read_buf(&mut self.input).await
        };
        match wait_for_client(&mut self.shutdown_timer, &mut self.timer, read).await? {
            0 => Err(Closing(None)),
            _ => Ok(()),
        }
    }

    /// Sends the buffered replies, and performs the handshake.
    pub(super) async fn start_tls(&mut self) -> Result<(), Closing> {
        let certificate = self.server.certificate.as_ref().ok_or(Closing(None))?;
        let acceptor = certificate.acceptor();
        // Anyone on the path could have appended these bytes (RFC 3207, 6).
        self.input.clear();
        // After a failed handshake, nothing more is written to the client.
        let mut plain = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        let mut output = self.output.split();
        let refusals = &self.server.api.refusals;
        let handshake = async move {
            plain.write_all_buf(&mut output).await?;
            // A load balancer's probe closes without sending a byte, and is not logged.
            let mut plain = BufReader::with_capacity(1, plain);
            if plain.fill_buf().await?.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            acceptor.accept(plain).await.inspect_err(|error| {
                let detail = format!("the TLS handshake failed: {error}; check the certificate and the client's TLS settings");
                refusals.record(FAILED_HANDSHAKE, 1, None, None, &detail);
            })
        };
        let encrypted =
            wait_for_client(&mut self.shutdown_timer, &mut self.timer, handshake).await?;
        self.stream = Box::new(encrypted);
        Ok(())
    }

    pub(super) async fn close(mut self, Closing(reply): Closing) {
        if let Some(reply) = reply {
            self.reply(&reply);
        }
        let close = async {
            self.stream.write_all_buf(&mut self.output).await?;
            self.stream.shutdown().await
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.connections.open().dec();
    }
}

fn timer(server: &SmtpServer, limit: Duration) -> BoxFuture<'static, ()> {
    let connections = server.connections.clone();
    Box::pin(async move { connections.expire_after(limit).await })
}

fn shutdown_timer(server: &SmtpServer) -> BoxFuture<'static, ()> {
    let stop = server.stop.clone();
    let limit = if server.api.callers.dev.is_some() {
        DEV_SHUTDOWN_TIMEOUT
    } else {
        SHUTDOWN_TIMEOUT
    };
    // Twice this and a commit must fit into the grace period.
    let limit = limit.min(server.config.shutdown_grace / 3);
    Box::pin(async move {
        stop.cancelled().await;
        sleep(limit).await;
    })
}

/// Only a connection that waits for its client is closed, so a commit is never interrupted.
async fn wait_for_client<T>(
    shutdown_timer: &mut BoxFuture<'static, ()>,
    timer: &mut BoxFuture<'static, ()>,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, Closing> {
    let reply = tokio::select! {
        // In this order, so that a client that never pauses cannot outlast the other two.
        biased;
        () = shutdown_timer => Reply::shutting_down(),
        () = timer => Reply::new(421, "4.4.2", "timeout, or too many connections; reconnect"),
        result = work => return result.map_err(|error| {
            tracing::debug!(%error, "an SMTP connection failed");
            Closing(None)
        }),
    };
    Err(Closing(Some(reply)))
}
