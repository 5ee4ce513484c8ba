//! A TCP proxy for Postgres, RabbitMQ or HTTP that forwards, holds, delays or cuts traffic on demand.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use url::Url;

use super::frontend::Frontend;
use super::wait::wait_until;

/// How traffic is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Forward immediately.
    Pass,
    /// Hold both directions until the flow changes or the connection is cut.
    Hold,
    /// Forward the client's bytes and hold the server's.
    HoldResponses,
    /// Delay both directions.
    Delay(Duration),
    /// Close new connections immediately; existing ones behave as with [`Flow::Pass`].
    Refuse,
}

#[derive(Clone, Debug)]
struct Controls {
    flow: Flow,
    /// Connections made under a lower number than this are closed.
    cuts: u64,
    /// Connections made under a lower number than this forward nothing more.
    abandonments: u64,
    /// What to do with the first connection whose client sends this text.
    trap: Option<(Arc<[u8]>, TrapAction)>,
    /// Responses held by a trap that fired before this number are released.
    release: u64,
    /// What to do with the response to the next statement that contains this text. `None` cuts the connection before
    /// the server receives the statement.
    statement: Option<(Option<TrapAction>, Arc<str>)>,
    /// Whether clients use the Postgres protocol.
    postgres: bool,
    /// The text that ends a request, and what to lose of each.
    losses: Option<(&'static str, LossPlan)>,
}

/// What to lose of the request with this index, counted from 0 over all connections.
type LossPlan = fn(u64) -> Option<Loss>;

/// A fault of [`Proxy::lose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The connection is closed before the server has the end of the request.
    Request,
    /// The connection is closed when the server responds.
    Response,
    /// The response is held until [`Proxy::release`].
    HeldResponse,
}

/// Where a connection to Postgres is cut around a statement. To the client both look the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The server never receives the statement.
    Before,
    /// The server executes the statement, and the response is lost.
    After,
}

/// What a trap does with the server's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TrapAction {
    /// Drop it and close the connection.
    Cut,
    /// Hold it until [`Proxy::release`].
    Hold,
}

/// A proxy in front of one server, on a free port.
pub struct Proxy {
    /// Where to connect to.
    pub address: SocketAddr,
    controls: watch::Sender<Controls>,
    shared: Arc<Shared>,
    _stop: DropGuard,
}

#[derive(Default)]
struct Shared {
    statements: std::sync::Mutex<Vec<String>>,
    connections: AtomicU64,
    /// The number of responses that traps have caught.
    caught: AtomicU64,
    from_clients: AtomicU64,
    /// The requests that [`Proxy::lose`] has seen.
    requests: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    ToServer,
    ToClient,
}

impl Proxy {
    /// In front of an address.
    pub async fn for_address(server: SocketAddr) -> Self {
        Self::listen(server, false).await
    }

    /// Proxies the Postgres at `url` and parses its statements; see [`Proxy::cut_around`].
    pub async fn for_postgres(url: &Url) -> Self {
        let found = url.socket_addrs(|| Some(5432));
        Self::listen(found.expect("the host has an address")[0], true).await
    }

