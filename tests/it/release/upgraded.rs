//! The current program on the ledger of a release that ran without a broker.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::extract::Path;
use axum::routing::post;
use axum::{Json, Router};
use nuncio::domain::phase::Phase;
use nuncio::simulation::sandbox::Settings;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::harness::releases::Release;
use crate::harness::{Config, Worker, World, wait_until};

/// The current program, running on a release's ledger.
pub struct Upgraded {
    pub worker: Worker,
    pub config: Config,
    pub api: String,
    pub world: World,
}

impl Upgraded {
    /// `relay` replaces the release's SMTP provider.
    pub async fn start(release: &Release, relay: Option<SocketAddr>) -> Self {
        Self::start_edited(release, |file, sandbox| {
            let relay = relay.unwrap_or(sandbox);
            file.replace(&format!("smtp://{sandbox}"), &format!("smtp://{relay}"))
        })
        .await
    }

    /// `edit` receives the configuration and the sandbox's address.
    pub async fn start_edited(
        release: &Release,
        edit: impl Fn(&str, SocketAddr) -> String,
    ) -> Self {
        let world = World::with_sandbox(Settings {
            keep_bodies: true,
            ..Settings::default()
        })
        .await;
        release.restore(&world).await;
        let mut config = release.config(&world);
        config.whole = Some(edit(&config.toml(), world.sandbox.address));
        let mut worker = world.spawn(&config, &[]);
        worker.ready().await;
        let api = url(&mut worker, "notifications").await + "/v1";
        Self {
            worker,
            config,
            api,
            world,
        }
    }

    /// Returns the response's status.
    pub async fn post(&self, message: Value) -> u16 {
        let request = reqwest::Client::new()
            .post(format!("{}/notifications", self.api))
            .header("content-type", "application/json")
            .body(message.to_string());
        request.send().await.unwrap().status().as_u16()
    }

    /// Posts a new message, and returns the phase in which it ends.
    pub async fn send(&self, channel: &str, key: &str, to: &str) -> Phase {
        let mut message = json!({ "channel": channel, "key": key, "to": to, "text": key });
        if to.contains('@') {
            message["subject"] = json!("News");
        }
        self.post(message).await;
        let row = (self.world).wait_for_row("final", channel, key, |row| row.phase.is_final());
        row.await.phase
    }
}

/// A webhook or gateway that accepts every JSON request, and keeps it with its path.
pub struct Receiver {
    pub address: String,
    posts: Arc<Mutex<Vec<(String, Value)>>>,
}

impl Receiver {
    pub async fn serve() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let posts = Arc::<Mutex<Vec<_>>>::default();
        let received = posts.clone();
        let receive = move |Path(path): Path<String>, body: String| async move {
            let mut posts = received.lock().unwrap();
            posts.push((path, serde_json::from_str(&body).unwrap()));
            Json(json!({ "status": "accepted", "id": format!("post-{}", posts.len()) }))
        };
        let router = Router::new().route("/{path}", post(receive));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { address, posts }
    }

    pub fn bodies(&self, path: &str) -> Vec<Value> {
        let posts = self.posts.lock().unwrap();
        let posts = posts.iter().filter(|(to, _)| to == path);
        posts.map(|(_, body)| body.clone()).collect()
    }

    /// The `text` of each request to a gateway.
    pub fn texts(&self, path: &str) -> Vec<Value> {
        let bodies = self.bodies(path);
        bodies.iter().map(|body| body["text"].clone()).collect()
    }

    /// Waits for the `count` events that the release could not deliver, and returns them.
    pub async fn refused_events(&self, world: &World, count: usize) -> Vec<Value> {
        let retry =
            sqlx::raw_sql("update queued_event set due_at = now() where destination <> 'exchange'");
        retry.execute(&world.database.pool).await.unwrap();
        wait_until("the events arrive", async || {
            let events = self.bodies("events");
            let ids = BTreeSet::from_iter(events.iter().map(|event| event["id"].to_string()));
            (ids.len() == count).then_some(events)
        })
        .await
    }
}

