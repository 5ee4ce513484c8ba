//! The AWS credential chain for IAM roles. The first source that the environment configures is used:
//!
//! 1. IRSA (IAM Roles for Service Accounts): STS `AssumeRoleWithWebIdentity`
//! 2. ECS task credentials or EKS Pod Identity: the container credentials endpoint
//! 3. IMDSv2: the EC2 instance metadata service
//!
//! The credentials expire within hours, so they are cached and renewed like OAuth tokens. This is implemented here
//! instead of with `aws-config`, so that the fetch uses our HTTP client, counts against the request timeout that the
//! lease covers, and is classified as "not sent" if it fails.
//!
//! The environment variables are those of the AWS SDKs:
//! <https://docs.aws.amazon.com/sdkref/latest/guide/standardized-credentials.html>.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_credential_types::Credentials as Keys;
use chrono::{DateTime, Utc};
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, DATE, HeaderName, HeaderValue};
use serde::Deserialize;
use url::{Host, Url};

use super::{AwsError, SigV4Signer};
use crate::base_url::is_loopback;
use crate::client::{Client, RequestFailure};
use crate::request::header_value;
use crate::token::{Grant, no_token, refusal, unreachable};
use crate::{Credentials, Request, Response};
use nuncio_domain::send::outcome::NotSent;
use nuncio_toml::Env;

/// The address of the ECS agent.
const ECS_AGENT: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);

/// The addresses of the EKS Pod Identity agent. IPv6 clusters use the second.
const EKS_AGENT_V4: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 23);
const EKS_AGENT_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);

/// The lifetime of an IMDSv2 session token, in seconds. It is used for two requests.
const IMDS_TOKEN_TTL: HeaderValue = HeaderValue::from_static("60");

/// Fetches IAM role credentials for one service and region.
pub(crate) struct IamRole {
    from: CredentialSource,
    region: String,
    service: &'static str,
}

enum CredentialSource {
    /// IRSA: exchanges the pod's service account token at STS.
    Irsa {
        sts: Url,
        role: String,
        file: String,
    },
    /// ECS task credentials or EKS Pod Identity.
    Container {
        url: Url,
        proof: Option<ContainerToken>,
    },
    /// EC2 instance metadata (IMDSv2).
    Imds { url: Url },
}

/// The authorization token for the container endpoint.
enum ContainerToken {
    Text(String),
    /// Read for every fetch, because it is rotated.
    File(String),
}

/// The JSON of the container endpoint and of IMDS.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleCredentials {
    access_key_id: String,
    secret_access_key: String,
    token: String,
    expiration: Option<DateTime<Utc>>,
}

impl IamRole {
    /// Selects the credential source.
    ///
    /// # Errors
    /// If the environment configures none, or an invalid one.
    pub(crate) fn find(env: Env<'_>, region: &str, service: &'static str) -> Result<Self, String> {
        let set = |name: &str| env(name).filter(|value| !value.trim().is_empty());
        let url = |name: &str, text: &str| {
            Url::parse(text).map_err(|error| format!("{name} is not a URL: {error}"))
        };
        let from = if let Some(file) = set("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let role = set("AWS_ROLE_ARN");
            let own = match region.starts_with("cn-") {
                true => format!("https://sts.{region}.amazonaws.com.cn"),
                false => format!("https://sts.{region}.amazonaws.com"),
            };
            let sts = set("AWS_ENDPOINT_URL_STS").unwrap_or(own);
            CredentialSource::Irsa {
                sts: url("AWS_ENDPOINT_URL_STS", &sts)?,
                role: role.ok_or(
                    "AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not: IRSA needs both",
                )?,
                file,
            }
        } else if let Some(path) = set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            let url = url(
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                &format!("http://{ECS_AGENT}{path}"),
            )?;
            CredentialSource::Container { url, proof: None }
        } else if let Some(text) = set("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
            let url = url("AWS_CONTAINER_CREDENTIALS_FULL_URI", &text)?;
            if !is_safe_endpoint(&url) {
                return Err(
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI would fetch credentials over plain HTTP: use https://, a \
                        loopback address, or the ECS or EKS agent"
                        .into(),
                );
            }
            let file = set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(ContainerToken::File);
            let text = || set("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(ContainerToken::Text);
            CredentialSource::Container {
                url,
                proof: file.or_else(text),
            }
        } else if set("AWS_EC2_METADATA_DISABLED").is_some_and(|is| is.eq_ignore_ascii_case("true"))
        {
            return Err("no IAM role credentials found: no environment variables for IRSA, ECS task credentials or EKS \
                Pod Identity are set, and AWS_EC2_METADATA_DISABLED disables IMDSv2"
                .into());
        } else {
            let service = set("AWS_EC2_METADATA_SERVICE_ENDPOINT");
            let service = service.unwrap_or_else(|| "http://169.254.169.254".into());
            CredentialSource::Imds {
                url: url("AWS_EC2_METADATA_SERVICE_ENDPOINT", &service)?,
            }
        };
        Ok(Self {
            from,
            region: region.to_owned(),
            service,
        })
    }

    /// Whether a response says that the credentials are expired or invalid.
    pub(crate) fn is_expired(response: &Response) -> bool {
        !response.is_success()
            && matches!(
                &*AwsError::of(response).name,
                "ExpiredToken"
                    | "ExpiredTokenException"
                    | "InvalidClientTokenId"
                    | "UnrecognizedClientException"
            )
    }

