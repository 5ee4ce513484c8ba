//! Connecting to one host of the broker.

use std::io;
use std::sync::{Arc, Mutex};

use lapin::uri::{AMQPScheme, AMQPUri};
use lapin::{Connection, ConnectionProperties};
use secrecy::ExposeSecret;
use url::{Host, Url};

use super::connection::{BrokerError, with_timeout};
use super::socket::{self, ShutdownGuard, Tls};
use nuncio_config::Broker;
use nuncio_settings::url_file::{Login, UrlFile};

/// The default heartbeat in seconds. A connection is given up after two of them. With RabbitMQ's default of 60, a hung
/// node, or a load balancer that silently drops the connection, would stop a channel for over two minutes.
const DEFAULT_HEARTBEAT: u16 = 10;

/// One node of the broker.
pub struct BrokerHost {
    uri: AMQPUri,
    tls: Option<Arc<Tls>>,
    url_file: Option<Arc<UrlFile>>,
}

impl BrokerHost {
    /// The broker's hosts, in the order of its URL; at least one.
    pub fn all(broker: &Broker) -> Result<Vec<Self>, BrokerError> {
        let first = broker.urls.first().ok_or(BrokerError::Disabled)?;
        let mut uris = Vec::new();
        for url in &broker.urls {
            uris.push(parse_uri(url.expose_secret()).map_err(io::Error::other)?);
        }
        let tls = match uris[0].scheme {
            AMQPScheme::AMQP => None,
            AMQPScheme::AMQPS => Some(Arc::new(Tls::from_url(first.expose_secret())?)),
        };
        let hosts = uris.into_iter().map(|uri| Self {
            uri,
            tls: tls.clone(),
            url_file: broker.url_file.clone(),
        });
        Ok(hosts.collect())
    }

    /// Its name and port.
    pub fn address(&self) -> String {
        socket::address(&self.uri.authority.host, self.uri.authority.port)
    }

    /// Connects, with a timeout. Cancelling it leaves no socket or thread behind.
    #[nuncio_runtime::boxed]
    pub async fn connect(&self, name: &str) -> Result<Connection, BrokerError> {
        let Some(file) = &self.url_file else {
            return self.open(self.uri.clone(), name).await;
        };
        let attempt = |login: Arc<Login>| async move {
            let current = parse_uri(login.url.expose_secret()).map_err(io::Error::other)?;
            let mut uri = self.uri.clone();
            uri.authority.userinfo = current.authority.userinfo;
            self.open(uri, name).await
        };
        Box::pin(file.connect(attempt, is_refusal)).await
    }

    async fn open(&self, uri: AMQPUri, name: &str) -> Result<Connection, BrokerError> {
        let properties = ConnectionProperties::default().with_connection_name(name.into());
        with_timeout(async move {
            let tls = self.tls.as_deref();
            let socket = socket::open(&uri.authority.host, uri.authority.port, tls).await?;
            let guard = ShutdownGuard::new(&socket)?;
            let socket = Mutex::new(Some(socket));
            let take = async move |_: AMQPUri, _| {
                let socket = socket.lock().ok().and_then(|mut socket| socket.take());
                let socket = socket.ok_or(io::Error::from(io::ErrorKind::ConnectionAborted))?;
                Ok(lapin::AsyncTcpStream::Plain(socket))
            };
            let connection =
                Connection::connector(uri, socket::runtime(), take, properties).await?;
            guard.disarm();
            Ok(connection)
        })
        .await
    }
}

/// Whether the broker has responded, and refuses the login or its access to the virtual host.
fn is_refusal(error: &BrokerError) -> bool {
    matches!(error, BrokerError::Broker(error) if matches!(error.kind(), lapin::ErrorKind::ProtocolError(_)))
}

/// Parses a URL, working around lapin: it reads an IPv6 host as "localhost", and a lone slash as an empty virtual host.
/// Kubernetes operators write that slash into their secrets.
fn parse_uri(url: &str) -> Result<AMQPUri, String> {
    let mut uri: AMQPUri = url.parse()?;
    let host = Url::parse(url)
        .ok()
        .and_then(|url| url.host().map(|host| host.to_owned()));
    if let Some(Host::Ipv6(host)) = host {
        uri.authority.host = host.to_string();
    }
    if uri.vhost.is_empty() {
        "/".clone_into(&mut uri.vhost);
    }
    uri.query.heartbeat.get_or_insert(DEFAULT_HEARTBEAT);
    Ok(uri)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_heartbeat_is_ten_seconds_unless_the_url_sets_it() {
        for (url, seconds) in [
            ("amqp://rabbit", 10),
            ("amqp://rabbit/shop?heartbeat=60", 60),
        ] {
            assert_eq!(
                parse_uri(url).unwrap().query.heartbeat,
                Some(seconds),
                "{url}"
            );
        }
    }

    #[test]
    fn ipv6_hosts_and_empty_virtual_hosts_are_parsed_as_intended() {
        for (url, host, port, virtual_host) in [
            ("amqp://rabbit", "rabbit", 5672, "/"),
            ("amqp://rabbit:5673/", "rabbit", 5673, "/"),
            ("amqp://u:p@rabbit/%2f", "rabbit", 5672, "/"),
            ("amqps://rabbit/shop", "rabbit", 5671, "shop"),
            ("amqp://[fd00::5]/", "fd00::5", 5672, "/"),
            ("amqp://10.0.0.5:5672/a%2Fb", "10.0.0.5", 5672, "a/b"),
        ] {
            let uri = parse_uri(url).unwrap();
            let found = (&*uri.authority.host, uri.authority.port, &*uri.vhost);
            assert_eq!(found, (host, port, virtual_host), "{url}");
        }
    }
}
