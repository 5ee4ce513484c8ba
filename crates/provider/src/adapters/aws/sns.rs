//! Receipts from AWS services, delivered by an SNS topic and signed with a certificate that must be fetched.
//!
//! Source: <https://docs.aws.amazon.com/sns/latest/dg/sns-verify-signature-of-message.html>, and
//! `sns-message-delivery-retries.html` on how long SNS tries.

use std::time::{Duration, SystemTime};

use aws_lc_rs::signature::{
    RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, Utc};
use serde::Deserialize;
use url::Url;
use x509_parser::pem::parse_x509_pem;

use crate::settings::CommonSettings;
use crate::webhook::{self, WebhookAction, WebhookError, WebhookRequest};
use crate::{Request, Response};
use nuncio_domain::evidence::receipt::{Receipt, ReceiptScope};
use nuncio_runtime::lock::Mutex;
use nuncio_toml::{Section, values};

/// SNS retries for up to an hour with the original signature. The rest allows for clock skew.
const MAX_SIGNATURE_AGE: Duration = Duration::from_mins(65);

/// The one trusted topic. Anyone can create a topic, and SNS signs for all of them with the same key.
pub struct SnsTopic {
    arn: String,
    /// The URL and key of the last verified certificate, which is valid for months.
    key: Mutex<Option<(String, Vec<u8>)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SnsMessage {
    #[serde(rename = "Type")]
    kind: String,
    message_id: String,
    topic_arn: String,
    subject: Option<String>,
    message: String,
    timestamp: String,
    token: Option<String>,
    #[serde(rename = "SubscribeURL")]
    subscribe_url: Option<String>,
    signature_version: String,
    signature: String,
    #[serde(rename = "SigningCertURL")]
    signing_cert_url: String,
}

impl SnsTopic {
    /// Reads `receipts = { topic = "arn:aws:sns:…" }`.
    pub(crate) fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> Option<Self> {
        let mut receipts = webhook::settings(section, common)?;
        let arn = receipts.required("topic", |value| {
            let arn = values::line(value)?;
            match arn.starts_with("arn:") && arn.split(':').nth(2) == Some("sns") {
                true => Ok(arn),
                false => Err("expected the ARN of an SNS topic, as in \"arn:aws:sns:…\"".into()),
            }
        });
        receipts.finish();
        Some(Self {
            arn: arn?,
            key: Mutex::default(),
        })
    }

    /// Verifies an SNS message and passes its payload to `read`. May first request the certificate and the subscription
    /// confirmation; `responses` are their responses.
    ///
    /// # Errors
    /// Unless the topic signed it within the last hour.
    pub fn receipts(
        &self,
        webhook: &WebhookRequest<'_>,
        read: impl FnOnce(&str) -> Result<Vec<Receipt>, WebhookError>,
    ) -> Result<WebhookAction, WebhookError> {
        let posted: SnsMessage = serde_json::from_slice(webhook.body)
            .map_err(|_| WebhookError::Unauthenticated("not from SNS"))?;
        if posted.topic_arn != self.arn {
            return Err(WebhookError::Unauthenticated("from another topic"));
        }
        posted.is_recent(webhook.now)?;
        let address = certificate_address(&posted.signing_cert_url)?;
        let confirms = posted.kind == "SubscriptionConfirmation";
        let key = match webhook.fetched.first() {
            Some(response) => public_key(response, webhook.now)?,
            // A confirmation bypasses the cache, so that the first response is always the certificate.
            None => match self
                .cached_key(&posted.signing_cert_url)
                .filter(|_| !confirms)
            {
                Some(key) => key,
                None => return Ok(WebhookAction::Fetch(Box::new(Request::get(address)))),
            },
        };
        posted.check(&key)?;
        *self.key.lock() = Some((posted.signing_cert_url.clone(), key));
        match (&*posted.kind, webhook.fetched.get(1)) {
            ("Notification", _) => {
                let mut receipts = read(&posted.message)?;
                for receipt in &mut receipts {
                    // An inbound text has no time of its own.
                    if matches!(receipt.beyond, ReceiptScope::Inbound(_)) {
                        receipt.at = posted.timestamp.parse().ok();
                    }
                }
                Ok(WebhookAction::Receipts(receipts))
            }
            ("SubscriptionConfirmation", None) => posted.confirmation(),
            ("SubscriptionConfirmation", Some(response)) if !response.is_success() => {
                Err(WebhookError::FetchFailed(response.status))
            }
            // The subscription is confirmed, or the topic's owner ended it.
            _ => Ok(WebhookAction::Receipts(Vec::new())),
        }
    }

