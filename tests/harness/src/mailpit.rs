//! Mailpit, an inbox with an SMTP server and an HTTP API.
//!
//! It listens on Unix sockets, because it cannot choose a free port. The TCP forwarders in front of them also record each
//! email's envelope, which Mailpit does not keep.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};
use tokio::process::Child;
use tokio::task::JoinSet;

use super::wait::wait_until;
use super::{HttpClient, environment, group, tools};

/// An email that Mailpit has accepted.
#[derive(Clone, Debug)]
pub struct Received {
    /// Mailpit's id.
    pub id: String,
    /// The addresses of its `RCPT TO` commands.
    pub recipients: Vec<String>,
}

/// Stops when dropped.
pub struct Mailpit {
    pub smtp: SocketAddr,
    pub http: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
    directory: PathBuf,
    _process: Child,
    _forwarders: JoinSet<()>,
}

impl Mailpit {
    pub async fn start() -> Self {
        Self::start_with(&["--disable-version-check"]).await
    }

    /// Addresses among the arguments are overridden.
    pub async fn start_with(arguments: &[&str]) -> Self {
        // The path of a socket must be short.
        let directory = std::env::temp_dir().join(environment::unique_name());
        let sockets = ["smtp", "http"].map(|name| directory.join(name));
        let listen = sockets
            .each_ref()
            .map(|socket| format!("unix:{}:600", socket.display()));
        let process = spawn(arguments, &directory, listen).await;

        let (received, mut forwarders) = (Arc::default(), JoinSet::new());
        let mut addresses = Vec::new();
        for socket in sockets {
            wait_until("Mailpit listens", async || {
                UnixStream::connect(&socket).await.ok()
            })
            .await;
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            addresses.push(listener.local_addr().expect("the socket is bound"));
            forwarders.spawn(forward(listener, socket, Arc::clone(&received)));
        }
        Self {
            smtp: addresses[0],
            http: addresses[1],
            received,
            directory,
            _process: process,
            _forwarders: forwarders,
        }
    }

    /// For its API that sends, which refuses Unix sockets. Without the forwarders, [`Self::received`] stays empty.
    pub async fn start_on_tcp(arguments: &[&str]) -> Self {
        // A socket that is bound but not listening reserves its port, and still lets Mailpit bind it.
        let reserved = [(); 2].map(|()| {
            let socket = TcpSocket::new_v4().expect("a socket");
            socket.set_reuseaddr(true).expect("a known option");
            socket
                .bind(([127, 0, 0, 1], 0).into())
                .expect("a free port");
            socket
        });
        let [smtp, http] = reserved
            .each_ref()
            .map(|it| it.local_addr().expect("bound"));
        let directory = std::env::temp_dir().join(environment::unique_name());
        let process = spawn(arguments, &directory, [smtp.to_string(), http.to_string()]).await;
        for address in [smtp, http] {
            wait_until("Mailpit listens", async || {
                TcpStream::connect(address).await.ok()
            })
            .await;
        }
        Self {
            smtp,
            http,
            received: Arc::default(),
            directory,
            _process: process,
            _forwarders: JoinSet::new(),
        }
    }

    /// The emails accepted so far, oldest first.
    pub fn received(&self) -> Vec<Received> {
        self.received.lock().expect("not poisoned").clone()
    }

    /// The To address of each of the newest 1,000 emails, also of those whose reply was lost.
    pub async fn stored_recipients(&self) -> Vec<String> {
        let url = format!("http://{}/api/v1/messages?limit=1000", self.http);
        let list = HttpClient::new().get(&url).await.json();
        let emails = list["messages"].as_array().expect("a list of emails");
        let to = emails.iter().map(|one| one["To"][0]["Address"].as_str());
        to.map(|to| to.expect("an address").to_owned()).collect()
    }
}

impl Drop for Mailpit {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

async fn spawn(arguments: &[&str], directory: &Path, [smtp, http]: [String; 2]) -> Child {
    std::fs::create_dir_all(directory).expect("a directory can be made");
    tools::mailpit()
        .await
        .args(arguments)
        .args(["--smtp", &smtp, "--listen", &http])
        .args(["--quiet", "--smtp-disable-rdns", "--database", "mail.db"])
        .current_dir(directory)
        .process_group(group::of_workers())
        .spawn()
        .expect("Mailpit can be started")
}

async fn forward(listener: TcpListener, socket: PathBuf, received: Arc<Mutex<Vec<Received>>>) {
    let mut sessions = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let (socket, received) = (socket.clone(), received.clone());
        sessions.spawn(async move { session(client, &socket, &received).await });
    }
}

/// Mailpit does not offer PIPELINING, so the recipients before a reply belong to the email that it acknowledges.
async fn session(
    mut client: TcpStream,
    socket: &Path,
    received: &Mutex<Vec<Received>>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut server = UnixStream::connect(socket).await?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let recipients = Mutex::new(Vec::new());
    let commands = copy_lines(from_client, to_server, |line| {
        if line.to_ascii_uppercase().starts_with("RCPT TO:") {
            let address = line.split(['<', '>']).nth(1).expect("an address");
            let mut recipients = recipients.lock().expect("not poisoned");
            recipients.push(address.to_owned());
        }
    });
    let replies = copy_lines(from_server, to_client, |line| {
        if let Some(id) = line.strip_prefix("250 2.0.0 Ok: queued as ") {
            received.lock().expect("not poisoned").push(Received {
                id: id.trim().to_owned(),
                recipients: std::mem::take(&mut recipients.lock().expect("not poisoned")),
            });
        }
    });
    tokio::try_join!(commands, replies).map(drop)
}

/// Inspects each line before it is passed on. A partial line is passed on too, as an HTTP body needs.
async fn copy_lines(
    from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    inspect: impl Fn(&str),
) -> io::Result<()> {
    let (mut from, mut line) = (BufReader::new(from), Vec::new());
    loop {
        let bytes = from.fill_buf().await?.to_vec();
        if bytes.is_empty() {
            return to.shutdown().await;
        }
        from.consume(bytes.len());
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(piece);
            if line.ends_with(b"\n") {
                inspect(&String::from_utf8_lossy(&line));
                line.clear();
            }
        }
        to.write_all(&bytes).await?;
    }
}
