//! The HTTP client for all providers. Failures are classified by how far the request got.
//!
//! | what happened | result |
//! |---|---|
//! | DNS lookup, connection or TLS handshake failed | [`RequestFailure::NotSent`] |
//! | the access token could not be fetched | [`RequestFailure::NoToken`] |
//! | timeout, reset or truncated response after the first byte was written | [`RequestFailure::Unknown`] |
//! | a complete response with any status | [`Response`], which the adapter classifies |

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use thiserror::Error;

use super::base_url::is_loopback;
use super::credentials::CredentialsError;
use super::settings::REQUEST_TIMEOUT;
use super::tls::TlsRemedies;
use super::token::HadNoEffect;
use super::{Credentials, Request, Response};
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome};
use nuncio_runtime::lock::Mutex;

/// The maximum size of a response body, in bytes. Real ones have a few hundred.
pub const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// The maximum size of a page of a whole log, in bytes. Twilio's 1,000 records have 1 MB, or 11 MB with the longest
/// texts in escaped Unicode.
pub const MAX_PAGE_BYTES: usize = 16 * 1024 * 1024;

/// The part of a request's time for DNS, connecting and TLS. It ends first, so that an unreachable provider yields "not
/// sent" instead of a doubt. Of the default 10 s, it outlasts the 5 s after which a resolver asks its next name server.
const CONNECT_PERCENT: u32 = 60;

/// Close idle connections before the provider does: a close that races with our write leaves a doubt. Most servers
/// close after 60 to 75 s, some after 5 s. A shorter time costs more TLS handshakes.
const POOL_IDLE: Duration = Duration::from_secs(4);

/// How long a body that is not needed is read, so that its connection can be reused.
const DISCARD_LIMIT: Duration = Duration::from_millis(500);

const TLS_REMEDIES: TlsRemedies = TlsRemedies {
    untrusted: "add its CA to the system's certificates or to SSL_CERT_FILE; a self-signed one also needs CA:FALSE",
    plaintext: "check the URL's port, or use http://",
};

/// Why there is no complete response.
#[derive(Clone, Debug, Error)]
pub enum RequestFailure {
    /// No byte of the request was written.
    #[error("{0}")]
    NotSent(String),
    /// The request was not made, because its token could not be fetched.
    #[error("{text}")]
    NoToken {
        cause: NotSent,
        /// The token endpoint's `Retry-After`.
        retry_after: Option<Duration>,
        text: String,
    },
    /// The request may have arrived.
    #[error("{text}")]
    Unknown {
        /// Why the outcome is unknown.
        cause: Doubt,
        text: String,
    },
}

impl From<RequestFailure> for Outcome {
    fn from(failure: RequestFailure) -> Self {
        match failure {
            RequestFailure::NotSent(text) => Self::not_sent(NotSent::Unreachable, text),
            RequestFailure::NoToken {
                cause,
                retry_after,
                text,
            } => Self::NotSent {
                cause,
                retry_after,
                text,
            },
            RequestFailure::Unknown { cause, text } => Self::Unknown {
                cause,
                check_after: None,
                text,
            },
        }
    }
}

/// The client could not be built. It needs CA certificates even if all providers use plain HTTP.
#[derive(Debug, Error)]
#[error(
    "TLS cannot be set up ({}): install CA certificates (the package ca-certificates), or set SSL_CERT_FILE to a CA bundle",
    root_cause(.0)
)]
pub struct ClientBuildError(#[from] reqwest::Error);

/// How long a [`Transport`] keeps reading after the timeout. RFC 5321 allows a relay ten minutes, but at a hung relay
/// every message in doubt would wait that long.
pub const LATE_RESPONSE_WAIT: Duration = Duration::from_mins(2);

/// The rest of an exchange that has timed out. It ends within [`LATE_RESPONSE_WAIT`], with `None` if nothing happened,
/// and never repeats the request. Dropping it closes the connection.
pub type LateResponse = BoxFuture<'static, Option<Result<Response, RequestFailure>>>;

/// The result of [`Transport::exchange`].
pub struct Exchange {
    pub result: Result<Response, RequestFailure>,
    /// After a timeout: the response that may still come.
    pub late: Option<LateResponse>,
}

/// The transport of a service that does not use HTTP.
pub trait Transport: Send + Sync {
    /// Like [`Client::exchange`]: at most once, within `limit`, and classified by how far it got.
    fn exchange<'a>(&'a self, request: &'a Request, limit: Duration) -> BoxFuture<'a, Exchange>;

    /// Parses a pasted reply, for `nuncio preview`.
    fn parse_response(&self, text: &str) -> Option<Response>;

    /// Connects, authenticates, and checks that these senders are accepted. Sends no message.
    fn test<'a>(&'a self, senders: &'a [&'a str]) -> BoxFuture<'a, Result<(), CredentialsError>>;

    /// A suffix for the message of a timeout, if the settings suggest its cause.
    fn timeout_hint(&self) -> &'static str {
        ""
    }
}

