//! The sandbox over real HTTP. This file has the client that the tests share.

mod connections;
mod delays;
mod faults;
mod idempotency;
mod log;
mod plan;
mod records;
mod throttling;

use std::io;
use std::net::SocketAddr;

use nuncio::simulation::sandbox::{Settings, serve};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A sandbox in this process, and a client for it.
struct Provider {
    address: SocketAddr,
    task: JoinHandle<io::Result<()>>,
    stop: DropGuard,
}

/// A response, read until its connection closed.
#[derive(Debug, Clone, PartialEq)]
struct Reply {
    status: u16,
    head: String,
    body: Vec<u8>,
}

/// The connection closed before a response arrived.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Cut;

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    fn replayed(&self) -> bool {
        self.header("idempotent-replayed") == Some("true")
    }
}

fn request(method: &str, path: &str, key: Option<&str>, close: bool, body: &str) -> String {
    let key = key
        .map(|key| format!("idempotency-key: {key}\r\n"))
        .unwrap_or_default();
    let close = if close { "connection: close\r\n" } else { "" };
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nhost: x\r\n{key}{close}content-length: {length}\r\n\r\n{body}"
    )
}

fn message(reference: &str) -> String {
    json!({"to": "+420777000111", "text": "hello", "reference": reference}).to_string()
}

async fn exchange(
    address: SocketAddr,
    method: &str,
    path: &str,
    key: Option<&str>,
    body: &str,
) -> Result<Reply, Cut> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream
        .write_all(request(method, path, key, true, body).as_bytes())
        .await
        .unwrap();
    let mut bytes = Vec::new();
    // A reset also counts as a cut.
    let _ = stream.read_to_end(&mut bytes).await;
    let end = bytes
        .windows(4)
        .position(|end| end == b"\r\n\r\n")
        .ok_or(Cut)?;
    let head = String::from_utf8(bytes[..end].to_vec()).unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Ok(Reply {
        status,
        head,
        body: bytes[end + 4..].to_vec(),
    })
}

impl Provider {
    async fn with(settings: Settings) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        let task = tokio::spawn(serve(listener, settings, stop.clone()));
        Provider {
            address,
            task,
            stop: stop.drop_guard(),
        }
    }

    async fn start() -> Self {
        Self::with(Settings::default()).await
    }

    async fn with_plan(plan: Value) -> Self {
        let provider = Self::start().await;
        assert_eq!(provider.put_plan(plan.clone()).await.status, 200, "{plan}");
        provider
    }

    async fn put_plan(&self, plan: Value) -> Reply {
        exchange(self.address, "PUT", "/faults", None, &plan.to_string())
            .await
            .unwrap()
    }

    async fn post(&self, path: &str) -> Value {
        exchange(self.address, "POST", path, None, "")
            .await
            .unwrap()
            .json()
    }

    async fn try_get(&self, path: &str) -> Reply {
        exchange(self.address, "GET", path, None, "").await.unwrap()
    }

    async fn get(&self, path: &str) -> Value {
        let reply = self.try_get(path).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        reply.json()
    }

    async fn send(&self, reference: &str, key: Option<&str>) -> Result<Reply, Cut> {
        exchange(self.address, "POST", "/send", key, &message(reference)).await
    }

    async fn send_body(&self, body: &Value) -> Reply {
        exchange(self.address, "POST", "/send", None, &body.to_string())
            .await
            .unwrap()
    }

    /// Sends without waiting for the response.
    fn send_in_background(
        &self,
        reference: &str,
        key: Option<&'static str>,
    ) -> JoinHandle<Result<Reply, Cut>> {
        let (address, body) = (self.address, message(reference));
        tokio::spawn(async move { exchange(address, "POST", "/send", key, &body).await })
    }

    async fn sent(&self, reference: &str) -> u64 {
        let counts = self.get(&format!("/counts?reference={reference}")).await;
        counts["total"].as_u64().unwrap()
    }

    async fn records(&self, query: &str) -> Vec<Value> {
        self.get(&format!("/log?{query}")).await["records"]
            .as_array()
            .unwrap()
            .clone()
    }

    async fn requests(&self, query: &str) -> Value {
        self.get(&format!("/requests?reference={query}")).await
    }

    /// Waits until the query's `wait_for` condition is met.
    async fn wait(&self, query: &str) -> Value {
        let seen = self.requests(query).await;
        assert_eq!(seen["reached"], true, "{query}: {seen}");
        seen
    }

    async fn summary(&self) -> Value {
        self.get("/counts?summary=true").await
    }
}