    fn cached_key(&self, address: &str) -> Option<Vec<u8>> {
        let known = self.key.lock();
        let (_, key) = known.as_ref().filter(|(url, _)| url == address)?;
        Some(key.clone())
    }
}

impl SnsMessage {
    fn is_recent(&self, now: SystemTime) -> Result<(), WebhookError> {
        let signed: Option<DateTime<Utc>> = self.timestamp.parse().ok();
        let age = signed.map(|signed| (DateTime::<Utc>::from(now) - signed).abs().to_std());
        match age {
            Some(Ok(age)) if age <= MAX_SIGNATURE_AGE => Ok(()),
            _ => Err(WebhookError::Unauthenticated(
                "the signature's timestamp is too old or in the future",
            )),
        }
    }

    /// The signature covers names and values, sorted by name, one per line.
    fn check(&self, key: &[u8]) -> Result<(), WebhookError> {
        let error = WebhookError::Unauthenticated("wrong signature");
        let algorithm = match &*self.signature_version {
            "1" => &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
            "2" => &RSA_PKCS1_2048_8192_SHA256,
            _ => return Err(WebhookError::Unauthenticated("unknown signature version")),
        };
        let fields = [
            ("Message", Some(&self.message)),
            ("MessageId", Some(&self.message_id)),
            ("Subject", self.subject.as_ref()),
            ("SubscribeURL", self.subscribe_url.as_ref()),
            ("Timestamp", Some(&self.timestamp)),
            ("Token", self.token.as_ref()),
            ("TopicArn", Some(&self.topic_arn)),
            ("Type", Some(&self.kind)),
        ];
        let lines = fields
            .iter()
            .filter_map(|(name, value)| Some((name, (*value)?)));
        let signed: String = lines
            .map(|(name, value)| format!("{name}\n{value}\n"))
            .collect();
        let signature = STANDARD
            .decode(&self.signature)
            .map_err(|_| error.clone())?;
        UnparsedPublicKey::new(algorithm, key)
            .verify(signed.as_bytes(), &signature)
            .map_err(|_| error)
    }

    /// The URL is covered by the signature of our own topic.
    fn confirmation(&self) -> Result<WebhookAction, WebhookError> {
        let url = self
            .subscribe_url
            .as_deref()
            .and_then(|url| Url::parse(url).ok());
        match url.filter(is_sns) {
            Some(url) => Ok(WebhookAction::Fetch(Box::new(Request::get(url)))),
            None => Err(WebhookError::InvalidPayload("no valid SubscribeURL".into())),
        }
    }
}

/// Whether the URL belongs to SNS itself. Other AWS hosts serve user uploads.
#[must_use]
pub fn is_sns(url: &Url) -> bool {
    let host = url.host_str().and_then(|host| host.strip_prefix("sns."));
    let region = host.and_then(|host| {
        let host = host.strip_suffix(".cn").unwrap_or(host);
        host.strip_suffix(".amazonaws.com")
    });
    let is_region = |region: &str| {
        region
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    url.scheme() == "https" && url.port().is_none() && region.is_some_and(is_region)
}

/// Accepts only certificate paths, because the SNS API on the same host echoes user input.
fn certificate_address(url: &str) -> Result<Url, WebhookError> {
    let is_certificate = |url: &Url| {
        let name = url.path().strip_prefix("/SimpleNotificationService-");
        let name = name.and_then(|name| name.strip_suffix(".pem"));
        is_sns(url)
            && url.query().is_none()
            && name.is_some_and(|name| name.bytes().all(|b| b.is_ascii_alphanumeric()))
    };
    let url = Url::parse(url).ok().filter(is_certificate);
    url.ok_or(WebhookError::Unauthenticated(
        "its certificate is not from SNS",
    ))
}

fn public_key(response: &Response, now: SystemTime) -> Result<Vec<u8>, WebhookError> {
    if !response.is_success() {
        return Err(WebhookError::FetchFailed(response.status));
    }
    let now = DateTime::<Utc>::from(now).timestamp();
    let key = || {
        let (_, pem) = parse_x509_pem(&response.body).ok()?;
        let certificate = pem.parse_x509().ok()?;
        let now = x509_parser::time::ASN1Time::from_timestamp(now).ok()?;
        let key = &certificate.public_key().subject_public_key.data;
        certificate
            .validity()
            .is_valid_at(now)
            .then(|| key.to_vec())
    };
    key().ok_or(WebhookError::Unauthenticated(
        "its certificate is not valid",
    ))
}
