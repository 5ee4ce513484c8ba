//! What rules, dashboard and runbook ask for is what a worker serves.

use std::time::Duration;

use nuncio::domain::breaker::TripCause;
use nuncio::domain::outcome::Doubt;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::ledger::control::pauses::PauseTarget;
use serde_json::{Value, json};

use super::metric_names::{labels_used, metrics};
use super::prometheus::Prometheus;
use super::{ALERTS, DASHBOARD, rules};
use crate::harness::{Channel, Config, Gives, World, wait_until};
use crate::ledger;
use crate::ops::harness::{Harness, notification};
use crate::ops::health::{Sent, collect, record_reconciliation};

/// Labels that Prometheus adds to what it scrapes, or to an alert.
const OF_PROMETHEUS: [&str; 7] = [
    "cluster",
    "namespace",
    "job",
    "instance",
    "pod",
    "alertname",
    "severity",
];

/// A configuration with which there is something of everything to count.
fn config(world: &World) -> Config {
    let limited = Channel {
        more_of_provider: "rate = \"100/s\"".into(),
        ..Channel::new("sms", AtMostOnce, Gives::Nothing)
    };
    let in_order = Channel::new("steps", AtLeastOnce, Gives::Nothing).line("ordering = \"strict\"");
    let mut config = world.config().channel(limited).channel(in_order);
    config.end = format!(
        "[events]\nexchange = \"{}.events\"\n[events.webhook]\nurl = \"http://{}/none\"\nsecret = \"whsec_{}\"\n",
        config.exchange(),
        world.sandbox.address,
        "bm90IGEgc2VjcmV0IGF0IGFsbCwgZm9yIHRlc3Rz"
    );
    let url = &world.database.url;
    config.end += &format!("[intake]\nlisten = \"127.0.0.1:0\"\n[outbox.shop]\nurl = \"{url}\"\n");
    // Not installed, so it has a finding.
    config.end += &format!("[outbox.billing]\nurl = \"{url}\"\nschema = \"billing\"\n");
    config
}

/// Leaves something in doubt, parked and behind, closes a provider, and pauses another and its channel.
async fn spoil(world: &World) {
    let ledger = Harness {
        ledger: ledger::open(world, 1),
        pool: world.database.pool.clone(),
        url: world.database.url.to_string(),
    };
    ledger.parked("parked", Doubt::Timeout).await;
    ledger.doubtful("doubtful").await;
    ledger.accept(notification("old-sms", "left-behind")).await;
    let undelivered = Sent {
        provider: "sms",
        ..Sent::new(20, Some("undelivered"))
    };
    undelivered.insert(&ledger).await;
    collect(&ledger).await;
    record_reconciliation(&ledger, "sms", 0, json!({})).await;
    let (hour, why) = (Duration::from_secs(3600), "HTTP 401");
    let closed = ledger
        .ledger
        .mark_unavailable("sms", TripCause::Account, why, hour, 1);
    assert!(closed.await.expect("the ledger answers"));
    for part in [PauseTarget::Channel, PauseTarget::Provider] {
        let paused = ledger.ledger.pause(part, "steps", None, "ann", "a test");
        paused.await.expect("the ledger answers");
    }
}

/// Whether some series has this name, and these labels.
fn is_served(series: &[Value], name: &str, labels: &[(String, Vec<String>)]) -> bool {
    // A histogram is named without what its series end in.
    let parts = [name.to_owned(), format!("{name}_count")];
    let is_of_it = |one: &&Value| parts.iter().any(|part| one["__name__"] == **part);
    let of_name: Vec<&Value> = series.iter().filter(is_of_it).collect();
    let has = |(label, values): &(String, Vec<String>)| {
        OF_PROMETHEUS.contains(&&**label)
            || match values.is_empty() {
                true => of_name.iter().any(|one| one[label].is_string()),
                false => values
                    .iter()
                    .all(|value| of_name.iter().any(|one| one[label] == **value)),
            }
    };
    !of_name.is_empty() && labels.iter().all(has)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_that_rules_dashboard_and_runbook_name_is_served_with_its_labels() {
    let world = World::new().await;
    let config = config(&world);
    spoil(&world).await;
    let install = ["outbox", "install", "--apply", "shop"];
    assert_eq!(world.nuncio(&config, &install).await.code, Some(0));
    let roles = "worker,resolver,events,intake,outbox";
    let mut worker = world.start_as(&config, roles).await;
    let prometheus = Prometheus::scraping(worker.address().await).await;

    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels
        .iter()
        .filter_map(|panel| panel["targets"].as_array())
        .flatten();
    let queries: Vec<(&str, &str)> = targets
        .map(|target| {
            ["expr", "legendFormat"].map(|part| target[part].as_str().unwrap_or_default())
        })
        .map(|[query, legend]| (query, legend))
        .collect();
    assert!(queries.len() > 15, "{queries:?}");
    for (query, _) in &queries {
        let query = query
            .replace("$__rate_interval", "1m")
            .replace("$cluster", ".*")
            .replace("$namespace", ".*")
            .replace("$job", ".*");
        // At rest a worker has nothing above a limit.
        let without_limit = query.trim_end_matches(" > 0");
        prometheus.finds(without_limit).await;
    }

    let all = [("match[]", "{__name__=~\"nuncio_.*\"}")];
    let series = prometheus.ask("series", &all).await.expect("it is ready");
    let series = series.as_array().expect("series");
    let runbook = crate::docs::references::page("runbook.md");
    let mut missing = Vec::new();
    for text in [ALERTS, DASHBOARD, &runbook] {
        let text = text.replace("\\\"", "\"");
        let named = metrics(&text);
        assert!(named.len() > 10, "named in another way? {named:?}");
        let unknown = named
            .into_iter()
            .filter(|of| !is_served(series, &of.name, &of.labels));
        missing.extend(unknown.map(|of| format!("{of:?}")));
    }
    let texts = rules().map(str::to_owned);
    let texts = texts.chain(
        queries
            .iter()
            .map(|(query, legend)| format!("{query} {legend}")),
    );
    for text in texts {
        let of = metrics(&text);
        for label in labels_used(&text) {
            let label = (label, Vec::new());
            if !of
                .iter()
                .any(|of| is_served(series, &of.name, std::slice::from_ref(&label)))
            {
                missing.push(format!("{}: {text}", label.0));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "no worker serves this:\n{}",
        missing.join("\n")
    );

    wait_until("every rule can be evaluated", async || {
        let data = prometheus.ask("rules", &[]).await?;
        let rules = data["groups"][0]["rules"].as_array()?.clone();
        let faults: Vec<&Value> = rules
            .iter()
            .filter(|rule| rule["health"] == "err")
            .collect();
        assert!(faults.is_empty(), "{faults:#?}");
        rules
            .iter()
            .all(|rule| rule["health"] == "ok")
            .then_some(())
    })
    .await;
    worker.stop().await;
}
