//! TCP and TLS for lapin. Its own TLS support pulls in key-store parsers that we do not need, and trusts only the
//! system's CAs.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::{DummyIO, RuntimeParts};
use async_rs::{Runtime, Tokio};
use futures_util::Stream;
use futures_util::io::{AsyncRead, AsyncWrite};
use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::pki_types::ServerName;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};
use tokio_util::either::Either;
use tower::ServiceExt as _;
use url::Url;

use nuncio_provider::client::root_cause;
use nuncio_provider::tls::{TlsFileError, TlsRemedies, client_config};

/// Divided among the host's addresses, so that a dead one leaves time for the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

const TLS_REMEDIES: TlsRemedies = TlsRemedies {
    untrusted: "add it, or its CA, to the URL, as ?cacertfile=/etc/nuncio/ca.pem",
    plaintext: "amqps:// is usually for port 5671, and amqp:// for 5672",
};

/// A certificate or key file is unusable.
#[derive(Debug, Error)]
#[error("{} in the broker's URL, {}: {}", .0.setting, .0.path, .0.why)]
pub struct TlsConfigError(TlsFileError);

/// The trusted CAs and the client certificate.
pub(crate) struct Tls(TlsConnector);

impl Tls {
    /// Reads RabbitMQ's standard URL parameters `cacertfile`, `certfile` and `keyfile`. The files are read for each
    /// connection, so renewed certificates take effect.
    pub(crate) fn from_url(url: &str) -> Result<Self, TlsConfigError> {
        let url = Url::parse(url).ok();
        let file = |name: &'static str| {
            let mut pairs = url.as_ref()?.query_pairs();
            let (_, path) = pairs.find(|(key, _)| key == name)?;
            Some((name, path.into_owned()))
        };
        let config = client_config(file("cacertfile"), file("certfile"), file("keyfile"))
            .map_err(TlsConfigError)?;
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    async fn wrap(&self, host: &str, socket: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = self.0.connect(name, socket).await;
        stream.map_err(|error| TLS_REMEDIES.reword(error))
    }
}

/// A connection, plain or with TLS.
pub(crate) type Socket = Compat<Either<TcpStream, TlsStream<TcpStream>>>;

/// Connects to one of the host's addresses.
pub(crate) async fn open(host: &str, port: u16, tls: Option<&Tls>) -> io::Result<Socket> {
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_nodelay(true);
    let uri = Uri::builder()
        .scheme("http")
        .authority(address(host, port))
        .path_and_query("/")
        .build()
        .map_err(io::Error::other)?;
    let socket = connector.oneshot(uri).await.map_err(|error| {
        let cause = root_cause(&error);
        io::Error::other(format!("cannot connect to {host}:{port}: {cause}"))
    })?;
    let socket = socket.into_inner();
    Ok(match tls {
        None => Either::Left(socket),
        Some(tls) => Either::Right(tls.wrap(host, socket).await?),
    }
    .compat())
}

/// A host and port as they are written in a URL.
pub(crate) fn address(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// Shuts a socket down when dropped. lapin keeps the socket and the thread of an abandoned handshake for as long as the
/// broker stays silent.
pub(crate) struct ShutdownGuard(Option<std::net::TcpStream>);

impl ShutdownGuard {
    pub(crate) fn new(socket: &Socket) -> io::Result<Self> {
        let tcp = match socket.get_ref() {
            Either::Left(tcp) => tcp,
            Either::Right(tls) => tls.get_ref().0,
        };
        Ok(Self(Some(tcp.as_fd().try_clone_to_owned()?.into())))
    }

    /// Leaves the socket open.
    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        if let Some(socket) = &self.0 {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// lapin's runtime: tokio with our socket type.
pub(crate) fn runtime() -> Runtime<RuntimeParts<Tokio, Sockets>> {
    let tokio = Tokio::current();
    Runtime::new(RuntimeParts::new(tokio.clone(), Sockets(tokio)))
}

/// tokio's reactor with [`Socket`] as its stream.
#[derive(Clone, Debug)]
pub(crate) struct Sockets(Tokio);

impl Reactor for Sockets {
    type TcpStream = Socket;
    type Sleep = <Tokio as Reactor>::Sleep;

    /// Unused: lapin does no other I/O.
    fn register<H: Read + Write + Send + 'static>(
        &self,
        _: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<DummyIO, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, pause: Duration) -> Self::Sleep {
        self.0.sleep(pause)
    }

    fn interval(&self, pause: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.0.interval(pause)
    }

    #[expect(clippy::manual_async_fn, reason = "the future may not borrow")]
    fn tcp_connect_addr(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Socket>> + Send + 'static {
        async move { open(&address.ip().to_string(), address.port(), None).await }
    }
}
