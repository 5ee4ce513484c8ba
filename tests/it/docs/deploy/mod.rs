//! The deployment files: alert rules, dashboard, kustomize base and image.

mod image;
mod installations;
mod kubernetes;
mod metric_names;
mod outages;
mod outcomes;
mod prometheus;
mod served_metrics;

use std::path::Path;
use std::process::{Command, Output};

use nuncio::domain::health::FindingCode;
use nuncio::health::findings::urgency::Urgency;
use serde_json::json;

use crate::docs::references::link_resolves;
use nuncio::health::findings::definition;

const ALERTS: &str = include_str!("../../../../deploy/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../../deploy/dashboard.json");

fn run(command: &mut Command) -> Output {
    let root = env!("CARGO_MANIFEST_DIR");
    let output = command.current_dir(root).output();
    output.unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"))
}

#[test]
fn alerts_fire_as_specified_and_link_to_the_runbook() {
    let promtool = prometheus::program("promtool");
    for arguments in [
        ["check", "rules", "deploy/alerts.yaml"],
        ["test", "rules", "tests/deploy/alerts.yaml"],
    ] {
        let output = run(Command::new(&promtool).args(arguments));
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    }
    for rule in rules() {
        let link = rule.split("runbook_url: ").nth(1).unwrap_or_default();
        let link = link.lines().next().unwrap_or_default();
        let (page, heading) = link.split_once('#').unwrap_or_default();
        assert!(
            page == "runbook.md" && link_resolves(Path::new(page), heading),
            "broken runbook link: {rule}"
        );
    }
}

#[test]
fn every_finding_has_an_alert_rule() {
    let metrics = rules().flat_map(metric_names::metrics);
    let labels = metrics
        .filter(|one| one.name == "nuncio_health_finding")
        .flat_map(|one| one.labels);
    let codes = Vec::from_iter(
        labels
            .filter(|(label, _)| label == "code")
            .flat_map(|(_, codes)| codes),
    );
    let mut others = FindingCode::ALL.map(FindingCode::as_str).to_vec();
    others.retain(|code| !codes.iter().any(|alerted| alerted == code));
    // NuncioDatabaseAway has a gauge for the first. A pause alerts once it is long.
    assert_eq!(others, ["database_read_only", "paused"]);
}

#[test]
fn every_critical_finding_pages() {
    let codes = FindingCode::ALL
        .into_iter()
        .filter(|code| definition(*code).urgency != Urgency::Warning);
    // Each is an installation of its own.
    let series = codes.clone().flat_map(|code| {
        let finding = format!(r#"code="{code}",level="critical",channel="sms",provider="a""#);
        [
            ("nuncio_consumer_attached", r#"channel="sms""#, true),
            ("nuncio_ledger_ready", "", code != FindingCode::DatabaseReadOnly),
            ("nuncio_health_finding", finding.as_str(), true),
        ]
        .map(|(name, labels, value)| {
            json!({ "series": format!(r#"{name}{{job="{code}",{labels}}}"#), "values": format!("{}x16", u8::from(value)) })
        })
    });
    let pages = codes.map(|code| json!({ "labels": format!(r#"{{job="{code}"}}"#), "value": 1 }));
    let check = json!({
        "expr": r#"count by (job) (ALERTS{alertstate="firing",severity="page"})"#,
        "eval_time": "16m", "exp_samples": Vec::from_iter(pages),
    });
    let test = json!({
        "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/alerts.yaml")],
        "tests": [{ "interval": "1m", "input_series": Vec::from_iter(series), "promql_expr_test": [check] }],
    });
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("critical-findings.json");
    std::fs::write(&file, test.to_string()).unwrap();
    let output = run(Command::new(prometheus::program("promtool"))
        .args(["test", "rules"])
        .arg(&file));
    assert!(output.status.success(), "{output:?}");
}

/// The text of each alert rule, including its annotations.
fn rules() -> impl Iterator<Item = &'static str> {
    ALERTS.split("- alert: ").skip(1)
}
