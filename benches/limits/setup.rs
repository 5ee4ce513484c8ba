//! A test world whose configuration leaves every optional setting at its default.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use nuncio::domain::policy::Policy;
use nuncio::simulation::sandbox::FaultPlan;

use crate::harness::releases::declare_previous_queues;
use crate::harness::{Channel, Config, Publisher, Sandbox, Supports, Worker, World};

/// The share of a provider's limit that nuncio has to reach.
pub const MIN_UTILIZATION: f64 = 0.9;

/// Providers respond within this plus up to [`JITTER`].
pub const MIN_LATENCY: Duration = Duration::from_millis(100);
pub const JITTER: Duration = Duration::from_millis(200);

/// Polling the ledger more often would take CPU from the workers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Setup {
    pub world: World,
    /// Only names the queues. The workers get `toml`.
    queues: Config,
    toml: String,
}

impl Setup {
    pub async fn new() -> Self {
        let world = World::new().await.with_real_intervals();
        let queues = world.config();
        let toml = format!(
            "[database]\nurl = \"{}\"\n[broker]\nurl = \"{}\"\nexchange = \"{}\"\n[http]\nlisten = \"127.0.0.1:0\"\n",
            world.database.url,
            world.broker.url,
            queues.exchange()
        );
        Self {
            world,
            queues,
            toml,
        }
    }

    /// Adds an at-least-once channel.
    pub fn add_channel(&mut self, name: &str, kind: &str, provider: &str, settings: &str) {
        self.add_channel_with(name, kind, Policy::AtLeastOnce, &[provider], settings);
    }

    pub fn add_channel_with(
        &mut self,
        name: &str,
        kind: &str,
        policy: Policy,
        providers: &[&str],
        settings: &str,
    ) {
        let queue = self.queues.queue(name);
        self.queues
            .channels
            .push(Channel::new(name, policy, Supports::Nothing));
        self.toml += &format!(
            "[channels.{name}]\nkind = \"{kind}\"\npolicy = \"{policy}\"\nproviders = {providers:?}\n\
             queue = \"{queue}\"\n{settings}\n"
        );
    }

    pub fn add_provider(&mut self, name: &str, settings: &str) {
        self.toml += &format!("[providers.{name}]\n{settings}\n");
    }

    pub fn listen_for_receipts(&mut self) {
        self.toml += "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n";
    }

    pub async fn publisher(&self) -> Publisher {
        let (connection, _) = self.world.broker.channel().await;
        let config = nuncio::config::load(&self.world.file(&self.queues), &|_| None);
        declare_previous_queues(&connection, &config.expect("the configuration is valid")).await;
        self.world.publisher(&self.queues).await
    }

    /// Starts processes with the default roles, and waits until they are ready.
    pub async fn start(&self, nuncio: &Path, workers: usize) -> Vec<Worker> {
        let mut config = self.queues.clone();
        config.whole = Some(self.toml.clone());
        join_all((0..workers).map(|_| self.world.start_binary(nuncio, &config, &[]))).await
    }
}

/// Provider settings for a sandbox: no idempotency key, and a log by reference.
pub fn sandbox_provider(sandbox: &Sandbox) -> String {
    r#"kind = "http"
send.method = "POST"
send.url = "http://ADDRESS/send"
send.json = { to = "{{ to }}", text = "{{ text }}", reference = "{{ send_key }}" }
send.not_processed = [429]
send.answers = [{ status = 202, json = { "$.status" = "accepted" }, id = "$.id", means = "accepted" }]
lookup.by = "reference"
lookup.url = "http://ADDRESS/log?reference={{ send_key }}"
lookup.records = "$.records"
lookup.reference = "$.reference"
lookup.id = "$.id"
lookup.settle = "1m"
lookup.retention = "30d"
"#
    .replace("ADDRESS", &sandbox.address.to_string())
}

/// A sandbox plan with realistic latency and these limits.
pub fn plan(send_limit: &str, log_limit: &str) -> FaultPlan {
    FaultPlan {
        latency: Some(MIN_LATENCY),
        log_latency: Some(MIN_LATENCY),
        jitter: Some(JITTER),
        send_limit: Some(send_limit.parse().expect("a valid limit")),
        log_limit: Some(log_limit.parse().expect("a valid limit")),
        ..FaultPlan::default()
    }
}

/// Channel and key of `count` messages.
pub fn messages(channel: &str, count: u32) -> impl Iterator<Item = (String, String)> {
    (0..count).map(move |number| (channel.to_owned(), number.to_string()))
}

/// The named totals of a sandbox.
pub async fn totals<const N: usize>(sandbox: &Sandbox, names: [&str; N]) -> [f64; N] {
    let summary = sandbox.summary().await;
    names.map(|name| summary[name].as_f64().expect("a total"))
}

/// The seconds until `done` holds, or until the timeout.
pub async fn seconds_until(timeout_seconds: u64, done: impl AsyncFn() -> bool) -> f64 {
    let start = Instant::now();
    while !done().await && start.elapsed().as_secs() < timeout_seconds {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    start.elapsed().as_secs_f64()
}