    async fn listen(server: SocketAddr, postgres: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener
            .local_addr()
            .expect("a bound socket has an address");
        let (controls, watched) = watch::channel(Controls {
            flow: Flow::Pass,
            cuts: 0,
            abandonments: 0,
            trap: None,
            release: 0,
            statement: None,
            postgres,
            losses: None,
        });
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared::default());
        let accepting = accept(listener, server, controls.clone(), watched, shared.clone());
        let stopped = stop.clone();
        tokio::spawn(async move { stopped.run_until_cancelled(accepting).await });
        Self {
            address,
            controls,
            shared,
            _stop: stop.drop_guard(),
        }
    }

    /// In front of the server that a URL names.
    pub async fn for_url(url: &Url) -> Self {
        let ports = || match url.scheme() {
            "amqp" => Some(5672),
            "postgres" | "postgresql" => Some(5432),
            _ => None,
        };
        let found = url.socket_addrs(ports).expect("the host has an address");
        Self::for_address(found[0]).await
    }

    /// Changes how traffic is forwarded.
    pub fn set_flow(&self, flow: Flow) {
        self.controls.send_modify(|controls| controls.flow = flow);
    }

    /// Closes every open connection, discarding held bytes.
    pub fn cut(&self) {
        self.controls.send_modify(|controls| controls.cuts += 1);
    }

    /// Stops forwarding on every open connection without closing it, like a host that vanished. New connections work.
    pub fn abandon(&self) {
        self.controls
            .send_modify(|controls| controls.abandonments += 1);
    }

    /// Sets a trap: the first connection whose client sends `text` is closed when the server responds, and the response
    /// is lost. See [`Proxy::wait_for_trap`].
    pub fn cut_after(&self, text: &str) {
        self.trap(text, TrapAction::Cut);
    }

    /// Sets a trap: the response to the first client that sends `text` is held until [`Proxy::release`]. Other
    /// connections are unaffected.
    pub fn hold_after(&self, text: &str) {
        self.trap(text, TrapAction::Hold);
    }

    /// Releases held responses.
    pub fn release(&self) {
        self.controls.send_modify(|controls| controls.release += 1);
    }

    /// Waits until a trap has caught a response, which means that the server has executed the request.
    pub async fn wait_for_trap(&self) {
        wait_until("the trap in the proxy catches a response", async || {
            (self.shared.caught.load(Ordering::Acquire) > 0).then_some(())
        })
        .await;
    }

    /// Sets a trap: cuts the next connection that executes a statement containing `text`, even if it was prepared
    /// earlier.
    pub fn cut_around(&self, cut: Cut, text: &str) {
        let then = match cut {
            Cut::Before => None,
            Cut::After => Some(TrapAction::Cut),
        };
        self.controls
            .send_modify(|controls| controls.statement = Some((then, text.into())));
    }

    /// Sets a trap: the response to the next statement containing `text` is held until [`Proxy::release`].
    pub fn hold_after_statement(&self, text: &str) {
        self.controls.send_modify(|controls| {
            controls.statement = Some((Some(TrapAction::Hold), text.into()))
        });
    }

    /// Applies `plan` to every request that ends with `end`. A client must wait for each response.
    pub fn lose(&self, end: &'static str, plan: LossPlan) {
        self.controls
            .send_modify(|controls| controls.losses = Some((end, plan)));
    }

    /// The requests since [`Proxy::lose`], including the lost ones.
    pub fn requests(&self) -> u64 {
        self.shared.requests.load(Ordering::Acquire)
    }

    /// How often a trap has caught something.
    pub fn traps_fired(&self) -> u64 {
        self.shared.caught.load(Ordering::Acquire)
    }

    fn trap(&self, text: &str, then: TrapAction) {
        let text: Arc<[u8]> = text.as_bytes().into();
        self.controls
            .send_modify(|controls| controls.trap = Some((text, then)));
    }

    /// The statements and pings that clients of Postgres have sent since the last call.
    pub fn take_statements(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.statements.lock().expect("not poisoned"))
    }

    /// Connections made so far.
    pub fn connections(&self) -> u64 {
        self.shared.connections.load(Ordering::Acquire)
    }

    /// Bytes received from clients so far, including held bytes.
    pub fn bytes_received(&self) -> u64 {
        self.shared.from_clients.load(Ordering::Acquire)
    }
}

async fn accept(
    listener: TcpListener,
    server: SocketAddr,
    controls: watch::Sender<Controls>,
    watched: watch::Receiver<Controls>,
    shared: Arc<Shared>,
) {
    while let Ok((client, _)) = listener.accept().await {
        shared.connections.fetch_add(1, Ordering::AcqRel);
        if watched.borrow().flow == Flow::Refuse {
            continue;
        }
        let Ok(server) = TcpStream::connect(server).await else {
            continue;
        };
        let _ = (client.set_nodelay(true), server.set_nodelay(true));
        tokio::spawn(connection(
            client,
            server,
            controls.clone(),
            watched.clone(),
            shared.clone(),
        ));
    }
}

/// Both directions of one connection, until one ends or it is cut.
async fn connection(
    client: TcpStream,
    server: TcpStream,
    controls: watch::Sender<Controls>,
    mut watched: watch::Receiver<Controls>,
    shared: Arc<Shared>,
) {
    let born = watched.borrow().clone();
    let triggered = watch::channel(None).0;
    let ((from_client, to_client), (from_server, to_server)) =
        (client.into_split(), server.into_split());
    let up = Pump {
        direction: Direction::ToServer,
        watched: watched.clone(),
        controls: controls.clone(),
        triggered: triggered.clone(),
        shared: shared.clone(),
    };
    let down = Pump {
        direction: Direction::ToClient,
        watched: watched.clone(),
        controls,
        triggered,
        shared,
    };
    // Pinned here, so that an abandoned connection keeps its sockets.
    let up = pin!(up.run(from_client, to_server));
    let down = pin!(down.run(from_server, to_client));
    let is_cut = |controls: &Controls| controls.cuts > born.cuts;
    let is_over =
        |controls: &Controls| is_cut(controls) || controls.abandonments > born.abandonments;
    tokio::select! {
        biased;
        _ = watched.wait_for(is_over) => {}
        () = up => return,
        () = down => return,
    }
    let _ = watched.wait_for(is_cut).await;
}

