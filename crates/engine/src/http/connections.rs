//! A listener's connections: their number is limited, and a client cannot hold one by stalling.
//!
//! A limit alone would let stalled clients lock out everyone else. So a new connection to a full listener requests an
//! eviction, which closes the connection that has waited longest for its client, or else the next one to respond. A
//! request that has arrived completely is never interrupted.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use prometheus_client::metrics::gauge::Gauge;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tower::{Service, ServiceExt as _};

use super::capacity::{ListenerKind, raise_open_file_limit};
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::Metrics;
use nuncio_telemetry::metrics::http::ConnectionMetrics;

/// How long a new connection may take to send its request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The time from a response to the headers of the next request. Longer than the 60 to 90 s for which proxies keep idle
/// connections: one that is closed just as a proxy reuses it causes a 502.
const IDLE_TIMEOUT: Duration = Duration::from_mins(2);

/// A connection is safe from eviction for this long per connection of capacity. A full listener thus admits 1,000
/// connections per second, so a probe behind a full backlog of stalled clients waits about one second.
const GRACE_PER_CONNECTION: Duration = Duration::from_millis(1);

/// How long a request on a shared address waits for room in its listener. An eviction takes far less. Meanwhile it
/// holds a slot that new connections need.
const MOVE_TIMEOUT: Duration = Duration::from_millis(100);

/// The read buffer, which must hold the request line and all headers. Larger ones get a 431.
const MAX_BUFFER_BYTES: usize = 64 << 10;

/// What a connection is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitingFor {
    FirstRequest,
    Handler,
    /// For more of a body, for a response to be read, or for the next request.
    Client,
}

/// The state that a listener's connections share.
pub struct Connections {
    capacity: usize,
    /// One permit per connection.
    free: Arc<Semaphore>,
    /// Has a permit while a new connection is waiting. The connection that takes it closes.
    evictions: Semaphore,
    grace: Duration,
    header_timeout: Duration,
    idle_timeout: Duration,
    metrics: ConnectionMetrics,
}

impl Connections {
    /// The connections of all sockets of one kind.
    #[must_use]
    pub fn of(kind: ListenerKind, metrics: &Metrics) -> Arc<Self> {
        let capacity = kind.capacity(raise_open_file_limit());
        Arc::new(Self::new(capacity, metrics.http.listener(kind.as_str())))
    }

    fn new(capacity: usize, metrics: ConnectionMetrics) -> Self {
        Self {
            capacity,
            free: Arc::new(Semaphore::new(capacity)),
            evictions: Semaphore::new(0),
            grace: GRACE_PER_CONNECTION * u32::try_from(capacity).unwrap_or(u32::MAX),
            header_timeout: HEADER_TIMEOUT,
            idle_timeout: IDLE_TIMEOUT,
            metrics,
        }
    }

    /// The connection limit.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// The gauge of open connections.
    pub fn open(&self) -> &Gauge {
        &self.metrics.open
    }

    /// Waits for room for one more connection.
    pub(super) async fn admit(&self) -> OwnedSemaphorePermit {
        loop {
            // Repeated, because the connection that takes the eviction may be slow to read its last response.
            if let Some(permit) = self.admit_within(self.grace).await {
                return permit;
            }
        }
    }

