//! `receipts.auth`: how a gateway's webhook proves its origin. There is no unauthenticated mode, because a receipt can
//! mark a message as sent and suppress its recipient.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::HeaderName;
use ring::hmac;
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use url::form_urlencoded;

use super::auth;
use crate::provider::settings::CommonSettings;
use crate::provider::{BasicAuth, Credentials, WebhookError, WebhookRequest};
use crate::section::{Section, values};

const ALGORITHMS: &[(&str, hmac::Algorithm)] = &[
    ("sha256", hmac::HMAC_SHA256),
    ("sha512", hmac::HMAC_SHA512),
    ("sha1", hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
];

pub(super) enum ReceiptAuth {
    /// Basic authentication, or a token in a header.
    Header(BasicAuth),
    /// Percent-encoded parameters that the query must have.
    Query(SecretString),
    /// A signature of the body.
    Hmac {
        header: HeaderName,
        prefix: String,
        key: hmac::Key,
    },
}

impl ReceiptAuth {
    /// Reads `auth` or `hmac`.
    pub(super) fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        if section.has("auth") == section.has("hmac") {
            section.error(
                "auth",
                "receipts must be authenticated: set either `auth` or `hmac`",
            );
            section.take("auth");
            section.take("hmac");
            return None;
        }
        if section.has("hmac") {
            return read_hmac(section.section("hmac")?);
        }
        match auth::read(section, common).flatten()? {
            Credentials::Header(name, value) => {
                Some(Self::Header(BasicAuth::of_header(name, &value)))
            }
            Credentials::Query(pairs) if !pairs.expose_secret().is_empty() => {
                Some(Self::Query(pairs))
            }
            Credentials::Query(_) | Credentials::Token(_) | Credentials::Signature(_) => {
                section.error(
                    "auth",
                    "expected one of bearer, basic, query with a parameter, or header with value",
                );
                None
            }
        }
    }

    /// Whether the query can be trusted. A signature covers only the body.
    pub(super) const fn covers_query(&self) -> bool {
        !matches!(self, Self::Hmac { .. })
    }

    pub(super) fn check(&self, webhook: &WebhookRequest<'_>) -> Result<(), WebhookError> {
        let (is_authentic, error) = match self {
            Self::Header(expected) => return expected.check(webhook.headers),
            Self::Query(expected) => {
                let mut expected = form_urlencoded::parse(expected.expose_secret().as_bytes());
                // Compare hashes, so that timing does not reveal a matching prefix.
                let is_given = expected.all(|(name, secret)| {
                    let provided = webhook
                        .url
                        .query_pairs()
                        .find(|(provided, _)| *provided == name);
                    provided.is_some_and(|(_, provided)| {
                        Sha256::digest(provided.as_bytes()) == Sha256::digest(secret.as_bytes())
                    })
                });
                (is_given, "missing or wrong token")
            }
            Self::Hmac {
                header,
                prefix,
                key,
            } => {
                let provided = webhook.signature_header(header.as_str())?;
                let provided = provided.strip_prefix(&**prefix).unwrap_or_default();
                let decoded = [hex::decode(provided).ok(), STANDARD.decode(provided).ok()];
                let mut signatures = decoded.into_iter().flatten();
                let is_signed =
                    signatures.any(|signature| hmac::verify(key, webhook.body, &signature).is_ok());
                (is_signed, "wrong signature")
            }
        };
        is_authentic
            .then_some(())
            .ok_or(WebhookError::Unauthenticated(error))
    }
}

fn read_hmac(mut section: Section<'_, '_>) -> Option<ReceiptAuth> {
    let header = section.required("header", auth::header_name);
    let secret = section.secret("secret");
    let algorithm = section.optional("algorithm", values::choice(ALGORITHMS));
    let prefix = section.optional("prefix", values::string);
    section.finish();
    let algorithm = algorithm.unwrap_or(hmac::HMAC_SHA256);
    Some(ReceiptAuth::Hmac {
        header: header?,
        prefix: prefix.unwrap_or_default(),
        key: hmac::Key::new(algorithm, secret?.expose_secret().as_bytes()),
    })
}