struct Pump {
    direction: Direction,
    watched: watch::Receiver<Controls>,
    controls: watch::Sender<Controls>,
    /// Set when this connection's client has triggered a trap.
    triggered: watch::Sender<Option<TrapAction>>,
    shared: Arc<Shared>,
}

impl Pump {
    async fn run(mut self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let mut buffer = vec![0; 64 * 1024];
        let (mut tail, mut request_tail) = (Vec::new(), Vec::new());
        let mut frontend = Frontend::default();
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let bytes = &buffer[..read];
            if self.direction == Direction::ToServer {
                self.shared
                    .from_clients
                    .fetch_add(read as u64, Ordering::AcqRel);
                self.match_text_trap(&mut tail, bytes);
                if self.match_statement_trap(&mut frontend, bytes)
                    || self.loses_request(&mut request_tail, bytes)
                {
                    self.shared.caught.fetch_add(1, Ordering::AcqRel);
                    return;
                }
            } else if !self.passes_the_trap().await {
                return;
            }
            if !self.may_pass().await || to.write_all(bytes).await.is_err() {
                return;
            }
        }
    }

    /// Waits while bytes in this direction are held.
    async fn may_pass(&mut self) -> bool {
        let to_server = self.direction == Direction::ToServer;
        let held = |flow| flow == Flow::Hold || (flow == Flow::HoldResponses && !to_server);
        let controls = self.watched.wait_for(|controls| !held(controls.flow)).await;
        let delay = match controls.map(|controls| controls.flow) {
            Ok(Flow::Delay(delay)) => delay,
            Ok(_) => Duration::ZERO,
            Err(_) => return false,
        };
        tokio::time::sleep(delay).await;
        true
    }

    /// Applies a triggered trap to the response.
    async fn passes_the_trap(&mut self) -> bool {
        let Some(then) = self.triggered.send_replace(None) else {
            return true;
        };
        let before = self.watched.borrow().release;
        self.shared.caught.fetch_add(1, Ordering::AcqRel);
        let mut watched = self.watched.clone();
        then == TrapAction::Hold
            && watched
                .wait_for(|controls| controls.release > before)
                .await
                .is_ok()
    }

    /// Whether to cut now, before the trapped statement reaches the server. The other direction handles traps that
    /// apply after it.
    fn match_statement_trap(&self, frontend: &mut Frontend, bytes: &[u8]) -> bool {
        if !self.watched.borrow().postgres {
            return false;
        }
        let run = frontend.feed(bytes);
        let ping = (bytes == b"S\0\0\0\x04").then(|| "ping".to_owned());
        self.shared
            .statements
            .lock()
            .expect("not poisoned")
            .extend(run.iter().cloned().chain(ping));
        let mut sprung = None;
        self.controls.send_if_modified(|controls| {
            let has_it = |statement: &String| {
                let wanted = controls.statement.as_ref();
                wanted.is_some_and(|(_, text)| statement.contains(&**text))
            };
            if run.iter().any(has_it) {
                sprung = controls.statement.take().map(|(then, _)| then);
            }
            sprung.is_some()
        });
        if let Some(Some(then)) = sprung {
            self.triggered.send_replace(Some(then));
        }
        sprung == Some(None)
    }

    /// Whether to cut now, before the end of a request reaches the server. The other direction handles responses.
    fn loses_request(&self, tail: &mut Vec<u8>, bytes: &[u8]) -> bool {
        let losses = self.watched.borrow().losses;
        let Some((_, plan)) = losses.filter(|(end, _)| has_text(tail, bytes, end.as_bytes()))
        else {
            return false;
        };
        let then = match plan(self.shared.requests.fetch_add(1, Ordering::AcqRel)) {
            None => return false,
            Some(Loss::Request) => return true,
            Some(Loss::Response) => TrapAction::Cut,
            Some(Loss::HeldResponse) => TrapAction::Hold,
        };
        self.triggered.send_replace(Some(then));
        false
    }

    /// Triggers a trap if the client has just sent its text.
    fn match_text_trap(&self, tail: &mut Vec<u8>, bytes: &[u8]) {
        let Some((text, then)) = self.watched.borrow().trap.clone() else {
            return;
        };
        if has_text(tail, bytes, &text) {
            self.controls.send_modify(|controls| controls.trap = None);
            self.triggered.send_replace(Some(then));
        }
    }
}

/// Whether `bytes` complete `text`, which may span two reads. `tail` keeps the end of the previous ones.
fn has_text(tail: &mut Vec<u8>, bytes: &[u8], text: &[u8]) -> bool {
    tail.extend_from_slice(bytes);
    let is_found = tail.windows(text.len()).any(|window| window == text);
    let keep = tail.len().min(text.len() - 1);
    tail.drain(..tail.len() - keep);
    is_found
}