pub async fn lines(world: &World, query: &'static str) -> Vec<String> {
    let lines = sqlx::query_scalar(query).fetch_all(&world.database.pool);
    lines.await.unwrap()
}

pub async fn url(worker: &mut Worker, listener: &str) -> String {
    let line = worker
        .wait_for_log(&format!("listening for {listener}"))
        .await;
    format!("http://{}", line.split_once("address=").unwrap().1.trim())
}

/// Starts with a receiver for both gateways, events and alerts.
pub async fn start(release: &Release) -> (Upgraded, Receiver) {
    let receiver = Receiver::serve().await;
    let upgraded = Upgraded::start_edited(release, |file, sandbox| {
        file.replace(&sandbox.to_string(), &receiver.address)
    });
    (upgraded.await, receiver)
}

/// Calls the API with the release's token. A request with a body is a POST.
pub async fn call(upgraded: &Upgraded, path: &str, body: Option<Value>) -> Value {
    let (client, url) = (reqwest::Client::new(), format!("{}/{path}", upgraded.api));
    let request = match body {
        Some(body) => client.post(url).body(body.to_string()),
        None => client.get(url),
    };
    let request = request
        .bearer_auth("made-up-made-up-made-up-made-up-token")
        .header("content-type", "application/json")
        .header("prefer", "wait=1")
        .header("x-kind", "booked");
    let response = request.send().await.unwrap();
    let (status, text) = (response.status(), response.text().await.unwrap());
    assert!(status.is_success(), "{path}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

/// Posts the event from which the rule of `teams` renders a report, in the ledgers since 25dd1e2.
pub async fn report(upgraded: &Upgraded, id: u32) -> Value {
    let event = json!({ "id": id, "owners": ["ann@example.org", null, "bob@example.org"] });
    call(upgraded, "notifications/event?channel=teams", Some(event)).await
}

pub async fn run(world: &World, config: &Config, command: &str) {
    let done = world
        .nuncio(config, &Vec::from_iter(command.split(' ')))
        .await;
    assert_eq!(done.code, Some(0), "{done:?}");
}

/// Has the release's open incident posted again, and returns the post. It must agree with `alert.json` in the `same`
/// fields, of which the first identifies it.
pub async fn post_incident_again(
    release: &Release,
    world: &World,
    receiver: &Receiver,
    same: &[&str],
) -> Value {
    let post_again = sqlx::raw_sql("update incident_change set alert_states = null");
    post_again.execute(&world.database.pool).await.unwrap();

    let released: Value = serde_json::from_str(&release.read("alert.json")).unwrap();
    let alert = wait_until("the incident is posted", async || {
        let mut alerts = receiver.bodies("alerts").into_iter();
        alerts.find(|alert| alert.pointer(same[0]) == released.pointer(same[0]))
    })
    .await;
    for field in same {
        assert_eq!(alert.pointer(field), released.pointer(field), "{field}");
    }
    alert
}

/// Asserts that events which a release stored together have the fields of an outcome, and `more` in their `data`.
pub fn assert_outcome_fields(events: &[Value], more: &[&str]) {
    let envelope = "datacontenttype id source specversion time type".split(' ');
    let data = "accepted_at channel id key phase proof settled_at".split(' ');
    let data = data.chain(more.iter().copied());
    let expected = envelope
        .map(|name| format!(".{name}"))
        .chain(data.map(|name| format!(".data.{name}")));
    assert_present(expected, &events.iter().flat_map(field_paths).collect());
}

pub fn assert_present(released: impl IntoIterator<Item = String>, found: &BTreeSet<String>) {
    let missing: Vec<String> = released
        .into_iter()
        .filter(|name| !found.contains(name))
        .collect();
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Collects the path of every field in a JSON value.
pub fn fields(value: &Value, path: String, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(all) => {
            for (name, value) in all {
                let path = format!("{path}.{name}");
                found.insert(path.clone());
                fields(value, path, found);
            }
        }
        Value::Array(all) => {
            for value in all {
                fields(value, format!("{path}[]"), found);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

pub fn field_paths(value: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    fields(value, String::new(), &mut found);
    found
}
