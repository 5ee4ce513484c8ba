//! Reconciliation after a large outage.

mod concurrency;
mod failing_log;
mod listing;
mod order;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::ledger::backlog::seed;
use crate::harness::{Channel, HttpClient, Sandbox, Supports, World, execute, wait_until};

/// A channel whose provider keeps a punctual log for a day, which can only be searched row by row.
fn logged(mut channel: Channel) -> Channel {
    channel.retention = "24h".into();
    channel.without_listing().with_punctual_log()
}

/// As [`seed`], for messages that the provider has accepted.
async fn seed_sent(world: &World, channel: &str, rows: usize) {
    let (http, url) = (
        HttpClient::new(),
        format!("http://{}/send", world.sandbox.address),
    );
    for id in seed(world, channel, rows).await {
        let body = json!({ "to": "+447900100000", "text": "hello", "reference": id });
        let response = http
            .request(reqwest::Method::POST, &url, body.to_string())
            .await;
        assert!(response.status < 300, "{}", response.text);
    }
}

async fn count(world: &World, condition: &str) -> i64 {
    let sql = AssertSqlSafe(format!(
        "select count(*) from notification where {condition}"
    ));
    sqlx::query_scalar(sql)
        .fetch_one(&world.database.pool)
        .await
        .unwrap()
}

async fn wait_for_rows(world: &World, condition: &str, rows: i64) {
    wait_until(condition, async || {
        (count(world, condition).await >= rows).then_some(())
    })
    .await;
}

async fn lookups(sandbox: &Sandbox) -> u64 {
    sandbox.summary().await["lookups"].as_u64().unwrap()
}

async fn fail_log(sandbox: &Sandbox, log: Value) {
    sandbox
        .plan(serde_json::from_value(json!({ "log": log })).unwrap())
        .await;
}

#[tokio::test]
async fn one_run_proves_an_old_backlog_sent_through_a_throttling_log() {
    let log_limit = "20/s,burst=5".parse().unwrap();
    let world = World::with_sandbox(Settings {
        log_limit,
        ..Settings::default()
    })
    .await;
    let config = world
        .config()
        .channel(logged(Channel::new("sms", AtLeastOnce, Supports::Lookup)));
    seed_sent(&world, "sms", 60).await;
    let ended = world.reconcile(&config, &[]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(
        count(&world, "settled_by = 'look_up' and possible_duplicates = 0").await,
        60
    );
    assert_ne!(world.sandbox.summary().await["lookups_throttled"], 0);
}

#[tokio::test]
async fn an_interrupted_single_run_says_so_and_exits_with_2() {
    let world = World::new().await;
    let mut channel = logged(Channel::new("sms", AtMostOnce, Supports::Lookup));
    channel.provider_extra += "lookup_rate = \"2/s\"";
    let config = world.config().channel(channel);
    seed(&world, "sms", 500).await;
    let job = world.spawn_command(&config, &["reconcile"]);
    wait_until("the first lookup is made", async || {
        (lookups(&world.sandbox).await > 0).then_some(())
    })
    .await;
    let exit = job.stop().await;
    assert_eq!(exit.code, Some(2), "{exit:?}");
    assert!(exit.stderr.contains("reconcile: interrupted"), "{exit:?}");
}

#[tokio::test]
async fn resends_stay_within_max_resends_and_follow_two_lookups_each() {
    let world = World::new().await;
    let mut config = world.config().channel(logged(Channel::new(
        "sms",
        AtLeastOnce,
        Supports::FuzzyLookup,
    )));
    let toml = config
        .toml()
        .replace("[resolver]", "[resolver]\nmax_resends = 5");
    config.whole = Some(toml.replace("every = \"200ms\"", "every = \"1h\""));
    seed(&world, "sms", 40).await;
    let mut job = world.spawn_command(&config, &["reconcile", "--every", "200ms"]);
    wait_for_rows(&world, "empty_reads = 2 or phase = 'queued'", 40).await;
    job.kill().await;
    assert_eq!(count(&world, "phase = 'queued'").await, 5);

    config.whole = Some(toml);
    assert_eq!(world.reconcile(&config, &[]).await.code, Some(0));
    assert_eq!(
        count(&world, "phase = 'queued' and possible_duplicates = 1").await,
        40
    );
    assert_eq!(lookups(&world.sandbox).await, 80);
}

#[tokio::test]
async fn a_killed_workers_claim_overtakes_a_backlog_at_the_same_provider() {
    let world = World::new().await;
    let mut channel = logged(Channel::new("sms", AtMostOnce, Supports::Lookup));
    channel.provider_extra += "lookup_rate = \"2/s\"";
    let config = world.config().channel(channel);
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    world.publisher(&config).await.send("sms", "fresh").await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "fresh"), 1)
        .await;
    worker.kill().await;
    seed(&world, "sms", 2000).await;
    let resolver = world.start_with_roles(&config, "resolver").await;
    wait_for_rows(&world, "phase = 'queued'", 1).await;

    execute(
        &world,
        "update entry set last_request_at = now() where key = 'fresh'; update claim_batch set lease_ends = now()",
    )
    .await;
    wait_for_rows(&world, "doubt_cause = 'worker_lost'", 1).await;
    // Skips the worker's grace period.
    execute(
        &world,
        "update entry set due_at = now() where key = 'fresh' and phase = 'sending'",
    )
    .await;
    wait_for_rows(&world, "key = 'fresh' and phase = 'sent'", 1).await;
    let held = count(&world, "phase = 'sending' and due_at > now()").await;
    assert!(
        held < 16,
        "{held} rows are held for a log that serves 2 a second"
    );

    let backlog = wait_until("the stuck list has an estimate", async || {
        let list = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        let backlog = serde_json::from_str::<Value>(&list.stdout).unwrap()["backlog"][0].take();
        backlog["seconds_left"].is_u64().then_some(backlog)
    })
    .await;
    assert!(backlog["rows"].as_u64() > Some(1000), "{backlog}");
    assert_eq!(resolver.stop().await.code, Some(0));
    assert_eq!(
        count(&world, "phase = 'sending' and due_at > now()").await,
        0,
        "a stop releases waiting rows"
    );
}

#[tokio::test]
async fn a_hanging_log_delays_neither_another_provider_nor_its_own_replays() {
    let world = World::new().await;
    let slow = Sandbox::serve(Settings::default()).await;
    let plan = json!({ "log": { "fail": "hang" }, "script": { "*": [Fault::CutAfterAccept] } });
    slow.plan(serde_json::from_value(plan).unwrap()).await;
    let hanging = Channel::new("slow", AtMostOnce, Supports::ReplayAndLookup)
        .provider_at(slow.address)
        .timeouts("5m", "6m");
    let quick = Channel::new("quick", AtMostOnce, Supports::Lookup);
    let config = world
        .config()
        .pool(1)
        .grace("6m")
        .channel(logged(hanging))
        .channel(logged(quick));
    seed(&world, "slow", 300).await;
    let mut worker = world.start(&config).await;
    wait_until("a lookup hangs", async || {
        (lookups(&slow).await > 0).then_some(())
    })
    .await;
    seed(&world, "quick", 20).await;
    world.publisher(&config).await.send("slow", "fresh").await;
    wait_for_rows(&world, "channel = 'quick' and phase = 'sent'", 20).await;
    let row = world
        .wait_for_row("sent", "slow", "fresh", |row| row.phase == Phase::Sent)
        .await;
    assert_eq!(row.settled_by.as_deref(), Some("replay"));
    worker.kill().await;
}
