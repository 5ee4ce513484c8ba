//! Events by HTTP.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use serde_json::Value;
use tokio::net::TcpListener;

use super::{Listener, all_sent, config, exchange, execute, sent};
use crate::harness::{World, wait_until};

pub(super) const SECRET: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// An event that was posted, and the answer that it got.
#[derive(Clone, Debug, PartialEq)]
struct Posted {
    id: String,
    key: String,
    news: String,
    taken: bool,
}

/// An application that refuses each event of some notifications so many times.
#[derive(Clone, Default)]
struct Application {
    posted: Arc<Mutex<Vec<Posted>>>,
    refuses: Arc<Mutex<Vec<(&'static str, usize)>>>,
}

impl Application {
    /// Listens; the lines for the configuration say where.
    async fn listen(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let own = self.clone();
        let take = move |headers: HeaderMap, body: Bytes| async move { own.take(&headers, &body) };
        let router = Router::new().route("/events", post(take));
        tokio::spawn(async move { axum::serve(listener, router).await });
        format!("[events.webhook]\nurl = \"http://{address}/events\"\nsecret = \"whsec_{SECRET}\"")
    }

    fn take(&self, headers: &HeaderMap, body: &Bytes) -> StatusCode {
        let header = |name| headers[name].to_str().unwrap();
        let (id, timestamp) = (header("webhook-id"), header("webhook-timestamp"));
        let signed = [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.');
        let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(SECRET).unwrap());
        let signature = header("webhook-signature").strip_prefix("v1,").unwrap();
        let signature = STANDARD.decode(signature).unwrap();
        hmac::verify(&key, &signed, &signature).expect("the signature is right");
        assert_eq!(header("content-type"), "application/cloudevents+json");

        let event: Value = serde_json::from_slice(body).unwrap();
        assert_eq!(event["id"], id);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let key = text(&event["data"]["key"]);
        let mut posted = self.posted.lock().unwrap();
        let before = posted.iter().filter(|one| one.id == id).count();
        let refuses = self.refuses.lock().unwrap();
        let taken = refuses
            .iter()
            .all(|(of, times)| *of != key || before >= *times);
        let news = text(&event["type"]).replace("nuncio.notification.", "");
        posted.push(Posted {
            id: id.to_owned(),
            key,
            news,
            taken,
        });
        match taken {
            true => StatusCode::NO_CONTENT,
            false => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// The news that were taken of one, in order.
    fn taken(&self, key: &str) -> Vec<String> {
        let posted = self.posted.lock().unwrap();
        let of_it = posted.iter().filter(|one| one.taken && one.key == key);
        of_it.map(|one| one.news.clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_event_is_signed_and_posted_again_before_the_next_of_its_notification() {
    let world = World::new().await;
    let application = Application::default();
    application.refuses.lock().unwrap().push(("slow", 2));
    let config = config(&world, &application.listen().await);
    // Has the ledger note events.
    world.nuncio(&config, &["migrate"]).await;
    for key in ["slow", "quick"] {
        sent(&world, key).await;
    }
    let news = "update entry set delivery = 'delivered', delivery_at = now()";
    execute(&world, news.to_owned()).await;
    let sender = world.start_as(&config, "events").await;
    all_sent(&world).await;
    for key in ["slow", "quick"] {
        assert_eq!(application.taken(key), ["sent", "delivered"], "{key}");
    }
    let posted = application.posted.lock().unwrap().clone();
    let slow = posted.iter().filter(|one| one.key == "slow");
    let slow: Vec<bool> = slow.map(|one| one.taken).collect();
    assert_eq!(slow, [false, false, true, false, false, true]);
    let last = |key| posted.iter().rposition(|one| one.key == key);
    assert!(last("quick") < last("slow"), "it waited for another");
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_url_holds_up_no_other_events_and_the_metrics_say_how_many_wait() {
    let world = World::new().await;
    // Nobody listens on a port that was free a moment ago.
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    let webhook =
        format!("[events.webhook]\nurl = \"http://{address}\"\nsecret = \"whsec_{SECRET}\"");
    let config = config(&world, &webhook);
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let mut sender = world.start_as(&config, "events").await;
    for key in ["a", "b", "c"] {
        sent(&world, key).await;
        assert_eq!(listener.next().await.key(), key);
    }
    sender.says("the webhook did not respond").await;
    wait_until("the metrics show it", async || {
        let metrics = sender.metrics().await;
        let of = |name: &str, of: &str| metrics.value(&format!("{name}{{destination=\"{of}\"}}"));
        let waiting = of("nuncio_events_waiting", "webhook") == Some(3.0);
        let oldest = of("nuncio_oldest_event_seconds", "webhook") > Some(0.0);
        let others = of("nuncio_events_waiting", "exchange") == Some(0.0);
        (waiting && oldest && others).then_some(())
    })
    .await;
    assert!(!sender.log().contains(&address.to_string()));
    sender.stop().await;
}
