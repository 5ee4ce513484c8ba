//! When failed lookups leave a row to the policy, and when they do not.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::{count, fail_log, logged, lookups, seed_sent, wait_for_rows};
use crate::harness::ledger::backlog::seed;
use crate::harness::{Channel, Config, Supports, World, execute};

fn config(world: &World, resolve_within: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Lookup)
        .setting(&format!("resolve_within = {resolve_within:?}"));
    world.config().channel(logged(channel))
}

#[tokio::test]
async fn single_runs_stop_at_a_failing_log_and_accumulate_its_downtime() {
    let world = World::new().await;
    let config = config(&world, "1h");
    fail_log(&world.sandbox, json!({ "fail": "500" })).await;
    seed(&world, "sms", 100).await;
    // The second run follows a long downtime, which alone proves nothing.
    for (code, parked) in [(0, 0), (0, 0), (1, 100)] {
        let ended = world.reconcile(&config, &["--json"]).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        let report: Value = serde_json::from_str(&ended.stdout).unwrap();
        assert_eq!(
            report["backlog"][0]["log_failing_seconds"].is_u64(),
            parked == 0,
            "{report}"
        );
        assert_eq!(count(&world, "phase = 'parked'").await, parked);
        execute(
            &world,
            "update lookup_failure set failed_at = failed_at - interval '90 minutes';
             update entry set due_at = now() where phase = 'sending'",
        )
        .await;
    }
    assert_eq!(lookups(&world.sandbox).await, 15);
}

#[tokio::test]
async fn a_log_that_only_throttles_leaves_the_rows_to_the_policy() {
    let world = World::new().await;
    fail_log(&world.sandbox, json!({ "fail": "429" })).await;
    seed(&world, "sms", 300).await;
    let resolver = world
        .start_with_roles(&config(&world, "2s"), "resolver")
        .await;
    wait_for_rows(&world, "phase = 'parked'", 300).await;
    resolver.stop().await;
}

#[tokio::test]
async fn an_earlier_outage_does_not_count_against_a_new_backlog_or_recovered_log() {
    for (last_failure, failures) in [("1 day", 1), ("1 second", 0)] {
        let world = World::new().await;
        seed_sent(&world, "sms", 20).await;
        fail_log(&world.sandbox, json!({ "fail": "500", "times": failures })).await;
        sqlx::query("insert into lookup_failure values ('sms', $1, 7200, now() - $2::interval)")
            .bind(uuid::Uuid::nil())
            .bind(last_failure)
            .execute(&world.database.pool)
            .await
            .unwrap();
        let resolver = world
            .start_with_roles(&config(&world, "1h"), "resolver")
            .await;
        world.wait_until_terminal(20).await;
        resolver.stop().await;
        assert_eq!(count(&world, "phase = 'sent'").await, 20);
    }
}

#[tokio::test]
async fn a_row_whose_lookup_always_fails_is_parked_without_affecting_others() {
    let world = World::new().await;
    let unreadable = seed(&world, "sms", 3000).await[0].to_string();
    execute(
        &world,
        "update entry set expires_at = now() + interval '1 hour' where key = '1'",
    )
    .await;
    let log = axum::Router::new().fallback(async move |uri: axum::http::Uri| {
        let records = if uri.to_string().contains(&unreadable) {
            json!("unreadable")
        } else {
            json!([])
        };
        axum::Json(json!({ "records": records }))
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = config(&world, "2s");
    config.channels[0].provider = listener.local_addr().ok();
    config.channels[0].provider_extra += "lookup_rate = \"10/s\"";
    tokio::spawn(axum::serve(listener, log).into_future());
    let resolver = world.start_with_roles(&config, "resolver").await;
    wait_for_rows(&world, "key = '1' and phase = 'parked'", 1).await;
    resolver.stop().await;
    assert_eq!(count(&world, "phase = 'parked'").await, 1);
}
