//! The rules of deploy/alerts.yaml that restate a finding, from its definition, and docs/reference/alerts.md from all rules.

use std::collections::BTreeSet;

use nuncio::domain::health::failing_channel::Stage;
use nuncio::domain::health::{FindingCode, Level};
use nuncio::health::findings::definition::AlertRule;
use nuncio::health::findings::failing_channels::related_findings;
use nuncio::health::findings::urgency::Urgency;
use regex::Captures;

use super::{assert_current, capture, page, regex, row, table_header};
use nuncio::health::findings::definition;

/// The labels that say what a finding is about. Each has only some of them.
const SCOPE: [&str; 4] = ["channel", "provider", "country", "outbox"];

#[test]
fn the_alert_rules_and_their_reference_are_current() {
    let generated = FindingCode::ALL.into_iter().flat_map(finding_rules);
    assert_current("deploy/alerts.yaml", &Vec::from_iter(generated).join("\n"));
    let rules = page("deploy/alerts.yaml");
    let mut text = String::new();
    for group in rules.split("# ---- ").skip(1) {
        let (title, _) = group.split_once(" --").expect("a title");
        text += &format!("\n## {}{}\n", title[..1].to_uppercase(), &title[1..]);
        text += &table_header(&["alert", "severity", "after", "summary", "findings"]);
        text.extend(group.split("- alert: ").skip(1).map(alert_row));
    }
    assert_eq!(
        text.matches("\n| [").count(),
        rules.matches("- alert: ").count()
    );
    assert_current("docs/reference/alerts.md", &text);
}

#[test]
fn a_failing_channel_yields_to_the_pages_that_yield_to_it() {
    let codes = FindingCode::ALL
        .into_iter()
        .filter(|code| shares_page(*code));
    let codes = Vec::from_iter(codes.map(FindingCode::as_str)).join("|");
    let selector = format!(r#"ALERTS{{severity="page",code=~"{codes}"}}"#);
    assert!(page("deploy/alerts.yaml").contains(&selector), "{selector}");
}

/// Whether a finding can page for the same fault as `channel_failing`.
fn shares_page(code: FindingCode) -> bool {
    definition(code).urgency != Urgency::Warning
        && Stage::ALL
            .iter()
            .any(|stage| related_findings(*stage).contains(&code))
}

fn finding_rules(code: FindingCode) -> impl Iterator<Item = String> {
    let entry = definition(code);
    let alerts = [
        (entry.alert, entry.critical_alert.map(|_| Level::Warning)),
        (entry.critical_alert, Some(Level::Critical)),
    ];
    // It shares the rule of `outbox_unreadable`.
    let alerts = alerts
        .into_iter()
        .filter(move |_| code != FindingCode::OutboxDelayed);
    alerts.filter_map(move |(alert, level)| Some(finding_rule(code, alert?, level)))
}

/// With `only`, the rule fires at that level alone.
fn finding_rule(code: FindingCode, alert: AlertRule, only: Option<Level>) -> String {
    let entry = definition(code);
    let severity = match (only, entry.urgency) {
        (Some(Level::Critical), _) | (None, Urgency::Critical) => "page",
        (Some(Level::Warning), _) | (None, Urgency::Warning) => "ticket",
        (None, Urgency::ByRule | Urgency::ByCount) => {
            r#"'{{ if eq $labels.level "critical" }}page{{- else }}ticket{{- end }}'"#
        }
    };
    // A repaired outbox is delayed until it has drained, and its alert must not end in between.
    let (mut selector, mut labels, title) = if code == FindingCode::OutboxUnreadable {
        let codes = format!(r#"code=~"{code}|{}""#, FindingCode::OutboxDelayed);
        (codes, String::new(), "An outbox is unreadable or delayed")
    } else {
        (
            format!(r#"code="{code}""#),
            format!(", code: {code}"),
            entry.title,
        )
    };
    selector.extend(only.map(|level| format!(r#",level="{}""#, level.as_str())));
    // A released label.
    labels.extend((code == FindingCode::Unrenderable).then_some(", result: no_form"));
    let delay = match alert.delay_minutes {
        0 => String::new(),
        minutes => format!("\n        for: {minutes}m"),
    };
    // The finding can outlast the failure, so a recovery must not release a second page at once.
    let unless = if shares_page(code) && only != Some(Level::Warning) {
        format!(
            r#"
          unless on (cluster, namespace, job, level, channel) (max_over_time(ALERTS{{alertname="NuncioChannelFailing"}}[15m])
            unless on (cluster, namespace, job, channel) ALERTS{{code="{code}",severity="page",alertstate="firing"}})"#
        )
    } else {
        String::new()
    };
    let scope = SCOPE
        .map(|label| "{{ with $labels.X }}, X {{ . }}{{- end }}".replace('X', label))
        .concat();
    let (name, by, link) = (alert.name, SCOPE.join(", "), entry.runbook);
    format!(
        r#"      - alert: {name}
        expr: max by (cluster, namespace, job, level, {by}) (nuncio_health_finding{{{selector}}}) > 0{unless}{delay}
        labels: {{ severity: {severity}{labels} }}
        annotations:
          summary: "{title}{scope}"
          runbook_url: {link}
"#
    )
}

fn alert_row(rule: &str) -> String {
    let field = |key: &str| capture(&format!(r#"(?m)^ +{key}: "?(.*?)"?$"#), rule);
    let name = rule.lines().next().expect("a name");
    let link = field("runbook_url").expect("a link");
    let labels = field("labels").expect("labels");
    let severity = if labels.contains(r#""critical" }}page"#) {
        "page if critical"
    } else {
        capture(r"severity: (\w+)", labels).expect("a severity")
    };
    let findings: BTreeSet<String> = regex(r#"nuncio_health_finding\{[^}]*code=~?"([^"]+)""#)
        .captures_iter(rule)
        .flat_map(|found| found.extract::<1>().1[0].split('|'))
        .map(|code| format!("`{code}`"))
        .collect();
    row(&[
        &format!("[{name}](../../{link})"),
        severity,
        field("for").unwrap_or_default(),
        &with_placeholders(field("summary").expect("a summary")),
        &Vec::from_iter(findings).join(", "),
    ])
}

/// Drops a template's optional parts, and turns `{{ $labels.channel }}` into `CHANNEL`.
fn with_placeholders(summary: &str) -> String {
    let required = regex(r"\{\{ (with|if) .*?end \}\}").replace_all(summary, "");
    regex(r"\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}")
        .replace_all(&required, |found: &Captures<'_>| found[1].to_uppercase())
        .into_owned()
}
