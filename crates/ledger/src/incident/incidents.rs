//! The history of incidents. `nuncio-health` has the rules.

use chrono::{DateTime, Utc};
use serde_json::json;
use sqlx::PgConnection;
use uuid::Uuid;

use crate::operator::bulk_action::{BulkAction, BulkKind};
use crate::{Ledger, LedgerError};
use nuncio_domain::health::incident::Incident;

/// Of a day's incidents, this many are examined for messages to resend, critical ones first. Each costs a statement.
const MAX_RECENT: i64 = 30;

impl Ledger {
    pub async fn open_incidents(&self) -> Result<Vec<Incident>, LedgerError> {
        self.run(async |connection| read_open(connection).await)
            .await
    }

    pub async fn incident(&self, id: Uuid) -> Result<Option<Incident>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select with_changes(id, record)::text as "record!" from incident where id = $1"#,
            id
        );
        Ok(parse(self.fetch_all(query).await?).pop())
    }

    /// The first incident that has had this finding.
    pub async fn incident_of(&self, finding: Uuid) -> Result<Option<Incident>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select with_changes(id, record)::text as "record!" from incident
             where (ended_at is null or ended_at > now() - interval '2 days') and record->'findings' @> $1::text::jsonb
             order by began_at limit 1"#,
            json!([{ "id": finding }]).to_string(),
        );
        Ok(parse(self.fetch_all(query).await?).pop())
    }

    /// Up to `limit` of the incidents that were open at some time in this period, the latest to end first.
    pub async fn incident_history(
        &self,
        since: DateTime<Utc>,
        until: DateTime<Utc>,
        limit: u32,
    ) -> Result<Vec<Incident>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select with_changes(id, record)::text as "record!" from incident
             where (ended_at is null or ended_at >= $1) and began_at <= $2
             order by ended_at desc, began_at desc limit $3"#,
            since,
            until,
            i64::from(limit),
        );
        Ok(parse(self.fetch_all(query).await?))
    }

    /// The incidents that count messages, and are open or ended within a day. Each has the time of its acknowledgement,
    /// unless its fault has returned since.
    pub async fn recent_incidents(
        &self,
    ) -> Result<Vec<(Incident, Option<DateTime<Utc>>)>, LedgerError> {
        let query = sqlx::query!(
            r#"select with_changes(id, record)::text as "record!", a.at as acknowledged_at
             from incident, lateral (select case
                when acknowledged_at >= coalesce((record->>'absent_since')::timestamptz, ended_at) then acknowledged_at end as at) a
             where (ended_at is null or ended_at > now() - interval '1 day') and record->'channels' <> '{}'
             order by a.at is null desc, record->>'highest_level' = 'critical' desc, ended_at desc limit $1"#,
            MAX_RECENT,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .filter_map(|row| Some((parse(vec![row.record]).pop()?, row.acknowledged_at)))
            .collect())
    }

    /// Records that the messages that had failed in an incident by `shown_at`, or else by now, need no resend, together with
    /// the audit entry. Returns `false` if its fault was still or again present after `shown_at`.
    pub async fn acknowledge_incident(
        &self,
        id: Uuid,
        shown_at: Option<DateTime<Utc>>,
        by: &str,
        reason: &str,
    ) -> Result<bool, LedgerError> {
        let action =
            BulkAction::new(BulkKind::Ack, by, reason).on_items(&[&format!("incident {id}")]);
        let query = sqlx::query_scalar!(
            "with acknowledged as (
                update incident set acknowledged_at = least($3, now())
                where id = $1 and coalesce($3 >= coalesce((record->>'absent_since')::timestamptz, ended_at), true)
                returning id)
             select record_bulk_action($2, 1, null, null) from acknowledged",
            id,
            action.param(),
            shown_at,
        );
        Ok(self.fetch_optional(query).await?.is_some())
    }
}

/// Oldest first.
pub(super) async fn read_open(connection: &mut PgConnection) -> Result<Vec<Incident>, sqlx::Error> {
    let query = sqlx::query_scalar!(
        r#"select with_changes(id, record)::text as "record!" from incident
         where ended_at is null order by began_at"#
    );
    Ok(parse(query.fetch_all(connection).await?))
}

/// Stores the incidents, and logs the changes that they have from `now`. The caller holds the lock for findings.
pub(super) async fn write(
    connection: &mut PgConnection,
    incidents: &[Incident],
    now: DateTime<Utc>,
) -> Result<(), sqlx::Error> {
    let rows = incidents.iter().map(|incident| {
        let change = incident.changes.last().filter(|change| change.at == now);
        json!({ "record": incident, "change": change })
    });
    let query = sqlx::query!(
        "with new as materialized (
            select (record->>'id')::uuid as id, record, change
            from jsonb_to_recordset($1::text::jsonb) r (record jsonb, change jsonb)
         ), changed as (
            insert into incident_change (subject_id, is_incident, event, at, is_critical, was_critical, count, total)
            select id, true, change->>'event', (change->>'at')::timestamptz,
                change->>'level' = 'critical', change->>'highest_level' = 'critical',
                (record->>'count')::bigint, (record->>'total')::bigint
            from new where change ? 'event'
            on conflict (subject_id, at, event) do nothing
         )
         insert into incident (id, began_at, ended_at, record)
         select id, (record->>'began_at')::timestamptz, (record->>'ended_at')::timestamptz, record from new
         on conflict (id) do update set (began_at, ended_at, record) = (excluded.began_at, excluded.ended_at, excluded.record)",
        serde_json::Value::from_iter(rows).to_string(),
    );
    query.execute(connection).await?;
    Ok(())
}

fn parse(records: Vec<String>) -> Vec<Incident> {
    records
        .iter()
        .filter_map(|record| serde_json::from_str(record).ok())
        .collect()
}
