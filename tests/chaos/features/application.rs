//! The application: it submits notifications by queue, HTTP or outbox, and receives events.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures_util::future::join_all;
use nuncio::domain::phase::Phase;
use reqwest::{Client, Method, RequestBuilder};
use serde_json::Value;

use super::case::RECEIPTS_LOGIN;
use super::journal::Fact;
use super::workload::Workload;
use crate::fleet::Fleet;
use crate::harness::{Database, Publisher, wait_until};

/// A request to a worker that is being killed may never end. Longer than a worker is frozen, so that its response counts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The HTTP listeners of the current workers, used in rotation.
#[derive(Default)]
pub struct Listeners {
    client: Client,
    api: Mutex<Vec<String>>,
    receipts: Mutex<Vec<String>>,
    requests: AtomicUsize,
}

impl Listeners {
    /// Waits until all workers listen, and takes their addresses.
    pub async fn discover(&self, fleet: &mut Fleet<'_>) {
        for (addresses, name) in [(&self.api, "notifications"), (&self.receipts, "receipts")] {
            let found = fleet.listeners(name).await;
            *addresses.lock().expect("not poisoned") = found;
        }
    }

    pub async fn post_receipt(&self, provider: &str, receipt: &Value) -> bool {
        let request = self.request(
            &self.receipts,
            Method::POST,
            &format!("receipts/{provider}"),
        );
        let request = request.basic_auth(RECEIPTS_LOGIN, Some(RECEIPTS_LOGIN));
        let response = request.body(receipt.to_string()).send().await;
        response.is_ok_and(|response| response.status().is_success())
    }

    /// Calls `/v1/notifications` once, and returns the phase in a successful response.
    pub async fn call_api(&self, method: Method, query: &str, body: String) -> Option<Phase> {
        let request = self.request(&self.api, method, &format!("v1/notifications{query}"));
        let response = request
            .body(body)
            .send()
            .await
            .ok()?
            .error_for_status()
            .ok()?;
        let body: Value = serde_json::from_str(&response.text().await.ok()?).expect("JSON");
        // A slow ledger leaves the phase out of the response.
        (!body["phase"].is_null()).then(|| phase(&body))
    }

    fn request(
        &self,
        addresses: &Mutex<Vec<String>>,
        method: Method,
        path: &str,
    ) -> RequestBuilder {
        let addresses = addresses.lock().expect("not poisoned");
        let address = &addresses[self.requests.fetch_add(1, Ordering::Relaxed) % addresses.len()];
        let request = self
            .client
            .request(method, format!("http://{address}/{path}"));
        request
            .header("content-type", "application/json")
            .timeout(REQUEST_TIMEOUT)
    }
}

pub struct Application {
    pub publisher: Publisher,
    pub listeners: Arc<Listeners>,
    /// Holds the outbox. Restoring the ledger does not affect it.
    pub database: Database,
}

impl Application {
    /// Submits every message at its time. Those that are past it are submitted at once.
    pub async fn submit_all(&self, workload: &Workload) {
        let Workload {
            journal, messages, ..
        } = workload;
        join_all(messages.iter().enumerate().map(async |(index, message)| {
            journal.sleep_until(message.submit_at).await;
            journal.record(index, Fact::Submitting);
            self.submit(workload, index, &workload.body(index)).await;
            journal.record(index, Fact::Submitted);
        }))
        .await;
    }

    /// Submits a message, and retries until it is accepted.
    pub async fn submit(&self, workload: &Workload, index: usize, body: &Value) {
        if workload.case.has("queue") {
            self.publisher.json(&workload.channel, body).await;
        } else if workload.case.has("outbox") {
            sqlx::query("select nuncio.send($1, $2, $3)")
                .bind(&workload.channel)
                .bind(&workload.messages[index].key)
                .bind(body.to_string())
                .execute(&self.database.pool)
                .await
                .expect("the outbox accepts a row");
        } else {
            let post = async || {
                let phase = self
                    .listeners
                    .call_api(Method::POST, "", body.to_string())
                    .await;
                if phase.is_none() {
                    workload
                        .journal
                        .sleep_until(workload.journal.now() + 300)
                        .await;
                }
                phase
            };
            let phase = wait_until("the API accepts a message", post).await;
            workload.journal.record(index, Fact::Reported(phase));
        }
    }
}

/// The webhook that journals events.
pub fn event_receiver(workloads: Vec<Arc<Workload>>) -> Router {
    let receive = move |body: String| async move {
        let event: Value = serde_json::from_str(&body).expect("JSON");
        let data = &event["data"];
        for workload in workloads
            .iter()
            .filter(|workload| data["channel"] == workload.channel)
        {
            let messages = workload.select(|message| data["key"] == message.key);
            workload
                .journal
                .record_each(&messages, &Fact::Reported(phase(data)));
        }
    };
    Router::new().route("/", post(receive))
}

fn phase(notification: &Value) -> Phase {
    let found = Phase::ALL
        .into_iter()
        .find(|phase| notification["phase"] == phase.as_str());
    found.unwrap_or_else(|| panic!("no phase in {notification}"))
}
