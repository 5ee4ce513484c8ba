//! The test of a provider's credentials, which sends no message.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use thiserror::Error;
use tokio::time::timeout;

use super::client::{Client, RequestFailure};
use super::{Credentials, Provider, Request, Response};
use nuncio_domain::send::outcome::NotSent;

/// What a failed test shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialsFault {
    /// They are wrong, expired or revoked.
    Rejected,
    /// They are valid, but may not make the test's request. They may still send.
    MissingPermission,
    /// The vendor refuses every request of the account, so new credentials would not help: why, and the remedy.
    InactiveAccount(&'static str),
    /// Nothing about them, as in an outage.
    Inconclusive,
}

impl CredentialsFault {
    /// By HTTP semantics alone.
    pub(super) const fn of_status(status: u16) -> Self {
        match status {
            401 => Self::Rejected,
            403 => Self::MissingPermission,
            _ => Self::Inconclusive,
        }
    }
}

/// A failed test.
#[derive(Debug, Error)]
#[error("{text}")]
pub struct CredentialsError {
    pub fault: CredentialsFault,
    /// Contains no secret.
    pub text: String,
}

impl From<RequestFailure> for CredentialsError {
    fn from(failure: RequestFailure) -> Self {
        let fault = if matches!(
            failure,
            RequestFailure::NoToken {
                cause: NotSent::Account,
                ..
            }
        ) {
            CredentialsFault::Rejected
        } else {
            CredentialsFault::Inconclusive
        };
        Self {
            fault,
            text: failure.to_string(),
        }
    }
}

/// The result of [`Provider::test_credentials`].
pub enum CredentialsTest {
    /// Only sending a message would verify them.
    Unsupported,
    Passed(AccountStatus),
    Failed(CredentialsError),
}

/// What the vendor says about an account whose credentials are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountStatus {
    /// It names no restriction.
    Unrestricted,
    /// The account reaches no customer: why, and the remedy.
    Restricted(&'static str),
    /// The request for the account failed.
    Unreadable,
}

/// The result of [`Provider::test_api`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiResponse {
    Up,
    /// A 429.
    Throttled,
    /// A 401, which a key that may only send can get too.
    Unauthorized,
    /// An SMTP relay or a token server refuses the login.
    LoginRefused,
    /// A 5xx, or no response.
    Down,
}

impl Provider {
    /// Maps each name to that of the first provider with the same server and credentials, such as another of Postmark's
    /// streams. A provider whose credentials cannot be compared is its own first.
    #[must_use]
    pub fn group_by_credentials(providers: &[Self]) -> BTreeMap<String, String> {
        let requests = Vec::from_iter(providers.iter().map(Self::authenticated_request));
        let groups = providers.iter().zip(&requests).map(|(provider, own)| {
            let is_same = |other: &Option<reqwest::Request>| {
                let both = own.as_ref().zip(other.as_ref());
                both.is_some_and(|(a, b)| a.url() == b.url() && a.headers() == b.headers())
            };
            let first = requests
                .iter()
                .position(is_same)
                .map_or(provider, |index| &providers[index]);
            (provider.name.to_string(), first.name.to_string())
        });
        groups.collect()
    }

    /// A request that depends only on its server and credentials. It is never sent.
    fn authenticated_request(&self) -> Option<reqwest::Request> {
        let test = self.current_adapter().credentials_test()?;
        let credentials = test
            .credentials
            .filter(|it| !matches!(it, Credentials::Token(_)))?;
        let request = Request::get(test.url.join("/").ok()?).with_credentials(&credentials);
        Some(request.into_reqwest_at(UNIX_EPOCH))
    }

    /// Whether its API can be tested without sending a message. The credentials test of an `http` provider reaches only
    /// its token server.
    #[must_use]
    pub fn has_api_test(&self) -> bool {
        self.adapter.transport().is_some()
            || (self.kind != "http" && self.adapter.credentials_test().is_some())
    }

    /// The time limit of its test. An SMTP relay that greets slowly, but in time for a send, must pass.
    #[must_use]
    pub fn test_timeout(&self) -> Duration {
        if self.adapter.transport().is_some() {
            self.request_timeout
        } else {
            self.query_timeout()
        }
    }

    /// Makes the request of the credentials test, only to learn whether the provider responds. One without a test is up.
    #[nuncio_runtime::boxed]
    pub async fn test_api(&self, client: &Client) -> ApiResponse {
        if !self.has_api_test() {
            return ApiResponse::Up;
        }
        let error = match self.current_adapter().credentials_test() {
            Some(request) => match client
                .exchange(request, self.query_timeout())
                .await
                .map(|it| it.status)
            {
                Ok(500..) => return ApiResponse::Down,
                Ok(429) => return ApiResponse::Throttled,
                Ok(401) => return ApiResponse::Unauthorized,
                Ok(_) => return ApiResponse::Up,
                Err(failure) => failure.into(),
            },
            None => match self.test_credentials(&[], client).await {
                CredentialsTest::Failed(error) => error,
                CredentialsTest::Passed(_) | CredentialsTest::Unsupported => {
                    return ApiResponse::Up;
                }
            },
        };
        if error.fault == CredentialsFault::Inconclusive {
            ApiResponse::Down
        } else {
            ApiResponse::LoginRefused
        }
    }

    /// Tests the current credentials, the account's status, and whether an SMTP relay accepts `senders`.
    #[nuncio_runtime::boxed]
    pub async fn test_credentials(&self, senders: &[&str], client: &Client) -> CredentialsTest {
        let (adapter, limit) = (self.current_adapter(), self.test_timeout());
        if let Some(transport) = adapter.transport() {
            return match timeout(limit, transport.test(senders)).await {
                Ok(Ok(())) => CredentialsTest::Passed(AccountStatus::Unrestricted),
                Ok(Err(error)) => CredentialsTest::Failed(error),
                Err(_) => CredentialsTest::Failed(CredentialsError {
                    fault: CredentialsFault::Inconclusive,
                    text: format!(
                        "no response within the request timeout{}",
                        transport.timeout_hint()
                    ),
                }),
            };
        }
        let Some(request) = adapter.credentials_test() else {
            return CredentialsTest::Unsupported;
        };
        let response = match client.exchange(request, limit).await {
            Ok(response) => response,
            Err(failure) => return CredentialsTest::Failed(failure.into()),
        };
        match adapter.check_credentials(&response) {
            Ok(()) => CredentialsTest::Passed(self.account_status(response, client).await),
            Err(text) => CredentialsTest::Failed(CredentialsError {
                fault: adapter.credentials_fault(&response),
                text,
            }),
        }
    }

    /// `tested` is the response to the credentials test.
    async fn account_status(&self, tested: Response, client: &Client) -> AccountStatus {
        let adapter = self.current_adapter();
        let body = match adapter.account_request() {
            None => Some(tested.json().unwrap_or_default()),
            Some(request) => {
                let response = client.exchange(request, self.query_timeout()).await;
                response.ok().and_then(|it| it.success_json())
            }
        };
        match body.map(|body| adapter.account_restriction(&body)) {
            Some(Some(restriction)) => AccountStatus::Restricted(restriction),
            Some(None) => AccountStatus::Unrestricted,
            None => AccountStatus::Unreadable,
        }
    }
}
