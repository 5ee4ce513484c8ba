//! `GET /log`: the provider's message log, with its lag, retention and lookup faults.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::plan::{Draw, draw};
use super::response::{bad_request, failed, html, ok, refused, retry_after};
use super::state::{Sandbox, micros, rfc3339};
use super::store::{PhysicalSend, RecordKey, ReferenceRecord};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_runtime::lock::Mutex;
use serde::{Deserialize, Serialize};

/// A query by reference, by recipient, or by both.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LogQuery {
    reference: Option<String>,
    to: Option<String>,
}

pub(super) async fn log(
    State(sandbox): State<Arc<Sandbox>>,
    Query(query): Query<LogQuery>,
) -> Response {
    let Some(name) = query.reference.as_ref().or(query.to.as_ref()) else {
        return bad_request("name a reference or a recipient: ?reference=… or ?to=…");
    };
    sandbox.tally.lookups.add();
    read_log(&sandbox, name, || {
        ok(&BTreeMap::from([("records", find(&sandbox, &query))]))
    })
    .await
}

/// Applies the log's limit, latency and faults, and then calls `read`. Faults are drawn per `name`.
pub(super) async fn read_log(
    sandbox: &Sandbox,
    name: &str,
    read: impl FnOnce() -> Response,
) -> Response {
    let gate = sandbox.gate.arrive();
    let plan = sandbox.plan();
    let latency = plan.settings.log_latency;
    let _slot = match plan.log_throttle.admit(sandbox.clock.now_us()) {
        Ok(slot) => slot,
        Err(wait) => {
            sandbox.tally.lookups_throttled.add();
            return plan.log_throttle.reject(wait, latency).await;
        }
    };
    plan.delay(latency).await;
    match plan.log_fault(name) {
        None => {}
        Some(LogFault::Unauthorized) => return refused(StatusCode::UNAUTHORIZED, "unauthorized"),
        Some(LogFault::Throttled) => {
            return retry_after(refused(StatusCode::TOO_MANY_REQUESTS, "throttled"), "1");
        }
        Some(LogFault::Broken) => return failed(),
        Some(LogFault::Nonsense) => return html(StatusCode::OK),
        Some(LogFault::Hang) => sandbox.gate.wait(gate).await,
    }
    read()
}

/// Prices, in millionths of a US dollar.
const SEGMENT_PRICE: u64 = 7_900;
const EMAIL_PRICE: u64 = 1_000;

/// A message as lookups, listings and receipts show it.
#[derive(Debug, Serialize)]
pub(super) struct LogRecord {
    #[serde(skip)]
    at_us: u64,
    id: String,
    reference: Option<String>,
    to: Box<str>,
    from: Option<Arc<str>>,
    at: String,
    text_sha256: String,
    status: &'static str,
    error_code: Option<String>,
    segments: Option<u32>,
    price: String,
    currency: &'static str,
}

impl LogRecord {
    pub(super) fn new(sandbox: &Sandbox, reference: Option<String>, sent: &PhysicalSend) -> Self {
        let segments = (!sent.to.contains('@')).then_some(sent.segments);
        let price = segments.map_or(EMAIL_PRICE, |count| u64::from(count) * SEGMENT_PRICE);
        let failure = sent.failure.as_deref();
        Self {
            at_us: sent.at_us,
            id: sandbox.message_id(sent.id),
            reference,
            to: sent.to.clone(),
            from: sent.from.clone(),
            at: rfc3339(sent.at_us),
            text_sha256: hex::encode(sent.text_hash),
            status: failure
                .map_or(Delivery::Delivered, |failure| failure.status)
                .as_str(),
            error_code: failure.map(|failure| failure.code.clone()),
            segments,
            price: format!("{}.{:06}", price / 1_000_000, price % 1_000_000),
            currency: "USD",
        }
    }

    /// Makes it the record of a refused request, if there is a `code`.
    pub(super) fn refused_with(mut self, code: Option<&str>) -> Self {
        if let Some(code) = code {
            (self.status, self.error_code) = ("failed", Some(code.into()));
            self.price = "0".into();
        }
        self
    }
}

/// The times of acceptance that the log shows now: older than its lag, and younger than its retention.
pub(super) fn visible_us(sandbox: &Sandbox) -> Range<u64> {
    let plan = sandbox.plan();
    let end = sandbox.clock.now_us() + 1;
    end.saturating_sub(micros(plan.settings.log_retention))
        ..end.saturating_sub(micros(plan.settings.log_lag))
}

/// The matching records, oldest first.
fn find(sandbox: &Sandbox, query: &LogQuery) -> Vec<LogRecord> {
    let visible = visible_us(sandbox);
    let shown = |sent: &PhysicalSend| {
        visible.contains(&sent.at_us) && query.to.as_ref().is_none_or(|to| **to == *sent.to)
    };
    let mut found = Vec::new();
    let mut take = |name: &RecordKey, entry: &ReferenceRecord| {
        for (sent, code) in entry.logged().filter(|(sent, _)| shown(sent)) {
            found.push(LogRecord::new(sandbox, Some(name.to_string()), sent).refused_with(code));
        }
    };
    match &query.reference {
        Some(reference) => {
            let name = RecordKey::new(reference);
            sandbox.store.read(&name, |entry| take(&name, entry));
        }
        // No index by recipient: some milliseconds for 100,000 records, and no memory.
        None => sandbox.store.each(|name, entry| take(name, entry)),
    }
    found.sort_by_key(|record| record.at_us);
    found
}

/// The `log` part of a plan.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogFaults {
    /// The response of a failing lookup; if absent, lookups succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fail: Option<LogFault>,
    /// Share of lookups that fail, 0.0 to 1.0, drawn per name asked for; absent: all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// How many lookups may fail, counted since the plan was put; absent: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub times: Option<u64>,
}

/// The response of a lookup that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogFault {
    /// The key may not read the log.
    #[serde(rename = "401")]
    Unauthorized,
    /// Too many lookups; `Retry-After: 1`.
    #[serde(rename = "429")]
    Throttled,
    #[serde(rename = "500")]
    Broken,
    /// 200 with an HTML page.
    #[serde(rename = "nonsense")]
    Nonsense,
    /// No response until `POST /release`.
    #[serde(rename = "hang")]
    Hang,
}

/// Counts lookups, so that a rate is drawn by (name, number) and `times` has an end.
#[derive(Debug, Default)]
pub(super) struct LogCursor {
    query: Mutex<HashMap<String, u64>>,
    failed: AtomicU64,
}

impl LogCursor {
    /// Takes the fault of the next lookup of `name`.
    pub(super) fn take(&self, faults: &LogFaults, seed: u64, name: &str) -> Option<LogFault> {
        let fault = faults.fail?;
        let number = {
            let mut query = self.query.lock();
            let count = query.entry(name.to_owned()).or_insert(0);
            *count += 1;
            *count
        };
        let works = |rate| draw(seed, name, number, Draw::Log) >= rate;
        if faults.rate.is_some_and(works) {
            return None;
        }
        let before = self.failed.fetch_add(1, Ordering::Relaxed);
        let spent = faults.times.is_some_and(|times| before >= times);
        (!spent).then_some(fault)
    }
}
