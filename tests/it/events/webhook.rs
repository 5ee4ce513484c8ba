//! Event delivery to a webhook.

use std::sync::{Arc, Mutex};

use aws_lc_rs::hmac;
use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tokio::net::TcpListener;

use super::{Listener, config, exchange, sent, wait_until_drained};
use crate::harness::{World, execute, wait_until};

pub(super) const SECRET: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A posted event, and whether the application accepted it.
#[derive(Clone, Debug, PartialEq)]
struct Posted {
    id: String,
    key: String,
    kind: String,
    accepted: bool,
}

/// An application that rejects each event of the listed keys a given number of times.
#[derive(Clone, Default)]
struct Application {
    posted: Arc<Mutex<Vec<Posted>>>,
    rejections: Arc<Mutex<Vec<(&'static str, usize)>>>,
}

impl Application {
    /// Starts the server, and returns its `[events.webhook]` section.
    async fn listen(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let application = self.clone();
        let receive = move |headers: HeaderMap, body: Bytes| async move {
            application.receive(&headers, &body)
        };
        let router = Router::new().route("/events", post(receive));
        tokio::spawn(async move { axum::serve(listener, router).await });
        format!("[events.webhook]\nurl = \"http://{address}/events\"\nsecret = \"whsec_{SECRET}\"")
    }

    fn receive(&self, headers: &HeaderMap, body: &Bytes) -> StatusCode {
        let header = |name| headers[name].to_str().unwrap();
        let (id, timestamp) = (header("webhook-id"), header("webhook-timestamp"));
        let signed = [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.');
        let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(SECRET).unwrap());
        let signature = header("webhook-signature").strip_prefix("v1,").unwrap();
        let signature = STANDARD.decode(signature).unwrap();
        hmac::verify(&key, &signed, &signature).expect("a valid signature");
        assert_eq!(header("content-type"), "application/cloudevents+json");

        let event: Value = serde_json::from_slice(body).unwrap();
        assert_eq!(event["id"], id);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let key = text(&event["data"]["key"]);
        let mut posted = self.posted.lock().unwrap();
        let attempts = posted.iter().filter(|event| event.id == id).count();
        let rejections = self.rejections.lock().unwrap();
        let accepted = rejections
            .iter()
            .all(|(rejected, times)| *rejected != key || attempts >= *times);
        let kind = text(&event["type"]).replace("nuncio.notification.", "");
        posted.push(Posted {
            id: id.to_owned(),
            key,
            kind,
            accepted,
        });
        match accepted {
            true => StatusCode::NO_CONTENT,
            false => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// The types of the accepted events for `key`, in order.
    fn accepted(&self, key: &str) -> Vec<String> {
        let posted = self.posted.lock().unwrap();
        let matching = posted
            .iter()
            .filter(|event| event.accepted && event.key == key);
        matching.map(|event| event.kind.clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_event_is_retried_before_its_notifications_next_event() {
    let world = World::new().await;
    let application = Application::default();
    application.rejections.lock().unwrap().push(("slow", 2));
    let config = config(&world, &application.listen().await);
    // Enables event recording.
    world.nuncio(&config, &["migrate"]).await;
    for key in ["slow", "quick"] {
        sent(&world, key).await;
    }
    let deliver = "update entry set delivery = 'delivered', delivery_at = now()";
    execute(&world, deliver.to_owned()).await;
    let sender = world.start_with_roles(&config, "events").await;
    wait_until_drained(&world).await;
    for key in ["slow", "quick"] {
        assert_eq!(application.accepted(key), ["sent", "delivered"], "{key}");
    }
    let posted = application.posted.lock().unwrap().clone();
    let slow = posted.iter().filter(|event| event.key == "slow");
    let slow: Vec<bool> = slow.map(|event| event.accepted).collect();
    assert_eq!(slow, [false, false, true, false, false, true]);
    let last = |key| posted.iter().rposition(|event| event.key == key);
    assert!(
        last("quick") < last("slow"),
        "the retries delayed another notification"
    );
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_webhook_does_not_block_the_exchange_and_reports_its_backlog() {
    let world = World::new().await;
    // Nobody listens on a port that was free a moment ago.
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    let webhook =
        format!("[events.webhook]\nurl = \"http://{address}\"\nsecret = \"whsec_{SECRET}\"");
    let config = config(&world, &webhook);
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let mut sender = world.start_with_roles(&config, "events").await;
    for key in ["a", "b", "c"] {
        sent(&world, key).await;
        assert_eq!(listener.next().await.key(), key);
    }
    sender.wait_for_log("the webhook did not respond").await;
    wait_until("the metrics show the backlog", async || {
        let metrics = sender.metrics().await;
        let gauge = |name: &str, destination: &str| {
            metrics.value(&format!("{name}{{destination=\"{destination}\"}}"))
        };
        let waiting = gauge("nuncio_events_waiting", "webhook") == Some(3.0);
        let oldest = gauge("nuncio_oldest_event_seconds", "webhook") > Some(0.0);
        let others = gauge("nuncio_events_waiting", "exchange") == Some(0.0);
        (waiting && oldest && others).then_some(())
    })
    .await;
    assert!(!sender.log().contains(&address.to_string()));
    sender.stop().await;
}
