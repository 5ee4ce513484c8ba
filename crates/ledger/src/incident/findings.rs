//! The history of findings. `nuncio-health` has the rules.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::json;
use sqlx::PgConnection;
use uuid::Uuid;

use super::incidents;
use crate::advisory_locks::{self, begin_locked};
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::health::history::{
    FindingChange, FindingEvent, FindingKey, FindingRecord, Tracking,
};
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::{FindingCode, Level};

/// The open incidents, and the open findings, which are their members once they are confirmed. Both are oldest first.
#[derive(Debug, Default)]
pub struct OpenRecords {
    pub incidents: Vec<Incident>,
    pub findings: Vec<FindingRecord>,
}

impl Ledger {
    /// Whether any incident or finding is open.
    pub async fn has_open_records(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from finding where ended_at is null)
                or exists (select from incident where ended_at is null) as "is_open!""#
        );
        self.fetch_one(query).await
    }

    /// Locks and loads the open records, and stores what `update` makes of them, all in one transaction. `update` gets
    /// the database's time, and returns the changes of the findings.
    pub async fn update_open_records(
        &self,
        update: impl Fn(&mut OpenRecords, DateTime<Utc>) -> Vec<FindingChange> + Sync,
    ) -> Result<Vec<FindingChange>, LedgerError> {
        self.run(async |connection| {
            let (mut transaction, now) = begin_locked(connection, advisory_locks::FINDINGS).await?;
            let ids = open_ids(&mut transaction).await?;
            let mut open = OpenRecords {
                findings: read(&mut transaction, &ids).await?,
                incidents: incidents::read_open(&mut transaction).await?,
            };
            let changes = update(&mut open, now);
            replace(&mut transaction, &ids, &open.findings, &changes).await?;
            incidents::write(&mut transaction, &open.incidents, now).await?;
            transaction.commit().await?;
            Ok(changes)
        })
        .await
    }

    /// Up to `limit` of the findings that were open at some time in this period, the latest to end first.
    pub async fn finding_history(
        &self,
        since: DateTime<Utc>,
        until: DateTime<Utc>,
        limit: u32,
    ) -> Result<Vec<FindingRecord>, LedgerError> {
        let ids = sqlx::query_scalar!(
            "select id from finding where is_confirmed and (ended_at is null or ended_at >= $1) and began_at <= $2
             order by ended_at desc, began_at desc limit $3",
            since,
            until,
            i64::from(limit),
        );
        self.findings_by_id(&self.fetch_all(ids).await?).await
    }

    /// Those that exist, in this order.
    pub async fn findings_by_id(&self, ids: &[Uuid]) -> Result<Vec<FindingRecord>, LedgerError> {
        let mut records = self
            .run(async |connection| read(connection, ids).await)
            .await?;
        records.sort_by_cached_key(|record| ids.iter().position(|id| *id == record.id));
        Ok(records)
    }

    /// The changes of these findings, oldest first.
    pub async fn finding_changes(
        &self,
        records: &[FindingRecord],
    ) -> Result<Vec<FindingChange>, LedgerError> {
        let query = sqlx::query!(
            "select subject_id, event, at, is_critical, was_critical, count, total from incident_change
             where subject_id = any($1) order by at",
            &Vec::from_iter(records.iter().map(|record| record.id)),
        );
        let changes = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            let record = records.iter().find(|record| record.id == row.subject_id)?;
            let event = FindingEvent::from_name(&row.event)?;
            let is_last = matches!(event, FindingEvent::Ended | FindingEvent::Expired);
            let finding = FindingRecord {
                level: level(row.is_critical),
                highest_level: level(row.was_critical),
                count: row.count.unsigned_abs(),
                total: row.total.unsigned_abs(),
                ended_at: record.ended_at.filter(|_| is_last),
                ..record.clone()
            };
            Some(FindingChange {
                event,
                at: row.at,
                finding,
            })
        });
        Ok(changes.collect())
    }

    /// Deletes up to `limit` findings that ended, or were last checked, `age` ago, and the incidents that ended then.
    /// Returns whether there may be more.
    pub async fn prune_findings(&self, age: Duration, limit: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "with old as materialized (
                select id from finding where coalesce(ended_at, checked_at) < now() - make_interval(secs => $1) limit $2
             ), incidents as (
                delete from incident where ended_at < now() - make_interval(secs => $1) returning id
             ), crashes as (
                delete from lost_claim l where at < now() - make_interval(secs => $1)
                    and not exists (select from incident where record->'fault'->>'process' = l.process)
             ), changes as (
                delete from incident_change where subject_id = any(array(table old union all table incidents))
             )
             delete from finding where id = any(array(table old))",
            seconds(age),
            i64::from(limit),
        );
        Ok(self.execute(query).await? >= u64::from(limit))
    }
}

