//! A worker serves every metric that the alerts, the dashboard and the runbook use.

use std::time::Duration;

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::domain::send::breaker::TripCause;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::operator::pauses::PauseTarget;
use serde_json::{Value, json};

use super::metric_names::{labels_used, metrics};
use super::prometheus::Prometheus;
use super::{ALERTS, DASHBOARD, rules};
use crate::harness::ledger::fresh::{Harness, notification};
use crate::harness::ledger::health::record_reconciliation;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, ledger, wait_until};

/// Labels that Prometheus adds to scraped series or to alerts.
const PROMETHEUS_LABELS: [&str; 7] = [
    "cluster",
    "namespace",
    "job",
    "instance",
    "pod",
    "alertname",
    "severity",
];

/// A configuration that exercises every metric.
fn config(world: &World) -> Config {
    let limited = Channel {
        provider_extra: "rate = \"100/s\"".into(),
        ..Channel::new("sms", AtMostOnce, Supports::Nothing)
    };
    let in_order =
        Channel::new("steps", AtLeastOnce, Supports::Nothing).setting("ordering = \"strict\"");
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

/// Creates doubtful, parked and orphaned rows, an unavailable provider, and a paused provider and channel.
async fn create_problems(world: &World) {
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
    let (hour, detail) = (Duration::from_hours(1), "HTTP 401");
    let marked = ledger
        .ledger
        .mark_unavailable("sms", TripCause::Account, detail, hour, 1);
    assert!(marked.await.expect("the query succeeds"));
    for target in [PauseTarget::Channel, PauseTarget::Provider] {
        let paused = ledger.ledger.pause(target, "steps", None, "ann", "a test");
        paused.await.expect("the query succeeds");
    }
}

/// Whether some series has this name, and these labels.
fn is_served(series: &[Value], name: &str, labels: &[(String, Vec<String>)]) -> bool {
    // A histogram is referred to without its series' suffix.
    let parts = [name.to_owned(), format!("{name}_count")];
    let has_name = |candidate: &&Value| parts.iter().any(|part| candidate["__name__"] == **part);
    let matching: Vec<&Value> = series.iter().filter(has_name).collect();
    let has = |(label, values): &(String, Vec<String>)| {
        PROMETHEUS_LABELS.contains(&&**label)
            || match values.is_empty() {
                true => matching
                    .iter()
                    .any(|candidate| candidate[label].is_string()),
                false => values
                    .iter()
                    .all(|value| matching.iter().any(|candidate| candidate[label] == **value)),
            }
    };
    !matching.is_empty() && labels.iter().all(has)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_in_alerts_dashboard_and_runbook_is_served_with_its_labels() {
    let world = World::new().await;
    let config = config(&world);
    create_problems(&world).await;
    let install = ["outbox", "install", "--apply", "shop"];
    assert_eq!(world.nuncio(&config, &install).await.code, Some(0));
    let roles = "worker,resolver,events,intake,outbox";
    let mut worker = world.start_with_roles(&config, roles).await;
    let prometheus = Prometheus::scraping(&[worker.address().await]).await;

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
        // An idle worker exceeds no threshold.
        let without_threshold = query.trim_end_matches(" > 0");
        prometheus.wait_for_result(without_threshold).await;
    }

    let all = [("match[]", "{__name__=~\"nuncio_.*\"}")];
    let series = prometheus
        .get("series", &all)
        .await
        .expect("Prometheus is ready");
    let series = series.as_array().expect("series");
    let runbook = crate::harness::manual::page("runbook.md");
    let mut missing = Vec::new();
    for text in [ALERTS, DASHBOARD, runbook] {
        let text = text.replace("\\\"", "\"");
        let references = metrics(&text);
        assert!(
            references.len() > 10,
            "too few metrics; has their format changed? {references:?}"
        );
        let unknown = references
            .into_iter()
            .filter(|metric| !is_served(series, &metric.name, &metric.labels));
        missing.extend(unknown.map(|metric| format!("{metric:?}")));
    }
    let texts = rules().map(str::to_owned);
    let texts = texts.chain(
        queries
            .iter()
            .map(|(query, legend)| format!("{query} {legend}")),
    );
    for text in texts {
        let used = metrics(&text);
        for label in labels_used(&text) {
            let label = (label, Vec::new());
            if !used
                .iter()
                .any(|metric| is_served(series, &metric.name, std::slice::from_ref(&label)))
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
        let data = prometheus.get("rules", &[]).await?;
        let rules = data["groups"][0]["rules"].as_array()?.clone();
        let errors: Vec<&Value> = rules
            .iter()
            .filter(|rule| rule["health"] == "err")
            .collect();
        assert!(errors.is_empty(), "{errors:#?}");
        rules
            .iter()
            .all(|rule| rule["health"] == "ok")
            .then_some(())
    })
    .await;
    worker.stop().await;
}
