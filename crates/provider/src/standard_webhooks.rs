//! Standard Webhooks signatures (<https://www.standardwebhooks.com>), used for our events and by several services for
//! receipts, some with Svix's header names.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use secrecy::{ExposeSecret, SecretString};

use super::settings::CommonSettings;
use super::webhook;
use super::webhook::{WebhookError, WebhookRequest, is_recent};
use nuncio_toml::Section;
use nuncio_toml::secret::is_stand_in;

/// The specification's recommendation. Every attempt has a fresh signature.
const TOLERANCE: Duration = Duration::from_mins(5);

/// The names of the id, timestamp and signature headers.
pub struct SignatureHeaders([&'static str; 3]);

/// The names in the specification.
pub const STANDARD_NAMES: SignatureHeaders =
    SignatureHeaders(["webhook-id", "webhook-timestamp", "webhook-signature"]);

/// Svix's older names.
pub const SVIX: SignatureHeaders =
    SignatureHeaders(["svix-id", "svix-timestamp", "svix-signature"]);

/// The shared HMAC key, or several during a rotation.
#[derive(Clone)]
pub struct SigningSecret(Vec<SecretString>);

impl SigningSecret {
    /// `None` unless every secret is base64, with an optional `whsec_` prefix.
    #[must_use]
    pub fn new(secrets: Vec<SecretString>) -> Option<Self> {
        let is_valid = (secrets.iter()).all(|secret| is_stand_in(secret) || key(secret).is_some());
        is_valid.then_some(Self(secrets))
    }

    /// The signature header for an outgoing webhook, with one signature per secret.
    #[must_use]
    pub fn sign(&self, id: &str, timestamp: &str, body: &[u8]) -> String {
        let signed = [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.');
        let keys = self.0.iter().filter_map(key);
        let signatures =
            keys.map(|key| format!("v1,{}", STANDARD.encode(hmac::sign(&key, &signed))));
        signatures.collect::<Vec<_>>().join(" ")
    }

    /// Reads `receipts = { secret = "whsec_…" }`.
    pub(crate) fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        let secret = Self::new(webhook::secrets(section, common)?);
        if secret.is_none() {
            section.malformed_secret("receipts", "expected a base64 secret after \"whsec_\"");
        }
        secret.or(Some(Self(Vec::new())))
    }

    /// Verifies the signature and its timestamp.
    ///
    /// # Errors
    /// [`WebhookError::Unauthenticated`].
    pub fn check(
        &self,
        webhook: &WebhookRequest<'_>,
        names: &SignatureHeaders,
    ) -> Result<(), WebhookError> {
        let header = |name| webhook.signature_header(name);
        let [id, timestamp, signatures] = names.0;
        let (id, timestamp, signatures) = (header(id)?, header(timestamp)?, header(signatures)?);
        let signed = [id.as_bytes(), timestamp.as_bytes(), webhook.body].join(&b'.');
        let keys: Vec<_> = self.0.iter().filter_map(key).collect();
        // During rotation there is one signature per secret.
        webhook::verify_with_any(&keys, |key| {
            let provided = signatures
                .split(' ')
                .filter_map(|one| one.strip_prefix("v1,"));
            let mut provided = provided.filter_map(|one| STANDARD.decode(one).ok());
            provided.any(|one| hmac::verify(key, &signed, &one).is_ok())
        })?;
        is_recent(timestamp, webhook.now, TOLERANCE)
    }
}

fn key(secret: &SecretString) -> Option<hmac::Key> {
    let secret = secret.expose_secret();
    let key = STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret));
    let key = key.ok().filter(|key| !key.is_empty())?;
    Some(hmac::Key::new(hmac::HMAC_SHA256, &key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_matches_the_reference_libraries() {
        let secret = SigningSecret::new(vec!["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".into()]);
        let signature = secret.expect("it is base64").sign(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            "1614265330",
            br#"{"test": 2432232314}"#,
        );
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn an_empty_or_non_base64_secret_is_rejected() {
        for secret in ["whsec_", "whsec_no base64!"] {
            assert!(
                SigningSecret::new(vec!["whsec_c2VjcmV0".into(), secret.into()]).is_none(),
                "{secret}"
            );
        }
    }
}
