//! The history of incidents and findings, with filters for the notifications of their time.
//!
//! The filters cover a period that starts 15 minutes before the finding began, or earlier if the finding counts older
//! messages. They leave out notifications that nuncio accepted after the finding ended.

use std::cmp::Reverse;

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::alerts::wording::title_at;
use super::incident::IncidentView;
use super::incident::cost::IncidentCost;
use super::step::{Condition, PhaseFilter, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::Level;
use nuncio_domain::health::history::FindingRecord;
use nuncio_domain::health::incident::Incident;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// Trouble precedes its finding: `retrying` takes this long to apply.
const LEAD_TIME: TimeDelta = TimeDelta::minutes(15);

/// The findings of a period: open ones first, then the latest to end.
#[derive(Serialize)]
pub struct FindingHistory {
    pub findings: Vec<PastFinding>,
    /// The same, by their cause. A finding that outlasted its cause is in two.
    pub incidents: Vec<IncidentView<PastFinding>>,
    /// The limit has cut off older ones.
    pub more: bool,
}

#[derive(Clone, Serialize)]
pub struct PastFinding {
    #[serde(flatten)]
    pub record: FindingRecord,
    pub title: String,
    pub duration: String,
    pub changes: Vec<PastChange>,
    pub notifications: [AffectedList; 4],
}

#[derive(Clone, Serialize)]
pub struct PastChange {
    pub event: &'static str,
    level: Level,
    pub at: DateTime<Utc>,
}

/// One list of notifications, as a command and as a page of the console.
#[derive(Clone, Serialize)]
pub struct AffectedList {
    pub name: &'static str,
    pub command: Step,
    href: String,
}

#[nuncio_runtime::boxed]
pub async fn read(
    ledger: &Ledger,
    since: DateTime<Utc>,
    until: DateTime<Utc>,
    limit: u32,
) -> Result<FindingHistory, LedgerError> {
    let mut records = ledger.finding_history(since, until, limit + 1).await?;
    let mut recorded = ledger.incident_history(since, until, limit + 1).await?;
    let more = records.len().max(recorded.len()) > limit as usize;
    records.truncate(limit as usize);
    recorded.truncate(limit as usize);
    let now = ledger.now().await?;
    let findings = describe(ledger, records, now).await?;
    let own = |incident: &Incident| {
        let mut own = Vec::from_iter(
            findings
                .iter()
                .filter(|it| incident.has_finding(it.record.id))
                .cloned(),
        );
        own.sort_by_key(|it| it.record.began_at);
        own
    };
    let mut incidents = Vec::from_iter(
        recorded
            .iter()
            .map(|incident| IncidentView::new(incident, own(incident), now)),
    );
    // Earlier releases record no incidents.
    for finding in findings.iter().filter(|it| {
        !recorded
            .iter()
            .any(|incident| incident.has_finding(it.record.id))
    }) {
        let record = &finding.record;
        let incident = Incident {
            ended_at: record.ended_at,
            ..Incident::new(
                Uuid::nil(),
                record.key.clone(),
                record.highest_level,
                record.began_at,
            )
        };
        let view = IncidentView::new(&incident, vec![finding.clone()], now);
        incidents.push(IncidentView {
            is_group: false,
            title: finding.title.clone(),
            ..view
        });
    }
    incidents.sort_by_key(|it| (it.ended_at.map(Reverse), Reverse(it.began_at)));
    Ok(FindingHistory {
        findings,
        incidents,
        more,
    })
}

/// One incident, with all its findings and the counts of its messages.
#[nuncio_runtime::boxed]
pub async fn read_incident(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
) -> Result<IncidentView<PastFinding>, LedgerError> {
    let (ids, now) = (
        Vec::from_iter(incident.findings.iter().map(|it| it.id)),
        ledger.now().await?,
    );
    let findings = describe(ledger, ledger.findings_by_id(&ids).await?, now).await?;
    let messages = IncidentCost::read(ledger, names, incident).await?;
    Ok(IncidentView {
        messages,
        ..IncidentView::new(incident, findings, now)
    })
}

async fn describe(
    ledger: &Ledger,
    records: Vec<FindingRecord>,
    now: DateTime<Utc>,
) -> Result<Vec<PastFinding>, LedgerError> {
    let changes = ledger.finding_changes(&records).await?;
    let findings = records.into_iter().map(|record| {
        let own = changes
            .iter()
            .filter(|change| change.finding.id == record.id);
        let own = own.map(|change| PastChange {
            event: change.event.as_str(),
            level: change.finding.level,
            at: change.at,
        });
        PastFinding {
            title: title_at(&record.key, record.highest_level).to_owned(),
            duration: format::span(record.ended_at.unwrap_or(now) - record.began_at),
            changes: own.collect(),
            notifications: affected(&[&record]),
            record,
        }
    });
    Ok(findings.collect())
}

/// The lists for the time that these findings span. They name no provider, because a resend changes it.
pub fn affected(records: &[&FindingRecord]) -> [AffectedList; 4] {
    let starts = records
        .iter()
        .flat_map(|it| [Some(it.began_at - LEAD_TIME), it.tracking.counted_since]);
    let since = starts.flatten().min();
    let ends: Option<Vec<_>> = records.iter().map(|it| it.ended_at).collect();
    let until = ends
        .into_iter()
        .flatten()
        .max()
        .map(|at| at + TimeDelta::minutes(1));
    let channel = records.first().and_then(|it| it.key.channel.as_deref());
    let channel = channel.filter(|_| {
        records
            .iter()
            .all(|it| it.key.channel.as_deref() == channel)
    });
    let channel = channel.map(|name| Condition::Channel(name.to_owned()));
    let list = |name, outcome: Condition, start: Option<Condition>| {
        let conditions = [
            Some(outcome),
            channel.clone(),
            start,
            until.map(Condition::Until),
        ];
        let selection = Vec::from_iter(conditions.into_iter().flatten());
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(selection.iter().map(Condition::field))
            .finish();
        AffectedList {
            name,
            command: Step::List(selection),
            href: format!("/list?{query}"),
        }
    };
    // `since` is the time of acceptance, which for a scheduled message can be much earlier.
    let accepted = since.map(|at| Condition::Since(Since::At(at)));
    let ended = || since.map(Condition::EndedSince);
    [
        list("resent", Condition::Phase(PhaseFilter::Resent), accepted),
        list(
            "undelivered",
            Condition::Delivery(Delivery::Undelivered),
            ended(),
        ),
        list("lost", Condition::Phase(PhaseFilter::Lost), ended()),
        list("parked", Condition::Phase(PhaseFilter::Parked), None),
    ]
}