/// Sends requests. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    /// Built on first use, because reqwest has these settings per client.
    pools: Arc<Mutex<HashMap<PoolSettings, reqwest::Client>>>,
    max_connect_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct PoolSettings {
    connect_timeout: Duration,
    /// For loopback hosts. A proxy would resolve them to itself, and would only learn our credentials. Other requests
    /// use `HTTPS_PROXY`, `HTTP_PROXY` or `ALL_PROXY`, except for hosts in `NO_PROXY`.
    is_direct: bool,
}

impl Client {
    /// Builds a client without redirects or retries.
    ///
    /// # Errors
    /// If TLS cannot be set up, usually for lack of CA certificates.
    pub fn new() -> Result<Self, ClientBuildError> {
        let client = Self {
            pools: Arc::default(),
            max_connect_timeout: Duration::MAX,
        };
        client.pool(REQUEST_TIMEOUT, false)?;
        Ok(client)
    }

    /// A client whose requests get no more time to connect than one with this `limit`.
    #[must_use]
    pub fn connecting_as_for(&self, limit: Duration) -> Self {
        Self {
            pools: self.pools.clone(),
            max_connect_timeout: connect_timeout(limit),
        }
    }

    fn pool(&self, limit: Duration, is_direct: bool) -> reqwest::Result<reqwest::Client> {
        let settings = PoolSettings {
            connect_timeout: connect_timeout(limit).min(self.max_connect_timeout),
            is_direct,
        };
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(&settings) {
            return Ok(pool.clone());
        }
        let builder = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .connect_timeout(settings.connect_timeout)
            .pool_idle_timeout(POOL_IDLE)
            .pool_max_idle_per_host(usize::MAX)
            .tcp_nodelay(true)
            .user_agent(concat!("nuncio/", env!("CARGO_PKG_VERSION")));
        let pool = match is_direct {
            true => builder.no_proxy().build()?,
            false => builder.build()?,
        };
        pools.insert(settings, pool.clone());
        Ok(pool)
    }

    /// Makes one request that has no side effects, within `limit` in total.
    ///
    /// # Errors
    /// See [`Client::send`].
    #[nuncio_runtime::boxed]
    pub async fn exchange(
        &self,
        request: Request,
        limit: Duration,
    ) -> Result<Response, RequestFailure> {
        self.send(request, limit, &|_| true).await
    }

    /// Makes one request at most once, within `limit` in total. The only retry is with a new token, after a rejection
    /// that proves that the request had no effect.
    ///
    /// # Errors
    /// A [`RequestFailure`], whose text contains no URL, header or body of the request.
    pub async fn send(
        &self,
        request: Request,
        limit: Duration,
        had_no_effect: HadNoEffect<'_>,
    ) -> Result<Response, RequestFailure> {
        if let Some(Credentials::Token(source)) = &request.credentials {
            // Boxed, because few requests need this future and every in-flight request has a task.
            let source = source.clone();
            return Box::pin(source.send(self, request, limit, had_no_effect)).await;
        }
        self.once(request, limit).await
    }

    /// Makes one request without fetching a token.
    pub(super) async fn once(
        &self,
        request: Request,
        limit: Duration,
    ) -> Result<Response, RequestFailure> {
        let max_bytes = request.max_response_bytes;
        let mut response = self.execute(request, limit).await?;
        let status = response.status().as_u16();
        let headers = std::mem::take(response.headers_mut());
        let body = read(response, limit, max_bytes).await?;
        Ok(Response::new(status, headers, body))
    }

