//! The effects of a vendor's refusals and receipts on the ledger, with a real worker.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Failed, Sent, Suppressed};
use nuncio::domain::policy::Policy;
use serde_json::{Value, json};

use super::account::json_fault;
use super::smtp::Relay;
use crate::harness::fake::Fake;
use crate::harness::fake::infobip::infobip;
use crate::harness::{Channel, Config, Row, Supports, World, wait_until};

/// A configuration with the channel `c` and its provider `c`.
pub(super) fn config(world: &World, kind: &'static str, policy: Policy, service: String) -> Config {
    let mut channel = Channel::new("c", policy, Supports::Nothing);
    channel.kind = kind;
    channel.more = match kind {
        "sms" => "from = \"+442079460000\"\n",
        _ => "from = \"shop@example.com\"\n",
    }
    .into();
    channel.service = Some(service);
    let mut config = world.config().channel(channel).pool(1);
    config.end =
        "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n".into();
    config
}

/// Sends an at-most-once text through a worker, and returns its history once it is sent.
pub(super) async fn send_at_most_once(service: String) -> String {
    let world = World::new().await;
    let config = config(&world, "sms", Policy::AtMostOnce, service);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("c", &message("k", "+442079460018")).await;
    let row = world
        .wait_for_row("is sent", "c", "k", |row| row.phase == Sent)
        .await;
    worker.stop().await;
    world
        .nuncio(&config, &["explain", &row.id.to_string()])
        .await
        .stdout
}

pub(super) fn message(key: &str, to: &str) -> Value {
    let mut message = json!({ "version": 1, "channel": "c", "key": key, "to": to, "text": key });
    if to.contains('@') {
        message["subject"] = json!(key);
    }
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn an_smtp_refusal_suppresses_only_a_mailbox_that_does_not_exist() {
    let world = World::new().await;
    let relay = Relay::start(&["plain"]).await;
    let service = format!(
        "kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\nplain = true",
        relay.port
    );
    let config = config(&world, "email", Policy::AtMostOnce, service);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let table = [
        ("unknown@example.org", None, Failed),
        ("unknown@example.org", None, Suppressed),
        ("full@example.org", None, Failed),
        ("full@example.org", None, Failed),
        // The relay refuses this sender with 5.1.1.
        ("ann@example.org", Some("nobody@example.com"), Failed),
        ("ann@example.org", None, Sent),
    ];
    for (index, (to, from, expected)) in table.into_iter().enumerate() {
        let key = index.to_string();
        let mut email = message(&key, to);
        email["from"] = json!(from);
        publisher.json("c", &email).await;
        let row = world.wait_for_row("is final", "c", &key, |row| row.phase.is_final());
        assert_eq!(row.await.phase, expected, "{index}: {to}");
    }
    let arguments = ["suppress", "show", "unknown@example.org", "--json"];
    let shown: Value =
        serde_json::from_str(&world.nuncio(&config, &arguments).await.stdout).unwrap();
    assert_eq!(shown["entries"][0]["reason"], "bounced", "{shown}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_smtp_refusal_of_the_channels_sender_suppresses_nobody() {
    let world = World::new().await;
    let relay = Relay::start(&["plain"]).await;
    let service = format!(
        "kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\nplain = true",
        relay.port
    );
    let mut config = config(&world, "email", Policy::AtMostOnce, service);
    // The relay refuses this sender with 5.1.1.
    config.whole = Some(config.toml().replace("shop@", "nobody@"));
    let _worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let send_as_shop = async |key: &str, to: &str| {
        let mut email = message(key, to);
        email["from"] = json!("shop@example.com");
        publisher.json("c", &email).await;
        let row = world.wait_for_row("is final", "c", key, |row| row.phase.is_final());
        row.await.phase
    };
    let refused = message("refused", "ann@example.org");
    publisher.json("c", &refused).await;
    let mut keys = (0..).map(|key: u32| key.to_string());
    wait_until(
        "the refused email fails once others are accepted",
        async || {
            send_as_shop(&keys.next()?, "bob@example.org").await;
            let rows = world.rows().await;
            rows.iter().any(|row| row.phase == Failed).then_some(())
        },
    )
    .await;
    assert_eq!(send_as_shop("later", "ann@example.org").await, Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_infobip_rejection_marks_undelivered_but_never_proves_a_send() {
    let world = World::new().await;
    let fake = Fake::serve(infobip).await;
    let service = format!(
        "kind = \"infobip\"\nhost = \"abc12.api.infobip.com\"\napi_key = \"api_key\"\ntest_url = \"{}\"\n\
         receipts = {{ user = \"hook\", password = \"secret\" }}",
        fake.url
    );
    let config = config(&world, "sms", Policy::AtMostOnce, service);
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let line = worker.wait_for_log("listening for receipts address=").await;
    let address = line
        .split("address=")
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    let url = format!("http://{}/receipts/c", address.unwrap());
    let publisher = world.publisher(&config).await;
    let status = json!({ "groupId": 5, "id": 6, "name": "REJECTED_NETWORK" });
    fake.inject(json_fault(
        200,
        json!({ "messages": [{ "status": status }] }),
    ));
    for (key, phase, delivery) in [
        ("refused", Failed, None),
        ("accepted", Sent, Some(Delivery::Undelivered)),
    ] {
        publisher.json("c", &message(key, "+442079460018")).await;
        world
            .wait_for_row("is final", "c", key, |row: &Row| row.phase == phase)
            .await;
        let id = nuncio::domain::message::identity::send_key("c", key, 1);
        let report = json!({ "results": [{ "messageId": id, "status": status }] });
        let request = crate::harness::reqwest_client()
            .post(&url)
            .basic_auth("hook", Some("secret"));
        let response = request.body(report.to_string()).send().await.unwrap();
        assert_eq!(response.status(), 200);
        let row = world.row("c", key).await;
        assert_eq!((row.phase, row.delivery), (phase, delivery), "{key}");
    }
    worker.stop().await;
}
