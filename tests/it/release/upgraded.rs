//! The current program on the ledger of a release that ran without a broker.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use nuncio::domain::phase::Phase;
use nuncio::simulation::sandbox::Settings;
use serde_json::{Value, json};

use super::surface::{assert_present, fields};
use super::{FIFTH, FOURTH, Release, SIXTH, THIRD};
use crate::harness::{Config, HttpClient, Worker, World};

/// The current program, running on a release's ledger.
pub struct Upgraded {
    pub worker: Worker,
    pub config: Config,
    api: String,
    pub world: World,
}

impl Upgraded {
    /// `relay` replaces the release's SMTP provider.
    pub async fn start(release: &Release, relay: Option<SocketAddr>) -> Self {
        Self::start_with_webhook(release, relay, None).await
    }

    /// `webhook` replaces the release's receiver of events.
    pub async fn start_with_webhook(
        release: &Release,
        relay: Option<SocketAddr>,
        webhook: Option<SocketAddr>,
    ) -> Self {
        let world = World::with_sandbox(Settings {
            keep_bodies: true,
            ..Settings::default()
        })
        .await;
        release.restore(&world).await;
        let mut config = release.config(&world);
        if let Some((relay, file)) = relay.zip(config.whole.as_mut()) {
            *file = file.replace(
                &format!("smtp://{}", world.sandbox.address),
                &format!("smtp://{relay}"),
            );
        }
        if let Some((webhook, file)) = webhook.zip(config.whole.as_mut()) {
            *file = file.replace(
                &format!("{}/events", world.sandbox.address),
                &format!("{webhook}/events"),
            );
        }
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

pub async fn url(worker: &mut Worker, listener: &str) -> String {
    let line = worker
        .wait_for_log(&format!("listening for {listener}"))
        .await;
    format!("http://{}", line.split_once("address=").unwrap().1.trim())
}

impl Release {
    /// Compares the rows that have a recipient with `rows.txt`.
    pub async fn assert_same_phases(&self, world: &World) {
        let rows = world.rows().await;
        let phases: BTreeSet<_> = rows
            .iter()
            .filter(|row| !row.recipient.is_empty())
            .map(|row| format!("{}|{}|{}", row.channel, row.key, row.phase))
            .collect();
        let released = self.read("rows.txt");
        assert_eq!(phases, released.lines().map(str::to_owned).collect());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_http_routes_and_fields_still_exist() {
    let queries = ["channel=codes&key=lost", "channel=mail&key=order/1"];
    for (release, queries) in [
        (THIRD, &queries[..1]),
        (FOURTH, &queries),
        (FIFTH, &queries),
        (SIXTH, &["channel=codes&key=login/0"]),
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
        fields(&get("openapi.json").await, "openapi".into(), &mut found);
        let mut released: BTreeSet<_> = release.surface("http ").into_iter().collect();
        let openapi = serde_json::from_str(&release.read("openapi.json")).unwrap();
        fields(&openapi, "openapi".into(), &mut released);
        assert_present(released, &found);
        upgraded.worker.stop().await;
    }
}
