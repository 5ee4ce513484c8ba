//! docs/reference/findings.md, from the definitions of findings.

use nuncio::domain::health::FindingCode;
use nuncio::health::findings::urgency::Urgency;

use super::{assert_current, page, regex, row, table_header};
use nuncio::health::findings::definition;

#[test]
fn the_findings_reference_is_current() {
    let mut codes = FindingCode::ALL;
    codes.sort_by_key(|code| code.as_str());
    let mut text = table_header(&[
        "code",
        "level",
        "title and task",
        "Prometheus alert",
        "`nuncio ack`",
    ]);
    text.extend(codes.into_iter().map(finding_row));
    assert_current("docs/reference/findings.md", &text);
}

fn finding_row(code: FindingCode) -> String {
    let entry = definition(code);
    let level = match entry.urgency {
        Urgency::Critical => "critical",
        Urgency::Warning => "warning",
        Urgency::ByRule | Urgency::ByCount => "warning or critical",
    };
    let generated = [entry.alert, entry.critical_alert].into_iter().flatten();
    let mut alerts = Vec::from_iter(generated.map(|alert| alert.name));
    if alerts.is_empty() {
        alerts = handwritten_alerts(code);
    }
    row(&[
        &format!("`{code}`"),
        level,
        &format!("[{}](../../{})", entry.title, entry.runbook),
        &alerts.join(", "),
        if entry.is_acknowledgeable { "yes" } else { "" },
    ])
}

/// The rules of deploy/alerts.yaml that select this finding and link to its task. A definition names only the generated
/// rules.
fn handwritten_alerts(code: FindingCode) -> Vec<&'static str> {
    let selector = regex(&format!(
        r#"nuncio_health_finding\{{[^}}]*code=~?"(\w+\|)*{code}[|"]"#
    ));
    let rules = page("deploy/alerts.yaml").split("- alert: ").skip(1);
    let mut names: Vec<&str> = rules
        .filter(|rule| selector.is_match(rule) && rule.contains(definition(code).runbook))
        .filter_map(|rule| rule.lines().next())
        .collect();
    names.dedup();
    names
}
