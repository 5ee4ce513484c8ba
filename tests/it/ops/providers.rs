//! `nuncio providers try` probes an unavailable provider.

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::{Fault, FaultPlan};
use serde_json::Value;

use crate::harness::wording::last_line;
use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn providers_try_probes_at_once_and_reports_the_result() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let unauthorized = FaultPlan {
        rates: [(Fault::Unauthorized, 1.0)].into(),
        ..FaultPlan::default()
    };
    world.sandbox.plan(unauthorized).await;
    let worker = world.start(&config).await;
    let messages = (0..10).map(|n| ("sms".to_owned(), n.to_string()));
    publisher.send_all(messages).await;
    // Postpone the next automatic probe by an hour.
    let postpone_probe = async || {
        let done = sqlx::query("update closed_provider set opens_at = now() + interval '1 hour'");
        let done = done.execute(&world.database.pool).await;
        done.expect("the update succeeds").rows_affected()
    };
    wait_until("the provider is unavailable", async || {
        (postpone_probe().await == 1).then_some(())
    })
    .await;
    let run = async |line: &[&str]| world.nuncio(&config, line).await;

    let listed = wait_until("all messages are waiting", async || {
        let listed = run(&["list", "--json"]).await.stdout;
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        let waiting = &listed["waiting"][0];
        let sum = waiting["rows"].as_u64()? + waiting["messages"].as_u64()?;
        (sum == 10).then_some(listed)
    })
    .await;
    assert_eq!(listed["closed_providers"][0]["cause"], "account_refused");

    let failed = run(&["providers", "try", "sms"]).await;
    assert_eq!(failed.code, Some(1), "{failed:?}");
    // The rest of the line depends on how much of the pause is left.
    let result = last_line(&failed.stdout);
    insta::assert_snapshot!(result.split(" Recovery:").next().expect("a result"), @"The test failed. Provider sms has been unavailable since TIME (SPAN): it refuses the account (HTTP 401); check credentials, account and URL.");
    postpone_probe().await;
    world.sandbox.plan(FaultPlan::default()).await;
    let recovered = run(&["providers", "try", "sms"]).await;
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    world.wait_until_terminal(10).await;
    assert_eq!(run(&["providers", "try", "smss"]).await.code, Some(64));
    assert_eq!(run(&["providers", "--json"]).await.code, Some(0));
    worker.stop().await;
    world.audit(&config).await;
}
