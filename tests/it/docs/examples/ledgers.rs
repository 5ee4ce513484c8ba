//! The example that copies opt-outs between ledgers.

use std::process::Stdio;

use nuncio::domain::phase::Phase::{self, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use super::EXAMPLES;
use crate::harness::tools;
use crate::harness::{Channel, Config, Supports, WAIT_TIMEOUT, Worker, World};

const ANN: &str = "+442079460018";
const BOB: &str = "+442079460019";

#[tokio::test(flavor = "multi_thread")]
async fn the_relay_copies_opt_outs_in_both_directions_without_an_echo() {
    let (shop, alerts) = tokio::join!(Site::start("marketing"), Site::start("weather"));
    let (mut to_alerts, mut to_shop) =
        tokio::join!(Relay::start(&shop, &alerts), Relay::start(&alerts, &shop));
    assert_eq!(alerts.send("before", ANN).await, Sent);

    // Only the shop has this category. The rejected event must not block the next one.
    let marketing = json!({ "to": BOB, "category": "marketing" });
    shop.post("suppressions/add", marketing).await;
    assert!(to_alerts.next_line().await.starts_with("NOT COPIED"));
    assert_eq!(alerts.send("other category", BOB).await, Sent);

    shop.post("suppressions/add", json!({ "to": ANN })).await;
    assert_eq!(to_alerts.next_line().await, "copied");
    assert_eq!(to_shop.next_line().await, "skipped: a copy");
    assert_eq!(alerts.send("after", ANN).await, Suppressed);

    alerts.post("suppressions/add", json!({ "to": BOB })).await;
    assert_eq!(to_shop.next_line().await, "copied");
    assert_eq!(to_alerts.next_line().await, "skipped: a copy");
    let status = shop.post("suppressions/check", json!({ "to": BOB })).await;
    assert_eq!(status["suppressed"], true);

    for site in [shop, alerts] {
        site.world.broker.delete_queue(&site.relay_queue()).await;
        site.worker.stop().await;
    }
}

/// A ledger with its worker.
struct Site {
    worker: Worker,
    world: World,
    config: Config,
    api: String,
}

impl Site {
    async fn start(category: &str) -> Self {
        let world = World::new().await;
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
        let channel = channel.setting(&format!("category = \"{category}\""));
        let mut config = world.config().channel(channel);
        config.end = format!(
            "[events]\nexchange = \"{}.events\"\nsuppressions = true\n[intake]\nlisten = \"127.0.0.1:0\"\n",
            config.exchange()
        );
        for token in ["application", "relay"] {
            let hash = hex::encode(Sha256::digest(token));
            config.end +=
                &format!("[intake.tokens.{token}]\nsha256 = \"{hash}\"\nsuppressions = true\n");
        }
        let mut worker = world
            .start_with_roles(&config, "worker,intake,events")
            .await;
        let line = worker.wait_for_log("listening for notifications").await;
        let (_, fields) = line.split_once("address=").unwrap();
        let api = format!("http://{}", fields.split_whitespace().next().unwrap());
        Self {
            worker,
            world,
            config,
            api,
        }
    }

    fn relay_queue(&self) -> String {
        self.config.queue("opt-outs")
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        let request = crate::harness::reqwest_client()
            .post(format!("{}/v1/{path}", self.api))
            .bearer_auth("application")
            .header("content-type", "application/json");
        let response = request.body(body.to_string()).send().await.unwrap();
        let text = response.error_for_status().unwrap().text().await.unwrap();
        serde_json::from_str(&text).unwrap()
    }

    /// Posts a message, and returns its final phase.
    async fn send(&self, key: &str, to: &str) -> Phase {
        let message = json!({ "channel": "sms", "key": key, "to": to, "text": "Hello" });
        self.post("notifications", message).await;
        let row = self
            .world
            .wait_for_row("is final", "sms", key, |row| row.phase.is_final());
        row.await.phase
    }
}

struct Relay {
    _process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Relay {
    async fn start(from: &Site, to: &Site) -> Self {
        let mut process = tools::python()
            .await
            .arg(format!("{EXAMPLES}/ledgers/relay_opt_outs.py"))
            .arg(to.relay_queue())
            .arg(format!("{}.events", from.config.exchange()))
            .env("AMQP_URL", from.world.broker.url.as_str())
            .env("NUNCIO_URL", &to.api)
            .env("NUNCIO_TOKEN", "relay")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut relay = Self {
            output: BufReader::new(process.stdout.take().unwrap()).lines(),
            _process: process,
        };
        assert_eq!(relay.next_line().await, "subscribed");
        relay
    }

    async fn next_line(&mut self) -> String {
        let line = timeout(WAIT_TIMEOUT, self.output.next_line()).await;
        let line = line.expect("the relay handles an event").unwrap();
        line.expect("the relay keeps running")
    }
}
