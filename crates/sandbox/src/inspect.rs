//! Inspection endpoints for tests: `GET /counts`, `GET /requests` and `GET /arrivals`.

use std::collections::BTreeMap;
use std::{sync::Arc, time::Duration};

use super::counters::{Counters, Percentiles};
use super::fault::Fault;
use super::response::ok;
use super::state::{Sandbox, rfc3339};
use super::store::{ReceivedRequest, RecordKey, ReferenceRecord, RequestOutcome};
use axum::extract::{Query, State};
use axum::response::Response;
use nuncio_domain::duration;
use serde::{Deserialize, Deserializer, Serialize, de::Error};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CountsQuery {
    reference: Option<String>,
    #[serde(default)]
    summary: bool,
}

#[derive(Serialize)]
struct SendCounts {
    total: u64,
    /// Includes references that were never sent.
    references: BTreeMap<String, usize>,
}

#[derive(Serialize)]
struct Totals<'a> {
    #[serde(flatten)]
    counters: &'a Counters,
    /// This and the next are unknown without records.
    references: Option<u64>,
    sent_more_than_once: Option<u64>,
    holding: u64,
    faults: BTreeMap<&'static str, u64>,
    publish_to_arrival: Option<Percentiles>,
}

/// `GET /counts`: what was physically sent.
pub(super) async fn counts(
    State(sandbox): State<Arc<Sandbox>>,
    Query(query): Query<CountsQuery>,
) -> Response {
    let tally = &sandbox.tally;
    if query.summary {
        let known = |count: u64| (!sandbox.settings.forget).then_some(count);
        return ok(&Totals {
            counters: tally,
            references: known(tally.references.get()),
            sent_more_than_once: known(tally.repeated.get()),
            holding: sandbox.gate.holding(),
            faults: tally.faults(),
            publish_to_arrival: sandbox.delays.summary(),
        });
    }
    let mut references = BTreeMap::new();
    let total = if let Some(reference) = query.reference {
        let sent = sandbox
            .store
            .read(&RecordKey::new(&reference), |entry| entry.sends.len());
        references.insert(reference, sent);
        sent as u64
    } else {
        sandbox.store.each(|name, entry| {
            references.insert(name.to_string(), entry.sends.len());
        });
        tally.sent.get()
    };
    ok(&SendCounts { total, references })
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RequestsQuery {
    reference: String,
    /// Respond once this many requests were recorded, or at the timeout.
    #[serde(default)]
    wait_for: usize,
    /// Count physical sends instead of requests.
    #[serde(default)]
    accepted: bool,
    /// Count requests that were answered, cut or abandoned.
    #[serde(default)]
    answered: bool,
    #[serde(default = "timeout", deserialize_with = "duration")]
    timeout: Duration,
    /// Show the bytes, if they are kept.
    #[serde(default)]
    bodies: bool,
}

#[derive(Serialize)]
struct RequestList<'a> {
    reference: &'a str,
    reached: bool,
    accepted: usize,
    requests: Vec<RequestJson>,
}

#[derive(Serialize)]
struct RequestJson {
    number: usize,
    at: String,
    key: Option<String>,
    body_sha256: String,
    fault: Fault,
    answer: Option<RequestOutcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
}

/// `GET /requests`: the requests for one reference, optionally after waiting for them.
pub(super) async fn requests(
    State(sandbox): State<Arc<Sandbox>>,
    Query(query): Query<RequestsQuery>,
) -> Response {
    let name = RecordKey::new(&query.reference);
    let wanted = |entry: &ReferenceRecord| query.count(entry) >= query.wait_for;
    let reached = sandbox.store.wait(&name, query.timeout, wanted).await;
    ok(&sandbox
        .store
        .read(&name, |entry| query.show(entry, reached)))
}

impl RequestsQuery {
    fn count(&self, entry: &ReferenceRecord) -> usize {
        if self.accepted {
            entry.sends.len()
        } else if self.answered {
            entry
                .requests
                .iter()
                .filter(|seen| seen.outcome.is_some())
                .count()
        } else {
            entry.requests.len()
        }
    }

    fn show(&self, entry: &ReferenceRecord, reached: bool) -> RequestList<'_> {
        let request = |(number, seen): (usize, &ReceivedRequest)| RequestJson {
            number,
            at: rfc3339(seen.at_us),
            key: seen.key.as_ref().map(RecordKey::to_string),
            body_sha256: hex::encode(seen.body_hash),
            fault: seen.fault,
            answer: seen.outcome,
            body: seen
                .body
                .as_ref()
                .filter(|_| self.bodies)
                .map(|body| String::from_utf8_lossy(body).into()),
        };
        RequestList {
            reference: &self.reference,
            reached,
            accepted: entry.sends.len(),
            requests: (1..).zip(&entry.requests).map(request).collect(),
        }
    }
}

/// Longer than a request takes to arrive, shorter than a test's timeout.
fn timeout() -> Duration {
    Duration::from_secs(10)
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(from)?;
    duration::parse(&text).map_err(D::Error::custom)
}

/// `GET /arrivals`: the arrival time of every request, for checking rates.
pub(super) async fn arrivals(State(sandbox): State<Arc<Sandbox>>) -> Response {
    let mut at_us = Vec::new();
    sandbox
        .store
        .each(|_, entry| at_us.extend(entry.requests.iter().map(|seen| seen.at_us)));
    at_us.sort_unstable();
    ok(&BTreeMap::from([("at_us", at_us)]))
}
