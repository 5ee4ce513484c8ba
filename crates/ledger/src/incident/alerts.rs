//! The queues of alerts. Each destination has its own lease and retries on each incident, or on each change of a finding.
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
use nuncio_domain::health::incident::Incident;

/// The next change that a destination has to post.
#[derive(Debug)]
pub struct DueAlert {
    pub destination: String,
    /// The incident or the finding.
    pub id: Uuid,
    pub changed_at: DateTime<Utc>,
}

/// A change that this process may post until its lease ends.
#[derive(Debug)]
pub struct ClaimedAlert {
    pub change: FindingChange,
    /// Includes this one.
    pub attempts: u32,
}

/// An incident whose changes this process may post until its lease ends.
#[derive(Debug)]
pub struct ClaimedIncident {
    pub incident: Incident,
    /// How many of its changes were posted or skipped.
    pub posted: usize,
    /// Includes this one.
    pub attempts: u32,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// The oldest due change in each queue. Those of one finding keep their order.
    pub async fn due_alerts(&self, queues: &[&AlertQueue]) -> Result<Vec<DueAlert>, LedgerError> {
        let query = sqlx::query_as!(
            DueAlert,
            r#"select name as "destination!", id as "id!", at as "changed_at!"
             from jsonb_to_recordset($1::text::jsonb) q(name text, by_incident bool, level text), lateral (
                (select id, changed_at as at from incident
                 where by_incident and changed_at > now() - make_interval(secs => $2)
                    and alert_due_at(alert_states, name) <= now()
                    and coalesce((alert_states->name->'posted')::int, 0) < jsonb_array_length(record->'changes')
                 order by changed_at, began_at limit 1)
                union all
                (select finding_id, at from (
                    select distinct on (finding_id) finding_id, at, due_at from finding_change, alert_due_at(alert_states, name) due_at
                    where not by_incident and due_at is not null and at > now() - make_interval(secs => $2)
                        and (was_critical or level = 'warning')
                    order by finding_id, at) first
                 where due_at <= now() order by at limit 1)) due"#,
            json!(queues).to_string(),
            seconds(MAX_ALERT_AGE),
        );
        self.fetch_all(query).await
    }

    /// Leases the change of a finding, unless another process was faster.
    pub async fn claim_alert(
        &self,
        queue: &AlertQueue,
        due: &DueAlert,
        lease: Duration,
    ) -> Result<Option<ClaimedAlert>, LedgerError> {
        let query = named_query!(
            "claim the alert of a finding",
            {
                "name": "text" = queue.name,
                "id": "uuid" = due.id, "changed_at": "timestamptz" = due.changed_at, "lease": "float8" = seconds(lease),
            },
            r#"update finding_change set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object(
                    'due_at', now() + make_interval(secs => lease),
                    'attempts', coalesce((alert_states->name->'attempts')::int, 0) + 1))
             from arg where finding_id = arg.id and at = changed_at and alert_due_at(alert_states, name) <= now()
             returning (alert_states->name->'attempts')::int as "attempts!""#,
        );
        let Some(row) = self.fetch_optional(query).await? else {
            return Ok(None);
        };
        let records = self.findings_by_id(&[due.id]).await?;
        let change = self
            .finding_changes(&records)
            .await?
            .into_iter()
            .find(|change| change.at == due.changed_at);
        let attempts = count(row.attempts);
        Ok(change.map(|change| ClaimedAlert { change, attempts }))
    }

    /// Records that the change of a finding was posted, or when to retry it.
    pub async fn finish_alert(
        &self,
        queue: &AlertQueue,
        change: &FindingChange,
        retry_in: Option<Duration>,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "finish the alert of a finding",
            {
                "name": "text" = queue.name,
                "id": "uuid" = change.finding.id, "changed_at": "timestamptz" = change.at, "pause": "float8" = retry_in.map(seconds),
            },
            "update finding_change set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object('due_at', now() + make_interval(secs => pause)))
             from arg where finding_id = arg.id and at = changed_at and alert_due_at(alert_states, name) is not null",
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Leases an incident, unless another process was faster.
    pub async fn claim_incident_alert(
        &self,
        queue: &AlertQueue,
        id: Uuid,
        lease: Duration,
    ) -> Result<Option<ClaimedIncident>, LedgerError> {
        let query = named_query!(
            "claim the alert of an incident",
            { "name": "text" = queue.name, "id": "uuid" = id, "lease": "float8" = seconds(lease), },
            r#"update incident i set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object(
                    'due_at', now() + make_interval(secs => lease),
                    'attempts', coalesce((alert_states->name->'attempts')::int, 0) + 1))
             from arg where i.id = arg.id and alert_due_at(alert_states, name) <= now()
             returning record::text as "record!", (alert_states->name->'attempts')::int as "attempts!", now() as "now!",
                coalesce((alert_states->name->'posted')::int, 0) as "posted!""#,
        );
        Ok(self.fetch_optional(query).await?.and_then(|row| {
            Some(ClaimedIncident {
                incident: serde_json::from_str(&row.record).ok()?,
                posted: count(row.posted) as usize,
                attempts: count(row.attempts),
                now: row.now,
            })
        }))
    }

    /// Records how many of an incident's changes were posted or skipped, and when to retry the next if it has failed.
    pub async fn finish_incident_alert(
        &self,
        queue: &AlertQueue,
        id: Uuid,
        posted: usize,
        retry_in: Option<Duration>,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "finish the alert of an incident",
            {
                "name": "text" = queue.name, "id": "uuid" = id,
                "done": "int" = i32::try_from(posted).unwrap_or(i32::MAX), "pause": "float8" = retry_in.map(seconds),
            },
            "update incident i set
                alert_states = with_alert_state(alert_states, name, jsonb_build_object(
                    'posted', greatest((alert_states->name->'posted')::int, done),
                    'due_at', now() + make_interval(secs => coalesce(pause, 0)),
                    'attempts', case when pause is null then '0' else coalesce(alert_states->name->'attempts', '0') end))
             from arg where i.id = arg.id",
        );
        self.execute(query).await?;
        Ok(())
    }
}
