//! A mock of Twilio with one fault, and the phones behind it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router, routing};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::Utc;
use ring::hmac;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, sleep_until};
use url::{Position, Url, form_urlencoded};
use uuid::Uuid;

use crate::setup::MIN_LATENCY;

pub const SECRET: &str = "0123456789abcdef0123456789abcdef";
/// From acceptance to the phone, the log and the receipt.
const DELIVERY_TIME: Duration = Duration::from_secs(2);
const SLOW_RESPONSE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Sends and lookups get this status, and nothing is sent.
    Error(StatusCode),
    /// Sends get a 502 and have no effect, while the rest of the API works.
    FailingSends,
    /// Sends hang without effect. When that ends, the sender is killed and restarted.
    Crash,
    /// A send gets a 502, although its message goes out.
    LostResponse,
    /// Sends and lookups succeed after [`SLOW_RESPONSE`].
    Slow,
    /// Messages are accepted, and then fail with error 30002.
    NoCredit,
    /// Messages are accepted, and arrive when the fault ends.
    LateCarrier,
}

type Fields = HashMap<String, String>;

pub struct Twilio {
    pub url: String,
    /// The local address behind the public URL of nuncio's receipts.
    pub receipts_address: OnceLock<String>,
    /// With its end.
    fault: OnceLock<(Fault, Instant)>,
    log: Mutex<Vec<Value>>,
    /// When each copy of a text reached its phone.
    arrivals: Mutex<HashMap<String, Vec<Instant>>>,
    client: reqwest::Client,
}

impl Twilio {
    pub async fn serve(client: reqwest::Client) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let twilio = Arc::new(Self {
            url: format!(
                "http://{}",
                listener.local_addr().expect("the socket is bound")
            ),
            receipts_address: OnceLock::new(),
            fault: OnceLock::new(),
            log: Mutex::default(),
            arrivals: Mutex::default(),
            client,
        });
        let router = Router::new().fallback(routing::get(list).post(create));
        tokio::spawn(axum::serve(listener, router.with_state(twilio.clone())).into_future());
        twilio
    }

    pub fn start_fault(&self, fault: Fault, end: Instant) {
        self.fault.get_or_init(|| (fault, end));
    }

    pub fn arrivals(&self, text: &str) -> Vec<Instant> {
        lock(&self.arrivals).get(text).cloned().unwrap_or_default()
    }

    fn current_fault(&self) -> Option<Fault> {
        let (fault, end) = self.fault.get()?;
        (Instant::now() < *end).then_some(*fault)
    }

    async fn deliver(self: Arc<Self>, sid: String, message: Fields, fault: Option<Fault>) {
        let created = Utc::now().to_rfc2822();
        sleep(DELIVERY_TIME).await;
        let error_code = (fault == Some(Fault::NoCredit)).then_some(30002);
        lock(&self.log).push(json!({
            "sid": sid, "direction": "outbound-api", "date_created": created,
            "to": message["To"], "from": message["From"], "body": message["Body"],
            "status": error_code.map_or("sent", |_| "failed"), "error_code": error_code,
        }));
        if let Some((Fault::LateCarrier, end)) = self.fault.get() {
            sleep_until(*end).await;
        }
        if error_code.is_none() {
            lock(&self.arrivals)
                .entry(message["Body"].clone())
                .or_default()
                .push(Instant::now());
        }
        if let Some(callback) = message.get("StatusCallback") {
            let code = error_code.map(|code| code.to_string()).unwrap_or_default();
            let status = error_code.map_or("delivered", |_| "failed");
            let fields = [
                ("ErrorCode", &*code),
                ("MessageSid", &sid),
                ("MessageStatus", status),
            ];
            self.post_receipt(callback, &fields).await;
        }
    }

    /// The fields must be sorted by name.
    async fn post_receipt(&self, callback: &str, fields: &[(&str, &str)]) {
        let url = Url::parse(callback).expect("a URL");
        let mut signed = url[..Position::AfterQuery].to_owned();
        signed.extend(fields.iter().flat_map(|(name, value)| [*name, *value]));
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
        let address = self.receipts_address.get().expect("nuncio listens");
        let response = self
            .client
            .post(format!(
                "http://{address}{}",
                &url[Position::BeforePath..Position::AfterQuery]
            ))
            .header(
                "x-twilio-signature",
                STANDARD.encode(hmac::sign(&key, signed.as_bytes())),
            )
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form(fields))
            .send();
        if let Err(error) = response.await.and_then(reqwest::Response::error_for_status) {
            eprintln!("a receipt was lost: {error}");
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}

pub fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields)
        .finish()
}

async fn create(State(twilio): State<Arc<Twilio>>, body: String) -> Response {
    let (fault, sid) = (
        twilio.current_fault(),
        format!("SM{}", Uuid::new_v4().simple()),
    );
    if fault == Some(Fault::Crash) {
        return std::future::pending().await;
    }
    if !matches!(fault, Some(Fault::Error(_) | Fault::FailingSends)) {
        let message = form_urlencoded::parse(body.as_bytes())
            .into_owned()
            .collect();
        tokio::spawn(twilio.deliver(sid.clone(), message, fault));
    }
    if matches!(fault, Some(Fault::LostResponse | Fault::FailingSends)) {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    respond(fault, json!({ "sid": sid })).await
}

async fn list(State(twilio): State<Arc<Twilio>>, Query(query): Query<Fields>) -> Response {
    let mut records = lock(&twilio.log).clone();
    records.retain(|record| query.get("To").is_none_or(|to| record["to"] == *to));
    records.reverse();
    respond(twilio.current_fault(), json!({ "messages": records })).await
}

async fn respond(fault: Option<Fault>, body: Value) -> Response {
    let is_slow = fault == Some(Fault::Slow);
    sleep(if is_slow { SLOW_RESPONSE } else { MIN_LATENCY }).await;
    if let Some(Fault::Error(status)) = fault {
        return status.into_response();
    }
    Json(body).into_response()
}
