//! Graceful shutdown: requests in flight are finished and recorded, and the rest is requeued.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use rustix::process::Signal;

use crate::harness::wording::lines_with;
use crate::harness::{Channel, Flow, Proxy, Row, Supports, World, wait_until};

const MESSAGES: usize = 60;
const CONCURRENCY: usize = 8;

#[tokio::test]
async fn shutdown_during_sends_loses_nothing_and_sends_nothing_twice() {
    let world = World::new().await;
    // Without deduplication or a log, any doubt left by the shutdown would show as a parked row or a duplicate.
    let config = world
        .config()
        .channel(Channel::new("once", AtMostOnce, Supports::Nothing).concurrency(CONCURRENCY))
        .channel(Channel::new("least", AtLeastOnce, Supports::Nothing).concurrency(CONCURRENCY));
    world
        .sandbox
        .script([("*", vec![Fault::Hang; 2 * CONCURRENCY])])
        .await;
    let publisher = world.publisher(&config).await;
    for channel in ["once", "least"] {
        publisher
            .send_all((1..=MESSAGES).map(|n| (channel.into(), format!("order-{n}"))))
            .await;
    }
    let mut worker = world.start(&config).await;
    wait_until("every slot has a request in flight", async || {
        (world.sandbox.summary().await["holding"] == 2 * CONCURRENCY).then_some(())
    })
    .await;
    worker.terminate();
    worker.wait_for_log("waiting for messages in flight").await;
    world.sandbox.release().await;
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(
        ended.stderr.contains("stopped in_flight=0"),
        "{}",
        ended.stderr
    );

    // Requests in flight are recorded, nothing is in doubt, and the rest is back in the queue.
    let rows = world.rows().await;
    let in_doubt: Vec<_> = rows
        .iter()
        .filter(|row| row.phase == Sending || row.doubt_since.is_some())
        .collect();
    assert!(in_doubt.is_empty(), "{in_doubt:?}");
    assert!(rows.iter().filter(|row| row.phase == Sent).count() >= 2 * CONCURRENCY);
    // A quorum queue requeues unacked deliveries some time after their channel has closed.
    let left = wait_until("the rest is back in the queues", async || {
        let mut left = 0;
        for channel in ["once", "least"] {
            left += world.broker.ready(&config.queue(channel)).await.0 as usize;
        }
        (rows.len() + left >= 2 * MESSAGES).then_some(left)
    })
    .await;
    assert_eq!(
        rows.len() + left,
        2 * MESSAGES,
        "rows and messages in the queues"
    );
    assert!(left > 0, "the backlog was drained before the shutdown");

    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(2 * MESSAGES).await;
    worker.stop().await;
    assert!(
        rows.iter()
            .all(|row| row.phase == Sent && row.possible_duplicates == 0)
    );
    let counts = world.sandbox.counts().await;
    assert!(counts.values().all(|sent| *sent == 1), "{counts:?}");
    world.audit(&config).await;
}

#[tokio::test]
async fn every_termination_signal_shuts_a_worker_down_gracefully() {
    let world = World::new().await;
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing).concurrency(CONCURRENCY);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut published = 0;
    for signal in [Signal::INT, Signal::HUP, Signal::QUIT, Signal::TERM] {
        let hangs = vec![Fault::Hang; CONCURRENCY];
        world.sandbox.script([("*", hangs)]).await;
        let more = published + 1..=published + MESSAGES;
        published = *more.end();
        publisher
            .send_all(more.map(|n| ("once".into(), format!("order-{n}"))))
            .await;
        // The test process may have inherited ignored signals.
        let default_signals = ["env", "--default-signal"];
        let mut worker = world.start_via(&default_signals, &config).await;
        wait_until("every slot has a request in flight", async || {
            (world.sandbox.summary().await["holding"] == CONCURRENCY).then_some(())
        })
        .await;
        worker.terminate_with(signal);
        worker.wait_for_log("waiting for messages in flight").await;
        // Shells and service managers send an extra SIGHUP, which must not force the shutdown.
        worker.signal(Signal::HUP);
        world.sandbox.release().await;
        let ended = worker.ended().await;
        assert_eq!(ended.code, Some(0), "{signal:?}: {}", ended.stderr);
        let rows = world.rows().await;
        let in_doubt = |row: &&Row| row.phase == Sending || row.doubt_since.is_some();
        let left = rows.iter().find(in_doubt);
        assert!(left.is_none(), "{signal:?}: {left:?}");
    }
    let worker = world.start(&config).await;
    world.wait_until_terminal(published).await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(counts.values().all(|sent| *sent == 1), "{counts:?}");
    world.audit(&config).await;
}

#[tokio::test]
async fn a_worker_started_with_nohup_ignores_sighup() {
    let world = World::new().await;
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let worker = world.start_via(&["nohup"], &config).await;
    worker.signal(Signal::HUP);
    world.publisher(&config).await.send("once", "order-1").await;
    world.wait_until_terminal(1).await;
    assert_eq!(world.count_log_lines("stopping: waiting"), 0);
    assert_eq!(worker.stop().await.code, Some(0));
}

#[tokio::test]
async fn an_unresponsive_ledger_cannot_delay_shutdown_beyond_the_grace() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing).timeouts("10s", "60s");
    let config = world.config().channel(channel).grace("11s");
    let proxied = config.clone().database_via(ledger_proxy.address);
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    let mut worker = world.start_with_roles(&proxied, "worker").await;
    world.publisher(&config).await.send("once", "order-1").await;
    let reference = World::reference("once", "order-1");
    world.sandbox.wait_for_sends(reference, 1).await;
    ledger_proxy.set_flow(Flow::Hold);
    worker.terminate();
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(
        ended.stderr.contains("shutdown_grace is over"),
        "{}",
        ended.stderr
    );

    // The row stays in doubt and is not resent.
    ledger_proxy.cut();
    world.advance_time(Duration::from_mins(1)).await;
    let worker = world.start(&config).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    assert_eq!(world.row("once", "order-1").await.phase, Parked);
    world.audit(&config).await;
}

#[tokio::test]
async fn a_process_waiting_for_the_database_shuts_down_cleanly() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    ledger_proxy.set_flow(Flow::Refuse);
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let mut worker = world.spawn(&config.database_via(ledger_proxy.address), &[]);
    worker.wait_for_log("waiting for the database").await;
    worker.terminate();
    let ended = worker.ended().await;
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(
        ended.stderr.contains("stopped in_flight=0"),
        "{}",
        ended.stderr
    );
}

#[tokio::test]
async fn a_shutdown_grace_within_the_request_timeout_is_rejected_at_startup() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("20s", "60s");
    let config = world.config().channel(channel).grace("20s");
    let ended = world.spawn(&config, &[]).ended().await;
    assert_eq!(ended.code, Some(64), "{}", ended.stderr);
    insta::assert_snapshot!(lines_with(&ended.stderr, "shutdown_grace"), @"nuncio: FILE:1:19: shutdown_grace: 20s must be longer than the request timeout of provider sms, 20s");
}
