//! Posts to the HTTP API over a fixed number of connections.
//!
//! The requests are rendered in advance and written to blocking sockets. A general HTTP client would take a large part
//! of each round trip, above all in an unoptimized build of the benchmark, and so pull every ratio towards 1.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use anyhow::Context as _;
use tokio::task::JoinSet;

use super::meter::TIMEOUT;

/// How an application posts.
#[derive(Clone, Copy)]
pub(super) struct Client {
    connections: usize,
    /// Messages per request. More than one are posted as an array.
    batch: usize,
}

impl Client {
    pub(super) const SERIAL: Self = Self {
        connections: 1,
        batch: 1,
    };

    pub(super) const PARALLEL: Self = Self {
        connections: 32,
        batch: 1,
    };

    /// The largest batches that the API accepts, over enough connections to keep both of a channel's claimers busy.
    pub(super) const BATCHED: Self = Self {
        connections: 2,
        batch: 500,
    };

    pub(super) fn prepare(self, server: SocketAddr, messages: &[String]) -> Posts {
        let mut requests = vec![Vec::new(); self.connections];
        for (index, batch) in messages.chunks(self.batch).enumerate() {
            let mut body = batch.join(",");
            if self.batch > 1 {
                body = format!("[{body}]");
            }
            requests[index % self.connections].push(format!(
                "POST /v1/notifications HTTP/1.1\r\nhost: {server}\r\ncontent-type: application/json\r\n\
                 content-length: {}\r\n\r\n{body}",
                body.len()
            ));
        }
        Posts { server, requests }
    }
}

pub(super) struct Posts {
    server: SocketAddr,
    /// One list for each connection.
    requests: Vec<Vec<String>>,
}

impl Posts {
    /// Fails unless every response is a 2xx. A batch gets one even if a message is refused, so the caller must count
    /// what arrives.
    pub(super) async fn send(self) -> anyhow::Result<()> {
        let (server, mut connections) = (self.server, JoinSet::new());
        for requests in self.requests {
            connections.spawn_blocking(move || send_serially(server, &requests));
        }
        connections.join_all().await.into_iter().collect()
    }
}

fn send_serially(server: SocketAddr, requests: &[String]) -> anyhow::Result<()> {
    let stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut connection = BufReader::new(stream);
    for request in requests {
        connection.get_mut().write_all(request.as_bytes())?;
        read_response(&mut connection)?;
    }
    Ok(())
}

fn read_response(connection: &mut BufReader<TcpStream>) -> anyhow::Result<()> {
    const LENGTH: &str = "content-length:";

    let (mut status, mut header, mut length) = (String::new(), String::new(), None);
    connection.read_line(&mut status)?;
    while connection.read_line(&mut header)? > "\r\n".len() {
        if let Some((name, value)) = header.split_at_checked(LENGTH.len())
            && name.eq_ignore_ascii_case(LENGTH)
        {
            length = Some(value.trim().parse::<usize>()?);
        }
        header.clear();
    }
    let length = length.with_context(|| format!("the response {status:?} has no length"))?;
    let mut body = vec![0; length];
    connection.read_exact(&mut body)?;
    anyhow::ensure!(
        status.starts_with("HTTP/1.1 2"),
        "{}: {}",
        status.trim(),
        String::from_utf8_lossy(&body)
    );
    Ok(())
}
