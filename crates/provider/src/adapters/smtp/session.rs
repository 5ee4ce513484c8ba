//! Opens SMTP sessions: connect, TLS, EHLO and AUTH.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use lettre::transport::smtp::extension::ClientId;
use rustls::pki_types::ServerName;
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use url::Url;

use super::auth::{OAuthAccount, SmtpAuth, log_in_with_password};
use super::connection::{Connection, SmtpError, Stream};
use super::envelope::SmtpFailure;
use super::refusal::RejectionScope;
use super::reply::smtp_response;
use crate::tls::{TlsRemedies, trusting};
use crate::token::AccessToken;

/// As with HTTP, an unreachable relay yields "not sent" instead of a timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Exim accepts more, but holds them for its next queue run (`smtp_accept_queue_per_connection`).
const EXIM_MAX_EMAILS: u32 = 10;

/// Formatted like the reply of a relay that requires TLS (RFC 3207).
const NO_STARTTLS: &str = "5.7.0 nuncio did not try: the relay offers no STARTTLS. Use smtps:// if the port has \
    implicit TLS, or set plain = true (a remote relay also needs allow_plain_http)";

const NO_XOAUTH2: &str = "5.7.4 nuncio did not try: the relay does not offer AUTH XOAUTH2. Enable OAuth on the \
    relay, or set a password instead of auth.oauth";

const TLS_REMEDIES: TlsRemedies = TlsRemedies {
    untrusted: "add it, or its CA, to the system's certificates or to SSL_CERT_FILE",
    plaintext: "smtps:// is usually for port 465, so use smtp:// for STARTTLS on 587 or 25",
};

/// The settings for opening a session.
pub(super) struct SmtpConnector {
    host: String,
    port: u16,
    tls: TlsConnector,
    security: Security,
    auth: Option<SmtpAuth>,
    /// The configured EHLO name.
    name: Option<String>,
    /// The configured limit per connection.
    max_emails: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    ImplicitTls,
    StartTls,
    Plain,
}

