//! `RUST_LOG` selects modules by their paths.

use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Supports, World};

#[tokio::test]
async fn a_module_path_raises_the_log_level_of_only_that_module() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let level = [("RUST_LOG", "info,nuncio_engine::worker=debug".to_owned())];
    let mut worker = world.spawn_with(&config, &[], &level);
    worker.ready().await;
    world.publisher(&config).await.send("sms", "order").await;
    world.wait_until_terminal(1).await;

    let log = worker.stop().await.stderr;
    let debug: Vec<&str> = log.lines().filter(|it| it.contains("DEBUG")).collect();
    let is_worker = |line: &&str| line.contains("nuncio_engine::worker");
    assert!(!debug.is_empty() && debug.iter().all(is_worker), "{log}");
}