/// Omits the codes of later releases, which this one cannot evaluate.
async fn open_ids(connection: &mut PgConnection) -> Result<Vec<Uuid>, sqlx::Error> {
    let codes = FindingCode::ALL.map(FindingCode::as_str);
    let query = sqlx::query_scalar!(
        "select id from finding where ended_at is null and code = any($1)",
        &codes as &[&str]
    );
    query.fetch_all(connection).await
}

async fn read(
    connection: &mut PgConnection,
    ids: &[Uuid],
) -> Result<Vec<FindingRecord>, sqlx::Error> {
    let query = sqlx::query!(
        "select id, code, channel, provider, country, outbox, sources, is_critical, was_critical, count, total,
            counted_since, began_at, is_confirmed, checked_at, milder_since, absent_since, ended_at
         from finding where id = any($1) order by began_at",
        ids,
    );
    let records = query
        .fetch_all(connection)
        .await?
        .into_iter()
        .map(|row| FindingRecord {
            id: row.id,
            key: FindingKey {
                code: row.code,
                channel: row.channel,
                provider: row.provider,
                country: row.country,
                outbox: row.outbox,
            },
            level: level(row.is_critical),
            highest_level: level(row.was_critical),
            count: row.count.unsigned_abs(),
            total: row.total.unsigned_abs(),
            began_at: row.began_at,
            ended_at: row.ended_at,
            tracking: Tracking {
                sources: row.sources.into_iter().collect(),
                counted_since: row.counted_since,
                is_confirmed: row.is_confirmed,
                checked_at: row.checked_at,
                milder_since: row.milder_since,
                absent_since: row.absent_since,
            },
        });
    Ok(records.collect())
}

/// Replaces the rows with these `ids` by `records`.
async fn replace(
    connection: &mut PgConnection,
    ids: &[Uuid],
    records: &[FindingRecord],
    changes: &[FindingChange],
) -> Result<(), sqlx::Error> {
    let rows = records.iter().map(|record| {
        let change = changes.iter().find(|change| change.finding.id == record.id);
        json!({
            "record": record, "tracking": record.tracking,
            "is_critical": record.level == Level::Critical, "was_critical": record.highest_level == Level::Critical,
            "event": change.map(|change| change.event.as_str()), "at": change.map(|change| change.at),
        })
    });
    let query = sqlx::query!(
        "with new as materialized (
            select jsonb_populate_record(null::finding, j || (j->'record') || (j->'tracking')) as f,
                j->>'event' as event, (j->>'at')::timestamptz as at
            from jsonb_array_elements($2::text::jsonb) j
         ), dropped as (
            delete from finding where id = any($1) and id not in (select (f).id from new)
         ), discarded as (
            delete from incident_change where subject_id = any($1) and subject_id not in (select (f).id from new)
         ), changed as (
            insert into incident_change (subject_id, is_incident, event, at, is_critical, was_critical, count, total)
            select (f).id, false, event, at, (f).is_critical, (f).was_critical, (f).count, (f).total
            from new where event is not null
            on conflict (subject_id, at, event) do nothing
         )
         insert into finding select (f).* from new
         on conflict (id) do update set
            (id, code, channel, provider, country, outbox, sources, is_critical, was_critical, count, total, counted_since,
                began_at, is_confirmed, checked_at, milder_since, absent_since, ended_at) = row(excluded.*)",
        ids,
        serde_json::Value::from_iter(rows).to_string(),
    );
    query.execute(connection).await?;
    Ok(())
}

const fn level(is_critical: bool) -> Level {
    if is_critical {
        Level::Critical
    } else {
        Level::Warning
    }
}
