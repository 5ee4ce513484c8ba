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

use super::surface::{assert_described, assert_present, fields};
use crate::harness::releases::{FIFTH, FOURTH, Release, SEVENTH, SIXTH, THIRD};
use crate::harness::{Config, HttpClient, Worker, World, wait_until};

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

    /// Waits for the `count` events that the release could not deliver, and returns them.
    pub async fn refused_events(&self, world: &World, count: usize) -> Vec<Value> {
        let retry = sqlx::raw_sql(
            "update webhook_event set due_at = now(); update named_webhook_event set due_at = now()",
        );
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

#[tokio::test(flavor = "multi_thread")]
async fn released_http_routes_and_fields_still_exist() {
    let queries = ["channel=codes&key=lost", "channel=mail&key=order/1"];
    for (release, queries) in [
        (THIRD, &queries[..1]),
        (FOURTH, &queries),
        (FIFTH, &queries),
        (SIXTH, &["channel=codes&key=login/0"]),
        (SEVENTH, &["channel=alerts&key=alert/1"]),
    ] {
        let upgraded = Upgraded::start(&release, None).await;
        let get = async |path: &str| {
            let url = format!("{}/{path}", upgraded.api);
            HttpClient::new().get(&url).await.json()
        };
        let mut found = BTreeSet::new();
        for query in queries {
            let status = get(&format!("notifications?{query}")).await;
            fields(&status, "get".into(), &mut found);
        }
        assert_present(release.surface("http "), &found);
        assert_described(&release.read("openapi.json"), &get("openapi.json").await);
        upgraded.worker.stop().await;
    }
}