impl SmtpConnector {
    pub(super) fn new(
        url: &Url,
        plain: bool,
        auth: Option<SmtpAuth>,
        name: Option<String>,
        max_emails: Option<u32>,
    ) -> Self {
        let host = url
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']'])
            .to_owned();
        let tls = trusting(rustls_native_certs::load_native_certs().certs).with_no_client_auth();
        let (security, port) = match url.scheme() {
            "smtps" => (Security::ImplicitTls, 465),
            _ if plain => (Security::Plain, 25),
            _ => (Security::StartTls, 587),
        };
        Self {
            host,
            port: url.port().unwrap_or(port),
            tls: Arc::new(tls).into(),
            security,
            auth,
            name,
            max_emails,
        }
    }

    /// A relay with implicit TLS waits for the handshake, while the client waits for a greeting.
    pub(super) fn timeout_hint(&self) -> &'static str {
        if self.port == 465 && self.security != Security::ImplicitTls {
            ": port 465 usually expects TLS from the start, so use smtps:// instead of smtp://"
        } else {
            ""
        }
    }

    /// Opens an authenticated session. A rejected token is replaced once, on a new connection, because relays may close
    /// theirs after a failed login.
    pub(super) async fn open(&self) -> Result<Connection, SmtpFailure> {
        match &self.auth {
            None => self.greet().await,
            Some(SmtpAuth::Password { user, password }) => {
                let mut connection = self.greet().await?;
                let result = log_in_with_password(&mut connection, user, password).await;
                result.map(|()| connection).map_err(handshake_failure)
            }
            Some(SmtpAuth::OAuth(account)) => {
                let deadline = account.token_deadline();
                let token = account.token(deadline, None).await?;
                match self.open_with_token(account, &token).await {
                    Err(failure) if failure.is_unauthenticated() => {}
                    opened => return opened,
                }
                let token = account.token(deadline, Some(&token)).await?;
                self.open_with_token(account, &token).await
            }
        }
    }

    async fn open_with_token(
        &self,
        account: &OAuthAccount,
        token: &AccessToken,
    ) -> Result<Connection, SmtpFailure> {
        let mut connection = self.greet().await?;
        if !connection.supports(&["AUTH", "XOAUTH2"]) {
            let response = smtp_response(RejectionScope::Account, 504, NO_XOAUTH2.into());
            return Err(SmtpFailure::Rejected(response.into()));
        }
        if let Err(error) = account.log_in(&mut connection, token).await {
            connection.close().await;
            return Err(handshake_failure(error));
        }
        Ok(connection)
    }

    /// Connects, with TLS and EHLO.
    pub(super) async fn greet(&self) -> Result<Connection, SmtpFailure> {
        let (socket, address) = self.connect().await.map_err(handshake_failure)?;
        let name = self.ehlo_name(address);
        let mut connection = match self.security {
            Security::ImplicitTls => self
                .encrypt(Box::new(socket))
                .await
                .map_err(handshake_failure)?,
            Security::StartTls | Security::Plain => Connection::new(Box::new(socket)),
        };
        let greeting = connection.reply().await.map_err(handshake_failure)?;
        connection.ehlo(&name).await.map_err(handshake_failure)?;
        if self.security == Security::StartTls {
            if !connection.supports(&["STARTTLS"]) {
                return Err(SmtpFailure::Rejected(
                    smtp_response(RejectionScope::Account, 530, NO_STARTTLS.into()).into(),
                ));
            }
            connection
                .command("STARTTLS\r\n")
                .await
                .map_err(handshake_failure)?;
            connection = self
                .encrypt(connection.into_stream())
                .await
                .map_err(handshake_failure)?;
            connection.ehlo(&name).await.map_err(handshake_failure)?;
        }
        let is_exim = greeting.text().contains("Exim");
        let default = if is_exim { EXIM_MAX_EMAILS } else { u32::MAX };
        connection.emails_left = self.max_emails.unwrap_or(default);
        Ok(connection)
    }

    /// Tries each address of the relay. Returns the socket and its local address.
    async fn connect(&self) -> Result<(TcpStream, IpAddr), SmtpError> {
        let mut error = io::Error::other("the relay's name has no address");
        for address in lookup_host((&*self.host, self.port)).await? {
            match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(socket)) => {
                    // Otherwise the final dot waits 40 ms for the delayed ACK of the email.
                    socket.set_nodelay(true)?;
                    let local = socket.local_addr()?.ip();
                    return Ok((socket, local));
                }
                Ok(Err(refused)) => error = refused,
                Err(_) => error = io::Error::other("connection timed out"),
            }
        }
        Err(error.into())
    }

    async fn encrypt(&self, stream: Box<dyn Stream>) -> Result<Connection, SmtpError> {
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        let stream = self.tls.connect(name, stream).await;
        let stream = stream.map_err(|error| TLS_REMEDIES.reword(error))?;
        Ok(Connection::new(Box::new(stream)))
    }

    /// The EHLO name. Relays reject an unqualified host name, which is all that a container has, so the fallback is an
    /// address literal (RFC 5321, 4.1.4).
    fn ehlo_name(&self, address: IpAddr) -> ClientId {
        if let Some(name) = &self.name {
            return ClientId::Domain(name.clone());
        }
        if let ClientId::Domain(name) = ClientId::default()
            && is_fully_qualified(&name)
        {
            return ClientId::Domain(name);
        }
        match address {
            IpAddr::V4(address) => ClientId::Ipv4(address),
            IpAddr::V6(address) => ClientId::Ipv6(address),
        }
    }
}

/// Whether a host name is fully qualified.
fn is_fully_qualified(name: &str) -> bool {
    let is_local = name.starts_with("localhost.") || name.ends_with(".localhost");
    name.contains('.') && is_name(name) && !is_local
}

/// Classifies a failed handshake. Nothing was sent.
fn handshake_failure(error: SmtpError) -> SmtpFailure {
    match error {
        SmtpError::Rejected(reply) => SmtpFailure::Rejected(
            smtp_response(RejectionScope::Account, reply.code, reply.text()).into(),
        ),
        SmtpError::Io(_) => SmtpFailure::NotSent(error.to_string()),
    }
}

/// Whether `name` is a valid DNS name.
pub(super) fn is_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let mut bytes = label.bytes();
        !label.is_empty() && bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_on_port_465_without_implicit_tls_suggests_smtps() {
        for (url, has_hint) in [
            ("smtp://relay.example:465", true),
            ("smtps://relay.example", false),
            ("smtp://relay.example", false),
        ] {
            let connector = SmtpConnector::new(&url.parse().unwrap(), false, None, None, None);
            let hint = connector.timeout_hint();
            assert_eq!(hint.contains("smtps://"), has_hint, "{url}");
        }
    }

    #[test]
    fn an_unqualified_host_name_is_not_used_in_ehlo() {
        for whole in ["worker-1.example.com", "ip-10-0-0-5.internal"] {
            assert!(is_fully_qualified(whole), "{whole}");
        }
        for bare in [
            "a1b2c3d4e5f6",
            "localhost",
            "localhost.localdomain",
            "my_host.example",
            "a.",
            "",
        ] {
            assert!(!is_fully_qualified(bare), "{bare}");
        }
    }
}