    pub(crate) async fn fetch(
        &self,
        client: &Client,
        limit: Duration,
    ) -> Result<Grant, RequestFailure> {
        let began = Instant::now();
        let ask = async |request| {
            let left = limit.saturating_sub(began.elapsed());
            let response = client.once(request, left).await.map_err(unreachable)?;
            match response.is_success() {
                true => Ok(response),
                // Omit the body, which may echo the token.
                false => Err(no_token(
                    refusal(&response),
                    response.retry_after(),
                    &format!("{self} responded with HTTP {}", response.status),
                )),
            }
        };
        let response = match &self.from {
            CredentialSource::Irsa { sts, role, file } => {
                let token = read(file).await?;
                let form = [
                    ("Action", "AssumeRoleWithWebIdentity"),
                    ("Version", "2011-06-15"),
                    ("RoleArn", role),
                    ("RoleSessionName", "nuncio"),
                    ("WebIdentityToken", &token),
                ];
                let form = form.map(|(name, value)| (name, Some(value)));
                ask(Request::form(sts.clone(), form)).await?
            }
            CredentialSource::Container { url, proof } => {
                let proof = match proof {
                    Some(ContainerToken::File(file)) => Some(read(file).await?),
                    Some(ContainerToken::Text(text)) => Some(text.clone()),
                    None => None,
                };
                let mut request = Request::get(url.clone());
                if let Some(proof) = proof {
                    let header = Credentials::header(AUTHORIZATION, &proof.into());
                    request.credentials =
                        Some(header.map_err(|error| no_credentials(&error.to_string()))?);
                }
                ask(request).await?
            }
            CredentialSource::Imds { url } => {
                let at = |path: &str| {
                    let mut url = url.clone();
                    url.set_path(&format!("/latest/{path}"));
                    url
                };
                let life = HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds");
                let mut request = Request::get(at("api/token")).header(life, IMDS_TOKEN_TTL);
                request.method = Method::PUT;
                let key = ask(request).await?;
                let key = header_value(&String::from_utf8_lossy(&key.body));
                let key = key.map_err(no_credentials)?;
                let with_key = |path: &str| {
                    let name = HeaderName::from_static("x-aws-ec2-metadata-token");
                    Request::get(at(path)).header(name, key.clone())
                };
                let role = ask(with_key("meta-data/iam/security-credentials/")).await?;
                let role = String::from_utf8_lossy(&role.body).trim().to_owned();
                let path = format!("meta-data/iam/security-credentials/{role}");
                ask(with_key(&path)).await?
            }
        };
        self.read(&response)
    }

    fn read(&self, response: &Response) -> Result<Grant, RequestFailure> {
        let issued = response.json().or_else(|| parse_sts_response(response));
        let issued: RoleCredentials =
            issued.ok_or_else(|| no_credentials("the response has no credentials"))?;
        // Measure the lifetime by the issuer's clock.
        let date = response
            .headers
            .get(DATE)
            .and_then(|date| date.to_str().ok());
        let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
        let life = issued.expiration.zip(date);
        let life = life.and_then(|(end, now)| (end - DateTime::<Utc>::from(now)).to_std().ok());
        let keys = Keys::new(
            issued.access_key_id,
            issued.secret_access_key,
            Some(issued.token),
            None,
            "nuncio",
        );
        let signer = SigV4Signer::new(&self.region, self.service, keys);
        Ok(Grant {
            credentials: Credentials::Signature(Arc::new(signer)),
            lifetime: life,
        })
    }
}

impl fmt::Display for IamRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (CredentialSource::Irsa { sts: url, .. }
        | CredentialSource::Container { url, .. }
        | CredentialSource::Imds { url }) = &self.from;
        write!(f, "{}", url.host_str().unwrap_or_default())
    }
}

/// Whether credentials from this container endpoint are encrypted in transit or stay on this host.
fn is_safe_endpoint(url: &Url) -> bool {
    let is_agent = matches!(
        url.host(),
        Some(Host::Ipv4(ECS_AGENT | EKS_AGENT_V4) | Host::Ipv6(EKS_AGENT_V6))
    );
    url.scheme() == "https" || is_agent || is_loopback(url)
}

async fn read(file: &str) -> Result<String, RequestFailure> {
    let read = tokio::fs::read_to_string(file).await;
    let read = read.map_err(|error| no_credentials(&format!("{file} cannot be read: {error}")))?;
    Ok(read.trim().to_owned())
}

/// Parses the XML response of STS. None of these values contains a character that XML escapes.
fn parse_sts_response(response: &Response) -> Option<RoleCredentials> {
    let text = str::from_utf8(&response.body).ok()?;
    let value = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        let (value, _) = rest.split_once(&format!("</{name}>"))?;
        Some(value.trim().to_owned())
    };
    Some(RoleCredentials {
        access_key_id: value("AccessKeyId")?,
        secret_access_key: value("SecretAccessKey")?,
        token: value("SessionToken")?,
        expiration: value("Expiration").and_then(|time| time.parse().ok()),
    })
}

fn no_credentials(why: &str) -> RequestFailure {
    no_token(NotSent::Account, None, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_accepted_only_for_loopback_and_the_agents() {
        for (origin, expected) in [
            ("http://169.254.170.2", true),
            ("http://169.254.170.23", true),
            ("http://[fd00:ec2::23]", true),
            ("http://[FD00:0EC2:0::23]:80", true),
            ("http://[::1]", true),
            ("https://example.org", true),
            ("http://[fd00:ec2::24]", false),
            ("http://169.254.170.24", false),
            ("http://example.org", false),
        ] {
            let url = Url::parse(&format!("{origin}/v1/credentials")).unwrap();
            assert_eq!(is_safe_endpoint(&url), expected, "{origin}");
        }
    }
}
