//! A worker that started before somebody restored the backup, and so made a ledger of its own.

use nuncio::domain::phase::Phase::{Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;

use super::{dated, execute, noticed, sends};
use crate::harness::{Backup, Channel, Config, Gives, Row, World, recipient, wait_until};

const NOTHING_ELSE: [&str; 3] = ["--data-only", "--single-transaction", "--exit-on-error"];

fn config(world: &World) -> Config {
    world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Gives::Nothing))
}

/// A ledger with a past: the recipient of `stop` has opted out, and `known` was sent.
async fn backup() -> Backup {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &dated("sms", "known")).await;
    world.rest(1).await;
    let stop = recipient("stop");
    let add = [
        "suppress", "add", &stop, "--reason", "ticket 7", "--by", "ann",
    ];
    let added = world.nuncio(&config, &add).await;
    assert_eq!(added.code, Some(0), "{added:?}");
    worker.stop().await;
    world.database.dump().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_finds_its_place_beside_what_it_has_made() {
    let backup = backup().await;
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start(&config).await;
    let restored = world.database.restore_with(&backup, &NOTHING_ELSE).await;
    assert!(restored.status.success(), "{restored:?}");
    noticed(&world).await;
    worker.ready().await;
    let publisher = world.publisher(&config).await;
    for key in ["stop", "known", "new"] {
        publisher.json("sms", &dated("sms", key)).await;
    }
    for row in world.rest(3).await {
        let phase = if row.key == "stop" { Suppressed } else { Sent };
        assert_eq!(row.phase, phase, "{row:?}");
        let sends = sends(&world, "sms", &row.key).await;
        assert_eq!(sends, u64::from(row.key == "new"), "{row:?}");
    }
    worker.stop().await;
    // The next start finds its migrations in order, although each is there twice.
    world.start(&config).await.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_does_not_fit_its_key_stops_everything_until_the_key_is_restored() {
    let backup = backup().await;
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    // Claiming it needs a key.
    publisher.json("sms", &dated("sms", "early")).await;
    world.rest(1).await;
    let restored = world.database.restore_with(&backup, &["--data-only"]).await;
    assert!(!restored.status.success(), "the key has its place already");
    worker.says("does not match its key").await;
    wait_until("it is not ready", async || {
        (worker.readiness().await.status == 503).then_some(())
    })
    .await;
    publisher.json("sms", &dated("sms", "stop")).await;
    publisher.json("sms", &dated("sms", "new")).await;
    let mut started_now = world.spawn(&config, &[]);
    started_now.says("does not match its key").await;

    execute(&world, "truncate suppression_key").await;
    let only_the_key = [
        "--data-only",
        "--exit-on-error",
        "--table",
        "suppression_key",
    ];
    let restored = world.database.restore_with(&backup, &only_the_key).await;
    assert!(restored.status.success(), "{restored:?}");
    worker.ready().await;
    started_now.ready().await;
    let rests = |row: &Row| row.phase == Suppressed;
    world.row_when("suppressed", "sms", "stop", rests).await;
    let sent = |row: &Row| row.phase == Sent;
    world.row_when("sent", "sms", "new", sent).await;
    assert_eq!(sends(&world, "sms", "stop").await, 0);
    for worker in [worker, started_now] {
        worker.stop().await;
    }
}
