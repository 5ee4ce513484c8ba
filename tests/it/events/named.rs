//! Named webhooks, and the event for a key conflict.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::webhook::SECRET;
use super::{Listener, config, count, exchange, sent, wait_until_drained};
use crate::harness::{Channel, Supports, World, body, execute, wait_until};

#[derive(Clone, Default)]
struct Application {
    accepted: Arc<Mutex<Vec<Value>>>,
    is_down: Arc<AtomicBool>,
}

impl Application {
    /// Starts the server, and returns its table with the lines in `more`.
    async fn listen(&self, table: &str, more: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let application = self.clone();
        let receive = move |text: String| async move {
            if application.is_down.load(Ordering::SeqCst) {
                return StatusCode::INTERNAL_SERVER_ERROR;
            }
            let event: Value = serde_json::from_str(&text).unwrap();
            application.accepted.lock().unwrap().push(event);
            StatusCode::NO_CONTENT
        };
        let router = Router::new().route("/", post(receive));
        tokio::spawn(async move { axum::serve(listener, router).await });
        format!("[events.{table}]\nurl = 'http://{address}'\nsecret = 'whsec_{SECRET}'\n{more}\n")
    }

    /// The last word of each accepted event's type.
    fn types(&self) -> Vec<String> {
        let accepted = self.accepted.lock().unwrap();
        let types = accepted.iter().map(|event| event["type"].as_str().unwrap());
        types
            .map(|kind| kind.rsplit('.').next().unwrap().to_owned())
            .collect()
    }
}

async fn wait_for_count(world: &World, query: &'static str, expected: i64) {
    wait_until(query, async || {
        (count(world, query).await == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_webhook_has_its_own_filter_and_backlog() {
    let world = World::new().await;
    let [all, shop, down, other] = [(); 4].map(|()| Application::default());
    down.is_down.store(true, Ordering::SeqCst);
    let tables = [
        all.listen("webhook", "").await,
        shop.listen("webhooks.shop", "channels = ['sms']\ntypes = ['delivered']")
            .await,
        down.listen("webhooks.is-down", "").await,
        other.listen("webhooks.other", "channels = ['other']").await,
    ];
    let config = config(&world, &tables.concat()).channel(Channel::new(
        "other",
        AtMostOnce,
        Supports::Nothing,
    ));
    let mut sender = world.start_with_roles(&config, "events").await;
    sent(&world, "one").await;
    let failed =
        "select count(*) from queued_event where destination = 'webhook:is-down' and tries > 0";
    wait_for_count(&world, failed, 1).await;
    execute(
        &world,
        "update entry set delivery = 'delivered', delivery_at = now()",
    )
    .await;
    wait_until("only the failing webhook has a backlog", async || {
        let metrics = sender.metrics().await;
        let waiting =
            |name: &str| metrics.value(&format!("nuncio_events_waiting{{destination=\"{name}\"}}"));
        let waiting = [
            "webhook",
            "webhook:shop",
            "webhook:is-down",
            "webhook:other",
        ]
        .map(waiting);
        (waiting == [0.0, 0.0, 2.0, 0.0].map(Some)).then_some(())
    })
    .await;
    assert_eq!(all.types(), ["sent", "delivered"]);
    assert_eq!(shop.types(), ["delivered"]);
    assert!(other.types().is_empty());

    let list = [
        "events",
        "list",
        "--destination",
        "webhook:is-down",
        "--json",
    ];
    let listed: Value = serde_json::from_str(&world.nuncio(&config, &list).await.stdout).unwrap();
    assert_eq!(listed["backlog"][0]["waiting"], 2);
    assert_eq!(listed["failed"][0]["destination"], "webhook:is-down");
    let id = listed["failed"][0]["id"].as_str().unwrap();
    let arguments = ["events", "drop", id, "--by", "ann", "--reason", "obsolete"];
    let dropped = world.nuncio(&config, &arguments).await;
    assert_eq!(dropped.stdout, "Dropped 1 event.\n", "{dropped:?}");
    wait_for_count(&world, failed, 1).await;
    down.is_down.store(false, Ordering::SeqCst);
    wait_until_drained(&world).await;
    assert_eq!(down.types(), ["delivered"]);
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_webhooks_events_are_pruned_or_dropped_only_once_nothing_sends_them() {
    let world = World::new().await;
    let down = Application::default();
    down.is_down.store(true, Ordering::SeqCst);
    let with = config(&world, &down.listen("webhooks.shop", "").await);
    let without = config(&world, "");
    let sender = world.start_with_roles(&with, "events").await;
    for key in ["old", "new"] {
        sent(&world, key).await;
    }
    let queued = "select count(*) from queued_event where destination = 'webhook:shop'";
    wait_for_count(&world, queued, 2).await;
    let drop_unused = ["migrate", "--drop-unused-events"];
    let refused = world.nuncio(&without, &drop_unused).await;
    assert!(refused.stderr.contains("still sends"), "{refused:?}");
    sender.stop().await;

    let age = "update queued_event set at = at - interval '500 days' where body like '%\"old\"%'";
    execute(&world, age).await;
    for (config, remaining) in [(&with, 2), (&without, 1)] {
        world.prune(config, &[]).await;
        assert_eq!(count(&world, queued).await, remaining);
    }
    let dropped = world.nuncio(&without, &drop_unused).await;
    assert!(dropped.stdout.contains("webhook:shop"), "{dropped:?}");
    sent(&world, "later").await;
    assert_eq!(count(&world, queued).await, 0);
    let recorded = "select count(*) from event where destination <> 'exchange'";
    assert_eq!(count(&world, recorded).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_conflict_is_reported_once_to_those_who_ask_and_can_be_erased() {
    let world = World::new().await;
    let [asking, silent] = [(); 2].map(|()| Application::default());
    asking.is_down.store(true, Ordering::SeqCst);
    let tables = [
        asking
            .listen("webhooks.asking", "types = ['key_conflict']")
            .await,
        silent.listen("webhooks.silent", "").await,
    ];
    let config = config(&world, &tables.concat());
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let worker = world.start_with_roles(&config, "worker,events").await;
    let publisher = world.publisher(&config).await;
    let mut message = body("sms", "one");
    publisher.json("sms", &message).await;
    assert_eq!(listener.next().await.routing_key, "sms.sent");

    message["metadata"] = json!({ "customer": "2" });
    for to in ["+442079460998", "+442079460998", "+442079460999"] {
        message["to"] = json!(to);
        publisher.json("sms", &message).await;
    }
    let received = listener.next().await;
    assert_eq!(received.routing_key, "sms.message.key_conflict");
    assert_eq!(received.event["type"], "nuncio.message.key_conflict");
    assert_eq!(
        received.event["data"],
        json!({
            "channel": "sms", "key": "one", "original_id": World::reference("sms", "one"), "metadata": { "customer": "2" },
            "reason_text": "the key was already used for other recipients, and the original was sent. New recipients need a new key",
        })
    );
    let failed =
        "select count(*) from queued_event where destination = 'webhook:asking' and tries > 0";
    wait_for_count(&world, failed, 2).await;
    let forget = [
        "forget",
        "+442079460999",
        "--by",
        "ann",
        "--reason",
        "request",
        "--yes",
    ];
    let forgotten = world.nuncio(&config, &forget).await;
    assert_eq!(count(&world, failed).await, 1, "{forgotten:?}");
    asking.is_down.store(false, Ordering::SeqCst);
    wait_until_drained(&world).await;
    assert_eq!(asking.types(), ["key_conflict"]);
    assert_eq!(silent.types(), ["sent"]);
    worker.stop().await;
}
