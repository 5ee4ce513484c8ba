//! Attachments from intake to deletion. `providers/attachments.rs` covers the providers' formats.

mod extended;
mod intake;
mod memory;
mod private_copies;
mod sending;
mod simplified;
mod storage;
mod uplink;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::extract::DefaultBodyLimit;
use axum::http::{Method, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::harness::{Channel, Config, Supports, World};

/// A service that records send requests, and responds as Resend and Brevo do.
struct Service {
    url: String,
    state: Arc<Mutex<ServiceState>>,
}

#[derive(Default)]
struct ServiceState {
    requests: Vec<Bytes>,
    /// The statuses of the next responses. After them, it accepts.
    failures: VecDeque<StatusCode>,
}

impl Service {
    async fn serve() -> Self {
        let state = Arc::<Mutex<ServiceState>>::default();
        let shared = state.clone();
        let respond = move |method: Method, body: Bytes| async move {
            // A worker also reads from the API, at times that a test does not control.
            if method != Method::POST {
                return (StatusCode::OK, "{}".to_owned());
            }
            let mut state = shared.lock().unwrap();
            state.requests.push(body);
            let id = uuid::Uuid::new_v4();
            match state.failures.pop_front() {
                Some(status @ StatusCode::TOO_MANY_REQUESTS) => {
                    (status, json!({ "name": "rate_limit_exceeded" }).to_string())
                }
                Some(status @ StatusCode::UNPROCESSABLE_ENTITY) => {
                    (status, json!({ "name": "validation_error" }).to_string())
                }
                Some(status) => (status, String::new()),
                None => (
                    StatusCode::OK,
                    json!({ "id": id, "messageId": id }).to_string(),
                ),
            }
        };
        let url = serve(axum::Router::new().fallback(respond)).await;
        Self { url, state }
    }

    fn state(&self) -> MutexGuard<'_, ServiceState> {
        self.state.lock().unwrap()
    }

    /// The first file of each request to Resend.
    fn files(&self) -> Vec<Vec<u8>> {
        let file = |body: &Bytes| {
            let body: Value = serde_json::from_slice(body).unwrap();
            let content = body["attachments"][0]["content"].as_str();
            STANDARD.decode(content.unwrap_or_default()).unwrap()
        };
        self.state().requests.iter().map(file).collect()
    }
}

async fn serve(routes: axum::Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, routes.layer(DefaultBodyLimit::disable())).into_future());
    url
}

/// The SMS channel `codes`, and the channel `mail` with providers of these kinds and URLs. The last table is that of
/// the last provider.
fn config(world: &World, max_attachments: &str, providers: &[(&str, &str)]) -> Config {
    let codes = Channel::new("codes", AtMostOnce, Supports::Nothing);
    let mut config = world.config().channel(codes).grace("3m");
    let names: Vec<&str> = providers.iter().map(|(kind, _)| *kind).collect();
    config.end = format!(
        "[channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = {names:?}\nqueue = \"{}\"\n\
         from = \"shop@example.com\"\nretry = {{ first = \"200ms\", longest = \"1s\" }}\n\
         max_attachments = \"{max_attachments}\"\n",
        config.queue("mail")
    );
    for (kind, url) in providers {
        config.end += &format!(
            "[providers.{kind}]\nkind = \"{kind}\"\napi_key = \"hush\"\ntest_url = \"{url}\"\nrequest_timeout = \"2m\"\n"
        );
    }
    config
}

fn file(seed: u64, bytes: usize) -> Vec<u8> {
    let mut file = vec![0; bytes];
    fastrand::Rng::with_seed(seed).fill(&mut file);
    file
}

/// An email to `KEY@example.org` with this file.
fn invoice(key: &str, file: &[u8]) -> Value {
    json!({
        "channel": "mail",
        "key": key,
        "to": format!("{key}@example.org"),
        "subject": "Your invoice",
        "html": "<p>It is attached.</p>",
        "attachments": [{ "filename": "invoice.pdf", "content": STANDARD.encode(file) }],
    })
}

/// The stored files, shortest first.
async fn stored_files(world: &World) -> Vec<Vec<u8>> {
    let files = sqlx::query_scalar("select content from attachment_file order by length(content)");
    files.fetch_all(&world.database.pool).await.unwrap()
}
