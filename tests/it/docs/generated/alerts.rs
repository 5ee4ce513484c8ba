//! docs/reference/alerts.md, from deploy/alerts.yaml.

use std::collections::BTreeSet;

use regex::Captures;

use super::{assert_current, capture, page, regex, row, table_header};

#[test]
fn the_reference_of_alerts_is_current() {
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
