//! The runbook as plain text, so that a next step can link to its task wherever nuncio is installed.

use axum::extract::Path;

use super::render::page::ConsoleError;

const RUNBOOK: &str = include_str!("../../../runbook.md");

/// Begins the line that gives the following heading a second anchor.
const ALIAS: &str = "<a id=\"";

pub(super) async fn whole() -> String {
    plain(RUNBOOK.lines())
}

pub(super) async fn task(Path(anchor): Path<String>) -> Result<String, ConsoleError> {
    section(&anchor).ok_or_else(|| ConsoleError::not_found("The runbook has no such task."))
}

/// The section whose heading has this anchor.
fn section(anchor: &str) -> Option<String> {
    let has_anchor = |line: &str| match line.strip_prefix("## ") {
        Some(heading) => anchor_of(heading) == anchor,
        None => line.strip_prefix(ALIAS).and_then(|it| it.split('"').next()) == Some(anchor),
    };
    let mut lines = RUNBOOK
        .lines()
        .skip_while(|line| !has_anchor(line))
        .skip_while(|line| !line.starts_with("## "));
    let heading = lines.next()?;
    let body = lines.take_while(|line| !line.starts_with("## "));
    Some(plain(std::iter::once(heading).chain(body)))
}

/// As GitHub derives it.
fn anchor_of(heading: &str) -> String {
    heading
        .to_lowercase()
        .replace(' ', "-")
        .replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

/// Drops the aliases, and points the links between tasks at the console.
fn plain<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    lines
        .filter(|line| !line.starts_with(ALIAS))
        .map(|line| line.replace("](#", "](/runbook/") + "\n")
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::health::FindingCode;

    #[test]
    fn every_task_that_a_finding_or_the_runbook_links_to_is_served_alone() {
        let of_findings =
            FindingCode::ALL.map(|it| it.definition().runbook.trim_start_matches("runbook.md#"));
        let of_links = RUNBOOK
            .split("](#")
            .skip(1)
            .filter_map(|it| it.split(')').next());
        for anchor in of_links.chain(of_findings) {
            let text = section(anchor).unwrap_or_else(|| panic!("{anchor} is missing"));
            assert!(
                text.starts_with("## ") && !text.contains("\n## ") && !text.contains(ALIAS),
                "{text}"
            );
        }
    }

    #[test]
    fn an_alias_leads_to_the_task_that_follows_it() {
        let text = section("task-after-an-outage").unwrap();
        assert!(text.starts_with("## Task: messages failed during an outage\n"));
        assert_eq!(section("task"), None);
    }
}
