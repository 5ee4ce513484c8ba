//! Short-lived credentials that are fetched before a request and cached: OAuth 2.0 access tokens (RFC 6749,
//! `client_credentials` and similar grants) and AWS IAM role credentials.
//!
//! The fetch and the request share one request timeout, so the lease covers both. If the fetch fails, nothing was sent.
//!
//! An OAuth access token is also renewed once after a 401, if the response rules say that the message was not sent.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::header::AUTHORIZATION;
use secrecy::{ExposeSecret as _, SecretString};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::timeout_at;
use url::form_urlencoded;

use super::adapters::aws::credentials::IamRole;
use super::client::{Client, RequestFailure};
use super::response::MAX_TEXT_CHARS;
use super::{Credentials, Request, Response};
use nuncio_domain::sanitize::sanitize;
use nuncio_domain::send::outcome::NotSent;

/// A token is renewed this long before it expires, or in the last fifth of its lifetime if that is shorter, to allow
/// for clock skew.
const RENEWAL_MARGIN: Duration = Duration::from_mins(1);

/// The assumed lifetime if the service states none: short, but not a burden on the token endpoint.
const DEFAULT_LIFETIME: Duration = Duration::from_mins(5);

/// Whether a response proves that its request had no effect, and so may be retried.
pub type HadNoEffect<'a> = &'a (dyn Fn(&Response) -> bool + Sync);

/// Fetches tokens, and caches the latest for all requests.
pub struct TokenSource {
    from: TokenIssuer,
    state: Mutex<TokenCache>,
}

enum TokenIssuer {
    OAuth(Box<OAuthEndpoint>),
    Role(IamRole),
}

/// An OAuth token endpoint.
struct OAuthEndpoint {
    request: Request,
    /// Redacted from errors, in every encoding.
    secrets: Vec<SecretString>,
    /// The latest refresh token that the service issued, which replaces the configured one (RFC 6749, section 6).
    renewed: nuncio_runtime::lock::Mutex<Option<SecretString>>,
}

/// Freshly issued credentials.
pub(crate) struct Grant {
    pub(super) credentials: Credentials,
    /// The lifetime, if stated.
    pub(super) lifetime: Option<Duration>,
}

#[derive(Default)]
struct TokenCache {
    token: Option<Token>,
    /// The time and cause of the last failed fetch.
    failed: Option<(Instant, RequestFailure)>,
    fetched: u64,
}

#[derive(Clone)]
struct Token {
    /// A sequence number, because a service may issue the same token twice.
    number: u64,
    credentials: Credentials,
    fetched: Instant,
    renewed: Instant,
}

/// An OAuth token for a protocol other than HTTP.
pub(super) struct AccessToken {
    number: u64,
    /// `Bearer` and the token.
    pub(super) bearer: SecretString,
}

/// A token response (RFC 6749, section 5.1). Some services send `expires_in` as a string.
#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    expires_in: Option<Value>,
    refresh_token: Option<Value>,
}

/// An error response (section 5.2).
#[derive(Deserialize)]
struct TokenErrorResponse {
    error: String,
    #[serde(default)]
    error_description: String,
}

impl TokenSource {
    /// `request` fetches a token. `secrets` lists every encoding of the secrets in it.
    #[must_use]
    pub fn new(request: Request, mut secrets: Vec<SecretString>) -> Self {
        // Redact the longest first, because one may contain another.
        secrets.sort_by_key(|secret| Reverse(secret.expose_secret().len()));
        Self {
            from: TokenIssuer::OAuth(Box::new(OAuthEndpoint {
                request,
                secrets,
                renewed: nuncio_runtime::lock::Mutex::default(),
            })),
            state: Mutex::default(),
        }
    }

    /// For an AWS IAM role.
    pub(super) fn of_role(role: IamRole) -> Self {
        Self {
            from: TokenIssuer::Role(role),
            state: Mutex::default(),
        }
    }

    /// The token request, for `nuncio check`. Role credentials are tested by the first request that needs them.
    #[must_use]
    pub fn test(&self) -> Option<Request> {
        match &self.from {
            TokenIssuer::OAuth(service) => Some(service.request()),
            TokenIssuer::Role(_) => None,
        }
    }

