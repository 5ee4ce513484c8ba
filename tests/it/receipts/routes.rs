//! Workers learn how their routes deliver, report a change, and avoid a route that a spare beats.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use nuncio::domain::health::route::DeliveryRoute;
use nuncio::domain::health::route::sample::{Observation, RouteEvent};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{FaultPlan, Settings};
use serde_json::{Value, json};

use crate::harness::{Channel, Config, Publisher, Sandbox, Supports, World, wait_until};

/// The providers are `codes` and `spare`. Only the channel `codes` has `resend`, and `alone` has no spare.
fn config(world: &World, spare: &Sandbox, resend: &str) -> Config {
    let mut config = world.config().receipts();
    for mut channel in [
        Channel::new("codes", AtLeastOnce, Supports::Nothing)
            .fallback("spare", spare.address)
            .setting(resend),
        Channel::new("once", AtMostOnce, Supports::Nothing),
        Channel::new("alone", AtMostOnce, Supports::Nothing),
        Channel::new("news", AtMostOnce, Supports::Nothing).setting("category = \"news\""),
    ] {
        channel.kind = "email";
        config = config.channel(channel);
    }
    let toml = config
        .toml()
        .replace(r#"["once"]"#, r#"["codes", "spare"]"#)
        .replace(r#"["news"]"#, r#"["codes", "spare"]"#)
        .replace(r#"["alone"]"#, r#"["codes"]"#)
        .replace(".statuses]", ".statuses]\ncauses.route = 8");
    config.whole = Some(toml);
    config
}

/// Sends to `count` new addresses at a domain, and returns the provider of the last.
async fn send(
    world: &World,
    publisher: &Publisher,
    channel: &str,
    domain: &str,
    count: usize,
) -> String {
    let mut provider = String::new();
    for _ in 0..count {
        let to = format!("user{}@{domain}", world.rows().await.len());
        let message = json!({"version": 1, "key": to, "to": to, "subject": "Hi", "text": "Hi"});
        publisher.json(channel, &message).await;
        provider = world
            .wait_for_row("is sent", channel, &to, |row| row.phase == Phase::Sent)
            .await
            .provider;
    }
    provider
}

/// The channel, provider, domain and count of each finding with this code, as JSON. `None` if there is none.
async fn findings(world: &World, config: &Config, code: &str) -> Option<Value> {
    let listed = world.nuncio(config, &["list", "--stuck", "--json"]).await;
    let status: Value = serde_json::from_str(&listed.stdout).expect("JSON");
    let found = status["health"]
        .as_array()?
        .iter()
        .filter(|it| it["code"] == code);
    let mut found = Vec::from_iter(
        found.map(|it| json!([it["channel"], it["provider"], it["domain"], it["count"]])),
    );
    found.sort_by_key(Value::to_string);
    (!found.is_empty()).then(|| found.into())
}

fn failing(domain: &str) -> FaultPlan {
    FaultPlan {
        undelivered: vec![format!("@{domain},code=8").parse().expect("a rule")],
        ..FaultPlan::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirming_route_without_receipts_is_late_also_after_a_restart() {
    let (world, spare) = (
        World::new().await,
        Sandbox::serve(Settings::default()).await,
    );
    let config = config(&world, &spare, "");
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let (publisher, ledger) = (
        world.publisher(&config).await,
        crate::harness::ledger::open(&world, 1),
    );
    world.sandbox.post_receipts_to(&mut worker, "codes").await;
    send(&world, &publisher, "alone", "gmail.com", 10).await;
    let confirms = async || {
        let profiles = ledger.route_profiles().await.unwrap();
        profiles
            .usually_reports_within("codes", "ann@gmail.com", Duration::MAX)
            .then_some(())
    };
    wait_until("the route confirms", &confirms).await;
    worker.stop().await;

    world
        .sandbox
        .plan(FaultPlan {
            drop_receipts: 1.0,
            ..FaultPlan::default()
        })
        .await;
    let _worker = world.start_with_roles(&config, "worker").await;
    for channel in ["news", "alone"] {
        send(&world, &publisher, channel, "gmail.com", 3).await;
    }
    let age = "update acceptance set at = at - interval '61 s'; update entry set settled_at = settled_at - interval '61 s'";
    sqlx::raw_sql(age)
        .execute(&world.database.pool)
        .await
        .unwrap();
    let late = async || findings(&world, &config, "late_delivery").await;
    assert_eq!(
        wait_until("the route is late", &late).await,
        json!([[null, "codes", "gmail.com", 3]])
    );
    assert_eq!(confirms().await, Some(()));
    world
        .nuncio(
            &config,
            &[
                "ack",
                "late_delivery",
                "--provider",
                "codes",
                "--reason",
                "known",
            ],
        )
        .await;
    assert_eq!(late().await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_without_a_category_avoid_a_domain_that_only_the_spare_reaches() {
    let (world, spare) = (
        World::new().await,
        Sandbox::serve(Settings::default()).await,
    );
    let config = config(&world, &spare, "resend.undelivered = true");
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let (publisher, ledger) = (
        world.publisher(&config).await,
        crate::harness::ledger::open(&world, 1),
    );
    world.sandbox.post_receipts_to(&mut worker, "codes").await;
    spare.post_receipts_to(&mut worker, "spare").await;
    world.sandbox.plan(failing("gmail.com")).await;
    send(&world, &publisher, "codes", "gmail.com", 3).await;
    worker
        .wait_for_log("the channel prefers its other providers")
        .await;
    for (channel, domain, provider) in [
        ("codes", "gmail.com", "spare"),
        ("once", "gmail.com", "spare"),
        ("news", "gmail.com", "codes"),
        ("codes", "example.org", "codes"),
    ] {
        assert_eq!(
            send(&world, &publisher, channel, domain, 1).await,
            provider,
            "{channel} {domain}"
        );
    }
    let avoided = json!([
        ["codes", "codes", "gmail.com", 0],
        ["once", "codes", "gmail.com", 0]
    ]);
    assert_eq!(
        findings(&world, &config, "provider_avoided").await,
        Some(avoided)
    );
    let until = async |channel: &str| {
        let avoided = ledger.availability_snapshot().await.unwrap().avoided;
        avoided
            .iter()
            .find(|it| it.route.channel == channel)
            .map(|it| it.until)
    };
    let first = until("codes").await.unwrap();
    assert_eq!((until("once").await.unwrap() - first).num_minutes(), 5);

    world.nuncio(&config, &["providers", "try", "codes"]).await;
    let returns =
        async || (send(&world, &publisher, "codes", "gmail.com", 1).await == "codes").then_some(());
    wait_until("the channel returns", returns).await;
    let second = wait_until("one rescue renews the detour", async || {
        until("codes").await
    })
    .await;
    assert!((second - first).num_minutes() >= 15);
    let failures = findings(&world, &config, "undelivered").await;
    assert_eq!(
        failures,
        Some(json!([[null, "codes", "gmail.com", 4]])),
        "the resends hide no failure"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_that_only_the_log_reports_has_its_cause() {
    let (world, spare) = (
        World::new().await,
        Sandbox::serve(Settings::default()).await,
    );
    let config = config(&world, &spare, "");
    let _worker = world.start_with_roles(&config, "worker").await;
    world.sandbox.plan(failing("gmail.com")).await;
    send(
        &world,
        &world.publisher(&config).await,
        "alone",
        "gmail.com",
        1,
    )
    .await;
    let cause = wait_until("the failure is recorded", async || {
        world
            .nuncio(
                &config,
                &[
                    "reconcile",
                    "--full",
                    "--since",
                    "10m",
                    "--provider",
                    "codes",
                ],
            )
            .await;
        let cause = sqlx::query_scalar::<_, Option<String>>("select cause from provider_request");
        cause.fetch_optional(&world.database.pool).await.unwrap()
    });
    assert_eq!(cause.await.as_deref(), Some("route"));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_workers_lose_no_observation() {
    let world = World::new().await;
    let ledger = crate::harness::ledger::open(&world, 4);
    ledger.migrate().await.unwrap();
    let now = ledger.now().await.unwrap();
    let route = DeliveryRoute {
        provider: "p0".into(),
        destination: "US".into(),
    };
    let record = |recipient| {
        let event = RouteEvent::Prompt(Duration::from_secs(4));
        let observed = [(
            route.clone(),
            vec![Observation {
                accepted_at: now,
                recipient,
                event,
            }],
        )];
        ledger.record_route_observations(observed.into(), now, |_, _| BTreeMap::new())
    };
    for (workers, has_ten) in [(0..9, false), (9..10, true)] {
        try_join_all(workers.map(record)).await.unwrap();
        let profiles = ledger.route_profiles().await.unwrap();
        let within = |seconds| {
            profiles.usually_reports_within("p0", "+14155552000", Duration::from_secs(seconds))
        };
        assert_eq!([3, 4].map(within), [false, has_ten]);
    }
}
