//! Incoming provider webhooks and their authentication.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};
use thiserror::Error;
use url::Url;

use super::settings::CommonSettings;
use super::{Credentials, Request, Response};
use nuncio_domain::evidence::receipt::Receipt;
use nuncio_toml::Section;

/// A webhook request that is not yet authenticated.
pub struct WebhookRequest<'a> {
    /// The public webhook URL with the received query. Several providers sign it.
    pub url: &'a Url,
    pub headers: &'a HeaderMap,
    /// The raw body, which signatures cover.
    pub body: &'a [u8],
    /// The arrival time, to reject replays of old signatures.
    pub now: SystemTime,
    /// The responses to the earlier [`WebhookAction::Fetch`] results for this webhook. Initially none.
    pub fetched: &'a [Response],
}

/// The result of parsing a webhook.
pub enum WebhookAction {
    /// Receipts. Irrelevant events, such as opens, yield none.
    Receipts(Vec<Receipt>),
    /// A request is needed first, to fetch a signing key or confirm a subscription. The webhook is then parsed again
    /// with the response. To prevent SSRF, an adapter must only request its own provider's hosts.
    Fetch(Box<Request>),
}

impl WebhookAction {
    /// Collects the receipts of a request.
    pub fn of(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        Self::Receipts(receipts.into_iter().collect())
    }
}

/// Why a webhook is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WebhookError {
    /// This provider is not set up for receipts: 404.
    #[error("receipts are not configured for this provider")]
    NotConfigured,
    /// The signature is missing, wrong or stale: 401.
    #[error("authentication failed: {0}")]
    Unauthenticated(&'static str),
    /// Authentic, but not in the documented format: 400. Contains none of the payload.
    #[error("invalid payload: {0}")]
    InvalidPayload(String),
    /// The adapter panicked: 500.
    #[error("nuncio panicked while parsing the webhook, which is a bug: see the log")]
    Panicked,
    /// A follow-up request failed with this status: 502, so that the provider retries.
    #[error("a request needed to process the webhook failed: HTTP {0}")]
    FetchFailed(u16),
}

impl<'a> WebhookRequest<'a> {
    /// A header as text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&'a str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns a header that the signature needs.
    pub(crate) fn signature_header(&self, name: &str) -> Result<&'a str, WebhookError> {
        self.header(name)
            .ok_or(WebhookError::Unauthenticated("no signature"))
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// [`WebhookError::InvalidPayload`], with the position but not the content.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, WebhookError> {
        serde_json::from_slice(self.body).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            WebhookError::InvalidPayload(format!("unexpected JSON at line {line} column {column}"))
        })
    }
}

/// Parses the events of a batch, and skips malformed ones. Other applications may share the account, and their events
/// must not block ours.
pub fn parse_events<'a, T: Deserialize<'a>>(events: &[&'a RawValue]) -> impl Iterator<Item = T> {
    let events = events.iter();
    events.filter_map(|event| serde_json::from_str(event.get()).ok())
}

/// Opens a provider's `receipts` table, which holds its webhook credentials and requires a `[receipts]` listener.
pub(crate) fn settings<'r, 'de>(
    section: &mut Section<'r, 'de>,
    common: &CommonSettings,
) -> Option<Section<'r, 'de>> {
    if section.has("receipts") && common.receipts.is_none() {
        section.error(
            "receipts",
            "needs a [receipts] section with the public `url` at which providers reach nuncio",
        );
    }
    section.section("receipts")
}

/// Reads `receipts = { secret = … }`: the signing or verification keys.
pub(crate) fn secrets(
    section: &mut Section<'_, '_>,
    common: &CommonSettings,
) -> Option<Vec<SecretString>> {
    let mut receipts = settings(section, common)?;
    let secrets = receipts.secrets("secret");
    receipts.finish();
    secrets
}

/// Accepts a signature that one of `keys` verifies.
pub(crate) fn verify_with_any<K>(
    keys: &[K],
    verifies: impl Fn(&K) -> bool,
) -> Result<(), WebhookError> {
    match keys.iter().any(verifies) {
        true => Ok(()),
        false => Err(WebhookError::Unauthenticated("wrong signature")),
    }
}

/// Checks that a signed Unix timestamp is within `tolerance` of `now`.
///
/// # Errors
/// [`WebhookError::Unauthenticated`].
pub fn is_recent(
    timestamp: &str,
    now: SystemTime,
    tolerance: Duration,
) -> Result<(), WebhookError> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let signed: Result<u64, _> = timestamp.parse();
    match signed {
        Ok(signed) if now.abs_diff(Duration::from_secs(signed)) <= tolerance => Ok(()),
        _ => Err(WebhookError::Unauthenticated(
            "the signature's timestamp is too old or in the future",
        )),
    }
}

/// Verifies a hex-encoded HMAC-SHA256 signature.
pub(crate) fn verify_hex_hmac(
    secrets: &[SecretString],
    signed: &str,
    signature: &str,
) -> Result<(), WebhookError> {
    let signature = hex::decode(signature).unwrap_or_default();
    verify_with_any(secrets, |secret| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose_secret().as_bytes());
        hmac::verify(&key, signed.as_bytes(), &signature).is_ok()
    })
}

/// Basic authentication, or a token in a header, for providers that do not sign webhooks.
pub struct BasicAuth {
    header: HeaderName,
    /// Each of these values is accepted.
    expected: Vec<SecretString>,
}

impl BasicAuth {
    /// Reads `receipts = { user = …, password = … }`.
    pub(crate) fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        let mut receipts = settings(section, common)?;
        let users = receipts.secrets("user");
        let passwords = receipts.secrets("password");
        receipts.finish();
        Self::any_of(&Credentials::each_basic(&users?, &passwords?))
    }

    /// Expects one of these values of a header. `None` unless all are headers.
    pub(crate) fn any_of(credentials: &[Credentials]) -> Option<Self> {
        let (mut header, mut expected) = (None, Vec::new());
        for one in credentials {
            let Credentials::Header(name, value) = one else {
                return None;
            };
            header = Some(name.clone());
            expected.push(
                String::from_utf8_lossy(value.as_bytes())
                    .into_owned()
                    .into(),
            );
        }
        header.map(|header| Self { header, expected })
    }

    /// Verifies the header.
    ///
    /// # Errors
    /// [`WebhookError::Unauthenticated`].
    pub fn check(&self, headers: &HeaderMap) -> Result<(), WebhookError> {
        let provided = headers.get(&self.header).map(HeaderValue::as_bytes);
        let provided = provided.ok_or(WebhookError::Unauthenticated("no user and password"))?;
        // Compare hashes, so that timing does not reveal a matching prefix.
        let provided = Sha256::digest(provided);
        let mut expected = self.expected.iter();
        if expected.any(|one| Sha256::digest(one.expose_secret()) == provided) {
            Ok(())
        } else {
            Err(WebhookError::Unauthenticated("wrong user or password"))
        }
    }
}