    /// Checks that the response to [`TokenSource::test`] has a token.
    ///
    /// # Errors
    /// A message that contains no secret.
    pub fn is_granted(&self, response: &Response) -> Result<(), String> {
        match &self.from {
            TokenIssuer::OAuth(service) => service.read(response).map(drop),
            TokenIssuer::Role(_) => Ok(()),
        }
        .map_err(|failure| failure.to_string())
    }

    /// Makes a request with a token. If the token is rejected and the request had no effect, retries once with a new
    /// one.
    pub(super) async fn send(
        self: Arc<Self>,
        client: &Client,
        request: Request,
        limit: Duration,
        had_no_effect: HadNoEffect<'_>,
    ) -> Result<Response, RequestFailure> {
        let began = Instant::now();
        let left = || limit.saturating_sub(began.elapsed());
        // Reserve half of the timeout for the request: with too little time it would end in doubt.
        let latest = began + limit / 2;
        let with = |token: &Token| Request {
            credentials: Some(token.credentials.clone()),
            ..request.clone()
        };
        let token = self.token(client, latest, None).await?;
        let response = client.once(with(&token), left()).await?;
        let is_refused = match self.from {
            TokenIssuer::OAuth(_) => response.status == 401,
            TokenIssuer::Role(_) => IamRole::is_expired(&response),
        };
        if !is_refused {
            return Ok(response);
        }
        if !had_no_effect(&response) {
            self.forget(&token);
            return Ok(response);
        }
        let token = self.token(client, latest, Some(token.number)).await?;
        client.once(with(&token), left()).await
    }

    /// Returns the cached token, or fetches one by `deadline` if it is stale or the `rejected` one.
    pub(super) async fn access_token(
        &self,
        client: &Client,
        deadline: Instant,
        rejected: Option<&AccessToken>,
    ) -> Result<AccessToken, RequestFailure> {
        let rejected = rejected.map(|token| token.number);
        let token = self.token(client, deadline, rejected).await?;
        let Credentials::Header(_, value) = &token.credentials else {
            return Err(no_token(NotSent::Account, None, "not an OAuth token"));
        };
        Ok(AccessToken {
            number: token.number,
            bearer: String::from_utf8_lossy(value.as_bytes())
                .into_owned()
                .into(),
        })
    }

    /// Evicts a rejected token. If the lock is held, a new one is already being fetched.
    fn forget(&self, refused: &Token) {
        if let Ok(mut state) = self.state.try_lock() {
            state.token.take_if(|token| token.number == refused.number);
        }
    }

    /// Returns the cached token, or fetches one if it is stale or `refused`. Concurrent callers share one fetch and its
    /// result.
    async fn token(
        &self,
        client: &Client,
        latest: Instant,
        refused: Option<u64>,
    ) -> Result<Token, RequestFailure> {
        let requested_at = Instant::now();
        let state = timeout_at(latest.into(), self.state.lock()).await;
        let mut state = state.map_err(|_| too_late())?;
        state.token = state.token.take().filter(|token| {
            let is_new = Instant::now() < token.renewed || token.fetched >= requested_at;
            is_new && Some(token.number) != refused
        });
        let left = latest.saturating_duration_since(Instant::now());
        if left == Duration::ZERO {
            return Err(too_late());
        }
        if let Some(token) = &state.token {
            return Ok(token.clone());
        }
        if let Some((at, failure)) = &state.failed
            && *at >= requested_at
        {
            return Err(failure.clone());
        }
        let began = Instant::now();
        let granted = match &self.from {
            TokenIssuer::OAuth(service) => service.fetch(client, left).await,
            TokenIssuer::Role(role) => role.fetch(client, left).await,
        };
        match granted {
            Ok(grant) => {
                state.fetched += 1;
                let token = Token::of(grant, state.fetched, began);
                Ok(state.token.insert(token).clone())
            }
            Err(failure) => {
                state.failed = Some((Instant::now(), failure.clone()));
                Err(failure)
            }
        }
    }
}

impl Token {
    /// The lifetime counts from `requested_at`, which is before the token was issued.
    fn of(grant: Grant, number: u64, requested_at: Instant) -> Self {
        let life = grant.lifetime.unwrap_or(DEFAULT_LIFETIME);
        let renewed = requested_at.checked_add(life - RENEWAL_MARGIN.min(life / 5));
        Self {
            number,
            credentials: grant.credentials,
            fetched: Instant::now(),
            renewed: renewed.unwrap_or(requested_at + DEFAULT_LIFETIME),
        }
    }
}

