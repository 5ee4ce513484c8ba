//! Binding sockets, and serving with graceful shutdown.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use axum::serve::Listener;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::Service;

use super::capacity::ListenerKind;
use super::connections::Connections;
use nuncio_telemetry::metrics::Metrics;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: u32 = 1024;

/// A configured address cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {1} (`{0}`): {2}{hint}", hint = hint(.2))]
pub struct BindError(&'static str, SocketAddr, io::Error);

fn hint(error: &io::Error) -> &'static str {
    match error.kind() == io::ErrorKind::AddrInUse {
        true => "; is another nuncio running? Give each process its own address, or use port 0",
        false => "",
    }
}

/// A bound socket that refuses connections until [`BoundSocket::listen`].
pub struct BoundSocket {
    socket: TcpSocket,
    setting: &'static str,
    address: SocketAddr,
    connections: Arc<Connections>,
}

impl BoundSocket {
    /// Binds `address`, which is the value of `setting`. Port 0 selects a free port.
    pub fn bind(
        setting: &'static str,
        address: SocketAddr,
        connections: Arc<Connections>,
    ) -> Result<Self, BindError> {
        let bind = || {
            let socket = match address {
                SocketAddr::V4(_) => TcpSocket::new_v4()?,
                SocketAddr::V6(_) => TcpSocket::new_v6()?,
            };
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            let address = socket.local_addr()?;
            Ok(Self {
                socket,
                setting,
                address,
                connections,
            })
        };
        bind().map_err(|error| BindError(setting, address, error))
    }

    /// Starts to queue connections.
    pub fn listen(self) -> Result<ListeningSocket, BindError> {
        let Self {
            socket,
            setting,
            address,
            connections,
        } = self;
        match socket.listen(BACKLOG) {
            Ok(socket) => Ok(ListeningSocket {
                socket,
                address,
                connections,
            }),
            Err(error) => Err(BindError(setting, address, error)),
        }
    }
}

/// A listening socket.
pub struct ListeningSocket {
    socket: TcpListener,
    /// The local address, with the actual port.
    pub address: SocketAddr,
    connections: Arc<Connections>,
}

impl ListeningSocket {
    pub fn bind(
        address: SocketAddr,
        kind: ListenerKind,
        metrics: &Metrics,
    ) -> Result<Self, BindError> {
        BoundSocket::bind(kind.setting(), address, Connections::of(kind, metrics))?.listen()
    }

    /// Serves HTTP until `stop`, then completes the requests in flight. Handlers get the client's address as
    /// `ConnectInfo<SocketAddr>`. It is the TCP peer: `X-Forwarded-For` is never trusted.
    pub async fn serve<S>(self, service: S, stop: CancellationToken) -> io::Result<()>
    where
        S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let (connections, stopping) = (self.connections.clone(), stop.clone());
        let serve = move |stream: TcpStream, peer: SocketAddr, permit: OwnedSemaphorePermit| {
            let connections = connections.clone();
            connections.serve(stream, peer, permit, service.clone(), stopping.clone())
        };
        self.accept_with_permits(stop, serve).await;
        Ok(())
    }

    /// Runs `serve` in a task for each connection, within the connection limit. After `stop`, closes the socket and
    /// waits for the tasks.
    pub async fn accept<F: Future<Output = ()> + Send + 'static>(
        self,
        stop: CancellationToken,
        serve: impl Fn(TcpStream, SocketAddr) -> F,
    ) {
        let serve = move |stream: TcpStream, peer: SocketAddr, permit: OwnedSemaphorePermit| {
            let serving = serve(stream, peer);
            async move {
                serving.await;
                drop(permit);
            }
        };
        self.accept_with_permits(stop, serve).await;
    }

    async fn accept_with_permits<F: Future<Output = ()> + Send + 'static>(
        self,
        stop: CancellationToken,
        serve: impl Fn(TcpStream, SocketAddr, OwnedSemaphorePermit) -> F,
    ) {
        let Self {
            mut socket,
            connections,
            ..
        } = self;
        let tasks = TaskTracker::new();
        // Unlike the socket's own `accept`, this one retries after an error.
        while let Some((stream, peer)) = stop
            .run_until_cancelled(Listener::accept(&mut socket))
            .await
            && let Some(permit) = stop.run_until_cancelled(connections.admit()).await
        {
            tasks.spawn(serve(stream, peer, permit));
        }
        drop((socket, serve));
        tasks.close();
        tasks.wait().await;
    }
}
