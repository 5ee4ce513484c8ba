//! Rules and dashboard in a Prometheus that adds labels to each pod, or that scrapes several installations.

use std::path::Path;
use std::process::Command;

use regex::Regex;
use serde_json::Value;

use super::{ALERTS, DASHBOARD, prometheus, rules, run};

const SCENARIOS: &str = include_str!("../../../deploy/alerts.yaml");

#[test]
fn labels_that_differ_between_pods_change_no_alert() {
    let instance = Regex::new(r#"instance="(\w+)""#).unwrap();
    let labels = r#"instance="$1",node="node-$1",pod_template_hash="hash-$1""#;
    let scenarios = instance.replace_all(SCENARIOS, labels);
    let scenarios = scenarios.replace("../../deploy/alerts.yaml", "rules.yaml");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("alerts-with-pod-labels");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("rules.yaml"), ALERTS).unwrap();
    std::fs::write(directory.join("scenarios.yaml"), scenarios).unwrap();
    let output = run(Command::new(prometheus::program("promtool"))
        .args(["test", "rules"])
        .arg(directory.join("scenarios.yaml")));
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn every_rule_groups_and_joins_by_installation() {
    let grouping = Regex::new(r"\b(by|on|without|ignoring) ?\(([^)]+)\)").unwrap();
    for rule in rules() {
        assert!(grouping.is_match(rule), "{rule}");
        for found in grouping.captures_iter(rule) {
            assert!(matches!(&found[1], "by" | "on"), "{rule}");
            assert!(found[2].starts_with("cluster, namespace, job"), "{rule}");
        }
    }
}

#[test]
fn every_dashboard_query_selects_the_chosen_installations() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let metric = Regex::new(r"\bnuncio_\w+").unwrap();
    let selector = r#"{cluster=~"$cluster",namespace=~"$namespace",job=~"$job""#;
    let panels = dashboard["panels"].as_array().unwrap().iter();
    for target in panels
        .filter_map(|panel| panel["targets"].as_array())
        .flatten()
    {
        let query = target["expr"].as_str().unwrap();
        for found in metric.find_iter(query) {
            assert!(query[found.end()..].starts_with(selector), "{query}");
        }
    }
}
