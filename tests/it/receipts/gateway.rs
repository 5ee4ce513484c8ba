//! Receipts and the listing of an `http` gateway, with the sandbox as the gateway.

use std::collections::HashSet;

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::provider::client::Client;
use nuncio::provider::listing::PageQuery;
use nuncio::simulation::sandbox::{Fault, FaultPlan};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::harness::receipts::{post_as, receipts_url};
use crate::harness::{Channel, HttpClient, Supports, World, wait_until};

fn channel(name: &str) -> Channel {
    Channel::new(name, AtMostOnce, Supports::Nothing)
}

#[tokio::test]
async fn sandbox_receipts_report_delivery_and_resolve_doubt_unless_dropped() {
    let world = World::new().await;
    let config = world.config().channel(channel("sms")).receipts();
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,receipts")
        .await;
    let publisher = world.publisher(&config).await;
    world.sandbox.post_receipts_to(&mut worker, "sms").await;
    let lost = World::reference("sms", "response-lost").to_string();
    let plan = FaultPlan {
        undelivered: vec!["+33,code=30005".parse().unwrap()],
        script: [(lost, vec![Fault::CutAfterAccept])].into(),
        ..FaultPlan::default()
    };
    world.sandbox.plan(plan).await;
    publisher.send("sms", "response-lost").await;
    let french = json!({"version": 1, "key": "french", "to": "+33612345678", "text": "Bonjour"});
    publisher.json("sms", &french).await;
    for (key, delivery) in [
        ("response-lost", Delivery::Delivered),
        ("french", Delivery::Undelivered),
    ] {
        let row = world
            .wait_for_row("has a receipt", "sms", key, |row| {
                row.phase == Phase::Sent && row.delivery.is_some()
            })
            .await;
        assert_eq!(row.delivery, Some(delivery));
    }

    world
        .sandbox
        .plan(FaultPlan {
            drop_receipts: 1.0,
            ..FaultPlan::default()
        })
        .await;
    publisher.send("sms", "receipt-lost").await;
    let counted = async || {
        let summary = world.sandbox.summary().await;
        (summary["receipts_posted"] == 2 && summary["receipts_dropped"] == 1).then_some(())
    };
    wait_until("two receipts are posted and one is dropped", counted).await;
    worker.stop().await;
    assert_eq!(world.row("sms", "receipt-lost").await.delivery, None);
}

#[tokio::test]
async fn a_sandbox_listing_returns_each_record_in_the_period_once() {
    let world = World::new().await;
    let mut sms = channel("sms");
    sms.page_size = 7;
    let config =
        nuncio::config::load(&world.file(&world.config().channel(sms)), &|_| None).unwrap();
    // The first ten are older than the period, and the last twenty share one time.
    world
        .sandbox
        .add_foreign_records(json!({"count": 20, "over": "200m", "to": "+336123000##"}))
        .await;
    world
        .sandbox
        .add_foreign_records(json!({"count": 20}))
        .await;
    let send = format!("http://{}/send", world.sandbox.address);
    for key in 0..10 {
        let body = json!({"to": "+447900100000", "text": "a".repeat(161), "reference": World::reference("sms", &key.to_string())});
        HttpClient::new()
            .request(reqwest::Method::POST, &send, body.to_string())
            .await;
    }
    let (now, minutes) = (chrono::Utc::now(), chrono::TimeDelta::minutes);
    let period = &(now - minutes(105)..now + minutes(1));
    let listing = config.providers[0].adapter.listing().unwrap();
    let (client, mut cursor, mut records) = (Client::new().unwrap(), None, Vec::new());
    loop {
        let query = PageQuery {
            period,
            cursor: cursor.as_deref(),
        };
        let response = client
            .exchange(
                listing.request(&query).unwrap(),
                config.providers[0].request_timeout,
            )
            .await;
        let page = listing.page(&query, &response.unwrap()).unwrap();
        assert_eq!((page.unreadable, page.truncated), (0, false));
        records.extend(page.records);
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    let ids: HashSet<_> = records.iter().map(|record| &record.provider_id).collect();
    assert_eq!((records.len(), ids.len()), (40, 40));
    assert_eq!(records[0].to.as_deref(), Some("+33612300010"));
    assert_eq!(
        records
            .iter()
            .filter(|record| record.reference.is_some())
            .count(),
        10
    );
    let cost: i64 = records
        .iter()
        .map(|record| record.cost.as_ref().unwrap().micros)
        .sum();
    assert_eq!(cost, (30 + 2 * 10) * 7_900);
    assert_eq!(world.sandbox.summary().await["listings"], 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_large_bodies_block_neither_small_receipts_nor_other_providers() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(channel("mail"))
        .channel(channel("sms"))
        .receipts();
    // A token in the query is checked after the body is read.
    config.whole = Some(
        config
            .toml()
            .replace("bearer = \"sandbox\"", "query = { token = \"t\" }"),
    );
    let mut worker = world.start_with_roles(&config, "receipts").await;
    let mail = receipts_url(&mut worker).await;
    let address = url::Url::parse(&mail)
        .unwrap()
        .socket_addrs(|| None)
        .unwrap()[0];
    let padding = " ".repeat(40_000);
    let mut unfinished = Vec::new();
    for _ in 0..100 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!(
            "POST /receipts/mail HTTP/1.1\r\nHost: hooks\r\nContent-Length: 50000\r\n\r\n{padding}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        unfinished.push(stream);
    }
    let event = json!({"events": [{"id": "m1", "status": "delivered"}]}).to_string();
    assert_eq!(
        post_as(&format!("{mail}?token=t"), None, event.clone()).await,
        200
    );
    let sms = format!("http://{address}/receipts/sms?token=t");
    assert_eq!(post_as(&sms, None, event + &padding).await, 200);
    for stream in &unfinished {
        let error = stream
            .try_read(&mut [0; 12])
            .expect_err("not timed out yet");
        assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
    }
    drop(unfinished);
    worker.stop().await;
}