    async fn admit_within(&self, limit: Duration) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = self.free.clone().try_acquire_owned() {
            return Some(permit);
        }
        self.evictions.add_permits(1);
        let permit = timeout(limit, self.free.clone().acquire_owned()).await;
        self.evictions.forget_permits(1);
        permit.ok()?.ok()
    }

    /// Serves one connection. After `stop` it completes the request in flight.
    pub(super) async fn serve<S>(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: SocketAddr,
        permit: OwnedSemaphorePermit,
        service: S,
        stop: CancellationToken,
    ) where
        S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let (state, mut changes) = watch::channel(WaitingFor::FirstRequest);
        self.metrics.open.inc();
        let slot = ConnectionSlot(Arc::new(Mutex::new((self, permit))));
        let own_slot = slot.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            state.send_replace(WaitingFor::Handler);
            let (state, slot) = (state.clone(), own_slot.clone());
            let mut request = request.map(|body| {
                let state = state.clone();
                let waits = (WaitingFor::Client, WaitingFor::Handler);
                Body::new(WatchedBody { body, state, waits })
            });
            request.extensions_mut().insert(ConnectInfo(peer));
            request.extensions_mut().insert(slot.clone());
            let response = service.clone().oneshot(request);
            async move {
                let Ok(mut response) = response.await;
                let connections = slot.connections();
                if let Ok(eviction) = connections.evictions.try_acquire() {
                    connections.record_eviction(eviction);
                    let close = HeaderValue::from_static("close");
                    response.headers_mut().insert(CONNECTION, close);
                }
                state.send_replace(WaitingFor::Client);
                // A streamed response may take longer than the idle timeout, as long as the client reads each part.
                let waits = (WaitingFor::Handler, WaitingFor::Client);
                let watch = |body: Body| Body::new(WatchedBody { body, state, waits });
                Ok::<_, Infallible>(response.map(watch))
            }
        });
        let connection = http1::Builder::new()
            .max_buf_size(MAX_BUFFER_BYTES)
            .serve_connection(TokioIo::new(stream), service);
        let mut connection = pin!(connection);
        let mut stopped = pin!(stop.cancelled());
        let mut is_stopping = false;
        loop {
            let connections = slot.connections();
            let waiting_for = *changes.borrow_and_update();
            tokio::select! {
                // In this order, so that a request that has arrived is read before the connection can expire.
                biased;
                _ = &mut connection => break,
                Ok(()) = changes.changed() => {}
                () = &mut stopped, if !is_stopping => {
                    is_stopping = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = connections.expire(waiting_for) => break,
            }
        }
        slot.connections().metrics.open.dec();
    }

    /// Completes when a connection that stays in this state must be closed.
    async fn expire(&self, waiting_for: WaitingFor) {
        let limit = match waiting_for {
            WaitingFor::FirstRequest => self.header_timeout,
            WaitingFor::Client => self.idle_timeout,
            WaitingFor::Handler => return pending().await,
        };
        self.expire_after(limit).await;
    }

    /// Completes when a connection that waits for its client must be closed: after `limit`, or to make room.
    #[nuncio_runtime::boxed]
    pub async fn expire_after(&self, limit: Duration) {
        let eviction = async {
            sleep(self.grace).await;
            // The semaphore is fair, so the longest wait is evicted first.
            self.evictions.acquire().await
        };
        if let Ok(Ok(eviction)) = timeout(limit, eviction).await {
            self.record_eviction(eviction);
        } else {
            self.metrics.timed_out.inc();
        }
    }

    fn record_eviction(&self, eviction: SemaphorePermit<'_>) {
        eviction.forget();
        self.metrics.evicted.inc();
    }
}

/// The listener whose limit a connection counts against, and its permit. Every request has it as an extension.
#[derive(Clone)]
pub(super) struct ConnectionSlot(Arc<Mutex<(Arc<Connections>, OwnedSemaphorePermit)>>);

impl ConnectionSlot {
    fn connections(&self) -> Arc<Connections> {
        self.0.lock().0.clone()
    }

    /// Counts the connection against another listener from now on. `None` if that is full and can evict none.
    pub(super) async fn move_to(&self, target: &Arc<Connections>) -> Option<()> {
        let current = self.connections();
        if !Arc::ptr_eq(&current, target) {
            let permit = target.admit_within(MOVE_TIMEOUT).await?;
            *self.0.lock() = (target.clone(), permit);
            current.metrics.open.dec();
            target.metrics.open.inc();
        }
        Some(())
    }
}

/// A body that reports which side the connection is waiting for.
struct WatchedBody<B> {
    body: B,
    state: watch::Sender<WaitingFor>,
    /// The side that writes the body, and the side that reads it.
    waits: (WaitingFor, WaitingFor),
}

impl<B: hyper::body::Body<Data = Bytes> + Unpin> hyper::body::Body for WatchedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        let now = match frame.is_pending() {
            true => self.waits.0,
            false => self.waits.1,
        };
        self.state
            .send_if_modified(|state| std::mem::replace(state, now) != now);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
#[path = "connections_tests.rs"]
mod tests;
