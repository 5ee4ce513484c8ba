//! Requests to providers, and their credentials.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use secrecy::{ExposeSecret, SecretString};
use serde::Serialize;
use sha2::{Digest, Sha256};
use url::Url;

use super::client::{MAX_PAGE_BYTES, MAX_RESPONSE_BYTES};
use super::token::TokenSource;

/// The pseudo-header that replaces the sender in an SMTP envelope. It is not part of the email, and is excluded from
/// [`Request::hash`], so that a resend keeps its send key and Message-ID when `return_path` changes.
pub(super) const RETURN_PATH: &str = "smtp-return-path";

/// A complete HTTP request. The same notification and send key always yield the same bytes.
#[derive(Clone)]
pub struct Request {
    pub method: Method,
    /// Without credentials. It may contain a recipient or the receipts' token, so it is never logged.
    pub url: Url,
    /// Headers, except credentials.
    pub headers: HeaderMap,
    /// Excluded from [`Request::hash`], so that rotating a secret does not change the hash.
    pub credentials: Option<Credentials>,
    pub body: Bytes,
    /// If it contains secrets: the request with their names instead, for [`Request::hash`].
    pub without_secrets: Option<Box<Self>>,
    /// Whether the message overrides its channel's sender.
    pub own_sender: bool,
    /// A larger response fails the request.
    pub max_response_bytes: usize,
}

impl Request {
    /// A request without a body.
    #[must_use]
    pub fn get(url: Url) -> Self {
        Self {
            method: Method::GET,
            url,
            headers: HeaderMap::new(),
            credentials: None,
            body: Bytes::new(),
            without_secrets: None,
            own_sender: false,
            max_response_bytes: MAX_RESPONSE_BYTES,
        }
    }

    /// A JSON POST. The bytes are deterministic: fields are in declaration order, and only ordered maps are used.
    #[must_use]
    pub fn json(url: Url, body: &impl Serialize) -> Self {
        // Structs of strings and numbers always serialize.
        let body = serde_json::to_vec(body).unwrap_or_default();
        Self::post(url, "application/json", body)
    }

    /// A form POST. Fields keep their order; those without a value are omitted.
    #[must_use]
    pub fn form<'f>(
        url: Url,
        fields: impl IntoIterator<Item = (&'f str, Option<&'f str>)>,
    ) -> Self {
        let fields = fields.into_iter();
        let fields = fields.filter_map(|(name, value)| Some((name, value?)));
        let mut form = url::form_urlencoded::Serializer::new(String::new());
        form.extend_pairs(fields);
        Self::post(url, "application/x-www-form-urlencoded", form.finish())
    }

    /// A POST of a body of any type.
    #[must_use]
    pub fn post(url: Url, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        let mut request = Self::get(url);
        request.method = Method::POST;
        let content_type = HeaderValue::from_static(content_type);
        request.headers.insert(CONTENT_TYPE, content_type);
        request.body = body.into();
        request
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Adds credentials.
    #[must_use]
    pub fn with_credentials(mut self, credentials: &Credentials) -> Self {
        self.credentials = Some(credentials.clone());
        self
    }

    /// Allows a response as large as a page of a whole log.
    #[must_use]
    pub fn for_listing(mut self) -> Self {
        self.max_response_bytes = MAX_PAGE_BYTES;
        self
    }

    /// The request to send, including credentials. Never log it.
    #[must_use]
    pub fn into_reqwest(self) -> reqwest::Request {
        self.into_reqwest_at(SystemTime::now())
    }

    /// [`Request::into_reqwest`], with the time that a signature includes.
    pub(super) fn into_reqwest_at(mut self, now: SystemTime) -> reqwest::Request {
        let mut signature = None;
        match self.credentials {
            None => {}
            Some(Credentials::Header(name, value)) => {
                self.headers.insert(name, value);
            }
            Some(Credentials::Query(secret)) => {
                let own = self.url.query().filter(|query| !query.is_empty());
                let query = match own {
                    Some(own) => format!("{own}&{}", secret.expose_secret()),
                    None => secret.expose_secret().to_owned(),
                };
                self.url.set_query(Some(&query));
            }
            Some(Credentials::Signature(sign)) => signature = Some(sign),
            // The client has already replaced this with a token.
            Some(Credentials::Token(_)) => {}
        }
        let mut request = reqwest::Request::new(self.method, self.url);
        *request.headers_mut() = self.headers;
        if let Some(signature) = signature {
            signature.sign(&mut request, &self.body, now);
        }
        *request.body_mut() = Some(self.body.into());
        request
    }

    /// The SHA-256 of method, URL, headers and body, which defines "the same bytes" in invariant 7.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        if let Some(named) = &self.without_secrets {
            return named.hash();
        }
        let mut hash = Sha256::new();
        hash.update(self.method.as_str());
        hash.update([0]);
        hash.update(self.url.as_str());
        for (name, value) in self.headers.iter().filter(|(name, _)| *name != RETURN_PATH) {
            hash.update([0]);
            hash.update(name.as_str());
            hash.update([1]);
            hash.update(value.as_bytes());
        }
        hash.update([0, 0]);
        hash.update(&self.body);
        hash.finalize().into()
    }
}

