//! The receipt listener, with authentic, forged and slow requests.

use std::io::ErrorKind;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Sending, Sent};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use url::Url;

use super::postmark::{PASSWORD, Postmark, TO, USER, event, mail, post_event};
use crate::harness::receipts::{post_as, receipts_url};
use crate::harness::{Flow, Proxy, World, wait_until};

/// Longer than any lease here.
const LEASE_EXPIRY: Duration = Duration::from_secs(61);

fn assert_no_secrets_logged(world: &World) {
    for secret in [TO, PASSWORD, "server_token", "Your order"] {
        assert_eq!(world.count_log_lines(secret), 0, "{secret} is in a log");
    }
}

#[tokio::test]
async fn a_receipt_before_the_response_is_recorded_without_disturbing_the_worker() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,receipts")
        .await;
    let url = receipts_url(&mut worker).await;
    postmark.hold_responses();
    world
        .publisher(&config)
        .await
        .json("mail", &mail("order-1"))
        .await;
    let reference = postmark.wait_for_mail().await;

    let delivered = event("Delivery", &reference);
    assert_eq!(post_event(&url, &delivered).await, 200);
    let row = world.row("mail", "order-1").await;
    assert_eq!((row.phase, row.attempt), (Sending, 1));
    assert_eq!(row.delivery, Some(Delivery::Delivered));

    postmark.release_responses();
    let rows = world.wait_until_terminal(1).await;
    assert_eq!(rows[0].settled_by.as_deref(), Some("answer"));
    assert_eq!(rows[0].delivery, Some(Delivery::Delivered));
    assert_eq!(
        worker.metrics().await.sum("nuncio_moves_lost_total", ""),
        0.0
    );

    // A repeated receipt and an irrelevant event change nothing.
    let before = world.snapshot().await;
    assert_eq!(post_event(&url, &delivered).await, 200);
    assert_eq!(post_event(&url, &event("Open", &reference)).await, 200);
    assert_eq!(world.snapshot().await, before);
    // A later delivery failure does not cause a resend.
    assert_eq!(
        post_event(&url, &event("SpamComplaint", &reference)).await,
        200
    );
    let row = world.row("mail", "order-1").await;
    assert_eq!(
        (row.phase, row.delivery),
        (Sent, Some(Delivery::Complained))
    );
    worker.stop().await;
    assert_eq!(postmark.accepted().len(), 1);
    assert_no_secrets_logged(&world);
}

#[tokio::test]
async fn a_receipt_settles_a_killed_workers_row_without_a_lookup() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let url = receipts_url(&mut worker).await;
    postmark.hold_responses();
    world
        .publisher(&config)
        .await
        .json("mail", &mail("order-1"))
        .await;
    let reference = postmark.wait_for_mail().await;
    assert_eq!(post_event(&url, &event("Bounce", &reference)).await, 200);
    worker.kill().await;
    world.advance_time(LEASE_EXPIRY).await;

    let resolver = world.start_with_roles(&config, "resolver").await;
    let rows = world.wait_until_terminal(1).await;
    resolver.stop().await;
    assert_eq!(
        (rows[0].phase, rows[0].settled_by.as_deref()),
        (Sent, Some("receipt"))
    );
    assert_eq!(rows[0].provider_id, Some("id-1".into()));
    assert_eq!((postmark.accepted().len(), postmark.lookups()), (1, 0));
    let history = world.history("mail", "order-1").await;
    let expected = "a receipt had arrived (bounced): sent";
    assert!(
        history.iter().any(|line| line.detail == expected),
        "{history:#?}"
    );
}