    /// Makes one request without fetching a token, and returns its status even if the body is large, truncated or
    /// never ends.
    ///
    /// # Errors
    /// See [`Client::send`].
    #[nuncio_runtime::boxed]
    pub async fn status(&self, request: Request, limit: Duration) -> Result<u16, RequestFailure> {
        let response = self.execute(request, limit).await?;
        let status = response.status().as_u16();
        let discard = read(response, limit, MAX_RESPONSE_BYTES);
        let _ = tokio::time::timeout(DISCARD_LIMIT, discard).await;
        Ok(status)
    }

    /// Not an `async fn`, whose future would also hold the request and enlarge every send task.
    fn execute(
        &self,
        request: Request,
        limit: Duration,
    ) -> impl Future<Output = Result<reqwest::Response, RequestFailure>> {
        let mut request = request.into_reqwest();
        *request.timeout_mut() = Some(limit);
        let pool = self.pool(limit, is_loopback(request.url()));
        let sent = std::future::ready(pool.map(|pool| pool.execute(request)));
        sent.try_flatten()
            .map_err(move |error| failure(error, limit))
    }
}

/// Rounded to seconds, or below one second to quarters, so that requests with similar limits share their connections.
fn connect_timeout(limit: Duration) -> Duration {
    let share = limit / 100 * CONNECT_PERCENT;
    match share.as_secs() {
        0 => Duration::from_millis(u64::from(share.subsec_millis() / 250 * 250).max(50)),
        _ => Duration::from_secs_f64(share.as_secs_f64().round()),
    }
}

async fn read(
    mut response: reqwest::Response,
    limit: Duration,
    max_bytes: usize,
) -> Result<Bytes, RequestFailure> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| failure(error, limit))?
    {
        if body.len() + chunk.len() > max_bytes {
            return Err(RequestFailure::Unknown {
                cause: Doubt::Unclassified,
                text: format!("the response exceeds {max_bytes} bytes"),
            });
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

fn failure(error: reqwest::Error, limit: Duration) -> RequestFailure {
    let error = error.without_url();
    if error.is_builder() {
        return RequestFailure::NotSent(format!("the request could not be built: {error}"));
    }
    if error.is_connect() {
        let text = TLS_REMEDIES.describe(&error);
        return RequestFailure::NotSent(text.unwrap_or_else(|| root_cause(&error)));
    }
    if error.is_timeout() {
        return RequestFailure::Unknown {
            cause: Doubt::Timeout,
            text: format!("no complete response within {} s", tenths(limit)),
        };
    }
    RequestFailure::Unknown {
        cause: Doubt::ConnectionLost,
        text: root_cause(&error),
    }
}

/// Rounds to tenths of a second: the remainder of a timeout is never a round number.
fn tenths(limit: Duration) -> f64 {
    (limit.as_secs_f64() * 10.0).round() / 10.0
}

/// The innermost error, which is the only informative one.
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(inner) = innermost.source() {
        innermost = inner;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_request_can_keep_the_default_time_to_connect() {
        let client = Client::new().unwrap().connecting_as_for(REQUEST_TIMEOUT);
        client.pool(Duration::from_secs(24), false).unwrap();
        let pools = client.pools.lock();
        assert_eq!(
            Vec::from_iter(pools.keys().map(|it| it.connect_timeout.as_secs())),
            [6]
        );
    }

    #[test]
    fn the_connect_timeout_grows_with_the_request_timeout_and_ends_before_it() {
        let millis = |limit| connect_timeout(Duration::from_millis(limit)).as_millis();
        assert_eq!(
            [1000, 2000, 9990, 10_000, 30_000].map(millis),
            [500, 1000, 6000, 6000, 18_000]
        );
        for limit in (100..60_000).step_by(10) {
            assert!(millis(limit) * 5 <= u128::from(limit) * 4, "{limit} ms");
            assert!(millis(limit) <= millis(limit + 10), "{limit} ms");
        }
    }
}
