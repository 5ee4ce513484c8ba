//! A database that stops responding without closing its connections, and calls that are cancelled meanwhile.

use std::time::Duration;

use futures_util::future::try_join_all;
use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::breaker::TripCause;
use nuncio::ledger::{Ledger, LedgerError, LedgerSettings};
use tokio::time::timeout;

use crate::harness::{Channel, Flow, Proxy, Supports, World, wait_until};

pub(super) fn ledger_via(world: &World, proxy: &Proxy, pool: u32) -> Ledger {
    let mut url = world.database.url.clone();
    url.set_ip_host(proxy.address.ip()).expect("a host");
    url.set_port(Some(proxy.address.port())).expect("a port");
    Ledger::open(LedgerSettings::with_pool(url.as_str(), pool)).expect("a valid URL")
}

#[tokio::test]
async fn a_write_is_committed_wherever_the_previous_transaction_was_cancelled() {
    let world = World::new().await;
    for (call, statement) in [
        ("cancel", "BEGIN"),
        ("cancel", "lock_messages"),
        ("cancel", "COMMIT"),
        ("migrate", "BEGIN"),
    ] {
        let proxy = Proxy::for_postgres(&world.database.url).await;
        let ledger = ledger_via(&world, &proxy, 1);
        proxy.hold_after_statement(statement);
        let transaction = async {
            match call {
                "migrate" => ledger.migrate().await,
                _ => ledger
                    .cancel_ahead("sms", "key", "p", false)
                    .await
                    .map(drop),
            }
        };
        tokio::select! {
            done = transaction => panic!("{statement} was not held: {done:?}"),
            () = proxy.wait_for_trap() => {}
        }
        proxy.release();

        let name = format!("{call} at {statement}");
        let write = ledger.mark_unavailable(&name, TripCause::Failing, "", Duration::ZERO, 1);
        assert!(write.await.expect("the write succeeds"));
        let read = sqlx::query("select from closed_provider where provider = $1").bind(&name);
        let rows = read.fetch_all(&world.database.pool).await.expect("rows");
        assert_eq!(rows.len(), 1, "not committed after {name}");
    }
}

#[tokio::test]
async fn one_timeout_replaces_every_connection_to_a_vanished_server() {
    const POOL: u32 = 8;
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.database.url).await;
    let ledger = ledger_via(&world, &proxy, POOL);
    let fill = try_join_all((0..POOL).map(|_| ledger.now()));
    fill.await.expect("the pool opens its connections");
    let run_statements = async || {
        for _ in 0..POOL {
            ledger.now().await.expect("a live connection");
        }
    };
    run_statements().await;

    proxy.abandon();
    let cancelled = timeout(Duration::from_millis(100), ledger.now()).await;
    assert!(cancelled.is_err(), "{cancelled:?}");
    let failed = ledger.now().await;
    assert!(matches!(failed, Err(LedgerError::Timeout)), "{failed:?}");
    run_statements().await;
    // Closing waits for every connection, including that of the cancelled statement.
    let closed = timeout(Duration::from_mins(2), ledger.close()).await;
    closed.expect("no connection is left waiting");
}

#[tokio::test]
async fn a_worker_without_the_database_returns_its_deliveries_and_resumes_later() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("30s", "10m");
    let config = world.config().grace("1m").channel(channel);
    let (publisher, queue) = (world.publisher(&config).await, config.queue("sms"));
    let proxied = config.clone().database_via(proxy.address);
    let cut_off = world.start(&proxied).await;
    // The claim is committed, but the worker does not learn that.
    proxy.hold_after("order-0");
    publisher.send("sms", "order-0").await;
    proxy.wait_for_trap().await;
    proxy.set_flow(Flow::Hold);
    for n in 1..5 {
        publisher.send("sms", &format!("order-{n}")).await;
    }
    wait_until("the queue has every message and no consumer", async || {
        (world.broker.ready(&queue).await == (5, 0)).then_some(())
    })
    .await;

    proxy.cut();
    proxy.set_flow(Flow::Pass);
    publisher.send("sms", "order-5").await;
    let rows = world.wait_until_terminal(6).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
    cut_off.stop().await;
    world.audit(&config).await;
}
