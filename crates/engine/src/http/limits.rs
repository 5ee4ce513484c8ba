//! Limits on requests: body size, time and rate.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http_body_util::BodyExt as _;
use tower_http::timeout::TimeoutLayer;

/// Why a body was not read.
#[derive(Debug)]
pub enum BodyError {
    /// The connection failed before the end of the body.
    Interrupted,
    /// It exceeds the size limit.
    TooLarge,
}

/// Buffers a body chunk by chunk, so that the caller can acquire permits as it grows. `Content-Length` is not used: it
/// may be wrong or missing.
pub struct BodyReader {
    body: Body,
    max_bytes: usize,
    buffer: BytesMut,
}

impl BodyReader {
    /// A reader that accepts up to `max_bytes`.
    #[must_use]
    pub fn new(body: Body, max_bytes: usize) -> Self {
        Self {
            body,
            max_bytes,
            buffer: BytesMut::new(),
        }
    }

    /// Reads one chunk and returns the length so far, or `None` at the end.
    #[nuncio_runtime::boxed]
    pub async fn read_chunk(&mut self) -> Result<Option<usize>, BodyError> {
        let Some(frame) = self.body.frame().await else {
            return Ok(None);
        };
        let frame = frame.map_err(|_| BodyError::Interrupted)?;
        let data = frame.into_data().unwrap_or_default();
        if self.buffer.len() + data.len() > self.max_bytes {
            return Err(BodyError::TooLarge);
        }
        self.buffer.extend_from_slice(&data);
        Ok(Some(self.buffer.len()))
    }

    /// The bytes read.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.buffer.freeze()
    }
}

/// A layer that responds with 503 to requests that exceed `limit`.
#[must_use]
pub fn timeout_layer(limit: Duration) -> TimeoutLayer {
    TimeoutLayer::with_status_code(StatusCode::SERVICE_UNAVAILABLE, limit)
}

/// A rate limit per public client address. A private address is a proxy's: all clients would share its limit, and any of
/// them could exhaust it for the others.
pub struct ClientRateLimit(DefaultKeyedRateLimiter<IpAddr>);

impl ClientRateLimit {
    /// Allows each address this many requests per second.
    #[must_use]
    pub fn per_second(requests: NonZeroU32) -> Arc<Self> {
        Arc::new(Self(RateLimiter::keyed(Quota::per_second(requests))))
    }

    /// Drops idle addresses. Must be called periodically to bound memory.
    pub fn evict_idle(&self) {
        self.0.retain_recent();
    }

    /// Middleware that responds with 429 above the limit.
    pub async fn enforce(
        State(limit): State<Arc<Self>>,
        ConnectInfo(peer): ConnectInfo<SocketAddr>,
        request: Request,
        next: Next,
    ) -> Response {
        if is_private(peer.ip()) || limit.0.check_key(&peer.ip()).is_ok() {
            next.run(request).await
        } else {
            StatusCode::TOO_MANY_REQUESTS.into_response()
        }
    }
}

fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            // 100.64.0.0/10, which cluster networks use.
            let is_shared = matches!(v4.octets(), [100, 64..=127, ..]);
            v4.is_loopback() || v4.is_private() || v4.is_link_local() || is_shared
        }
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local(),
    }
}
