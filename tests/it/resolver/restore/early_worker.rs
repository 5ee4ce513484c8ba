//! A worker that started before the backup was restored, and so created an empty ledger.

use nuncio::domain::phase::Phase::{Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;

use super::{dated, sends, wait_for_gap};
use crate::harness::{
    Backup, Channel, Config, Row, Supports, World, execute, recipient, wait_until,
};

/// A key may collide with one of another ledger only in these tables, whose rows workers write again.
const REBUILT: [&str; 12] = [
    "channel_category",
    "channel_minute",
    "console_key",
    "credentials_test",
    "event_destination",
    "last_acceptance",
    "monitored_channel",
    "provider_limit",
    "prune_schedule",
    "receipt_uptime",
    "resending_channel",
    "resolver_progress",
];

fn config(world: &World) -> Config {
    world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing).without_listing())
}

/// A backup in which the recipient of `stop` has opted out, and `known` was sent.
async fn backup() -> Backup {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &dated("sms", "known")).await;
    world.wait_until_terminal(1).await;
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
async fn a_backup_can_be_restored_into_a_newly_migrated_ledger() {
    let backup = backup().await;
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start(&config).await;
    // Both databases come from one template, so their migrations have the same time.
    execute(&world, "update _sqlx_migrations set installed_on = now()").await;
    // Otherwise it could generate a suppression key halfway through, which is the next test's subject.
    worker.suspend();
    let restored = world.database.restore_with(&backup, &["--data-only"]).await;
    worker.resume();
    let errors = String::from_utf8_lossy(&restored.stderr);
    for error in errors.lines().filter(|line| line.contains("error:")) {
        let names = |table| error.contains(&format!("unique constraint \"{table}_pkey\""));
        assert!(REBUILT.into_iter().any(names), "{errors}");
    }
    wait_for_gap(&world).await;
    worker.ready().await;
    let publisher = world.publisher(&config).await;
    for key in ["stop", "known", "new"] {
        publisher.json("sms", &dated("sms", key)).await;
    }
    for row in world.wait_until_terminal(3).await {
        let phase = if row.key == "stop" { Suppressed } else { Sent };
        assert_eq!(row.phase, phase, "{row:?}");
        let sends = sends(&world, "sms", &row.key).await;
        assert_eq!(sends, u64::from(row.key == "new"), "{row:?}");
    }
    worker.stop().await;
    // The next start succeeds although every migration is recorded twice.
    world.start(&config).await.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mismatched_suppression_key_stops_sending_until_the_key_is_restored() {
    let backup = backup().await;
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    // Claiming it needs a key.
    publisher.json("sms", &dated("sms", "early")).await;
    world.wait_until_terminal(1).await;
    // The heartbeat is restored before the list, and the worker may verify the ledger in between.
    let heartbeat = ["--data-only", "--exit-on-error", "--table", "heartbeat"];
    let restored = world.database.restore_with(&backup, &heartbeat).await;
    assert!(restored.status.success(), "{restored:?}");
    wait_for_gap(&world).await;
    publisher.json("sms", &dated("sms", "between")).await;
    world.wait_until_terminal(2).await;
    let list = [
        "--data-only",
        "--table=suppression",
        "--table=suppression_fit",
        "--table=suppression_key",
    ];
    let restored = world.database.restore_with(&backup, &list).await;
    assert!(!restored.status.success(), "the ledger already has a key");
    worker.wait_for_log("does not match its key").await;
    wait_until("it is not ready", async || {
        (worker.readiness().await.status == 503).then_some(())
    })
    .await;
    publisher.json("sms", &dated("sms", "stop")).await;
    publisher.json("sms", &dated("sms", "new")).await;
    let mut newcomer = world.spawn(&config, &[]);
    newcomer.wait_for_log("does not match its key").await;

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
    newcomer.ready().await;
    let suppressed = |row: &Row| row.phase == Suppressed;
    world
        .wait_for_row("suppressed", "sms", "stop", suppressed)
        .await;
    let sent = |row: &Row| row.phase == Sent;
    world.wait_for_row("sent", "sms", "new", sent).await;
    assert_eq!(sends(&world, "sms", "stop").await, 0);
    for worker in [worker, newcomer] {
        worker.stop().await;
    }
}
