//! What AWS services share: endpoints, SigV4 signing and the error format.
//!
//! Sources: <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv.html> (Signature Version
//! 4), and "Common errors" in each service's API reference.

pub(crate) mod credentials;
pub mod sns;

use std::sync::Arc;
use std::time::SystemTime;

use aws_credential_types::Credentials as Keys;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use reqwest::header::HeaderValue;
use secrecy::ExposeSecret;
use serde::Deserialize;

use super::aws::credentials::IamRole;
use crate::base_url::{BaseUrl, label};
use crate::credentials::CredentialsFault;
use crate::request::RequestSigner;
use crate::settings::CommonSettings;
use crate::token::TokenSource;
use crate::{Credentials, Request, Response};
use nuncio_domain::send::outcome::NotSent;
use nuncio_toml::{RequiredSecrets, Section, values};

/// The keys that `nuncio init` writes for an AWS service.
pub(super) const EXAMPLE: &str = r#"
region = "eu-west-1"    # EDIT
access_key_id = "env:AWS_ACCESS_KEY_ID"    # or replace both keys with credentials = "role"
secret_access_key = "env:AWS_SECRET_ACCESS_KEY"
"#;

/// The endpoint and credentials of one AWS service in one region.
pub struct Aws {
    pub base: BaseUrl,
    credentials: Credentials,
}

impl Aws {
    /// Reads `region`, and either static keys or `credentials = "role"`. The endpoint is `host.REGION.…`, and `name` is
    /// the service's signing name.
    pub(crate) fn read(
        section: &mut Section<'_, '_>,
        common: &CommonSettings,
        host: &str,
        name: &'static str,
    ) -> Option<Self> {
        let region = section.required("region", |value| label(value, "eu-west-1"));
        let at = region.as_deref().unwrap_or_default();
        let china = if at.starts_with("cn-") { ".cn" } else { "" };
        let own = format!("https://{host}.{at}.amazonaws.com{china}");
        let base = BaseUrl::read(section, common, &own);
        let credentials = match section.optional("credentials", values::choice(&[("role", ())])) {
            Some(()) => of_role(section, at, name),
            None => keys(section).map(|keys| {
                let signer = SigV4Signer::new(at, name, keys);
                Credentials::Signature(Arc::new(signer))
            }),
        };
        region?;
        Some(Self {
            base: base?,
            credentials: credentials?,
        })
    }

    /// Attaches the credentials. The request is signed when it is sent.
    #[must_use]
    pub fn signed(&self, request: Request) -> Request {
        request.with_credentials(&self.credentials)
    }
}

/// Static keys: an IAM user's, or temporary ones that are renewed externally.
fn keys(section: &mut Section<'_, '_>) -> Option<Keys> {
    let id = section.secret("access_key_id");
    let secret = section.secret("secret_access_key");
    let token = match section.has("session_token") {
        true => Some(section.secret("session_token")?),
        false => section.take("session_token").and(None),
    };
    let token = token.map(|token| token.expose_secret().to_owned());
    let (id, secret) = (id?, secret?);
    let (id, secret) = (id.expose_secret(), secret.expose_secret());
    Some(Keys::new(id, secret, token, None, "nuncio"))
}

/// The credentials of this process's IAM role.
fn of_role(
    section: &mut Section<'_, '_>,
    region: &str,
    service: &'static str,
) -> Option<Credentials> {
    for key in ["access_key_id", "secret_access_key", "session_token"] {
        if section.take(key).is_some() {
            section.error(
                key,
                "conflicts with credentials = \"role\": remove one of the two",
            );
        }
    }
    if section.context.needs != RequiredSecrets::All {
        (section.context.unchecked.borrow_mut()).insert(section.location("credentials").path);
        // This command makes no request, and may run on a host without the role.
        let keys = Keys::new("role", "role", None, None, "nuncio");
        let signer = SigV4Signer::new(region, service, keys);
        return Some(Credentials::Signature(Arc::new(signer)));
    }
    match IamRole::find(section.context.env, region, service) {
        Ok(role) => Some(Credentials::Token(Arc::new(TokenSource::of_role(role)))),
        Err(message) => {
            section.error("credentials", message);
            None
        }
    }
}

/// AWS Signature Version 4 (SigV4). It tolerates 5 minutes of clock skew.
#[derive(Debug)]
pub(crate) struct SigV4Signer {
    region: String,
    name: &'static str,
    /// Its `Debug` redacts the secret.
    keys: Keys,
}

impl SigV4Signer {
    pub(crate) fn new(region: &str, name: &'static str, keys: Keys) -> Self {
        Self {
            region: region.to_owned(),
            name,
            keys,
        }
    }
}

impl RequestSigner for SigV4Signer {
    /// A request that cannot be signed is sent unsigned, and AWS rejects it.
    fn sign(&self, request: &mut reqwest::Request, body: &[u8], now: SystemTime) {
        let identity = self.keys.clone().into();
        let signer = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(self.name)
            .time(now)
            .settings(SigningSettings::default())
            .build();
        let Ok(signer) = signer.map(Into::into) else {
            return;
        };
        let headers = request.headers().iter();
        let headers =
            headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let signed = SignableRequest::new(
            request.method().as_str(),
            request.url().as_str(),
            headers,
            SignableBody::Bytes(body),
        )
        .and_then(|request| sign(request, &signer));
        let Ok(signed) = signed else { return };
        for header in signed.into_parts().0.into_parts().0 {
            if let Ok(mut value) = HeaderValue::from_str(header.value()) {
                value.set_sensitive(true);
                request.headers_mut().insert(header.name(), value);
            }
        }
    }
}

