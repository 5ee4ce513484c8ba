//! Connecting to the broker, with failover between its hosts.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use lapin::Connection;
use thiserror::Error;

use super::host::BrokerHost;
use super::socket::TlsConfigError;
use crate::config::Broker;

/// The timeout for connecting, declaring or subscribing. lapin would wait forever for a broker that accepts the
/// connection and stays silent.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a host may take before the next one is tried beside it. Far above a normal handshake, and short enough for
/// commands that give the broker five seconds.
const NEXT_HOST_DELAY: Duration = Duration::from_secs(1);

/// Why a broker operation failed.
#[derive(Debug, Error)]
pub enum BrokerError {
    /// The broker refused, or the connection failed.
    #[error("the broker: {0}")]
    Broker(#[from] lapin::Error),
    /// A certificate file named in the URL is unusable.
    #[error("{0}")]
    Tls(#[from] TlsConfigError),
    #[error("the broker did not respond within {} s", OPEN_TIMEOUT.as_secs())]
    Timeout,
    /// Each of several hosts, with its error.
    #[error("no broker host accepts a connection: {}", .0.join(", "))]
    AllHostsFailed(Vec<String>),
    /// The configuration has no broker.
    #[error("no broker is configured: set `broker.url` or NUNCIO_AMQP_URL")]
    Disabled,
}

impl From<std::io::Error> for BrokerError {
    fn from(error: std::io::Error) -> Self {
        Self::Broker(error.into())
    }
}

impl BrokerError {
    /// Whether a queue or exchange exists with different arguments, which a retry cannot fix. The broker's error names
    /// the argument and both values.
    #[must_use]
    pub fn is_mismatch(&self) -> bool {
        use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
        let Self::Broker(error) = self else {
            return false;
        };
        matches!(error.kind(), lapin::ErrorKind::ProtocolError(e)
            if matches!(e.kind(), AMQPErrorKind::Soft(AMQPSoftError::PRECONDITIONFAILED)))
    }

    /// See [`is_unreadable`].
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Broker(error) if is_unreadable(error))
    }
}

/// Whether the broker sent a message that lapin cannot parse, which closes the connection.
pub(crate) fn is_unreadable(error: &lapin::Error) -> bool {
    matches!(error.kind(), lapin::ErrorKind::ParsingError(_))
}

/// Connects to one of the broker's hosts. `name` is shown in the broker's list of connections.
///
/// The hosts are tried in random order, which spreads connections over them. The next one is tried when an attempt
/// fails or is slow, and the first to succeed is used.
pub async fn connect(broker: &Broker, name: &str) -> Result<Connection, BrokerError> {
    let mut untried = BrokerHost::all(broker)?;
    if let [only] = &untried[..] {
        return only.connect(name).await;
    }
    fastrand::shuffle(&mut untried);
    let mut attempts = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        if let Some(host) = untried.pop() {
            attempts.push(async move { (host.address(), host.connect(name).await) });
        }
        match tokio::time::timeout(NEXT_HOST_DELAY, attempts.next()).await {
            Ok(Some((host, Ok(connection)))) => {
                for failure in failures {
                    tracing::warn!(error = %failure, "skipped a broker host");
                }
                tracing::info!(%host, connection = name, "connected to the broker");
                return Ok(connection);
            }
            Ok(Some((host, Err(error)))) => failures.push(format!("{host} ({error})")),
            Ok(None) => return Err(BrokerError::AllHostsFailed(failures)),
            Err(_) => {}
        }
    }
}

pub(crate) async fn with_timeout<T>(
    opening: impl Future<Output = Result<T, BrokerError>>,
) -> Result<T, BrokerError> {
    tokio::time::timeout(OPEN_TIMEOUT, opening)
        .await
        .unwrap_or(Err(BrokerError::Timeout))
}