#[tokio::test]
async fn a_forged_receipt_changes_nothing_and_an_authentic_one_resolves_doubt() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let mut worker = world.start_with_roles(&config, "worker").await;
    postmark.hold_responses();
    world
        .publisher(&config)
        .await
        .json("mail", &mail("order-1"))
        .await;
    let reference = postmark.wait_for_mail().await;
    worker.kill().await;
    world.advance_time(LEASE_EXPIRY).await;

    let mut listener = world.start_with_roles(&config, "receipts").await;
    let url = receipts_url(&mut listener).await;
    let delivered = event("Delivery", &reference);
    let text = delivered.to_string();
    let before = world.snapshot().await;
    let other = url.replace("/mail", "/other");
    let valid = Some((USER, PASSWORD));
    for (url, credentials, body, status) in [
        (&url, None, &text, 401),
        (&url, Some((USER, "swordfish")), &text, 401),
        (&url, Some((PASSWORD, USER)), &text, 401),
        (&other, valid, &text, 404),
        (&url, valid, &text[1..].to_owned(), 400),
        (&url, valid, &" ".repeat(1024 * 1024 + 1), 413),
    ] {
        assert_eq!(post_as(url, credentials, body.clone()).await, status);
        assert_eq!(
            world.snapshot().await,
            before,
            "changed by a post with {status}"
        );
    }
    let metrics = listener.metrics().await;
    assert_eq!(
        metrics.sum("nuncio_receipts_refused_total", "reason=\"forged\""),
        3.0
    );
    assert_eq!(metrics.sum("nuncio_receipts_refused_total", "other"), 0.0);
    listener.wait_for_log("413 Payload Too Large").await;
    // Some providers send receipts as GET requests.
    let get_response = reqwest::get(&url).await.unwrap();
    assert_eq!(get_response.status().as_u16(), 401);

    assert_eq!(post_event(&url, &delivered).await, 200);
    let row = world.row("mail", "order-1").await;
    assert_eq!(
        (row.phase, row.settled_by.as_deref()),
        (Sent, Some("receipt"))
    );
    listener.stop().await;
    assert_no_secrets_logged(&world);
}

#[tokio::test]
async fn a_receipt_gets_503_while_the_database_is_unreachable() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let config = postmark.config(&world);
    let database_proxy = Proxy::for_url(&world.database.url).await;
    let proxied = config.clone().database_via(database_proxy.address);
    let mut worker = world.start_with_roles(&proxied, "worker,receipts").await;
    let url = receipts_url(&mut worker).await;
    world
        .publisher(&config)
        .await
        .json("mail", &mail("order-1"))
        .await;
    world.wait_until_terminal(1).await;
    let reference = postmark.wait_for_mail().await;

    let delivered = event("Delivery", &reference);
    database_proxy.set_flow(Flow::Refuse);
    database_proxy.cut();
    assert_eq!(post_event(&url, &delivered).await, 503);
    database_proxy.set_flow(Flow::Pass);
    // The first retries may still use a broken connection.
    let is_accepted = async || (post_event(&url, &delivered).await == 200).then_some(());
    wait_until("a retry is accepted", is_accepted).await;
    let row = world.row("mail", "order-1").await;
    assert_eq!(row.delivery, Some(Delivery::Delivered));
    worker.stop().await;
}

/// Starts a POST, and never finishes its body.
async fn start_post(url: &str, headers: &str) -> TcpStream {
    let url = Url::parse(url).expect("a URL");
    let address = url.socket_addrs(|| None).expect("an address")[0];
    let mut stream = TcpStream::connect(address).await.expect("connected");
    let path = url.path();
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: hooks\r\nContent-Length: 1000\r\n{headers}\r\n{{");
    stream.write_all(head.as_bytes()).await.expect("written");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_bodies_block_nothing_and_unauthenticated_ones_are_not_read() {
    let world = World::new().await;
    let postmark = Postmark::serve().await;
    let mut worker = world
        .start_with_roles(&postmark.config(&world), "receipts")
        .await;
    let url = receipts_url(&mut worker).await;

    let mut status_line = [0; 12];
    let mut unauthenticated = start_post(&url, "").await;
    unauthenticated
        .read_exact(&mut status_line)
        .await
        .expect("a response");
    assert_eq!(&status_line, b"HTTP/1.1 401");

    // If a provider signs the body, an unauthenticated client also gets this far.
    let password = BASE64_STANDARD.encode(format!("{USER}:{PASSWORD}"));
    let password = format!("Authorization: Basic {password}\r\n");
    let mut slow = Vec::new();
    for _ in 0..300 {
        slow.push(start_post(&url, &password).await);
    }
    assert_eq!(post_event(&url, &event("Open", "none")).await, 200);
    for stream in &slow {
        let error = stream
            .try_read(&mut status_line)
            .expect_err("not timed out yet");
        assert_eq!(error.kind(), ErrorKind::WouldBlock);
    }
    drop(slow);
    worker.stop().await;
}
