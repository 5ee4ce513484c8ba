//! Connecting to the broker, with failover between its hosts.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use lapin::Connection;
use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
use thiserror::Error;

use super::host::BrokerHost;
use super::socket::TlsConfigError;
use nuncio_config::Broker;

/// The timeout for connecting, declaring or subscribing. lapin would wait forever for a broker that accepts the
/// connection and stays silent.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a host may take before the next one is tried beside it. Far above a normal handshake, and short enough for
/// commands that give the broker five seconds.
const NEXT_HOST_DELAY: Duration = Duration::from_secs(1);

/// Why a broker operation failed.
#[derive(Debug, Error)]
pub enum BrokerError {
    /// The broker refused, or the connection failed.
    #[error("the broker: {0}")]
    Broker(#[from] lapin::Error),
    /// A refusal, with its object and remedy.
    #[error("{message}")]
    Refused {
        code: AMQPSoftError,
        message: String,
    },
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
    /// Whether an object exists with different arguments or exceeds a limit, which a retry cannot fix.
    #[must_use]
    pub fn is_mismatch(&self) -> bool {
        self.code() == Some(AMQPSoftError::PRECONDITIONFAILED)
    }

    /// Whether the queue or exchange does not exist. A queue whose node is down has the same code.
    pub fn is_missing(&self) -> bool {
        self.to_string().contains("NOT_FOUND - no ")
    }

    /// The code of a refusal, which leaves the connection open.
    pub fn code(&self) -> Option<AMQPSoftError> {
        self.refusal().map(|(code, _)| code)
    }

    /// Adds the action and the remedy to a refusal.
    pub fn explain(self, action: &str, remedy: &str) -> Self {
        let Some((code, text)) = self.refusal() else {
            return self;
        };
        let message = format!("cannot {action}: {text}. {remedy}");
        Self::Refused { code, message }
    }

    fn refusal(&self) -> Option<(AMQPSoftError, &str)> {
        if let Self::Refused { code, message } = self {
            return Some((code.clone(), message));
        }
        if let Self::Broker(error) = self
            && let lapin::ErrorKind::ProtocolError(error) = error.kind()
            && let AMQPErrorKind::Soft(code) = error.kind()
        {
            return Some((code.clone(), error.get_message().as_str()));
        }
        None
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
#[nuncio_runtime::boxed]
pub async fn connect(broker: &Broker, name: &str) -> Result<Connection, BrokerError> {
    let (host, connection) = connect_to_any(broker, name).await?;
    if broker.urls.len() > 1 {
        tracing::info!(%host, connection = name, "connected to the broker");
    }
    Ok(connection)
}

/// Like [`connect`], but returns the host instead of logging it.
pub(super) async fn connect_to_any(
    broker: &Broker,
    name: &str,
) -> Result<(String, Connection), BrokerError> {
    let mut untried = BrokerHost::all(broker)?;
    if let [only] = &untried[..] {
        return Ok((only.address(), only.connect(name).await?));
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
                return Ok((host, connection));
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
