//! Posts delivery receipts to a webhook, in batches and with retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;
use url::Url;

use super::log::LogRecord;
use super::response::{bad_request, ok};
use super::state::Sandbox;
use nuncio_provider::client::Client;
use nuncio_provider::{Credentials, Request};
use nuncio_runtime::lock::Mutex;

/// The bearer token, unless another is set.
pub(super) const DEFAULT_TOKEN: &str = "sandbox";
/// Receipts that wait to be posted. More are dropped, which bounds memory while the webhook is unreachable.
const MAX_QUEUED: usize = 100_000;
/// Receipts per request.
const MAX_BATCH: usize = 100;
/// With [`RETRY_AFTER`], long enough for nuncio to restart.
const MAX_ATTEMPTS: u32 = 60;
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Longer than nuncio's own limit on a webhook request.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Where receipts are posted.
#[derive(Debug, Clone)]
pub struct Webhook {
    pub url: Url,
    pub token: String,
}

/// The webhook, and the receipts that wait for it.
#[derive(Debug)]
pub(super) struct ReceiptQueue {
    webhook: Mutex<Option<Webhook>>,
    queue: mpsc::Sender<LogRecord>,
}

impl ReceiptQueue {
    /// Returns the queue, and its other end for [`post_all`].
    pub(super) fn new(webhook: Option<Webhook>) -> (Self, mpsc::Receiver<LogRecord>) {
        let (queue, receiver) = mpsc::channel(MAX_QUEUED);
        let webhook = Mutex::new(webhook);
        (Self { webhook, queue }, receiver)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.webhook.lock().is_some()
    }

    /// Returns `false` if the queue is full.
    pub(super) fn push(&self, record: LogRecord, lag: Duration) -> bool {
        let Ok(permit) = self.queue.clone().try_reserve_owned() else {
            return false;
        };
        if lag.is_zero() {
            permit.send(record);
        } else {
            tokio::spawn(async move {
                tokio::time::sleep(lag).await;
                permit.send(record);
            });
        }
        true
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WebhookBody {
    url: Option<String>,
    token: Option<String>,
}

/// `PUT /receipts`: sets the webhook, or removes it if there is no `url`.
pub(super) async fn put_webhook(State(sandbox): State<Arc<Sandbox>>, body: Bytes) -> Response {
    let body: WebhookBody = match serde_json::from_slice(&body) {
        Ok(body) => body,
        Err(error) => return bad_request(&error.to_string()),
    };
    let url = match body.url.as_deref().map(webhook_url).transpose() {
        Ok(url) => url,
        Err(error) => return bad_request(&error),
    };
    let token = body.token.unwrap_or_else(|| DEFAULT_TOKEN.into());
    *sandbox.receipts.webhook.lock() = url.map(|url| Webhook { url, token });
    ok(&json!({"url": body.url}))
}

pub(super) fn webhook_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok();
    url.filter(|url| ["http", "https"].contains(&url.scheme()))
        .ok_or_else(|| "expected a URL such as http://127.0.0.1:8081/receipts/gateway".into())
}

/// Posts the queued receipts, until the task is aborted.
pub(super) async fn post_all(sandbox: Arc<Sandbox>, mut queue: mpsc::Receiver<LogRecord>) {
    // Built on first use, because it needs CA certificates that a sandbox without receipts does not.
    let mut client = None;
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, MAX_BATCH).await > 0 {
        let result = match client.get_or_insert_with(Client::new) {
            Ok(client) => post(&sandbox, client, &batch).await,
            Err(error) => Err(error.to_string()),
        };
        let counter = match result {
            Ok(()) => &sandbox.tally.receipts_posted,
            Err(error) => {
                tracing::warn!(%error, receipts = batch.len(), "sandbox cannot post receipts");
                &sandbox.tally.receipts_dropped
            }
        };
        batch.drain(..).for_each(|_| counter.add());
    }
}

/// Retries after a 429, a 5xx or no response.
async fn post(sandbox: &Sandbox, client: &Client, events: &[LogRecord]) -> Result<(), String> {
    let body = BTreeMap::from([("events", events)]);
    let mut error = String::new();
    for _ in 0..MAX_ATTEMPTS {
        let webhook = sandbox.receipts.webhook.lock().clone();
        let Webhook { url, token } = webhook.ok_or("the webhook was removed")?;
        let token = Credentials::bearer(&token.into()).map_err(|error| error.to_string())?;
        let request = Request::json(url, &body).with_credentials(&token);
        error = match client
            .exchange(request, TIMEOUT)
            .await
            .map(|response| response.status)
        {
            Ok(200..=299) => return Ok(()),
            Ok(status @ (429 | 500..)) => format!("HTTP {status}"),
            Ok(status) => return Err(format!("HTTP {status}")),
            Err(failure) => failure.to_string(),
        };
        tokio::time::sleep(RETRY_AFTER).await;
    }
    Err(error)
}
