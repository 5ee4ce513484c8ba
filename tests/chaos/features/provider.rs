//! A provider that journals every request by notification, whatever its send key.
//!
//! It speaks the sandbox's protocol, and Postmark's for cases with receipts.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use chrono::Utc;
use nuncio::domain::identity::send_key;
use serde_json::{Value, json};

use super::application::Listeners;
use super::journal::Fact;
use super::workload::Workload;

/// More send keys than a notification can use up in a round.
const MAX_GENERATION: u32 = 1000;

/// Long enough for kills, backups and commands to meet open requests.
const SLOW_RESPONSE: Duration = Duration::from_millis(1200);

/// What a provider does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    Accept,
    AcceptSlowly,
    /// Sends, and responds with 504.
    LoseResponse,
    /// Does not send, and responds with 504.
    LoseRequest,
    /// Does not send, and responds with 503.
    Reject,
    RejectSlowly,
}

impl Behavior {
    pub const FAULTS: [Self; 5] = [
        Self::AcceptSlowly,
        Self::LoseResponse,
        Self::LoseRequest,
        Self::Reject,
        Self::RejectSlowly,
    ];
}

pub struct Provider {
    /// Its position in the channel's `providers`.
    index: usize,
    workload: Arc<Workload>,
    listeners: Arc<Listeners>,
    /// One record for each copy sent, with the fields of both protocols.
    log: Mutex<Vec<Value>>,
    pub is_down: AtomicBool,
}

impl Provider {
    pub fn new(index: usize, workload: &Arc<Workload>, listeners: &Arc<Listeners>) -> Arc<Self> {
        Arc::new(Self {
            index,
            workload: workload.clone(),
            listeners: listeners.clone(),
            log: Mutex::default(),
            is_down: AtomicBool::new(false),
        })
    }

    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/send", post(send))
            .route("/email", post(send))
            .route("/log", get(look_up))
            .route("/messages/outbound", get(look_up))
            .with_state(self.clone())
    }

    /// The log's records for a reference or a recipient.
    pub fn records(&self, wanted: &str) -> Vec<Value> {
        let log = self.log.lock().expect("not poisoned");
        let matches = |record: &&Value| record["reference"] == wanted || record["to"] == wanted;
        log.iter().filter(matches).cloned().collect()
    }

    /// Posts a receipt for a record once, and returns whether it was acknowledged.
    pub async fn post_receipt(&self, kind: &str, mut record: Value) -> bool {
        let address_field = if kind == "Delivery" {
            "Recipient"
        } else {
            "Email"
        };
        record["RecordType"] = json!(kind);
        record[address_field] = record["to"].clone();
        let name = self.workload.channel.clone() + ["", "-fallback"][self.index];
        self.listeners.post_receipt(&name, &record).await
    }

    /// The message and generation of a send key.
    fn identify(&self, reference: &str) -> (usize, u32) {
        let Workload {
            channel, messages, ..
        } = &*self.workload;
        let reference: uuid::Uuid = reference.parse().expect("a send key");
        (1..=MAX_GENERATION)
            .flat_map(|generation| (0..messages.len()).map(move |index| (index, generation)))
            .find(|(index, generation)| {
                send_key(channel, &messages[*index].key, *generation) == reference
            })
            .expect("the send key belongs to a submitted message")
    }

    /// Journals a request, and returns its log record unless it was not processed.
    fn process(&self, body: &Value, is_idempotent: bool) -> (Behavior, Option<Value>) {
        let field = |paths: [&str; 2]| {
            paths
                .iter()
                .find_map(|path| body.pointer(path)?.as_str())
                .unwrap_or_default()
        };
        let reference = field(["/reference", "/Metadata/ref"]);
        let (index, generation) = self.identify(reference);
        let (message, journal) = (&self.workload.messages[index], &self.workload.journal);
        let to = self.workload.address(message.recipient);
        let file = field(["/attachments/0/content", "/Attachments/0/Content"]);
        if field(["/text", "/TextBody"]) != message.text
            || field(["/to", "/To"]) != to
            || file != message.attachment.as_deref().unwrap_or_default()
        {
            journal.record(index, Fact::WrongContent);
        }
        let mut log = self.log.lock().expect("not poisoned");
        let behavior = if self.is_down.load(Ordering::Relaxed) {
            Behavior::Reject
        } else {
            let earlier = journal.timeline(index).requests(None).len();
            message
                .script
                .get(earlier)
                .copied()
                .unwrap_or(Behavior::Accept)
        };
        let is_processed = matches!(
            behavior,
            Behavior::Accept | Behavior::AcceptSlowly | Behavior::LoseResponse
        );
        let is_repeat = is_idempotent && log.iter().any(|record| record["reference"] == reference);
        let sent = is_processed && !is_repeat;
        journal.record(
            index,
            Fact::Request {
                provider: self.index,
                generation,
                sent,
            },
        );
        if sent {
            let id = uuid::Uuid::new_v4();
            log.push(json!({
                "status": "accepted", "id": id, "reference": reference, "to": to, "at": Utc::now(),
                "MessageID": id, "Metadata": { "ref": reference }, "request": body,
            }));
        }
        let record = log
            .iter()
            .rfind(|record| is_processed && record["reference"] == reference);
        (behavior, record.cloned())
    }
}

async fn send(
    State(provider): State<Arc<Provider>>,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> Result<(StatusCode, Json<Value>), StatusCode> {
    let (behavior, record) = provider.process(&body, headers.contains_key("idempotency-key"));
    if let Some(record) = record
        .clone()
        .filter(|_| provider.workload.case.has("receipts"))
    {
        tokio::spawn(async move {
            tokio::time::sleep(SLOW_RESPONSE / 2).await;
            provider.post_receipt("Delivery", record).await
        });
    }
    if matches!(behavior, Behavior::AcceptSlowly | Behavior::RejectSlowly) {
        tokio::time::sleep(SLOW_RESPONSE).await;
    }
    match (behavior, record) {
        (Behavior::LoseRequest | Behavior::LoseResponse, _) => Err(StatusCode::GATEWAY_TIMEOUT),
        (_, None) => Err(StatusCode::SERVICE_UNAVAILABLE),
        (_, Some(record)) if record["request"] == body => Ok((StatusCode::OK, Json(record))),
        (_, Some(_)) => Ok((
            StatusCode::CONFLICT,
            Json(json!({ "code": "key_mismatch" })),
        )),
    }
}

async fn look_up(
    State(provider): State<Arc<Provider>>,
    Query(query): Query<HashMap<String, String>>,
) -> Json<Value> {
    let records: Vec<Value> = query
        .values()
        .flat_map(|wanted| provider.records(wanted))
        .collect();
    Json(json!({ "records": records, "Messages": records, "TotalCount": records.len() }))
}
