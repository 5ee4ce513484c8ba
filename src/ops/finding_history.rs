//! The history of findings, with filters for the notifications of their time.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use super::status::findings::timestamp;
use crate::domain::health::Level;
use crate::domain::health::history::FindingRecord;
use crate::ledger::{Ledger, LedgerError};
use crate::output::format;

/// Trouble precedes its finding: `retrying` takes this long to apply.
const LEAD_TIME: TimeDelta = TimeDelta::minutes(15);

/// The findings of a period: open ones first, then the latest to end.
#[derive(Serialize)]
pub(crate) struct FindingHistory {
    pub findings: Vec<PastFinding>,
    /// The limit has cut off older ones.
    pub more: bool,
}

#[derive(Serialize)]
pub(crate) struct PastFinding {
    #[serde(flatten)]
    pub record: FindingRecord,
    pub title: String,
    pub duration: String,
    pub changes: Vec<PastChange>,
    pub notifications: [AffectedList; 4],
}

#[derive(Serialize)]
pub(crate) struct PastChange {
    pub event: &'static str,
    level: Level,
    pub at: DateTime<Utc>,
}

/// One list of notifications, as a command and as a page of the console.
#[derive(Serialize)]
pub(crate) struct AffectedList {
    pub name: &'static str,
    pub command: String,
    href: String,
}

pub(crate) async fn read(
    ledger: &Ledger,
    since: DateTime<Utc>,
    until: DateTime<Utc>,
    limit: u32,
) -> Result<FindingHistory, LedgerError> {
    let mut records = ledger.finding_history(since, until, limit + 1).await?;
    let more = records.len() > limit as usize;
    records.truncate(limit as usize);
    let (changes, now) = (ledger.finding_changes(&records).await?, ledger.now().await?);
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
            title: record.key.title().to_owned(),
            duration: format::span(record.ended_at.unwrap_or(now) - record.began_at),
            changes: own.collect(),
            notifications: affected(&[&record]),
            record,
        }
    });
    Ok(FindingHistory {
        findings: findings.collect(),
        more,
    })
}

/// The lists for the time that these findings span. They name no provider, because a resend changes it.
pub(crate) fn affected(records: &[&FindingRecord]) -> [AffectedList; 4] {
    let starts = records
        .iter()
        .flat_map(|it| [Some(it.began_at - LEAD_TIME), it.tracking.counted_since]);
    let since = starts.flatten().min().map(timestamp);
    let ends: Option<Vec<_>> = records.iter().map(|it| it.ended_at).collect();
    let until = ends
        .into_iter()
        .flatten()
        .max()
        .map(|at| timestamp(at + TimeDelta::minutes(1)));
    let channel = records.first().and_then(|it| it.key.channel.as_deref());
    let channel = channel.filter(|_| {
        records
            .iter()
            .all(|it| it.key.channel.as_deref() == channel)
    });
    // `since` is the time of acceptance, which for a scheduled message can be much earlier.
    [
        ("resent", "phase", Some("since")),
        ("undelivered", "delivery", Some("ended_since")),
        ("lost", "phase", Some("ended_since")),
        ("parked", "phase", None),
    ]
    .map(|(name, field, start)| {
        let mut filter = vec![(field, name)];
        filter.extend(channel.map(|channel| ("channel", channel)));
        filter.extend(start.zip(since.as_deref()));
        filter.extend(until.as_deref().map(|until| ("until", until)));
        let flags = filter
            .iter()
            .map(|(field, value)| format!("--{} {}", field.replace('_', "-"), format::name(value)));
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&filter)
            .finish();
        AffectedList {
            name,
            command: format!("nuncio list {}", Vec::from_iter(flags).join(" ")),
            href: format!("/list?{query}"),
        }
    })
}
