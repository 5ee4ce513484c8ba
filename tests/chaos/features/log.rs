//! A provider's log, honest or not: lookups and listings.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use serde_json::{Value, json};

use super::journal::{Fact, Millis};
use super::provider::{Provider, message_of};
use super::workload::Workload;

/// When a late log shows a record: well after `settle`.
pub const LATE_LAG: Millis = 6000;

/// When a forgetful log loses a record: before `settle` has passed.
const EARLY_RETENTION: Millis = 700;

type Parameters = Query<HashMap<String, String>>;

/// Searches by reference or by recipient. Postmark's listing has the same path.
pub async fn look_up(State(provider): State<Arc<Provider>>, query: Parameters) -> Json<Value> {
    if query.contains_key("fromdate") {
        return list(State(provider), query).await;
    }
    let workload = &provider.workload;
    let records = query.values().flat_map(|wanted| provider.records(wanted));
    let (shown, hidden): (Vec<_>, Vec<_>) = records
        .filter(|record| is_in_scope(record, &query))
        .partition(|record| is_visible(record, &provider));
    let denies_reference = shown.is_empty() && !query.contains_key("to");
    if let Some(record) = hidden.first()
        && denies_reference
        && !workload.case.has_honest_log()
    {
        workload.journal.record(message_of(record), Fact::Hidden);
    }
    page(&shown)
}

/// Lists all records on one page, with their delivery states.
pub async fn list(State(provider): State<Arc<Provider>>, query: Parameters) -> Json<Value> {
    let mut records = provider.log.lock().expect("not poisoned").clone();
    records.retain(|record| is_in_scope(record, &query) && is_visible(record, &provider));
    for record in &mut records {
        let is_delivered = record["is_delivered"] == true;
        record["status"] = json!(if is_delivered {
            "delivered"
        } else {
            "undelivered"
        });
    }
    page(&records)
}

fn page(records: &[Value]) -> Json<Value> {
    Json(json!({ "records": records, "Messages": records, "TotalCount": records.len() }))
}

fn is_in_scope(record: &Value, query: &Parameters) -> bool {
    let stream = query.get("stream").or(query.get("messagestream"));
    record["stream"] == *stream.expect("every request names its stream")
}

fn is_visible(record: &Value, provider: &Provider) -> bool {
    let Workload { case, journal, .. } = &*provider.workload;
    let at = serde_json::from_value(record["at"].clone()).expect("a time");
    let age = journal.now() - journal.offset(at);
    let stall = provider.log_stall.lock().expect("not poisoned");
    if stall.contains(&journal.offset(at)) && stall.contains(&journal.now()) {
        false
    } else if case.has("late-log") {
        age >= LATE_LAG
    } else if case.has("forgetful-log") {
        age < EARLY_RETENTION
    } else {
        // An honest log uses most of its `settle`.
        age >= case.settle() * 2 / 3 && !case.has("blind-log")
    }
}
