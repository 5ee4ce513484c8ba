//! The application: it submits notifications by queue, HTTP, outbox or SMTP, and receives events.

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
use super::journal::{Fact, Journal};
use super::workload::{Message, Workload};
use crate::fleet::Fleet;
use crate::harness::{Database, Publisher, wait_until};
use crate::smtp_client::{self, TOKEN};

/// A request to a worker that is being killed may never end. Longer than a worker is frozen, so that its response counts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The listeners of the current workers, used in rotation.
#[derive(Default)]
pub struct Listeners {
    client: Client,
    api: Mutex<Vec<String>>,
    receipts: Mutex<Vec<String>>,
    smtp: Mutex<Vec<String>>,
    requests: AtomicUsize,
}

impl Listeners {
    /// Waits until all workers listen, and takes their addresses.
    pub async fn discover(&self, fleet: &mut Fleet<'_>) {
        for (addresses, name) in [
            (&self.api, "notifications"),
            (&self.receipts, "receipts"),
            (&self.smtp, "SMTP"),
        ] {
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

    /// Calls `/v1/notifications` once, and returns the body of a successful response or a conflict.
    pub async fn fetch(&self, method: Method, query: &str, body: String) -> Option<Value> {
        let request = self.request(&self.api, method, &format!("v1/notifications{query}"));
        let response = request.bearer_auth(TOKEN).body(body).send().await.ok()?;
        let status = response.status();
        if !status.is_success() && status != 409 {
            return None;
        }
        Some(serde_json::from_str(&response.text().await.ok()?).expect("JSON"))
    }

    /// [`Self::fetch`], followed by [`Self::read_phases`].
    pub async fn call_api(
        &self,
        method: Method,
        query: &str,
        body: String,
    ) -> Option<Vec<(String, Phase)>> {
        Self::read_phases(&self.fetch(method, query, body).await?)
    }

    /// The phase of each copy in a successful response.
    pub fn read_phases(body: &Value) -> Option<Vec<(String, Phase)>> {
        if body["status"] == 409 {
            // A DELETE has stopped a message in doubt.
            return (body["phase"] == "unconfirmed").then(Vec::new);
        }
        if body["cancel"] == true {
            return Some(Vec::new());
        }
        let copies = body["copies"]
            .as_array()
            .map_or(std::slice::from_ref(body), Vec::as_slice);
        // A slow ledger leaves the phase out of the response.
        let read = |copy: &Value| {
            let key = copy["key"].as_str().expect("a key").to_owned();
            (!copy["phase"].is_null()).then(|| (key, phase(copy)))
        };
        copies.iter().map(read).collect()
    }

    fn next(&self, addresses: &Mutex<Vec<String>>) -> String {
        let addresses = addresses.lock().expect("not poisoned");
        addresses[self.requests.fetch_add(1, Ordering::Relaxed) % addresses.len()].clone()
    }

    fn request(
        &self,
        addresses: &Mutex<Vec<String>>,
        method: Method,
        path: &str,
    ) -> RequestBuilder {
        let address = self.next(addresses);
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
    /// Submits every message that is not held, at its time. Those that are past it are submitted at once.
    pub async fn submit_all(&self, workload: &Workload) {
        self.submit_each(workload, |message| !message.is_held).await;
    }

    /// Submits the held message with this `seq` of each stream.
    pub async fn submit_held(&self, workload: &Workload, seq: usize) {
        self.submit_each(workload, |message| message.seq == seq)
            .await;
    }

    async fn submit_each(&self, workload: &Workload, matches: impl Fn(&Message) -> bool) {
        let Workload {
            journal, messages, ..
        } = workload;
        let first_copies = workload.select(|message| message.position == 0 && matches(message));
        join_all(first_copies.into_iter().map(async |index| {
            journal.sleep_until(messages[index].submit_at).await;
            let copies = workload.copies(index);
            journal.record_each(&copies, &Fact::Submitting);
            self.submit(workload, index, &workload.body(index)).await;
            journal.record_each(&copies, &Fact::Submitted);
        }))
        .await;
    }

    /// Submits a message, and retries until it is accepted.
    pub async fn submit(&self, workload: &Workload, index: usize, body: &Value) {
        let listeners = &self.listeners;
        if workload.case.has("queue") {
            self.publisher.json(&workload.channel, body).await;
        } else if workload.case.has("outbox") {
            sqlx::query("select nuncio.send($1, $2, $3)")
                .bind(&workload.channel)
                .bind(&workload.messages[index].submitted_key)
                .bind(body.to_string())
                .execute(&self.database.pool)
                .await
                .expect("the outbox accepts a row");
        } else if workload.case.has("smtp") {
            // Twice, as if the first reply had been lost.
            for _ in 0..2 {
                let send =
                    async || smtp_client::submit(&listeners.next(&listeners.smtp), body).await;
                retry(&workload.journal, send).await;
            }
        } else {
            let post = async || listeners.call_api(Method::POST, "", body.to_string()).await;
            workload.record_phases(&retry(&workload.journal, post).await);
        }
    }
}

pub async fn retry<T>(journal: &Journal, attempt: impl AsyncFn() -> Option<T>) -> T {
    wait_until("a message is accepted", async || {
        let response = attempt().await;
        if response.is_none() {
            journal.sleep_until(journal.now() + 300).await;
        }
        response
    })
    .await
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
            if event["type"] == "nuncio.notification.undelivered" {
                workload
                    .journal
                    .record_each(&messages, &Fact::ReportedUndelivered);
            }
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
