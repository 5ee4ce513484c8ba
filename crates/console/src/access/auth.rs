//! Authentication: by trusted proxy, bearer token or session cookie.

use std::net::IpAddr;

use aws_lc_rs::hmac::Key;
use axum::http::header::COOKIE;
use axum::http::{HeaderMap, StatusCode};

use super::csrf;
use super::session::{COOKIE_NAME, SessionCookie};
use crate::render::page::ConsoleError;
use nuncio_config::console::{ConsoleConfig, ConsoleRole, OperatorConfig as Account};
use nuncio_engine::http::auth::{TokenHash, bearer_token_hash, check_host, hash_token, proxy_user};
use nuncio_ops::operator;

/// An authenticated user.
#[derive(Clone, Debug)]
pub struct ConsoleUser {
    /// Recorded with decisions. Empty for a local user who has not entered a name.
    pub name: String,
    pub role: ConsoleRole,
    pub by: AuthMethod,
    /// The CSRF token for this user's forms.
    pub csrf_token: String,
}

/// The authentication method. Variant names are part of the signed CSRF token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// A session cookie.
    Cookie,
    /// A bearer token. Browsers never add one automatically, so it needs no CSRF token.
    Token,
    /// A trusted proxy's header.
    Proxy,
    /// None: an anonymous local user.
    Machine,
}

pub struct Authenticator(pub ConsoleConfig);

impl Authenticator {
    /// Whether neither tokens nor a proxy are configured.
    pub fn is_open(&self) -> bool {
        self.0.operators.is_empty() && self.0.proxy.is_none()
    }

    /// Returns `None` if the user has to log in first. `session` is the request's cookie, unless it has logged out.
    pub fn authenticate(
        &self,
        key: &Key,
        headers: &HeaderMap,
        session: Option<SessionCookie>,
        peer: IpAddr,
    ) -> Result<Option<ConsoleUser>, ConsoleError> {
        let user = |name: &str, role, by| {
            Some(ConsoleUser {
                name: name.to_owned(),
                role,
                by,
                csrf_token: csrf::token(key, &format!("{by:?} {name}")),
            })
        };
        if self.is_open() {
            if let Err(allowed) = check_host(headers, self.0.serves_containers) {
                return Err(ConsoleError::new(
                    StatusCode::FORBIDDEN,
                    format!(
                        "No tokens are configured, so the console is only available as {allowed}."
                    ),
                ));
            }
            // Decisions need a name; read-only access does not.
            return Ok(match session.filter(|session| session.is_valid(key, &[])) {
                Some(session) => user(&session.name, ConsoleRole::Act, AuthMethod::Cookie),
                None => user("", ConsoleRole::Read, AuthMethod::Machine),
            });
        }
        if let Some(proxy) = &self.0.proxy
            && let Some(provided) = proxy_user(proxy, peer, headers)
        {
            let name = operator::name(&provided).map_err(|error| {
                let message = format!("The user name from the proxy {error}.");
                ConsoleError::new(StatusCode::FORBIDDEN, message)
            })?;
            return Ok(user(&name, proxy.role_of(&provided), AuthMethod::Proxy));
        }
        if let Some(hash) = bearer_token_hash(headers) {
            return match self.account(&hash) {
                Some(account) => Ok(user(&account.name, account.role, AuthMethod::Token)),
                None => Err(ConsoleError::new(
                    StatusCode::UNAUTHORIZED,
                    "Invalid token.",
                )),
            };
        }
        let account = session.and_then(|session| {
            let mut operators = self.0.operators.iter();
            let account = operators.find(|account| *account.name == *session.name)?;
            let is_valid = |token: &TokenHash| session.is_valid(key, token);
            account.tokens.iter().any(is_valid).then_some(account)
        });
        Ok(account.and_then(|account| user(&account.name, account.role, AuthMethod::Cookie)))
    }

    fn account(&self, hash: &TokenHash) -> Option<&Account> {
        self.0
            .operators
            .iter()
            .find(|one| one.tokens.contains(hash))
    }

    /// Starts a session. `given` is a token, or a name if no tokens are configured.
    pub fn log_in(&self, key: &Key, provided: &str) -> Result<SessionCookie, String> {
        if self.is_open() {
            let name = operator::name(provided).map_err(|error| format!("The name {error}."))?;
            return Ok(SessionCookie::new(key, &name, &[]));
        }
        let hash = hash_token(provided);
        let account = self.account(&hash).ok_or("Invalid token.")?;
        Ok(SessionCookie::new(key, &account.name, &hash))
    }
}

impl ConsoleUser {
    pub fn accepts_csrf_token(&self, key: &Key, token: &str) -> bool {
        let user = format!("{:?} {}", self.by, self.name);
        self.by == AuthMethod::Token || csrf::is_valid_token(key, &user, token)
    }
}

/// The request's session cookie, not yet verified.
pub fn cookie(headers: &HeaderMap) -> Option<SessionCookie> {
    let provided = headers.get_all(COOKIE).iter();
    let mut provided = provided.filter_map(|cookies| cookies.to_str().ok());
    let value = provided.find_map(|cookies| {
        let mut each = cookies
            .split(';')
            .filter_map(|one| one.trim().split_once('='));
        each.find_map(|(name, value)| (name == COOKIE_NAME).then_some(value))
    });
    SessionCookie::parse(value?)
}
