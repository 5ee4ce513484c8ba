//! `nuncio findings`.

use chrono::{DateTime, Utc};
use clap::Args;

use crate::cli::exit::DONE;
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::CauseKind;
use nuncio_health::alerts::wording::scope;
use nuncio_health::causes::{self, Tense};
use nuncio_health::finding_history::{self, FindingHistory, PastFinding};
use nuncio_health::incident::IncidentView;
use nuncio_health::incident::cost::IncidentCost;
use nuncio_health::next_step::{self, NextStep};
use nuncio_ledger::query::filter::Moment;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::{OpsError, time};
use nuncio_output::format::number;

/// Show when incidents and their findings began, changed level and ended.
///
/// Open ones come first. An outage has the counts of its messages, and the command that resends what failed. The commands at the end list the notifications of that time which were resent, undelivered,
/// lost or parked. For the details of current findings, use `nuncio status`.
#[derive(Clone, Debug, Args)]
pub(super) struct FindingsArgs {
    /// Only findings that were open at or after this time: a duration (7d) or a time in UTC (04:12).
    #[arg(long, value_name = "WHEN", default_value = "24h", value_parser = time::parse_past)]
    since: Moment,
    /// Only findings that began before this time.
    #[arg(long, value_name = "WHEN", value_parser = time::parse_past)]
    until: Option<Moment>,
    /// Show at most this many.
    #[arg(long, value_name = "ROWS", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=5000))]
    limit: u32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &FindingsArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    time::check_order(Some(args.since), args.until)?;
    let now = ledger.now().await?;
    let until = args.until.map_or(now, |until| until.at(now));
    let mut history = finding_history::read(ledger, args.since.at(now), until, args.limit).await?;
    count_messages(ledger, names, &mut history.incidents).await?;
    if args.json {
        terminal.print_json(&history)?;
    } else {
        terminal.print(&render(&history))?;
    }
    Ok(DONE)
}

/// Counts until the first timeout, since each further one would delay the report as long.
async fn count_messages(
    ledger: &Ledger,
    names: &ConfiguredNames,
    views: &mut [IncidentView<PastFinding>],
) -> Result<(), LedgerError> {
    let mut has_timed_out = false;
    for view in views {
        let Some(incident) = ledger.incident(view.id.unwrap_or_default()).await? else {
            continue;
        };
        if !has_timed_out {
            match add_details(ledger, names, &incident, view).await {
                Err(error) if is_timeout(&error) => has_timed_out = true,
                result => result?,
            }
        }
        view.count_timed_out =
            has_timed_out && view.messages.is_none() && !incident.channels.is_empty();
    }
    Ok(())
}

async fn add_details(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
    view: &mut IncidentView<PastFinding>,
) -> Result<(), LedgerError> {
    view.messages = IncidentCost::read(ledger, names, incident).await?;
    let remaining = view.messages.as_ref().map(|it| &it.remaining);
    view.next_step = next_step::of_incident(ledger, names, incident, None, remaining).await?;
    Ok(())
}

fn is_timeout(error: &LedgerError) -> bool {
    // 55P03: `lock_timeout`
    error.is_timeout() || error.sqlstate().as_deref() == Some("55P03")
}

fn render(history: &FindingHistory) -> String {
    if history.incidents.is_empty() {
        return "No findings were recorded in this period. Only `nuncio run` records them.\n"
            .into();
    }
    let mut text: String = history.incidents.iter().map(render_incident).collect();
    text.extend(
        history
            .more
            .then_some("There are earlier findings; --limit shows more.\n"),
    );
    text += "Notifications of that time:\n";
    let records = Vec::from_iter(history.findings.iter().map(|it| &it.record));
    for list in finding_history::affected(&records) {
        text += &format!("  {}\n", list.command);
    }
    if records
        .iter()
        .any(|it| it.key.code == FindingCode::Quarantined.as_str())
    {
        text += "  nuncio quarantine list\n";
    }
    text
}

fn render_incident(incident: &IncidentView<PastFinding>) -> String {
    let findings = String::from_iter(incident.findings.iter().map(render_finding));
    let mut messages = String::new();
    if let (Some(id), Some(cost)) = (incident.id, &incident.messages) {
        messages = format!(
            "  {}\n  List them: nuncio list --incident {id}\n",
            cost.describe()
        );
    } else if incident.count_timed_out {
        messages = "  Its messages were not counted, because a query timed out.\n".into();
    }
    if let Some(cause) = incident
        .cause
        .as_ref()
        .filter(|it| it.kind == CauseKind::Template)
    {
        messages += &format!(
            "  A template has {}.\n",
            causes::predicate(cause, Tense::Perfect)
        );
    }
    match &incident.next_step {
        Some(step) => messages += &render_step(step),
        None if incident.ended_at.is_none() => messages += "  Next: nuncio status\n",
        None => {}
    }
    if !incident.is_group {
        return format!("{findings}{messages}\n");
    }
    let (level, title) = (incident.level.as_str().to_uppercase(), &incident.title);
    let period = period(incident.began_at, incident.ended_at, &incident.duration);
    format!(
        "{level}: {title}\n  {period}\n{messages}{}\n",
        indent(&findings)
    )
}

pub(super) fn render_step(step: &NextStep) -> String {
    step.render()
        .lines()
        .flat_map(|line| ["  ", line, "\n"])
        .collect()
}

/// Indents findings beneath their incident.
pub(super) fn indent(text: &str) -> String {
    text.lines().flat_map(|line| ["    ", line, "\n"]).collect()
}

fn period(began_at: DateTime<Utc>, ended_at: Option<DateTime<Utc>>, duration: &str) -> String {
    let began = began_at.format("%F %R");
    match ended_at {
        Some(at) => format!("from {began} to {} UTC ({duration})", at.format("%F %R")),
        None => format!("open since {began} UTC ({duration})"),
    }
}

fn render_finding(finding: &PastFinding) -> String {
    let (record, title, duration) = (&finding.record, &finding.title, &finding.duration);
    let (level, code) = (
        record.highest_level.as_str().to_uppercase(),
        &record.key.code,
    );
    let mut lines = vec![format!("{level}: {title} ({code})"), scope(&record.key, "")];
    lines.push(period(record.began_at, record.ended_at, duration));
    let changes = finding
        .changes
        .iter()
        .filter(|it| !matches!(it.event, "began" | "ended"));
    lines.extend(changes.map(|it| format!("{} at {}", it.event, it.at.format("%F %R"))));
    lines.extend((record.count > 0).then(|| {
        format!(
            "highest count: {} of {}",
            number(record.count),
            number(record.total)
        )
    }));
    lines.retain(|line| !line.is_empty());
    lines.join("\n  ") + "\n"
}
