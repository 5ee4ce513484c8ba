//! A minimal Twilio API in front of the sandbox, because 0d731e0 cannot receive receipts from an `http` provider.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use aws_lc_rs::hmac;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use url::form_urlencoded;
use uuid::Uuid;

/// The receipts of each message, one request each.
const STATUSES: [&str; 3] = ["queued", "sent", "delivered"];

/// The random pause before each receipt, in ms. It keeps receipts from arriving in step with the messages.
const RECEIPT_GAP_MS: std::ops::Range<u64> = 50..250;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

pub(super) struct Twilio {
    /// The provider's settings in nuncio's configuration.
    pub(super) settings: String,
    /// Accepts nuncio's events, in place of an application.
    pub(super) webhook_url: String,
    api: Arc<Api>,
    /// Stops the server when dropped.
    _server: JoinSet<std::io::Result<()>>,
}

struct Api {
    client: reqwest::Client,
    sandbox_url: String,
    with_receipts: bool,
    /// By recipient.
    arrivals: Mutex<HashMap<String, Instant>>,
    receipts: Mutex<JoinSet<reqwest::Result<()>>>,
}

impl Twilio {
    pub(super) async fn start(sandbox_url: String, with_receipts: bool) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let settings = format!(
            "kind = \"twilio\"\ntest_url = \"http://{}\"\naccount_sid = \"AC{SECRET}\"\nsecret = \"{SECRET}\"\n\
             receipts = {{ secret = \"{SECRET}\" }}\nreconcile_every = false\n",
            listener.local_addr()?
        );
        let api = Arc::new(Api {
            client: reqwest::Client::new(),
            sandbox_url,
            with_receipts,
            arrivals: Mutex::default(),
            receipts: Mutex::default(),
        });
        let webhook_url = format!("http://{}/events", listener.local_addr()?);
        let router = Router::new()
            .route("/events", axum::routing::post(async |_: Bytes| ()))
            .fallback(axum::routing::post(create_message));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, router.with_state(api.clone())).into_future());
        Ok(Self {
            settings,
            webhook_url,
            api,
            _server: server,
        })
    }

    /// Waits until nuncio has accepted the receipts of all messages so far.
    pub(super) async fn flush_receipts(&self) -> anyhow::Result<()> {
        let receipts = std::mem::take(&mut *self.api.receipts.lock().await);
        let mut results = receipts.join_all().await.into_iter();
        results.try_for_each(|result| result.context("cannot post a receipt"))
    }

    /// When the message to each recipient arrived.
    pub(super) async fn arrivals(&self) -> HashMap<String, Instant> {
        self.api.arrivals.lock().await.clone()
    }
}

async fn create_message(
    State(api): State<Arc<Api>>,
    body: Bytes,
) -> Result<Json<Value>, StatusCode> {
    let arrival = Instant::now();
    let mut fields: HashMap<String, String> = form_urlencoded::parse(&body).into_owned().collect();
    let mut field = |name| fields.remove(name).ok_or(StatusCode::BAD_REQUEST);
    let (to, callback) = (field("To")?, field("StatusCallback")?);
    api.arrivals.lock().await.insert(to.clone(), arrival);

    // The sandbox counts the message, and takes its time to respond.
    let request = api.client.post(&api.sandbox_url);
    let request = request.body(json!({"to": to, "reference": to}).to_string());
    exchange(request)
        .await
        .map_err(|_| StatusCode::BAD_GATEWAY)?;

    let sid = format!("SM{}", Uuid::new_v4().simple());
    if api.with_receipts {
        let receipts = post_receipts(api.client.clone(), callback, sid.clone());
        api.receipts.lock().await.spawn(receipts);
    }
    Ok(Json(json!({"sid": sid})))
}

async fn post_receipts(
    client: reqwest::Client,
    callback: String,
    sid: String,
) -> reqwest::Result<()> {
    let url = callback.split_once('#').map_or(&*callback, |(url, _)| url);
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
    for status in STATUSES {
        sleep(Duration::from_millis(fastrand::u64(RECEIPT_GAP_MS))).await;
        let signed = format!("{url}MessageSid{sid}MessageStatus{status}");
        let request = client
            .post(url)
            .header(
                "X-Twilio-Signature",
                STANDARD.encode(hmac::sign(&key, signed.as_bytes())),
            )
            .header("Content-Type", "application/x-www-form-urlencoded")
            .body(format!("MessageSid={sid}&MessageStatus={status}"));
        exchange(request).await?;
    }
    Ok(())
}

/// Reads the whole response, so that the connection is reused.
async fn exchange(request: reqwest::RequestBuilder) -> reqwest::Result<Bytes> {
    request.send().await?.error_for_status()?.bytes().await
}
