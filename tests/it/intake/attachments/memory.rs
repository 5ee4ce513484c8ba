//! Memory bounds. `NUNCIO_TEST_EMAILS` sets the size of the backlog, for the measurement in benches/README.md.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nuncio::broker::publisher::Publisher;
use nuncio::domain::phase::Phase::{Sending, Sent};
use tokio_util::sync::CancellationToken;

use super::{config, file, invoice, serve};
use crate::harness::{Config, Row, World, execute, wait_until};

const FILE_BYTES: usize = 5_000_000;

/// The files that fit into a channel's budget of 64 MiB.
const IN_FLIGHT: usize = 13;

/// With so long a timeout, the uplink admits more than the memory budget.
fn limited_by_memory(world: &World, url: &str) -> Config {
    let mut config = config(world, "7MB", &[("resend", url)]).grace("61m");
    config.end = config.end.replace("\"2m\"", "\"1h\"");
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_large_emails_takes_less_memory_than_its_requests() {
    const COPIES: usize = 50;
    let (world, arrived) = (World::new().await, Arc::new(AtomicUsize::new(0)));
    let counter = arrived.clone();
    let never_respond = move |_: Bytes| {
        counter.fetch_add(1, Ordering::Relaxed);
        std::future::pending::<()>()
    };
    let url = serve(axum::Router::new().fallback(never_respond)).await;
    let config = limited_by_memory(&world, &url);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    let idle_kib = worker.peak_kib();
    let mut email = invoice("m", &file(1, FILE_BYTES));
    email["bcc"] = (1..COPIES).map(|n| format!("{n}@example.org")).collect();
    publisher.json("mail", &email).await;
    let claimed = wait_until("every claimed email has arrived", async || {
        let claimed = world
            .rows()
            .await
            .iter()
            .filter(|row| row.attempt > 0)
            .count();
        (arrived.load(Ordering::Relaxed) >= claimed.max(IN_FLIGHT)).then_some(claimed)
    })
    .await;
    let used = (worker.peak_kib() - idle_kib) as usize * 1024;
    assert!(
        used < COPIES * FILE_BYTES / 3 * 4,
        "{used} bytes for {claimed} emails"
    );
    assert_eq!(claimed, IN_FLIGHT);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_emails_do_not_block_other_channels() {
    let emails = std::env::var("NUNCIO_TEST_EMAILS").map_or(2, |n| n.parse().unwrap());
    let world = World::new().await;
    let (arrived, may_respond) = (Arc::new(AtomicUsize::new(0)), CancellationToken::new());
    if emails <= IN_FLIGHT + 1 {
        may_respond.cancel();
    }
    let state = (arrived.clone(), may_respond.clone());
    let respond = move |body: Bytes| async move {
        assert!(body.len() > FILE_BYTES / 3 * 4);
        state.0.fetch_add(1, Ordering::Relaxed);
        state.1.cancelled().await;
        format!(r#"{{"id": "{}"}}"#, uuid::Uuid::new_v4())
    };
    let url = serve(axum::Router::new().fallback(respond)).await;
    let config = limited_by_memory(&world, &url);
    let codes = world.publisher(&config).await;
    // The harness's publisher would keep a copy of each.
    let (_connection, amqp) = world.broker.channel().await;
    let publisher = Publisher::new(amqp, &config.exchange()).await.unwrap();
    let rest = STANDARD.encode(file(1, FILE_BYTES - 6));
    for n in 0..emails {
        let message = invoice(&format!("m{n}"), b"???").to_string();
        let message = message.replace("Pz8/", &format!("{n:08}{rest}"));
        publisher
            .publish("mail", message.as_bytes(), None)
            .await
            .unwrap();
    }

    let worker = world.start(&config).await;
    let mut latencies = Vec::new();
    let mut send_code = async || {
        let (key, began) = (format!("code-{}", latencies.len()), Instant::now());
        codes.send("codes", &key).await;
        world
            .wait_for_row("sent", "codes", &key, |row| row.phase == Sent)
            .await;
        latencies.push(began.elapsed());
    };
    let count = async |is_counted: fn(&Row) -> bool| {
        let rows = world.rows().await.into_iter();
        rows.filter(|row| row.channel == "mail" && is_counted(row))
            .count()
    };
    let arrived = || arrived.load(Ordering::Relaxed);
    for n in 1..=emails {
        if n == IN_FLIGHT + 1 && !may_respond.is_cancelled() {
            wait_until("more are due", async || {
                (count(|_| true).await > n).then_some(())
            })
            .await;
            send_code().await;
            assert_eq!(count(|row| row.attempt > 0).await, IN_FLIGHT);
            may_respond.cancel();
        }
        wait_until("the next email arrives", async || {
            (arrived() >= n).then_some(())
        })
        .await;
        send_code().await;
    }
    wait_until("none is in flight", async || {
        (count(|row| row.phase == Sending).await == 0).then_some(())
    })
    .await;
    assert_eq!(
        count(|row| row.phase == Sent && row.attempt == 1).await,
        emails
    );

    let peak_mb = worker.peak_kib() * 1024 / 1_000_000;
    latencies.sort();
    let (median, max) = (
        latencies[latencies.len() / 2],
        latencies[latencies.len() - 1],
    );
    println!(
        "{emails} emails: peak RSS {peak_mb} MB; codes: median {median:.0?}, slowest {max:.0?}"
    );
    // The measurement's bound. The default backlog is too small to reach it.
    assert!(peak_mb < 512, "{peak_mb} MB");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prefetch_and_claims_are_limited_by_the_size_of_the_files() {
    let world = World::new().await;
    let may_respond = CancellationToken::new();
    let gate = may_respond.clone();
    let respond = move || async move {
        gate.cancelled().await;
        format!(r#"{{"id": "{}"}}"#, uuid::Uuid::new_v4())
    };
    let url = serve(axum::Router::new().fallback(respond)).await;
    let config = config(&world, "7MB", &[("resend", &url)]).pool(4);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    // Each file appears to need the whole budget.
    execute(
        &world,
        "create function inflate() returns trigger language plpgsql as 'begin new.size = 64 << 20; return new; end';
         create trigger inflate before insert on attachment for each row execute function inflate()",
    )
    .await;
    let mut blocker = world.database.session().await;
    sqlx::raw_sql("begin; lock attachment_file")
        .execute(&mut blocker)
        .await
        .unwrap();
    for n in 0..10 {
        publisher
            .json("mail", &invoice(&format!("m{n}"), b"%PDF"))
            .await;
    }
    world
        .database
        .wait_for_blocked_session("the worker waits to store a file")
        .await;
    wait_until("six are prefetched", async || {
        (world.broker.ready(&config.queue("mail")).await.0 == 4).then_some(())
    })
    .await;
    sqlx::raw_sql("commit").execute(&mut blocker).await.unwrap();

    let claimed = |rows: &[Row]| rows.iter().filter(|row| row.attempt > 0).count();
    wait_until("all are stored, and one is claimed", async || {
        let rows = world.rows().await;
        (rows.len() == 10 && claimed(&rows) > 0).then_some(())
    })
    .await;
    publisher.send("codes", "a").await;
    world
        .wait_for_row("sent", "codes", "a", |row| row.phase == Sent)
        .await;
    assert_eq!(claimed(&world.rows().await), 2, "the code and one email");
    may_respond.cancel();
    assert!(
        world
            .wait_until_terminal(11)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    worker.stop().await;
}
