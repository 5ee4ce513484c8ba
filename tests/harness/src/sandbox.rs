//! The provider of a test: nuncio's own sandbox, served in this process.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings, serve};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use super::http::HttpClient;
use super::process::Worker;
use super::wait::WAIT_TIMEOUT;

/// What arrived for one reference.
#[derive(Clone, Debug, Deserialize)]
pub struct Arrivals {
    /// Whether the awaited count was reached.
    pub reached: bool,
    /// Physical sends.
    pub accepted: u64,
    /// Every request: number, at, key, body_sha256, fault, answer.
    pub requests: Vec<Value>,
}

/// A sandbox that ends with its test.
pub struct Sandbox {
    /// Where it listens.
    pub address: SocketAddr,
    http: HttpClient,
    _stop: DropGuard,
}

impl Sandbox {
    /// Serves one on a free port.
    pub async fn serve(settings: Settings) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener
            .local_addr()
            .expect("a bound socket has an address");
        let stop = CancellationToken::new();
        tokio::spawn(serve(listener, settings, stop.clone()));
        Self {
            address,
            http: HttpClient::new(),
            _stop: stop.drop_guard(),
        }
    }

    /// Replaces the fault plan and restarts its scripts.
    pub async fn plan(&self, plan: FaultPlan) {
        let plan = serde_json::to_string(&plan).expect("a plan has a JSON form");
        let answer = self
            .http
            .request(Method::PUT, &self.at("faults"), plan)
            .await;
        assert_eq!(answer.status, 200, "{}", answer.text);
    }

    /// Replaces the plan with scripts: one fault per request, for a reference, a recipient or `*`.
    pub async fn script<N: ToString>(&self, scripts: impl IntoIterator<Item = (N, Vec<Fault>)>) {
        let script: BTreeMap<String, Vec<Fault>> = scripts
            .into_iter()
            .map(|(name, faults)| (name.to_string(), faults))
            .collect();
        self.plan(FaultPlan {
            script,
            ..FaultPlan::default()
        })
        .await;
    }

    /// Waits until a message has actually been sent this many times.
    pub async fn wait_for_sends(&self, reference: Uuid, times: u64) -> Arrivals {
        self.wait_for(reference, times, "&accepted=true").await
    }

    /// Waits until this many requests for a message have arrived.
    pub async fn wait_for_requests(&self, reference: Uuid, times: u64) -> Arrivals {
        self.wait_for(reference, times, "").await
    }

    /// Waits until this many requests for a message have completed.
    pub async fn wait_for_responses(&self, reference: Uuid, times: u64) -> Arrivals {
        self.wait_for(reference, times, "&answered=true").await
    }

    async fn wait_for(&self, reference: Uuid, times: u64, what: &str) -> Arrivals {
        let limit = WAIT_TIMEOUT.as_secs();
        let arrived = self
            .arrived(&format!(
                "{reference}&wait_for={times}&timeout={limit}s{what}"
            ))
            .await;
        assert!(
            arrived.reached,
            "the sandbox timed out waiting for {reference}, {times} times {what}: {arrived:?}"
        );
        arrived
    }

    /// What has arrived for a message until now.
    pub async fn requests_for(&self, reference: Uuid) -> Arrivals {
        self.arrived(&reference.to_string()).await
    }

    /// The JSON bodies of all requests for a message so far, in order. The sandbox must be set to keep bodies.
    pub async fn bodies(&self, reference: Uuid) -> Vec<Value> {
        let arrived = self.arrived(&format!("{reference}&bodies=true")).await;
        let body = |request: &Value| {
            let text = request["body"].as_str().expect("bodies are kept");
            serde_json::from_str(text).expect("a JSON body")
        };
        arrived.requests.iter().map(body).collect()
    }

    async fn arrived(&self, query: &str) -> Arrivals {
        let url = self.at(&format!("requests?reference={query}"));
        serde_json::from_value(self.http.get(&url).await.json()).expect("as documented")
    }

    /// Physical sends of every reference that was seen.
    pub async fn counts(&self) -> BTreeMap<String, u64> {
        let counts = self.http.get(&self.at("counts")).await.json();
        serde_json::from_value(counts["references"].clone()).expect("as documented")
    }

    /// When each request arrived, in seconds after the first.
    pub async fn arrivals(&self) -> Vec<f64> {
        let answer = self.http.get(&self.at("arrivals")).await.json();
        let at: Vec<u64> = serde_json::from_value(answer["at_us"].clone()).expect("as documented");
        let first = at.first().copied().unwrap_or_default();
        at.iter().map(|at| (at - first) as f64 / 1e6).collect()
    }

    /// The totals: requests, sent, replays, holding and so on.
    pub async fn summary(&self) -> Value {
        self.http.get(&self.at("counts?summary=true")).await.json()
    }

    /// From now on, posts receipts to a process with the `receipts` role, as those of `provider`.
    pub async fn post_receipts_to(&self, worker: &mut Worker, provider: &str) {
        let line = worker.wait_for_log("listening for receipts address=").await;
        let address = line
            .split("address=")
            .nth(1)
            .and_then(|rest| rest.split_whitespace().next());
        let url = format!(
            "http://{}/receipts/{provider}",
            address.expect("an address")
        );
        let body = json!({"url": url}).to_string();
        let response = self
            .http
            .request(Method::PUT, &self.at("receipts"), body)
            .await;
        assert_eq!(response.status, 200, "{}", response.text);
    }

    /// Adds another application's messages to the log: the body of `POST /foreign`.
    pub async fn add_foreign_records(&self, messages: Value) {
        let response = self
            .http
            .request(Method::POST, &self.at("foreign"), messages.to_string())
            .await;
        assert_eq!(response.status, 200, "{}", response.text);
    }

    /// Releases all hanging requests.
    pub async fn release(&self) {
        self.http
            .request(Method::POST, &self.at("release"), String::new())
            .await;
    }

    fn at(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }
}
