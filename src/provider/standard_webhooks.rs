//! Standard Webhooks signatures (<https://www.standardwebhooks.com>), used for our events and by several services for
//! receipts, some with Svix's header names.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use secrecy::{ExposeSecret, SecretString};

use super::settings::CommonSettings;
use super::webhook;
use super::webhook::{WebhookError, WebhookRequest, is_recent};
use crate::section::Section;

/// The specification's recommendation. Every attempt has a fresh signature.
const TOLERANCE: Duration = Duration::from_secs(5 * 60);

/// The names of the id, timestamp and signature headers.
pub struct SignatureHeaders([&'static str; 3]);

/// The names in the specification.
pub const STANDARD_NAMES: SignatureHeaders =
    SignatureHeaders(["webhook-id", "webhook-timestamp", "webhook-signature"]);

/// Svix's older names.
pub const SVIX: SignatureHeaders =
    SignatureHeaders(["svix-id", "svix-timestamp", "svix-signature"]);

/// The shared HMAC key.
#[derive(Clone)]
pub struct SigningSecret(SecretString);

impl SigningSecret {
    /// `None` unless the secret is base64, with an optional `whsec_` prefix.
    #[must_use]
    pub fn new(secret: SecretString) -> Option<Self> {
        let is_valid = key(&secret).is_some_and(|key| !key.is_empty());
        is_valid.then_some(Self(secret))
    }

    /// The signature header for an outgoing webhook.
    #[must_use]
    pub fn sign(&self, id: &str, timestamp: &str, body: &[u8]) -> String {
        let signed = [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.');
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key(&self.0).unwrap_or_default());
        format!("v1,{}", STANDARD.encode(hmac::sign(&key, &signed)))
    }

    /// Reads `receipts = { secret = "whsec_…" }`.
    pub(crate) fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        let secret = webhook::secret(section, common)?;
        if key(&secret).is_none() {
            section.malformed_secret("receipts", "expected a base64 secret after \"whsec_\"");
        }
        Some(Self(secret))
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
        let error = WebhookError::Unauthenticated("wrong signature");
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key(&self.0).ok_or(error.clone())?);
        let signed = [id.as_bytes(), timestamp.as_bytes(), webhook.body].join(&b'.');
        // During rotation there is one signature per secret.
        let is_right = |signature: &str| {
            let provided = signature.strip_prefix("v1,");
            let provided = provided.and_then(|provided| STANDARD.decode(provided).ok());
            provided.is_some_and(|provided| hmac::verify(&key, &signed, &provided).is_ok())
        };
        if !signatures.split(' ').any(is_right) {
            return Err(error);
        }
        is_recent(timestamp, webhook.now, TOLERANCE)
    }
}

fn key(secret: &SecretString) -> Option<Vec<u8>> {
    let secret = secret.expose_secret();
    STANDARD
        .decode(secret.strip_prefix("whsec_").unwrap_or(secret))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_matches_the_reference_libraries() {
        let secret = SigningSecret::new("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".into());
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
            assert!(SigningSecret::new(secret.into()).is_none(), "{secret}");
        }
    }
}
