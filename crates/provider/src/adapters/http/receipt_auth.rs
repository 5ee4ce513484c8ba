//! `receipts.auth`: how a gateway's webhook proves its origin. There is no unauthenticated mode, because a receipt can
//! mark a message as sent and suppress its recipient.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::HeaderName;
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use url::form_urlencoded;

use super::auth;
use crate::settings::CommonSettings;
use crate::webhook::verify_with_any;
use crate::{BasicAuth, Credentials, WebhookError, WebhookRequest};
use nuncio_toml::{Section, values};

const ALGORITHMS: &[(&str, hmac::Algorithm)] = &[
    ("sha256", hmac::HMAC_SHA256),
    ("sha512", hmac::HMAC_SHA512),
    ("sha1", hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
];

pub(super) enum ReceiptAuth {
    /// Basic authentication, or a token in a header.
    Header(BasicAuth),
    /// Percent-encoded parameters that the query must have: those of any one item.
    Query(Vec<SecretString>),
    /// A signature of the body.
    Hmac {
        header: HeaderName,
        prefix: String,
        keys: Vec<hmac::Key>,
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
        let all = auth::read_all(section, common)?;
        if let Some(expected) = BasicAuth::any_of(&all) {
            return Some(Self::Header(expected));
        }
        let queries = all.into_iter().map(|credentials| match credentials {
            Credentials::Query(pairs) => Some(pairs).filter(|it| !it.expose_secret().is_empty()),
            Credentials::Header(..) | Credentials::Token(_) | Credentials::Signature(_) => None,
        });
        let queries: Option<Vec<_>> = queries.collect();
        if queries.is_none() {
            section.error(
                "auth",
                "expected one of bearer, basic, query with a parameter, or header with value",
            );
        }
        queries.map(Self::Query)
    }

    /// Whether the query can be trusted. A signature covers only the body.
    pub(super) const fn covers_query(&self) -> bool {
        !matches!(self, Self::Hmac { .. })
    }

    pub(super) fn check(&self, webhook: &WebhookRequest<'_>) -> Result<(), WebhookError> {
        match self {
            Self::Header(expected) => expected.check(webhook.headers),
            Self::Query(expected) => (expected.iter().any(|pairs| has_parameters(webhook, pairs)))
                .then_some(())
                .ok_or(WebhookError::Unauthenticated("missing or wrong token")),
            Self::Hmac {
                header,
                prefix,
                keys,
            } => {
                let provided = webhook.signature_header(header.as_str())?;
                let provided = provided.strip_prefix(&**prefix).unwrap_or_default();
                let decoded = [hex::decode(provided).ok(), STANDARD.decode(provided).ok()];
                verify_with_any(keys, |key| {
                    let mut signatures = decoded.iter().flatten();
                    signatures.any(|signature| hmac::verify(key, webhook.body, signature).is_ok())
                })
            }
        }
    }
}

fn has_parameters(webhook: &WebhookRequest<'_>, expected: &SecretString) -> bool {
    form_urlencoded::parse(expected.expose_secret().as_bytes()).all(|(name, secret)| {
        let mut pairs = webhook.url.query_pairs();
        let provided = pairs.find(|(provided, _)| *provided == name);
        // Compare hashes, so that timing does not reveal a matching prefix.
        provided.is_some_and(|(_, provided)| {
            Sha256::digest(provided.as_bytes()) == Sha256::digest(secret.as_bytes())
        })
    })
}

fn read_hmac(mut section: Section<'_, '_>) -> Option<ReceiptAuth> {
    let header = section.required("header", auth::header_name);
    let secrets = section.secrets("secret");
    let algorithm = section.optional("algorithm", values::choice(ALGORITHMS));
    let prefix = section.optional("prefix", values::string);
    section.finish();
    let algorithm = algorithm.unwrap_or(hmac::HMAC_SHA256);
    let key = |secret: &SecretString| hmac::Key::new(algorithm, secret.expose_secret().as_bytes());
    Some(ReceiptAuth::Hmac {
        header: header?,
        prefix: prefix.unwrap_or_default(),
        keys: secrets?.iter().map(key).collect(),
    })
}
