//! One address for the probes, the API and receipts, for platforms that forward a single port.
//!
//! A request's path selects its listener. Its connection then counts against that listener's limit, so a flood of
//! receipts cannot lock out the API or the probes. Until then, a new connection counts against the probes' limit.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::connections::{ConnectionSlot, Connections};
use super::server::ListeningSocket;

/// How long a request waits for a listener that is still starting. Platforms send traffic as soon as the port is open.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// In the form of the API's errors.
const UNAVAILABLE: &str = r#"{"type":"about:blank","title":"Service Unavailable","status":503,"reason":"busy","detail":"the listener is starting, stopping or full; nothing was accepted, so retry later"}"#;

/// Where the API or the receipts are served.
pub enum HttpListener {
    Own(ListeningSocket),
    /// Its routes are `None` until it serves, and again after it stops.
    Shared(SocketAddr, watch::Sender<Option<Router>>),
}

impl HttpListener {
    /// The local address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Own(socket) => socket.address,
            Self::Shared(address, _) => *address,
        }
    }

    /// Serves until `stop`. Requests in flight are completed, and the last of them drops the routes.
    #[nuncio_runtime::boxed]
    pub async fn serve(self, routes: Router, stop: CancellationToken) -> io::Result<()> {
        match self {
            Self::Own(socket) => socket.serve(routes, stop).await,
            Self::Shared(_, current) => {
                current.send_replace(Some(routes));
                stop.cancelled().await;
                current.send_replace(None);
                Ok(())
            }
        }
    }
}

/// The listeners on the shared address, other than the probes.
pub struct SharedListeners {
    address: Option<SocketAddr>,
    mounts: Vec<Mount>,
}

struct Mount {
    prefixes: Vec<String>,
    connections: Arc<Connections>,
    routes: watch::Receiver<Option<Router>>,
}

impl SharedListeners {
    /// With no address, nothing can be mounted.
    #[must_use]
    pub fn new(address: Option<SocketAddr>) -> Self {
        Self {
            address,
            mounts: Vec::new(),
        }
    }

    /// If `address` is the shared one, adds a listener for the paths with these prefixes. Earlier ones take precedence.
    pub fn mount(
        &mut self,
        address: SocketAddr,
        prefixes: Vec<String>,
        connections: Arc<Connections>,
    ) -> Option<HttpListener> {
        if self.address != Some(address) {
            return None;
        }
        let (sender, routes) = watch::channel(None);
        self.mounts.push(Mount {
            prefixes,
            connections,
            routes,
        });
        Some(HttpListener::Shared(address, sender))
    }

    /// The shared address, if a listener is mounted on it.
    #[must_use]
    pub fn used_address(&self) -> Option<SocketAddr> {
        self.address.filter(|_| !self.mounts.is_empty())
    }

    /// The routes of the shared socket.
    pub fn into_routes(self) -> Router {
        Router::new().fallback(dispatch).with_state(Arc::new(self))
    }
}

impl Mount {
    async fn admit(&self, slot: &ConnectionSlot) -> Option<Router> {
        slot.move_to(&self.connections).await?;
        let mut routes = self.routes.clone();
        let started = timeout(START_TIMEOUT, routes.wait_for(Option::is_some)).await;
        let current = started.ok()?.ok()?;
        Option::clone(&current)
    }
}

async fn dispatch(
    State(shared): State<Arc<SharedListeners>>,
    Extension(slot): Extension<ConnectionSlot>,
    request: Request,
) -> Response {
    let path = request.uri().path().to_owned();
    let found = shared
        .mounts
        .iter()
        .find(|mount| mount.prefixes.iter().any(|prefix| path.starts_with(prefix)));
    let Some(mount) = found else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let Some(routes) = mount.admit(&slot).await else {
        let headers = [
            (CONTENT_TYPE, "application/problem+json"),
            (RETRY_AFTER, "1"),
            (CONNECTION, "close"),
        ];
        return (StatusCode::SERVICE_UNAVAILABLE, headers, UNAVAILABLE).into_response();
    };
    routes.oneshot(request).await.into_response()
}