/// How a request is authenticated.
#[derive(Clone, Debug)]
pub enum Credentials {
    /// A header; its value is marked as sensitive.
    Header(HeaderName, HeaderValue),
    /// Percent-encoded query parameters, the only option with many small gateways.
    Query(SecretString),
    /// A signature, which may include the time, and so is computed for every attempt.
    Signature(Arc<dyn RequestSigner>),
    /// A token that is fetched first and cached.
    Token(Arc<TokenSource>),
}

/// Signs a request immediately before it is sent.
pub trait RequestSigner: fmt::Debug + Send + Sync {
    /// Adds the signature. `now` is only for the provider, which rejects old signatures; it affects no decision of
    /// ours.
    fn sign(&self, request: &mut reqwest::Request, body: &[u8], now: SystemTime);
}

/// A secret that is invalid in a header: it is not ASCII, or has a control character.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the secret has a character that is invalid in a header, such as a line break")]
pub struct InvalidHeaderSecret;

impl Credentials {
    /// `Authorization: Bearer …`.
    ///
    /// # Errors
    /// [`InvalidHeaderSecret`].
    pub fn bearer(token: &SecretString) -> Result<Self, InvalidHeaderSecret> {
        let value = format!("Bearer {}", token.expose_secret()).into();
        Self::header(AUTHORIZATION, &value)
    }

    /// `Authorization: Basic …` (RFC 7617). The user name must not contain a colon.
    ///
    /// # Errors
    /// Never in practice, because the pair is base64-encoded.
    pub fn basic(
        user: &SecretString,
        password: &SecretString,
    ) -> Result<Self, InvalidHeaderSecret> {
        let pair = SecretString::from(format!(
            "{}:{}",
            user.expose_secret(),
            password.expose_secret()
        ));
        let value = format!("Basic {}", STANDARD.encode(pair.expose_secret())).into();
        Self::header(AUTHORIZATION, &value)
    }

    /// [`Credentials::basic`] for every combination of a user and a password.
    pub(crate) fn each_basic(users: &[SecretString], passwords: &[SecretString]) -> Vec<Self> {
        let mut all = Vec::new();
        for user in users {
            all.extend((passwords.iter()).filter_map(|password| Self::basic(user, password).ok()));
        }
        all
    }

    /// A provider-specific header.
    ///
    /// # Errors
    /// [`InvalidHeaderSecret`].
    pub fn header(name: HeaderName, value: &SecretString) -> Result<Self, InvalidHeaderSecret> {
        let mut value = header_value(value.expose_secret()).map_err(|_| InvalidHeaderSecret)?;
        value.set_sensitive(true); // Hidden from `Debug`.
        Ok(Self::Header(name, value))
    }
}

/// Validates a header value. A line break would allow header injection, and receivers disagree on non-ASCII bytes.
///
/// # Errors
/// A message that does not contain `text`.
pub fn header_value(text: &str) -> Result<HeaderValue, &'static str> {
    if text.chars().any(char::is_control) {
        return Err("a value has a control character");
    }
    let ascii = text.is_ascii().then(|| HeaderValue::from_str(text).ok());
    ascii.flatten().ok_or("a value is not ASCII")
}
