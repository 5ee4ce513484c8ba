//! A claim is committed before any request or ack, and is valid only during its lease.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use nuncio::domain::message::notification::{Content, Notification};
use nuncio::domain::phase::Phase::{Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::{Claim, ClaimTerms, NewClaim};
use serde_json::{Value, json};
use sqlx::PgPool;
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::harness::wording::normalize;
use crate::harness::{Channel, Cut, Flow, Proxy, Supports, World, body, wait_until};

/// A provider that reads each request's claim in its own database session before it responds.
#[derive(Clone)]
struct ClaimObserver {
    ledger: PgPool,
    seen: Arc<Mutex<Vec<Option<Claimed>>>>,
}

/// A row's phase, and how many seconds of its lease were left.
type Claimed = (String, f64);

impl ClaimObserver {
    async fn serve(world: &World) -> (SocketAddr, Self) {
        let observer = Self {
            ledger: world.database.pool.clone(),
            seen: Arc::default(),
        };
        let router = Router::new()
            .route("/send", post(Self::handle))
            .with_state(observer.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        (address, observer)
    }

    async fn handle(
        State(observer): State<Self>,
        Json(message): Json<Value>,
    ) -> (StatusCode, Json<Value>) {
        let id: Uuid = message["reference"].as_str().unwrap().parse().unwrap();
        let row = sqlx::query_as(
            "select phase::text, extract(epoch from coalesce(due_at, last_request_at)
                - clock_timestamp())::float8
             from notification where id = $1",
        )
        .bind(id)
        .fetch_optional(&observer.ledger)
        .await
        .unwrap();
        observer.seen.lock().unwrap().push(row);
        (
            StatusCode::ACCEPTED,
            Json(json!({ "status": "accepted", "id": id })),
        )
    }
}

#[tokio::test]
async fn every_request_is_preceded_by_a_committed_claim() {
    let world = World::new().await;
    let (provider, observer) = ClaimObserver::serve(&world).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).provider_at(provider);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    publisher
        .send_all((1..=100).map(|n| ("sms".into(), format!("order-{n}"))))
        .await;
    let worker = world.start(&config).await;
    let seen = wait_until("the provider sees every request", async || {
        let seen = observer.seen.lock().unwrap();
        (seen.len() == 100).then(|| seen.clone())
    })
    .await;
    for claim in &seen {
        let (phase, lease_left) = claim.as_ref().expect("a row for every request");
        assert_eq!(phase, "sending");
        assert!(
            *lease_left > 20.0,
            "less than the request timeout is left: {lease_left}"
        );
    }
    let rows = world.wait_until_terminal(100).await;
    worker.stop().await;
    assert!(rows.iter().all(|row| row.phase == Sent));
}

#[tokio::test]
async fn a_crash_before_the_claim_commits_leaves_the_messages_in_the_queue() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let mut worker = world.start(&proxied).await;
    ledger_proxy.set_flow(Flow::Hold);
    for n in 1..=5 {
        publisher.send("sms", &format!("order-{n}")).await;
    }
    let queue = config.queue("sms");
    wait_until("the worker has the messages", async || {
        (world.broker.ready(&queue).await.0 == 0).then_some(())
    })
    .await;
    let received = ledger_proxy.bytes_received();
    wait_until("the worker has queried the ledger", async || {
        (ledger_proxy.bytes_received() > received || received > 0).then_some(())
    })
    .await;
    worker.kill().await;
    ledger_proxy.cut();

    wait_until("the messages come back", async || {
        (world.broker.ready(&queue).await.0 == 5).then_some(())
    })
    .await;
    assert_eq!(world.rows().await, []);
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(5).await;
    worker.stop().await;
    assert!(rows.iter().all(|row| row.phase == Sent && row.attempt == 1));
    world.audit(&config).await;
}

#[tokio::test]
async fn a_redelivery_after_a_crash_between_claim_and_ack_is_dropped() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Lookup).with_punctual_log());
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let mut worker = world.start(&proxied).await;
    ledger_proxy.hold_after("order-1");
    publisher.send("sms", "order-1").await;
    ledger_proxy.wait_for_trap().await;
    let row = world.row("sms", "order-1").await;
    assert_eq!(row.phase, Sending);
    worker.kill().await;
    ledger_proxy.cut();

    let mut worker = world.start(&config).await;
    wait_until("the redelivery is dropped", async || {
        let metrics = worker.metrics().await;
        let dropped = metrics.sum("nuncio_duplicates_dropped_total", "");
        (dropped == 1.0).then_some(())
    })
    .await;
    let row = world.row("sms", "order-1").await;
    assert_eq!(
        (row.phase, row.attempt),
        (Sending, 1),
        "not resent without evidence"
    );
    assert_eq!(world.sandbox.requests_for(row.id).await.requests.len(), 0);
    world.advance_time(Duration::from_mins(1)).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    let row = world.row("sms", "order-1").await;
    assert_eq!((row.phase, row.sends), (Sent, 2));
    world.audit(&config).await;
}

#[tokio::test]
async fn a_claim_that_is_confirmed_too_late_makes_no_request() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("5s", "10100ms");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    ledger_proxy.hold_after("order-1");
    publisher.send("sms", "order-1").await;
    // Wait until less of the lease is left than the request timeout.
    world
        .wait_for_row("near the end of its lease", "sms", "order-1", |row| {
            row.lease_ends()
                .is_some_and(|due| due - chrono::Utc::now() < chrono::TimeDelta::seconds(5))
        })
        .await;
    ledger_proxy.release();

    world.wait_until_terminal(1).await;
    worker.stop().await;
    let row = world.row("sms", "order-1").await;
    let history = world.history("sms", "order-1").await;
    assert_eq!(row.phase, Sent);
    assert_eq!(
        (row.attempt, row.sends),
        (2, 1),
        "the first made no request"
    );
    insta::assert_snapshot!(normalize(&history[0].detail), @"not sent, no request was made: the lease would have expired during the request");
    let arrived = world.sandbox.requests_for(row.id).await;
    assert_eq!(arrived.requests.len(), 1);
    world.audit(&config).await;
}

