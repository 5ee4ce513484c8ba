//! An outbox that is not relayed shows in `check`, `list --stuck`, the console, readiness and the metrics.

use nuncio::domain::phase::Phase::Sent;

use super::relays::{behind_proxy, with_url};
use super::{ROLES, set_up};
use crate::harness::ledger::health::findings;
use crate::harness::wording::stdout_json;
use crate::harness::{Config, Flow, HttpClient, World, execute, wait_until};

const SEND: &str =
    r#"select shop.send('sms', 'order/43', '{"to": "+442079460018", "text": "On its way"}')"#;

/// Waits until `list --stuck` has these findings, and `text` in its output.
async fn wait_for_findings(world: &World, config: &Config, expected: &[&str], text: &str) {
    wait_until(&format!("the findings are {expected:?}"), async || {
        let list = world.nuncio(config, &["list", "--stuck", "--json"]).await;
        (findings(&list.stdout) == expected && list.stdout.contains(text)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_hidden_by_row_level_security_are_reported_until_a_policy_allows_them() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let user = format!("relay_{}", world.broker.prefix.replace(['.', '-'], "_"));
    let grants = format!(
        "create role {user} login password 'secret';
         grant usage on schema shop to {user};
         grant select, update, delete on shop.outbox to {user};
         alter table shop.outbox enable row level security;
         {SEND}"
    );
    execute(&world, &grants).await;
    let mut url = world.database.url.clone();
    url.set_username(&user).unwrap();
    url.set_password(Some("secret")).unwrap();
    let config = with_url(&world, &config, &url);
    let check = async || stdout_json(&world.nuncio(&config, &["check", "--json"]).await);
    assert_eq!(check().await["ok"], false);

    let mut worker = world.spawn(&config, &["--role", ROLES]);
    worker.wait_for_log("row-level security").await;
    let critical = ["critical outbox_unreadable - 0"];
    wait_for_findings(&world, &config, &critical, "create policy").await;
    let readiness = worker.readiness().await;
    assert_eq!(readiness.status, 503);
    assert_eq!(readiness.json()["outboxes"]["shop"], false);
    let metrics = worker.metrics().await;
    assert!(metrics.sum("nuncio_outbox_errors_total", "outbox=\"shop\"") > 0.0);

    let partial = "create policy sms on shop.outbox using (channel = 'sms')";
    execute(&world, partial).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.ready().await;
    wait_for_findings(&world, &config, &["warning outbox_unreadable - 0"], "").await;
    let report = check().await;
    assert_eq!(report["ok"], true, "{report}");

    let warnings = report["warnings"].as_array().unwrap().iter();
    let mut commands = warnings.flat_map(|warning| warning.as_str().unwrap().split('`'));
    let remedy = commands.find(|part| part.starts_with("create policy"));
    execute(&world, remedy.expect("the warning has the remedy")).await;
    wait_for_findings(&world, &config, &[], "").await;
    worker.stop().await;
    execute(&world, &format!("drop owned by {user}; drop role {user}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_outbox_is_reported_and_leaves_the_http_api_ready() {
    let world = World::new().await;
    let (mut config, proxy) = behind_proxy(&world, &set_up(&world).await).await;
    config.end += "[intake]\nlisten = \"127.0.0.1:0\"\n[console]\nlisten = \"127.0.0.1:0\"\n";
    let critical = ["critical outbox_unreadable - 0"];
    wait_for_findings(&world, &config, &critical, "No process").await;
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox,console")
        .await;
    wait_for_findings(&world, &config, &[], "").await;

    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    wait_for_findings(&world, &config, &critical, "cannot be read").await;
    let readiness = wait_until("readiness reports the outbox", async || {
        let readiness = worker.readiness().await;
        (readiness.json()["outboxes"]["shop"] == false).then_some(readiness)
    });
    assert_eq!(readiness.await.status, 200);
    let line = worker.wait_for_log("console listening").await;
    let console = format!("http://{}/", line.split_once("address=").unwrap().1.trim());
    wait_until("the console reports the outbox", async || {
        let page = HttpClient::new().get(&console).await.text;
        page.contains("Outbox shop cannot be read").then_some(())
    })
    .await;

    execute(&world, SEND).await;
    proxy.set_flow(Flow::Pass);
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    wait_for_findings(&world, &config, &[], "").await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_outbox_rows_are_reported_with_their_count_and_age() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let undeletable = format!(
        "create function shop.keep() returns trigger language plpgsql
            as 'begin perform pg_sleep(0.2); return null; end';
         create trigger keep before delete on shop.outbox for each row execute function shop.keep();
         {SEND}; update shop.outbox set at = at - interval '10 min'"
    );
    execute(&world, &undeletable).await;
    let relay = world.start_with_roles(&config, "outbox").await;
    wait_for_findings(&world, &config, &["critical outbox_delayed - 1"], "").await;

    // Every process reports the gauges, from its start.
    let mut resolver = world.start_with_roles(&config, "resolver").await;
    let metrics = wait_until("the backlog is in the metrics", async || {
        let metrics = resolver.metrics().await;
        (metrics.has("nuncio_outbox_oldest_row_seconds")).then_some(metrics)
    });
    let (metrics, shop) = (metrics.await, "outbox=\"shop\"");
    assert_eq!(metrics.sum("nuncio_outbox_waiting_rows", shop), 1.0);
    assert!(metrics.sum("nuncio_outbox_oldest_row_seconds", shop) >= 600.0);
    assert_eq!(metrics.sum("nuncio_health_finding", shop), 1.0);
    resolver.stop().await;
    relay.stop().await;
}
