//! Many channels share few connections.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;

use super::IsolatedWorld;
use crate::harness::rabbitmqctl::rabbitmqctl;
use crate::harness::{Channel, Supports, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn channels_share_eight_connections_and_all_recover_after_a_disconnect() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let names: Vec<String> = (1..=12).map(|n| format!("sms-{n:02}")).collect();
    let mut config = world.config();
    for name in &names {
        let mut channel = Channel::new(name, AtMostOnce, Supports::Nothing);
        channel.queue_type = "classic";
        config = config.channel(channel);
    }
    let mut worker = world.start(&config).await;
    // The connection that declared the queues closes shortly after startup.
    wait_until("it has eight connections and the probe's", async || {
        let listed = rabbitmqctl(&["list_connections", "vhost"]).await;
        let ours = listed
            .lines()
            .filter(|line| *line == isolated.vhost)
            .count();
        eprintln!("{ours} connections");
        (ours == 9).then_some(())
    })
    .await;

    let publisher = world.publisher(&config).await;
    for name in &names {
        publisher.send(name, "before").await;
    }
    world.wait_until_terminal(names.len()).await;
    let close = [
        "close_all_connections",
        "--vhost",
        &isolated.vhost,
        "maintenance",
    ];
    rabbitmqctl(&close).await;
    let publisher = world.publisher(&config).await;
    for name in &names {
        publisher.send(name, "behind").await;
    }
    let rows = world.wait_until_terminal(2 * names.len()).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    worker.ready().await;
    worker.stop().await;
    world.audit(&config).await;
}
