//! What operators see and can decide when a provider's listing lacks a request in doubt.

use nuncio::domain::phase::Phase::{Parked, Queued, Sent};
use nuncio::simulation::sandbox::{Fault, FaultPlan};
use serde_json::json;

use super::{age_requests, count, reconcile, send, sms};
use crate::harness::wording::{lines_with, stdout_json};
use crate::harness::{Config, Exit, World, recipient};

async fn run(world: &World, config: &Config, line: &str) -> Exit {
    world.nuncio(config, &Vec::from_iter(line.split(' '))).await
}

/// `lost` and `arrived` are parked, and only `arrived` is in the log.
async fn outage(world: &World, config: &Config) {
    let faults = [("lost", Fault::Fail500), ("arrived", Fault::CutAfterAccept)];
    world
        .sandbox
        .script(faults.map(|(key, fault)| (World::reference("sms", key), vec![fault])))
        .await;
    send(world, config, "worker,resolver", &["lost", "arrived"]).await;
    age_requests(world).await;
}

async fn send_control(world: &World, config: &Config) {
    send(world, config, "worker", &["lost", "arrived", "control"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_absence_is_recorded_once_a_later_control_is_listed_and_changes_no_phase() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    outage(&world, &config).await;
    let absent = "provider_request where absent_at is not null";
    reconcile(&world, &config, &[]).await;
    assert_eq!(count(&world, absent).await, 0, "without a control");
    send_control(&world, &config).await;
    reconcile(&world, &config, &["--dry-run"]).await;
    assert_eq!(count(&world, absent).await, 0, "in a dry run");
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["counts"]["in_doubt"], 1, "{report}");
    assert_eq!(count(&world, absent).await, 1);
    assert_eq!(world.row("sms", "lost").await.phase, Parked);

    let explained = run(&world, &config, "explain lost").await.stdout;
    let lead = "Status\n  Probably not sent: not in sms's log at ";
    assert!(explained.contains(lead), "{explained}");
    let found = run(&world, &config, &format!("find {}", recipient("lost")))
        .await
        .stdout;
    assert!(
        lines_with(&found, "lost").contains("Probably not sent: not in sms's log at "),
        "{found}"
    );

    // A resend is a new request, about which the listing says nothing.
    run(
        &world,
        &config,
        "resolve lost --channel sms --resend --reason absent --by ann --yes",
    )
    .await;
    let dates_resend = "provider_request r join entry e on e.id = r.notification_id where r.recorded_at = e.due_at";
    assert_eq!(count(&world, dates_resend).await, 1);
    world
        .sandbox
        .script([(World::reference("sms", "lost"), vec![Fault::Fail500; 2])])
        .await;
    send(
        &world,
        &config,
        "worker,resolver",
        &["lost", "arrived", "control"],
    )
    .await;
    let explained = run(&world, &config, "explain lost").await.stdout;
    assert!(
        explained.contains("not in sms's log") && !explained.contains(lead),
        "{explained}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn resolve_takes_a_listing_under_the_checks_of_a_proof_file() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    outage(&world, &config).await;
    let line =
        "resolve --channel sms --proof-listing --rest resend --reason outage --by ann --json";
    let plan = async || stdout_json(&run(&world, &config, &format!("{line} --dry-run")).await);
    let unchecked = plan().await;
    assert_eq!(
        (&unchecked["sent"], &unchecked["again"]),
        (&json!(1), &json!(0)),
        "{unchecked}"
    );

    send_control(&world, &config).await;
    let log_lag = Some(std::time::Duration::from_hours(1));
    world
        .sandbox
        .plan(FaultPlan {
            log_lag,
            ..FaultPlan::default()
        })
        .await;
    let lagging = plan().await;
    assert_eq!(lagging["again"], 0, "{lagging}");

    world.sandbox.plan(FaultPlan::default()).await;
    let applied = run(&world, &config, &format!("{line} --yes --expect 2")).await;
    assert_eq!(applied.code, Some(0), "{applied:?}");
    assert_eq!(stdout_json(&applied)["file"]["controls"], 1);
    assert_eq!(world.row("sms", "arrived").await.phase, Sent);
    assert_eq!(world.row("sms", "lost").await.phase, Queued);
}
