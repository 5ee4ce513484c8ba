//! Turns a webhook request into receipts. The adapter parses; the HTTP requests that it needs are made here.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use axum::body::Bytes;
use axum::http::HeaderMap;
use thiserror::Error;
use url::Url;

use nuncio_config::Config;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_provider::client::{Client, RequestFailure};
use nuncio_provider::{Provider, Response, WebhookAction, WebhookError, WebhookRequest};

/// Outgoing requests per webhook: one for a signing key, one to confirm a subscription.
const MAX_FETCHES: usize = 2;

/// Why a webhook request was rejected.
#[derive(Debug, Error)]
pub enum ReceiptError {
    /// No provider of this name is configured.
    #[error("unknown provider")]
    UnknownProvider,
    /// The adapter rejected it.
    #[error(transparent)]
    Unreceived(#[from] WebhookError),
    /// A request needed for verification failed.
    #[error("cannot fetch the data needed to verify the request: {0}")]
    RequestFailed(#[from] RequestFailure),
}

/// Parses the webhooks of the configured providers.
pub struct ReceiptParser {
    client: Client,
    providers: HashMap<Arc<str>, (Provider, Url)>,
}

impl ReceiptParser {
    /// Returns `None` if the configuration has no `[receipts]` section.
    pub(super) fn new(config: &Config, client: Client) -> Option<Self> {
        let receipts = config.receipts.as_ref()?;
        let providers = config.providers.iter().map(|provider| {
            let url = receipts.url_of(&provider.name);
            (provider.name.clone(), (provider.clone(), url))
        });
        Some(Self {
            client,
            providers: providers.collect(),
        })
    }

    /// The names of the configured providers.
    pub(super) fn providers(&self) -> impl Iterator<Item = &Arc<str>> {
        self.providers.keys()
    }

    /// Checks the provider's name and, if it uses one, its password, before the body is read.
    pub fn check_headers(&self, provider: &str, headers: &HeaderMap) -> Result<(), ReceiptError> {
        let (provider, _) = self
            .providers
            .get(provider)
            .ok_or(ReceiptError::UnknownProvider)?;
        match provider.current_adapter().basic_auth() {
            Some(expected) => Ok(expected.check(headers)?),
            None => Ok(()),
        }
    }

    /// Authenticates and parses one request.
    pub async fn parse(
        &self,
        provider: &str,
        query: Option<&str>,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<Vec<IncomingReceipt>, ReceiptError> {
        let (provider, url) = self
            .providers
            .get(provider)
            .ok_or(ReceiptError::UnknownProvider)?;
        let mut url = url.clone();
        url.set_query(query);
        let now = SystemTime::now();
        let mut responses: Vec<Response> = Vec::new();
        loop {
            let post = WebhookRequest {
                url: &url,
                headers,
                body,
                now,
                fetched: &responses,
            };
            let request = match provider.receipts(&post)? {
                WebhookAction::Receipts(receipts) => {
                    let incoming = |receipt| IncomingReceipt {
                        provider: provider.name.clone(),
                        receipt,
                    };
                    return Ok(receipts.into_iter().map(incoming).collect());
                }
                WebhookAction::Fetch(request) => *request,
            };
            if responses.len() == MAX_FETCHES {
                let text = format!("not verified after {MAX_FETCHES} requests");
                return Err(WebhookError::InvalidPayload(text).into());
            }
            let limit = provider.query_timeout();
            responses.push(self.client.exchange(request, limit).await?);
        }
    }
}

#[cfg(test)]
#[path = "parse_tests.rs"]
mod tests;
