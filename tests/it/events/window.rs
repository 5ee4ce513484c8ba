//! The webhook's sliding window.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use futures_util::stream;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::Barrier;

use super::webhook::SECRET;
use super::{count, sent, wait_until_drained};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

/// An application that responds according to the event's key.
#[derive(Clone, Default)]
pub(super) struct Receiver {
    /// The key and type of each request, in order of arrival.
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

impl Receiver {
    /// Starts it, and returns a migrated configuration with the webhook alone.
    pub(super) async fn start<F: Future<Output = Response> + Send + 'static>(
        world: &World,
        respond: impl Fn(String) -> F + Clone + Send + Sync + 'static,
    ) -> (Self, Config) {
        let receiver = Self::default();
        let requests = receiver.requests.clone();
        let receive = move |headers: HeaderMap, body: String| async move {
            assert_eq!(headers["content-type"], "application/json");
            let event: Value = serde_json::from_str(&body).unwrap();
            let key = event["data"]["key"].as_str().unwrap().to_owned();
            let kind = event["type"].as_str().unwrap().rsplit('.').next().unwrap();
            requests.lock().unwrap().push((key.clone(), kind.into()));
            respond(key).await
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(receive))).into_future());
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
        let mut config = world.config().channel(channel);
        config.end = format!(
            "[events]\nexchange = false\n[events.webhook]\nurl = \"http://{address}\"\n\
             secret = \"whsec_{SECRET}\"\ncontent_type = \"application/json\"\n"
        );
        let migrated = world.nuncio(&config, &["migrate"]).await;
        assert_eq!(migrated.code, Some(0), "{migrated:?}");
        (receiver, config)
    }

    /// The types of the requests for each key.
    pub(super) fn by_key(&self) -> BTreeMap<String, Vec<String>> {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for (key, kind) in self.requests.lock().unwrap().iter().cloned() {
            by_key.entry(key).or_default().push(kind);
        }
        by_key
    }

    async fn receives(&self, key: &str) {
        let is_posted = async || self.by_key().contains_key(key).then_some(());
        wait_until("the event is posted", is_posted).await;
    }
}

/// Writes accepted notifications with the keys `PREFIX1` to `PREFIXn`, in batches of 100.
async fn sent_many(world: &World, prefix: &str, n: u32) {
    let statement = format!(
        "with claims as (
            insert into entry (id, channel, key, recipient, content, provider, request_hash, phase, attempt, sends,
                token, first_request_at, last_request_at)
            select overlay(md5('{prefix}' || i) placing '0001' from 29)::uuid, 'sms', '{prefix}' || i, '+442079460018',
                '{{}}', 'sms', '\\x00', 'sending', 1, 1, md5('{prefix}batch' || i / 100)::uuid, now(), now()
            from generate_series(1, {n}) i returning id, token)
         insert into acceptance select token, now(), array_agg(id), array_agg(id::text) from claims group by token"
    );
    execute(world, statement).await;
}

pub(super) async fn deliver_all(world: &World) {
    let update = "update entry set delivery = 'delivered', delivery_at = now()";
    execute(world, update).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_behind_500_rejected_ones_is_posted() {
    let world = World::new().await;
    let respond = async |key: String| match &*key {
        "good" => StatusCode::OK.into_response(),
        _ => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    };
    let (receiver, config) = Receiver::start(&world, respond).await;
    sent_many(&world, "before", 500).await;
    sent(&world, "good").await;
    sent_many(&world, "after", 200).await;
    let sender = world.start_with_roles(&config, "events").await;
    receiver.receives("good").await;
    sender.stop().await;
    let exchange = "select count(*) from event_destination where destination = 'exchange'";
    assert_eq!(count(&world, exchange).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_request_delays_only_its_own_notification() {
    let world = World::new().await;
    // The first request for `slow` ends only after a later event has arrived, or it times out and is repeated.
    let (barrier, is_first) = (Arc::new(Barrier::new(2)), Arc::new(Mutex::new(true)));
    let respond = move |key: String| {
        let barrier = barrier.clone();
        let waits =
            key == "last" || key == "slow" && std::mem::take(&mut *is_first.lock().unwrap());
        async move {
            if waits {
                barrier.wait().await;
            }
            StatusCode::OK.into_response()
        }
    };
    let (receiver, config) = Receiver::start(&world, respond).await;
    sent(&world, "slow").await;
    sent_many(&world, "other", 40).await;
    deliver_all(&world).await;
    let sender = world.start_with_roles(&config, "events").await;
    wait_until("the others are posted", async || {
        let by_key = receiver.by_key();
        let complete = by_key.values().filter(|kinds| kinds.len() >= 2).count();
        (complete >= 40).then_some(())
    })
    .await;
    assert_eq!(receiver.by_key()["slow"], ["sent"]);
    sent(&world, "last").await;
    wait_until_drained(&world).await;
    let mut by_key = receiver.by_key();
    assert_eq!(by_key.remove("last").unwrap(), ["sent"]);
    for (key, kinds) in by_key {
        assert_eq!(kinds, ["sent", "delivered"], "{key}");
    }
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_2xx_is_success_even_if_its_body_is_huge_or_never_ends() {
    let world = World::new().await;
    let respond = async |key: String| match &*key {
        "huge" => vec![b'x'; 1 << 20].into_response(),
        _ => {
            Body::from_stream(stream::once(pending::<Result<String, Infallible>>())).into_response()
        }
    };
    let (receiver, config) = Receiver::start(&world, respond).await;
    for key in ["huge", "endless"] {
        sent(&world, key).await;
    }
    let sender = world.start_with_roles(&config, "events").await;
    wait_until_drained(&world).await;
    assert_eq!(receiver.requests.lock().unwrap().len(), 2);
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_webhook_is_only_probed_until_it_recovers() {
    let world = World::new().await;
    let status = Arc::new(Mutex::new(StatusCode::SERVICE_UNAVAILABLE));
    let current = status.clone();
    let respond = move |_| std::future::ready((*current.lock().unwrap()).into_response());
    let (receiver, config) = Receiver::start(&world, respond).await;
    sent_many(&world, "key", 300).await;
    sent(&world, "newest").await;
    let sender = world.start_with_roles(&config, "events").await;
    // Only a probe reaches the newest event before those in between.
    receiver.receives("newest").await;
    assert!(receiver.by_key().len() < 100);
    assert!(count(&world, "select count(*) from queued_event where tries > 0").await < 100);
    *status.lock().unwrap() = StatusCode::OK;
    wait_until_drained(&world).await;
    assert_eq!(receiver.by_key().len(), 301);
    sender.stop().await;
}
