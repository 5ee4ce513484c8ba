//! The log of changes as a queue of alerts. Each destination has its own lease and retries on each entry.
//!
//! That state is in `alert_states`, under the destination's name, so destinations can be reordered.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::json;
use uuid::Uuid;

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, count, seconds};
use nuncio_domain::health::alert::{AlertQueue, MAX_ALERT_AGE};
use nuncio_domain::health::history::FindingChange;
use nuncio_domain::health::incident::{Incident, IncidentChange};

/// The next entry that a destination has to post.
#[derive(Debug)]
pub struct DueAlert {
    pub destination: String,
    /// The incident or the finding.
    pub id: Uuid,
    pub changed_at: DateTime<Utc>,
}

/// An entry that this process may post until its lease ends.
#[derive(Debug)]
pub struct ClaimedAlert {
    pub change: LoggedChange,
    /// Includes this one.
    pub attempts: u32,
}

/// An entry of the log, with its subject.
#[derive(Debug)]
pub enum LoggedChange {
    Incident(Box<Incident>, IncidentChange),
    Finding(Box<FindingChange>),
}

impl Ledger {
    /// One due entry for each queue that has any: the oldest of those that have failed least often. An entry waits for
    /// the earlier ones of its subject, and is skipped once a later one was posted.
    pub async fn due_alerts(&self, queues: &[&AlertQueue]) -> Result<Vec<DueAlert>, LedgerError> {
        let query = sqlx::query_as!(
            DueAlert,
            r#"select name as "destination!", subject_id as "id!", at as "changed_at!"
             from jsonb_to_recordset($1::text::jsonb) q(name text, by_incident bool, level text), lateral (
                select subject_id, at from (
                    select distinct on (subject_id) subject_id, at, alert_states from incident_change c
                    where is_incident = by_incident and (was_critical or level = 'warning')
                        and at > now() - make_interval(secs => $2)
                        and not exists (
                            select from incident_change posted
                            where posted.subject_id = c.subject_id and posted.at >= c.at
                                and alert_due_at(posted.alert_states, name) is null)
                    order by subject_id, at) first
                where alert_due_at(alert_states, name) <= now()
                order by coalesce((alert_states->name->'attempts')::int, 0), at,
                    (select began_at from incident where id = subject_id)
                limit 1) due"#,
            json!(queues).to_string(),
            seconds(MAX_ALERT_AGE),
        );
        self.fetch_all(query).await
    }

    /// Leases an entry, unless another process was faster.
    pub async fn claim_alert(
        &self,
        due: &DueAlert,
        lease: Duration,
    ) -> Result<Option<ClaimedAlert>, LedgerError> {
        let query = named_query!(
            "claim an alert",
            {
                "name": "text" = due.destination,
                "id": "uuid" = due.id, "changed_at": "timestamptz" = due.changed_at, "lease": "float8" = seconds(lease),
            },
            r#"update incident_change set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object(
                    'due_at', now() + make_interval(secs => lease),
                    'attempts', coalesce((alert_states->name->'attempts')::int, 0) + 1))
             from arg where subject_id = arg.id and at = changed_at and alert_due_at(alert_states, name) <= now()
             returning is_incident, (alert_states->name->'attempts')::int as "attempts!""#,
        );
        let Some(row) = self.fetch_optional(query).await? else {
            return Ok(None);
        };
        let change = if row.is_incident {
            self.incident(due.id).await?.and_then(|incident| {
                let change = *incident.changes.iter().find(|it| it.at == due.changed_at)?;
                Some(LoggedChange::Incident(Box::new(incident), change))
            })
        } else {
            let records = self.findings_by_id(&[due.id]).await?;
            let changes = self.finding_changes(&records).await?;
            let change = changes.into_iter().find(|it| it.at == due.changed_at);
            change.map(|change| LoggedChange::Finding(Box::new(change)))
        };
        let attempts = count(row.attempts);
        Ok(change.map(|change| ClaimedAlert { change, attempts }))
    }

    /// Records that an entry was posted, or when to retry it.
    pub async fn finish_alert(
        &self,
        due: &DueAlert,
        retry_in: Option<Duration>,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "finish an alert",
            {
                "name": "text" = due.destination,
                "id": "uuid" = due.id, "changed_at": "timestamptz" = due.changed_at, "pause": "float8" = retry_in.map(seconds),
            },
            "update incident_change set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object('due_at', now() + make_interval(secs => pause)))
             from arg where subject_id = arg.id and at = changed_at and alert_due_at(alert_states, name) is not null",
        );
        self.execute(query).await?;
        Ok(())
    }
}
