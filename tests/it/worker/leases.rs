//! Housekeeping runs in one process.

use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::Ledger;
use nuncio::ledger::process::processes::ProcessInfo;

use crate::harness::ledger::open;
use crate::harness::{Channel, Proxy, Supports, World, execute, wait_until};

async fn leases(process: &Ledger, tasks: &str) -> String {
    let info = ProcessInfo {
        failing_logins: Vec::new(),
        host: "host".into(),
        pid: 1,
        version: "1",
        roles: "worker".into(),
        tasks: tasks.split(' ').map(String::from).collect(),
    };
    let held = process
        .record_process_heartbeat(&info, Duration::ZERO)
        .await;
    let mut held = held.expect("recorded");
    held.sort();
    held.join(" ")
}

#[tokio::test]
async fn the_oldest_running_process_that_is_configured_for_a_task_holds_its_lease() {
    let world = World::new().await;
    let [first, second] = [(); 2].map(|()| open(&world, 1));
    for end in [
        "update process set seen_at = now() - interval '30 seconds'",
        "update process set seen_at = now() + interval '1 hour'",
        "update process set stopped_at = now()",
    ] {
        assert_eq!(leases(&first, "a b").await, "a b");
        assert_eq!(leases(&second, "b c").await, "c");
        execute(&world, end).await;
        assert_eq!(leases(&second, "b c").await, "b c", "{end}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_worker_starts_housekeeping_only_when_the_first_has_stopped() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world
        .config()
        .channel(channel.setting("keep_content = \"0s\""));
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let first = world.start(&config).await;
    let second = world
        .start(&config.clone().database_via(proxy.address))
        .await;
    let mut statements = String::new();
    wait_until("it has asked for the leases three times", async || {
        statements.extend(proxy.take_statements());
        (statements.matches("unnest(tasks)").count() >= 3).then_some(())
    })
    .await;
    assert!(!statements.contains("min(check_from)"));
    first.stop().await;
    wait_until("it searches for expired content", async || {
        proxy.take_statements().concat().find("min(check_from)")
    })
    .await;
    second.stop().await;
}
