//! A worker that dies again and again has a name.

use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::Value;

use crate::harness::wording::lines_with;
use crate::harness::{Channel, Gives, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_dies_again_and_again_is_named_with_what_it_lost() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Gives::Replay);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let first = World::reference("sms", "a");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    publisher.send("sms", "a").await;
    let mut pids = Vec::new();
    for _ in 0..3 {
        let mut worker = world.start_as(&config, "worker").await;
        world.sandbox.sent(first, 1).await;
        pids.push(worker.id());
        worker.kill().await;
    }
    // As if that had been a while ago.
    sqlx::query("update process set seen_at = seen_at - interval '20 s'")
        .execute(&world.database.pool)
        .await
        .expect("the ledger can be written");
    world.let_pass(Duration::from_secs(61)).await;
    let mut worker = world.start(&config).await;
    let seen = wait_until("its claim is counted as lost", async || {
        let listed = world.nuncio(&config, &["workers", "--json"]).await;
        let listed: Value = serde_json::from_str(&listed.stdout).expect("JSON");
        (listed["restarting"][0]["lost_claims"] == 1).then_some(listed)
    })
    .await;
    let of = |pid: u32| {
        let processes = seen["processes"].as_array().expect("a list");
        let own = processes.iter().find(|one| one["pid"] == pid);
        own.unwrap_or_else(|| panic!("{pid} is not on {seen:#}"))
    };
    assert_eq!(
        (&of(pids[0])["state"], &of(pids[0])["lost_claims"]),
        (&"died".into(), &1.into())
    );
    assert_eq!(of(pids[2])["lost_claims"], 0);
    assert_eq!(of(worker.id())["state"], "running");
    assert_eq!(of(worker.id())["starts_on_host"], 4);
    for line in [&["workers"][..], &["list", "--stuck"]] {
        let said = world.nuncio(&config, line).await.stdout;
        insta::allow_duplicates! {
        insta::assert_snapshot!(lines_with(&said, "3 crashes").replace(&format!("process {}", pids[2]), "process PID").split_once(" is ").expect("a host").1, @"crash-looping: 3 crashes in the last 10 minutes, 4 starts in the last hour. The last one, process PID, ran for SPAN. 1 lost claims are in doubt until the resolver settles them. Check its log and its service manager for the cause.");
        }
    }
    // One that is told to stop is not among them.
    let pid = worker.id();
    worker.terminate();
    worker.ended().await;
    let listed = world.nuncio(&config, &["workers", "--json"]).await.stdout;
    let listed: Value = serde_json::from_str(&listed).expect("JSON");
    let processes = listed["processes"].as_array().expect("a list");
    let stopped = processes.iter().find(|one| one["pid"] == pid);
    assert_eq!(stopped.expect("it is remembered")["state"], "stopped");
}
