//! The last reconciliation of each provider: a summary page, and a report with findings and totals.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use chrono::{DateTime, TimeDelta, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

use super::Console;
use super::render::links::Tab;
use super::render::page::{ConsoleError, ConsolePage, is_json};
use super::render::paging::{FETCH, Pager, Paging};
use nuncio_domain::evidence::reconciliation::{
    Finding, FindingKind, Reconciliation, ReconciliationStatus,
};
use nuncio_output::format;
use nuncio_toml::values::unknown_name;

/// An older result says little about today, and is not shown in green.
const MAX_FRESH_AGE: TimeDelta = TimeDelta::hours(25);

#[derive(Deserialize)]
pub(super) struct FindingsQuery {
    kind: Option<String>,
    after: Option<String>,
}

#[derive(Serialize)]
struct SummaryPage<'a> {
    now: DateTime<Utc>,
    providers: Vec<ReportView<'a>>,
    /// Configured providers without a result.
    not_reconciled: Vec<&'a String>,
}

#[derive(Serialize)]
struct ReportPage<'a> {
    now: DateTime<Utc>,
    #[serde(flatten)]
    report: ReportView<'a>,
    findings: Vec<Finding>,
    paging: Pager,
}

#[derive(Serialize)]
struct ReportView<'a> {
    #[serde(flatten)]
    report: &'a Reconciliation,
    /// A CSS class and a headline.
    #[serde(skip_serializing_if = "is_json")]
    verdict: (&'static str, String),
    #[serde(skip_serializing_if = "is_json")]
    kinds: [KindCount; FindingKind::ALL.len()],
    /// An earlier run of the last day that found a broken guarantee, which this one may not cover.
    #[serde(skip_serializing_if = "is_json")]
    contradiction: Option<&'a Reconciliation>,
    /// An earlier run of the last day with other discrepancies, which no run has covered since.
    #[serde(skip_serializing_if = "is_json")]
    unresolved: Option<&'a Reconciliation>,
}

#[derive(Serialize)]
struct KindCount {
    kind: FindingKind,
    label: String,
    count: u64,
    next_step: Option<&'static str>,
}

pub(super) async fn list(State(console): State<Arc<Console>>) -> Result<ConsolePage, ConsoleError> {
    let reports = console.ledger.last_reconciliations().await?;
    let now = console.ledger.now().await?;
    let contradictions = console.ledger.recent_contradictions().await?;
    let unresolved = console.ledger.unresolved_reconciliations().await?;
    let has_none = |name: &&String| reports.iter().all(|report| report.provider != **name);
    let page = SummaryPage {
        now,
        providers: reports
            .iter()
            .map(|one| view(one, &contradictions, &unresolved, now))
            .collect(),
        not_reconciled: console.names.providers.keys().filter(has_none).collect(),
    };
    Ok(ConsolePage::new("reconciliations", "Reconciliation", page).live())
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(provider): Path<String>,
    Query(query): Query<FindingsQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let kind = query.kind.as_deref().map(parse_kind).transpose()?;
    let reports = console.ledger.last_reconciliations().await?;
    let report = reports.iter().find(|report| report.provider == provider);
    let report = report.ok_or_else(|| {
        ConsoleError::not_found("This provider has no result. Run a full reconciliation in a shell, or set reconcile_every for the provider.")
    })?;
    let path = format!("/reconciliation/{provider}");
    let params = kind.map(|kind| ("kind", kind.as_str()));
    let paging = Paging::new(&path, params, query.after.as_deref());
    let ledger = &console.ledger;
    let findings = ledger.reconciliation_findings(&provider, kind, paging.offset()?, FETCH);
    let mut findings = findings.await?;
    let now = ledger.now().await?;
    let contradictions = ledger.recent_contradictions().await?;
    let unresolved = ledger.unresolved_reconciliations().await?;
    let report = view(report, &contradictions, &unresolved, now);
    let found = report.kinds.iter().filter(|one| one.count > 0).map(|one| {
        let params = [("kind", one.kind.as_str())];
        Tab::new(&one.label, &path, &params, kind == Some(one.kind))
    });
    let all = Tab::new("All", &path, &[], kind.is_none());
    let tabs: Vec<Tab> = std::iter::once(all).chain(found).collect();
    let page = ReportPage {
        now,
        report,
        paging: paging.cut_at_offset(&mut findings)?,
        findings,
    };
    let title = format!("Reconciliation of {}", format::name(&provider));
    let page = ConsolePage::new("reconciliation", title, page);
    Ok(page.with_context(context! { tabs => Serde(&tabs) }))
}

