//! `nuncio workers` and crash loop detection.

use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::Value;

use crate::harness::wording::lines_with;
use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_looping_worker_is_reported_with_its_lost_claims() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Replay);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let first = World::reference("sms", "a");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    publisher.send("sms", "a").await;
    let mut pids = Vec::new();
    for _ in 0..3 {
        let mut worker = world.start_with_roles(&config, "worker").await;
        world.sandbox.wait_for_sends(first, 1).await;
        pids.push(worker.id());
        worker.kill().await;
    }
    // Backdate the crashes.
    sqlx::query("update process set seen_at = seen_at - interval '20 s'")
        .execute(&world.database.pool)
        .await
        .expect("the update succeeds");
    world.age_leases(Duration::from_secs(61)).await;
    let mut worker = world.start(&config).await;
    let report = wait_until("its claim is counted as lost", async || {
        let listed = world.nuncio(&config, &["workers", "--json"]).await;
        let listed: Value = serde_json::from_str(&listed.stdout).expect("JSON");
        (listed["restarting"][0]["lost_claims"] == 1).then_some(listed)
    })
    .await;
    let process = |pid: u32| {
        let processes = report["processes"].as_array().expect("a list");
        let found = processes.iter().find(|one| one["pid"] == pid);
        found.unwrap_or_else(|| panic!("{pid} is not in {report:#}"))
    };
    assert_eq!(
        (&process(pids[0])["state"], &process(pids[0])["lost_claims"]),
        (&"died".into(), &1.into())
    );
    assert_eq!(process(pids[2])["lost_claims"], 0);
    assert_eq!(process(worker.id())["state"], "running");
    assert_eq!(process(worker.id())["starts_on_host"], 4);
    for line in [&["workers"][..], &["list", "--stuck"]] {
        let output = world.nuncio(&config, line).await.stdout;
        insta::allow_duplicates! {
        insta::assert_snapshot!(lines_with(&output, "3 crashes").replace(&format!("process {}", pids[2]), "process PID").split_once(" is ").expect("a host").1, @"crash-looping: 3 crashes in the last 10 minutes, 4 starts in the last hour. The last one, process PID, ran for SPAN. 1 lost claims are in doubt until the resolver settles them. Check its log and its service manager for the cause.");
        }
    }
    // A graceful stop does not count as a crash.
    let pid = worker.id();
    worker.terminate();
    worker.ended().await;
    let listed = world.nuncio(&config, &["workers", "--json"]).await.stdout;
    let listed: Value = serde_json::from_str(&listed).expect("JSON");
    let processes = listed["processes"].as_array().expect("a list");
    let stopped = processes.iter().find(|one| one["pid"] == pid);
    assert_eq!(stopped.expect("the process is listed")["state"], "stopped");
}
