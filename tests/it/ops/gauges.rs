//! Gauges report no stale values while the ledger is unreachable.

use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Flow, Proxy, Supports, World, wait_until};

/// Gauges that are computed from the ledger.
const LEDGER_GAUGES: [&str; 6] = [
    "nuncio_open_rows",
    "nuncio_stale_rows",
    "nuncio_streams_waiting",
    "nuncio_oldest_sending_seconds",
    "nuncio_oldest_doubt_seconds",
    "nuncio_in_doubt_rows",
];

#[tokio::test(flavor = "multi_thread")]
async fn ledger_gauges_disappear_during_an_outage_and_return_after_it() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
        .database_via(proxy.address);
    let mut worker = world.start(&config).await;
    let mut wait_for_gauges = async |ready: f64, has_gauges: bool| {
        wait_until("the gauges follow the ledger", async || {
            let metrics = worker.metrics().await;
            let is_ready = metrics.value("nuncio_ledger_ready") == Some(ready);
            let has = |name: &str| metrics.value(name).is_some();
            (is_ready && has("nuncio_stale_rows") == has_gauges).then_some(metrics)
        })
        .await
    };
    wait_for_gauges(1.0, true).await;
    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    let during_outage = wait_for_gauges(0.0, false).await;
    for name in LEDGER_GAUGES {
        assert!(!during_outage.has(name), "{name} has a stale value");
    }
    proxy.set_flow(Flow::Pass);
    wait_for_gauges(1.0, true).await;
    worker.stop().await;
}