fn parse_kind(name: &str) -> Result<FindingKind, ConsoleError> {
    let found = (FindingKind::ALL.into_iter()).find(|kind| kind.as_str() == name);
    let names = FindingKind::ALL.map(FindingKind::as_str);
    found.ok_or_else(|| ConsoleError::bad_request(unknown_name("kind", name, names)))
}

fn view<'a>(
    report: &'a Reconciliation,
    contradictions: &'a [Reconciliation],
    unresolved: &'a [Reconciliation],
    now: DateTime<Utc>,
) -> ReportView<'a> {
    let kinds = FindingKind::ALL.map(|kind| KindCount {
        kind,
        label: kind.to_string(),
        count: report.counts.of(kind),
        next_step: kind.next_step(&report.counts),
    });
    // The report itself is among the unresolved ones, with a period that extends over those of earlier runs.
    let is_earlier = |one: &&Reconciliation| {
        one.provider == report.provider
            && (one.finished_at != report.finished_at || one.since < report.since)
    };
    ReportView {
        report,
        verdict: verdict(report, now),
        kinds,
        contradiction: contradictions.iter().find(is_earlier),
        unresolved: unresolved.iter().find(is_earlier),
    }
}

/// Only a complete and recent match is `good`.
fn verdict(report: &Reconciliation, now: DateTime<Utc>) -> (&'static str, String) {
    let is_complete = report.not_compared.is_empty();
    match report.status {
        ReconciliationStatus::Discrepancies => {
            let count = report.counts.discrepancies();
            let ending = if count == 1 { "y" } else { "ies" };
            let rest = if is_complete { "" } else { ", incomplete" };
            (
                "bad",
                format!("{} discrepanc{ending}{rest}", format::number(count)),
            )
        }
        ReconciliationStatus::Matches if is_complete => match now - report.finished_at {
            age if age > MAX_FRESH_AGE => ("plain", format!("Matched {} ago", format::span(age))),
            _ => ("good", "Everything matches".to_owned()),
        },
        ReconciliationStatus::Matches | ReconciliationStatus::Incomplete => {
            ("watch", "Incomplete".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_not_its_own_earlier_run() {
        let report = Reconciliation::default();
        let (now, hour) = (report.finished_at, TimeDelta::hours(1));
        for (since, finished_at, is_earlier) in [
            (now, now, false),
            (now - hour, now, true),
            (now, now - hour, true),
        ] {
            let unresolved = [Reconciliation {
                since,
                finished_at,
                discrepancy_period: Some((since, now)),
                ..Reconciliation::default()
            }];
            assert_eq!(
                view(&report, &[], &unresolved, now).unresolved.is_some(),
                is_earlier
            );
        }
    }

    #[test]
    fn only_a_complete_and_recent_match_is_green() {
        let color = |status, hours| {
            let report = Reconciliation {
                status,
                ..Reconciliation::default()
            };
            verdict(&report, report.finished_at + TimeDelta::hours(hours)).0
        };
        assert_eq!(color(ReconciliationStatus::Matches, 1), "good");
        assert_eq!(color(ReconciliationStatus::Matches, 48), "plain");
        assert_eq!(color(ReconciliationStatus::Incomplete, 1), "watch");
        assert_eq!(color(ReconciliationStatus::Discrepancies, 1), "bad");
    }
}