#[tokio::test]
async fn an_unconfirmed_claim_is_recognized_on_retry_and_sent_once() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    ledger_proxy.cut_after("order-1");
    publisher.send("sms", "order-1").await;
    ledger_proxy.wait_for_trap().await;

    let rows = world.wait_until_terminal(1).await;
    worker.stop().await;
    assert_eq!((rows[0].phase, rows[0].attempt), (Sent, 1));
    assert_eq!(
        world.sandbox.requests_for(rows[0].id).await.requests.len(),
        1
    );
    world.audit(&config).await;
}

#[tokio::test]
async fn due_rows_with_an_unconfirmed_claim_are_requeued_and_sent_once() {
    for policy in [AtMostOnce, AtLeastOnce] {
        let world = World::new().await;
        let ledger_proxy = Proxy::for_postgres(&world.database.url).await;
        let channel = Channel::new("sms", policy, Supports::Nothing);
        let config = world.config().channel(channel);
        let publisher = world.publisher(&config).await;
        for n in 1..=5 {
            let mut message = body("sms", &format!("order-{n}"));
            message["send_at"] = json!(chrono::Utc::now() + chrono::TimeDelta::hours(1));
            publisher.json("sms", &message).await;
        }
        // This worker stores them and stops before they are due.
        let worker = world.start_with_roles(&config, "worker").await;
        wait_until("all are queued", async || {
            (world.rows().await.len() == 5).then_some(())
        })
        .await;
        worker.stop().await;
        sqlx::raw_sql("update entry set due_at = now()")
            .execute(&world.database.pool)
            .await
            .unwrap();

        // The first claim of due rows commits, but its confirmation is lost.
        ledger_proxy.cut_around(Cut::After, "/* take due rows */");
        let proxied = config.clone().database_via(ledger_proxy.address);
        // No resolver runs, so the worker must recover the rows itself.
        let worker = world.start_with_roles(&proxied, "worker").await;
        ledger_proxy.wait_for_trap().await;
        let claimed = world.rows().await;
        assert!(claimed.iter().all(|row| row.attempt >= 1), "{claimed:#?}");

        let rows = world.wait_until_terminal(5).await;
        worker.stop().await;
        assert_eq!(ledger_proxy.traps_fired(), 1);
        for row in &rows {
            assert_eq!(
                (row.phase, row.attempt, row.sends),
                (Sent, 2, 1),
                "{row:#?}"
            );
            assert_eq!(row.possible_duplicates, 0, "{row:#?}");
            assert_eq!(world.sandbox.requests_for(row.id).await.requests.len(), 1);
        }
        world.audit(&config).await;
    }
}

#[tokio::test]
async fn rewriting_an_outcome_after_an_unconfirmed_commit_changes_nothing() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    // The prefix of the sandbox's message IDs, which are written with the outcome.
    ledger_proxy.cut_after("sbx-");
    publisher.send("sms", "order-1").await;
    ledger_proxy.wait_for_trap().await;

    let rows = world.wait_until_terminal(1).await;
    worker.stop().await;
    assert_eq!((rows[0].phase, rows[0].attempt), (Sent, 1));
    assert_ne!(rows[0].phase, Parked);
    world.audit(&config).await;
}

#[tokio::test]
async fn each_message_of_a_batch_is_compared_with_the_stored_row() {
    let world = World::new().await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    let new_claim = |text: &str| NewClaim {
        notification: Arc::new(Notification {
            id: World::reference("sms", "order-1"),
            channel: "sms".into(),
            key: "order-1".into(),
            to: "+447900000001".into(),
            content: Content {
                text: Some(text.into()),
                ..Content::default()
            },
            send_at: None,
            expires_at: None,
            occurred_at: None,
            stream: None,
            seq: None,
        }),
        request_hash: [0; 32],
        redelivered: false,
        reschedule: false,
    };
    let terms = ClaimTerms {
        channel: "sms".into(),
        provider: "p".into(),
        lease: Duration::from_mins(1),
        suppression: None,
        retention: Duration::from_hours(90 * 24),
        queued: false,
        records_recipients: false,
        is_from_caller: false,
        deadline: None,
        diversion_look_back: None,
    };
    let claim = async |texts: &[&str]| {
        let batch: Vec<_> = texts.iter().map(|text| new_claim(text)).collect();
        ledger.claim(&terms, &batch, Uuid::new_v4()).await.unwrap()
    };
    let conflict = |result: &Claim| matches!(result, Claim::Conflict { .. });

    let first = claim(&["good", "other", "good"]).await;
    assert_eq!(
        first[0],
        Claim::Claimed {
            expires: None,
            at: None
        }
    );
    assert!(conflict(&first[1]), "{first:?}");
    assert_eq!(first[2], Claim::Duplicate(Sending));

    let again = claim(&["other", "good", "other"]).await;
    assert!(conflict(&again[0]) && conflict(&again[2]), "{again:?}");
    assert_eq!(again[1], Claim::Duplicate(Sending));
    ledger.close().await;
}