/// The response to an accepted message.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AwsAccepted {
    message_id: String,
}

/// The message id, if the response is an acceptance.
#[must_use]
pub fn message_id(response: &Response) -> Option<String> {
    let sent = response.success_json::<AwsAccepted>();
    sent.map(|sent| sent.message_id)
}

/// Reads `configuration_set`, which routes events and so is required for receipts.
pub(crate) fn configuration_set(section: &mut Section<'_, '_>) -> Option<String> {
    let configuration_set = section.optional("configuration_set", values::line);
    if section.has("receipts") && !section.is_specified("configuration_set") {
        section.error(
            "receipts",
            "needs a `configuration_set` that sends events to the topic",
        );
    }
    configuration_set
}

/// An AWS error response.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct AwsError {
    /// Such as `ThrottlingException`. Empty if the response is not an AWS error.
    #[serde(rename = "__type")]
    pub name: String,
    /// A more specific code, if any.
    #[serde(rename = "Reason")]
    pub reason: String,
    /// The type of the missing resource, if any.
    #[serde(rename = "ResourceType")]
    pub resource: String,
    /// The invalid request fields.
    #[serde(rename = "Fields")]
    fields: Vec<AwsErrorField>,
    #[serde(alias = "Message")]
    pub message: String,
}

#[derive(Deserialize)]
struct AwsErrorField {
    #[serde(rename = "Name")]
    name: String,
}

impl AwsError {
    /// Parses an error. Its name is in a header or the body, possibly with a namespace prefix or a URL suffix.
    #[must_use]
    pub fn of(response: &Response) -> Self {
        let body: Self = response.json().unwrap_or_default();
        let header = response.headers.get("x-amzn-errortype");
        let header = header.and_then(|name| name.to_str().ok());
        let name = header.unwrap_or(&body.name);
        let name = name.rsplit('#').next().unwrap_or(name);
        Self {
            name: name.split(':').next().unwrap_or(name).to_owned(),
            ..body
        }
    }

    /// Whether `field` is the only invalid field. AWS varies the case of the names.
    #[must_use]
    pub fn is_about(&self, field: &str) -> bool {
        let mut fields = self.fields.iter();
        !self.fields.is_empty() && fields.all(|one| one.name.eq_ignore_ascii_case(field))
    }

    /// The name, reason and message.
    #[must_use]
    pub fn detail(&self) -> String {
        format!("{} {} {}", self.name, self.reason, self.message)
    }

    /// Whether it is one of the errors by which all services refuse an invalid request.
    #[must_use]
    pub fn is_invalid_request(&self) -> bool {
        matches!(
            &*self.name,
            "InvalidParameterCombination"
                | "InvalidParameterValue"
                | "MalformedHttpRequestException"
                | "MissingParameter"
                | "RequestEntityTooLargeException"
                | "ValidationError"
                | "ValidationException"
        )
    }

    /// What it shows as the response to a credentials test. The status is the same for a wrong key and a missing action.
    #[must_use]
    pub fn credentials_fault(&self) -> CredentialsFault {
        match &*self.name {
            "AccessDenied" | "AccessDeniedException" | "NotAuthorized" => {
                CredentialsFault::MissingPermission
            }
            _ if self.not_sent() == Some(NotSent::Account) => CredentialsFault::Rejected,
            _ => CredentialsFault::Inconclusive,
        }
    }

    /// Classifies the errors that all services share. `None` for any other.
    #[must_use]
    pub fn not_sent(&self) -> Option<NotSent> {
        match &*self.name {
            "ThrottlingException"
            | "Throttling"
            | "TooManyRequestsException"
            | "RequestLimitExceeded" => Some(NotSent::Throttled),
            // Unknown, wrong or expired keys, clock skew, or missing permission.
            "AccessDenied"
            | "AccessDeniedException"
            | "ExpiredTokenException"
            | "IncompleteSignature"
            | "IncompleteSignatureException"
            | "InvalidClientTokenId"
            | "InvalidSignatureException"
            | "MissingAuthenticationToken"
            | "MissingAuthenticationTokenException"
            | "NotAuthorized"
            | "OptInRequired"
            | "RequestExpired"
            | "SignatureDoesNotMatch"
            | "UnrecognizedClientException" => Some(NotSent::Account),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    /// From Amazon's own suite of signatures ("get-vanilla"): 2015-08-30T12:36:00Z.
    #[test]
    fn a_request_has_the_signature_that_amazon_computes() {
        let signer = SigV4Signer {
            region: "us-east-1".into(),
            name: "service",
            keys: Keys::new(
                "AKIDEXAMPLE",
                "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY",
                None,
                None,
                "test",
            ),
        };
        assert!(!format!("{signer:?}").contains("wJalr"));
        let url = "https://example.amazonaws.com/".parse().expect("a URL");
        let mut request = reqwest::Request::new(reqwest::Method::GET, url);
        let now = UNIX_EPOCH + Duration::from_secs(1_440_938_160);
        signer.sign(&mut request, b"", now);
        assert_eq!(request.headers()["x-amz-date"], "20150830T123600Z");
        assert_eq!(
            request.headers()["authorization"],
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
             SignedHeaders=host;x-amz-date, \
             Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"
        );
    }
}
