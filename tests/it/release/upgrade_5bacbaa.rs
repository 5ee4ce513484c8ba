//! Features of 5bacbaa survive an upgrade: erased content, limits, attachments, categories and one-click links.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use nuncio::domain::phase::Phase::{self, Sent, Suppressed};
use nuncio::simulation::sandbox::Settings;
use reqwest::Method;
use serde_json::{Value, json};

use super::THIRD;
use super::surface::{assert_present, fields};
use crate::harness::{Config, HttpClient, Worker, World};

/// The current program, running on that release's ledger.
struct Upgraded {
    worker: Worker,
    config: Config,
    api: String,
    world: World,
}

impl Upgraded {
    async fn start() -> Self {
        let world = World::with_sandbox(Settings {
            keep_bodies: true,
            ..Settings::default()
        })
        .await;
        THIRD.restore(&world).await;
        let config = THIRD.config(&world);
        let mut worker = world
            .start_with_roles(&config, "worker,resolver,receipts,intake")
            .await;
        let api = url(&mut worker, "notifications").await + "/v1";
        Self {
            worker,
            config,
            api,
            world,
        }
    }

    /// Returns the response's status.
    async fn post(&self, message: Value) -> u16 {
        let request = reqwest::Client::new()
            .post(format!("{}/notifications", self.api))
            .header("content-type", "application/json")
            .body(message.to_string());
        request.send().await.unwrap().status().as_u16()
    }

    /// Posts a new message, and returns the phase in which it ends.
    async fn send(&self, channel: &str, key: &str, to: &str) -> Phase {
        let mut message = json!({ "channel": channel, "key": key, "to": to, "text": key });
        if to.contains('@') {
            message["subject"] = json!("News");
        }
        self.post(message).await;
        let row = (self.world).wait_for_row("final", channel, key, |row| row.phase.is_final());
        row.await.phase
    }
}

async fn url(worker: &mut Worker, listener: &str) -> String {
    let line = worker
        .wait_for_log(&format!("listening for {listener}"))
        .await;
    format!("http://{}", line.split_once("address=").unwrap().1.trim())
}

#[tokio::test(flavor = "multi_thread")]
async fn phases_are_kept_and_erased_messages_still_detect_duplicates_and_conflicts() {
    let upgraded = Upgraded::start().await;
    let login =
        |text| json!({ "channel": "codes", "key": "login/1", "to": "+442079460201", "text": text });
    assert_eq!(upgraded.post(login("Your code is 731601")).await, 202);
    assert_eq!(upgraded.post(login("Your code is 731602")).await, 422);
    upgraded.worker.stop().await;
    let rows = upgraded.world.rows().await;
    let phases: BTreeSet<_> = rows
        .iter()
        .map(|row| format!("{}|{}|{}", row.channel, row.key, row.phase))
        .collect();
    let released = THIRD.read("rows.txt");
    assert_eq!(phases, released.lines().map(str::to_owned).collect());
    assert!(upgraded.world.sandbox.counts().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn released_unsubscribe_links_opt_outs_and_quotas_are_honoured() {
    let mut upgraded = Upgraded::start().await;
    let link = url(&mut upgraded.worker, "receipts").await + THIRD.read("unsubscribe.txt").trim();
    let clicked = HttpClient::new()
        .request(Method::POST, &link, String::new())
        .await;
    assert_eq!(clicked.status, 200);
    for (channel, key, to, phase) in [
        ("news", "clicked", "bob@example.org", Suppressed),
        ("news", "opted out", "cat@example.org", Suppressed),
        ("news", "subscribed", "joe@example.org", Sent),
        // The release has used one of this recipient's quota of two.
        ("codes", "second", "+442079460201", Sent),
        ("codes", "third", "+442079460201", Suppressed),
    ] {
        assert_eq!(upgraded.send(channel, key, to).await, phase, "{key}");
    }
    upgraded.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_invoice_is_sent_with_its_file() {
    let Upgraded {
        worker,
        config,
        world,
        ..
    } = Upgraded::start().await;
    let resume = ["resume", "--channel", "invoices", "--by", "ann"];
    let ended = world.nuncio(&config, &resume).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    world
        .wait_for_row("sent", "invoices", "invoice/2", |row| row.phase == Sent)
        .await;
    worker.stop().await;
    let references = world.sandbox.counts().await;
    assert_eq!(references.len(), 1);
    let reference = references.keys().next().unwrap().parse().unwrap();
    let requests = world.sandbox.bodies(reference).await;
    assert_eq!(requests.len(), 1);
    let file = BASE64_STANDARD.encode("Teekanne;19,90 €\n");
    let attachments = requests[0]["attachments"].to_string();
    assert!(attachments.contains(&file), "{attachments}");
}

#[tokio::test(flavor = "multi_thread")]
async fn released_http_routes_and_fields_still_exist() {
    let upgraded = Upgraded::start().await;
    let get = async |path: &str| {
        let url = format!("{}/{path}", upgraded.api);
        HttpClient::new().get(&url).await.json()
    };
    let mut found = BTreeSet::new();
    let parked = get("notifications?channel=codes&key=lost").await;
    fields(&parked, "get".into(), &mut found);
    fields(&get("openapi.json").await, "openapi".into(), &mut found);
    let mut released: BTreeSet<_> = THIRD.surface("http ").into_iter().collect();
    let openapi = serde_json::from_str(&THIRD.read("openapi.json")).unwrap();
    fields(&openapi, "openapi".into(), &mut released);
    assert_present(released, &found);
    upgraded.worker.stop().await;
}