impl OAuthEndpoint {
    async fn fetch(&self, client: &Client, limit: Duration) -> Result<Grant, RequestFailure> {
        let response = client.once(self.request(), limit).await;
        self.read(&response.map_err(unreachable)?)
    }

    /// The token request, with the latest refresh token if the grant has one.
    fn request(&self) -> Request {
        let mut request = self.request.clone();
        if let Some(renewed) = &*self.renewed.lock() {
            let mut form = form_urlencoded::Serializer::new(String::new());
            for (name, value) in form_urlencoded::parse(&self.request.body) {
                match &*name {
                    "refresh_token" => form.append_pair(&name, renewed.expose_secret()),
                    _ => form.append_pair(&name, &value),
                };
            }
            request.body = form.finish().into();
        }
        request
    }

    fn read(&self, response: &Response) -> Result<Grant, RequestFailure> {
        if !response.is_success() {
            let cause = refusal(response);
            let text = self.redacted_error(response);
            return Err(no_token(cause, response.retry_after(), &text));
        }
        // The body may contain a token in an unknown format, so it is not echoed.
        let nothing = || {
            no_token(
                NotSent::Account,
                None,
                &response.text("the response has no access_token"),
            )
        };
        let granted = response.json::<TokenResponse>().ok_or_else(nothing)?;
        let renewed = granted.refresh_token.as_ref().and_then(Value::as_str);
        if let Some(renewed) = renewed.filter(|token| !token.is_empty()) {
            *self.renewed.lock() = Some(renewed.into());
        }
        let value = format!("Bearer {}", granted.access_token);
        let credentials = Credentials::header(AUTHORIZATION, &value.into());
        Ok(Grant {
            credentials: credentials.map_err(|_| nothing())?,
            lifetime: granted.expires_in.as_ref().and_then(seconds),
        })
    }

    /// The service's error text with secrets redacted, because it may echo the request.
    fn redacted_error(&self, response: &Response) -> String {
        let mut text = match response.json::<TokenErrorResponse>() {
            Some(refused) => format!("{} {}", refused.error, refused.error_description),
            // JSON may escape slashes, which would hide a secret from redaction.
            None => String::from_utf8_lossy(&response.body).replace("\\/", "/"),
        };
        if let Some(renewed) = &*self.renewed.lock() {
            let token = renewed.expose_secret();
            let in_form: String = form_urlencoded::byte_serialize(token.as_bytes()).collect();
            text = text.replace(token, "***").replace(&in_form, "***");
        }
        for secret in &self.secrets {
            text = text.replace(secret.expose_secret(), "***");
        }
        match &*sanitize(text, MAX_TEXT_CHARS) {
            // With an empty argument, `text` would return the unredacted body.
            "" => format!("HTTP {}", response.status),
            text => response.text(text),
        }
    }
}

/// Names the issuer, and no secret.
impl fmt::Display for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.from {
            TokenIssuer::OAuth(service) => write!(f, "a token from {}", service.request.url),
            TokenIssuer::Role(role) => write!(f, "IAM role credentials from {role}"),
        }
    }
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenSource({self})")
    }
}

/// Classifies a failed token request.
pub(super) fn refusal(response: &Response) -> NotSent {
    match response.status {
        429 => NotSent::Throttled,
        408 | 425 | 500.. => NotSent::Unreachable,
        // Wrong credentials, scope or URL affect every message.
        _ => NotSent::Account,
    }
}

pub(super) fn unreachable(failure: RequestFailure) -> RequestFailure {
    no_token(NotSent::Unreachable, None, &failure.to_string())
}

fn seconds(value: &Value) -> Option<Duration> {
    let written = value.as_str().and_then(|text| text.trim().parse().ok());
    Duration::try_from_secs_f64(value.as_f64().or(written)?).ok()
}

pub(super) fn no_token(cause: NotSent, retry_after: Option<Duration>, why: &str) -> RequestFailure {
    RequestFailure::NoToken {
        cause,
        retry_after,
        text: format!("no token could be fetched: {why}"),
    }
}

fn too_late() -> RequestFailure {
    let why = "too little of the request timeout is left";
    no_token(NotSent::Unreachable, None, why)
}

#[cfg(test)]
#[path = "token_tests.rs"]
mod tests;
