//! What cannot be read is not shown as it was.

use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Flow, Gives, Proxy, World, wait_until};

/// Gauges of what the ledger has.
const COUNTED: [&str; 6] = [
    "nuncio_open_rows",
    "nuncio_stale_rows",
    "nuncio_streams_waiting",
    "nuncio_oldest_sending_seconds",
    "nuncio_oldest_doubt_seconds",
    "nuncio_in_doubt_rows",
];

#[tokio::test(flavor = "multi_thread")]
async fn gauges_of_the_ledger_go_with_it_and_come_back() {
    let world = World::new().await;
    let proxy = Proxy::before_postgres(&world.database.url).await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Gives::Nothing))
        .database_through(proxy.address);
    let mut worker = world.start(&config).await;
    let mut shown = async |ready: f64, rows: bool| {
        wait_until("the gauges follow the ledger", async || {
            let metrics = worker.metrics().await;
            let is_ready = metrics.value("nuncio_ledger_ready") == Some(ready);
            let has = |name: &str| metrics.value(name).is_some();
            (is_ready && has("nuncio_stale_rows") == rows).then_some(metrics)
        })
        .await
    };
    shown(1.0, true).await;
    proxy.flow(Flow::Refuse);
    proxy.cut();
    let away = shown(0.0, false).await;
    for name in COUNTED {
        assert!(!away.has(name), "{name} has an old value");
    }
    proxy.flow(Flow::Pass);
    shown(1.0, true).await;
    worker.stop().await;
}
