//! SMTP authentication (RFC 4954): PLAIN or LOGIN with a password, XOAUTH2 with an OAuth 2.0 access token.
//!
//! If the relay rejects a token, nuncio tries one new token before the provider becomes unavailable.

use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use secrecy::{ExposeSecret as _, SecretString};

use super::connection::{Connection, SmtpError};
use super::envelope::SmtpFailure;
use crate::adapters::http::oauth;
use crate::client::Client;
use crate::settings::CommonSettings;
use crate::token::{AccessToken, TokenSource};
use nuncio_toml::Section;

/// The longest command, with its CRLF (RFC 5321, 4.5.3.1.4). The reply to a challenge may be longer.
const MAX_COMMAND_BYTES: usize = 512;

/// The `auth` table.
pub(super) enum SmtpAuth {
    Password {
        user: SecretString,
        password: SecretString,
    },
    OAuth(Box<OAuthAccount>),
}

/// A mailbox, and the source of its tokens.
pub(super) struct OAuthAccount {
    user: SecretString,
    tokens: TokenSource,
    /// Built on first use, because it loads the CA certificates.
    client: OnceLock<Result<Client, String>>,
    /// Half of the request timeout. With less left for the email, it could end in doubt.
    token_timeout: Duration,
}

impl SmtpAuth {
    pub(super) fn read(mut auth: Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        let user = auth.secret("user");
        if !auth.has("oauth") {
            auth.take("oauth");
            let password = auth.secret("password");
            auth.finish();
            return Some(Self::Password {
                user: user?,
                password: password?,
            });
        }
        if auth.has("password") {
            auth.error("password", "cannot be combined with `oauth`: remove one");
            auth.take("password");
        }
        let tokens = oauth::read(&mut auth, common);
        auth.finish();
        Some(Self::OAuth(Box::new(OAuthAccount {
            user: user?,
            tokens: tokens?,
            client: OnceLock::new(),
            token_timeout: common.request_timeout / 2,
        })))
    }
}

impl OAuthAccount {
    /// The time by which a session that starts now must have its token.
    pub(super) fn token_deadline(&self) -> Instant {
        Instant::now() + self.token_timeout
    }

    /// The current token, or a new one if that is the `rejected` one.
    pub(super) async fn token(
        &self,
        deadline: Instant,
        rejected: Option<&AccessToken>,
    ) -> Result<AccessToken, SmtpFailure> {
        let client = self
            .client
            .get_or_init(|| Client::new().map_err(|error| error.to_string()));
        let client = client
            .as_ref()
            .map_err(|error| SmtpFailure::NotSent(error.clone()))?;
        let token = self.tokens.access_token(client, deadline, rejected).await;
        token.map_err(SmtpFailure::NoToken)
    }

    /// XOAUTH2, as Google and Microsoft define it.
    pub(super) async fn log_in(
        &self,
        connection: &mut Connection,
        token: &AccessToken,
    ) -> Result<(), SmtpError> {
        let (user, bearer) = (self.user.expose_secret(), token.bearer.expose_secret());
        let response = STANDARD.encode(format!("user={user}\x01auth={bearer}\x01\x01"));
        // Google reports a failure as a challenge, and sends the final reply after an empty line.
        let mut lines = auth_command("XOAUTH2", response);
        lines.push(String::new());
        exchange(connection, lines).await
    }
}

/// Logs in with PLAIN or, as Microsoft 365 requires, LOGIN.
pub(super) async fn log_in_with_password(
    connection: &mut Connection,
    user: &SecretString,
    password: &SecretString,
) -> Result<(), SmtpError> {
    let (user, password) = (user.expose_secret(), password.expose_secret());
    let lines = if connection.supports(&["AUTH", "PLAIN"]) {
        let response = STANDARD.encode(format!("\0{user}\0{password}"));
        auth_command("PLAIN", response)
    } else if connection.supports(&["AUTH", "LOGIN"]) {
        vec![
            "AUTH LOGIN".to_owned(),
            STANDARD.encode(user),
            STANDARD.encode(password),
        ]
    } else {
        return Err(io::Error::other("the relay offers neither AUTH PLAIN nor AUTH LOGIN").into());
    };
    exchange(connection, lines).await
}

/// The AUTH command with its initial response, which is a second step if it is too long (RFC 4954, section 4).
fn auth_command(mechanism: &str, response: String) -> Vec<String> {
    let command = format!("AUTH {mechanism} {response}");
    match command.len() + 2 <= MAX_COMMAND_BYTES {
        true => vec![command],
        false => vec![format!("AUTH {mechanism}"), response],
    }
}

/// Sends the next line for as long as the relay replies with a challenge.
async fn exchange(connection: &mut Connection, lines: Vec<String>) -> Result<(), SmtpError> {
    for line in lines {
        if connection.command(line + "\r\n").await?.code < 300 {
            return Ok(());
        }
    }
    Err(io::Error::other("the relay sent an unexpected AUTH challenge").into())
}
