//! Writes one step of the collector: rollups, consumed changes and the cursor, all or nothing.

use serde::Serialize;
use uuid::Uuid;

use super::rows::{Resends, RowState};
use super::state::{Cursor, PRECEDENCE_SECONDS};
use crate::domain::stats::Histogram;
use crate::domain::stats::rollup::{RollupKey, RollupValues};
use crate::ledger::{Ledger, LedgerError, to_usize};

/// What a step changes, apart from the cursor.
pub(super) struct Step<'s> {
    pub deltas: Vec<(RollupKey, RollupValues)>,
    /// Logged changes to delete, by notification and position.
    pub consumed: Vec<(Uuid, i64)>,
    /// First claims without an outcome. Their acceptance will fire no trigger, so they are marked as changed.
    pub in_flight: Vec<&'s RowState>,
    /// The notifications whose stored requests are outdated.
    pub recounted: Vec<Uuid>,
    /// The requests that were counted instead.
    pub resends: Resends,
}

/// A rollup row as a statement parameter.
#[derive(Serialize)]
struct RollupRow<'r> {
    #[serde(flatten)]
    key: &'r RollupKey,
    count: i64,
    segments: i64,
    /// In hex.
    time_to_send: String,
    is_stored: bool,
    is_zero: bool,
}

impl Ledger {
    /// Writes a step and the cursor's range. Returns the new version, or `None` if another process wrote first.
    pub(super) async fn write_step(
        &self,
        cursor: &Cursor,
        step: Step<'_>,
    ) -> Result<Option<Uuid>, LedgerError> {
        let (keys, mut values): (Vec<RollupKey>, Vec<RollupValues>) =
            step.deltas.into_iter().unzip();
        let is_stored = self.add_stored(&keys, &mut values).await?;
        let rows = keys.iter().zip(&values).zip(is_stored);
        let rows = rows.map(|((key, values), is_stored)| RollupRow {
            key,
            count: values.count,
            segments: values.segments,
            time_to_send: hex::encode(values.time_to_send.encode()),
            is_stored,
            is_zero: values.is_zero(),
        });
        // Serializing strings, numbers and times cannot fail.
        let rows = serde_json::to_string(&rows.collect::<Vec<_>>()).unwrap_or_default();
        let (changed, positions): (Vec<Uuid>, Vec<i64>) = step.consumed.into_iter().unzip();
        let in_flight = || step.in_flight.iter();
        let ids: Vec<Uuid> = in_flight().map(|row| row.id).collect();
        let accepted: Vec<_> = in_flight().map(|row| row.accepted_at).collect();
        let providers: Vec<&str> = in_flight().map(|row| &*row.provider).collect();
        let prefixes: Vec<_> = in_flight().map(|row| row.phone_prefix.as_deref()).collect();
        let resends = serde_json::to_string(&step.resends).unwrap_or_default();
        let query = sqlx::query_scalar!(
            r#"
            with fence as (
                update stats_state set
                    version = gen_random_uuid(), updated_at = now() + make_interval(secs => $11),
                    counted_from = $2, counted_until = $3,
                    -- Notifications may have been pruned before the backfill reached them.
                    missing_before = coalesce((
                        select max(before) from forgotten
                        where $2 < counted_from and before > coalesce(frozen_before, '-infinity')), missing_before)
                where version = $1
                returning version
            ), u as (
                select * from json_to_recordset($4::text::json) as u(
                    seconds int, detail int2, at timestamptz, channel text, provider text, country text,
                    error text, status text, count bigint, segments bigint, time_to_send text,
                    is_stored bool, is_zero bool)
                where exists (select from fence)
            ), inserted as (
                insert into stats_rollup (
                    seconds, detail, at, channel, provider, country, error, status, count, segments, time_to_send)
                select seconds, detail, at, channel, provider, country, error, status, count, segments,
                    decode(time_to_send, 'hex')
                from u where not is_stored
                -- Rows that are read together are stored together.
                order by seconds, detail, at
            ), stored as materialized (
                -- Subqueries, because a join that was planned on an empty table would compare all pairs.
                select count, segments, time_to_send, is_zero, (
                    select ctid from stats_rollup
                    where (seconds, detail, at, channel, provider, country, error, status)
                        = (u.seconds, u.detail, u.at, u.channel, u.provider, u.country, u.error, u.status)
                    limit 1) as location
                from u where is_stored
            ), updated as (
                update stats_rollup r set
                    count = s.count, segments = s.segments, time_to_send = decode(s.time_to_send, 'hex')
                from stored s where r.ctid = s.location and not s.is_zero
            ), emptied as (
                delete from stats_rollup where ctid = any(array(select location from stored where is_zero))
            ), consumed as (
                delete from stats_change where ctid = any(array(
                    select found.ctid from unnest($5::uuid[], $6::bigint[]) as c(id, number)
                    cross join lateral (
                        select ctid from stats_change where notification_id = c.id and position = c.number
                        offset 0) found
                    where exists (select from fence)))
            ), recounted as (
                delete from stats_resend where notification_id = any($12) and exists (select from fence)
            ), resent as (
                insert into stats_resend (notification_id, accepted_requests)
                select key::uuid, value from json_each_text($13::text::json) where exists (select from fence)
            ), marked as (
                insert into stats_change (position, notification_id, accepted_at, provider, phone_prefix)
                select 0, * from unnest($7::uuid[], $8::timestamptz[], $9::text[], $10::text[])
                where exists (select from fence)
            )
            select version as "version!" from fence
            "#,
            cursor.version,               // $1
            cursor.counted_from,          // $2
            cursor.counted_until,         // $3
            rows,                         // $4
            &changed,                     // $5
            &positions,                   // $6
            &ids,                         // $7
            &accepted,                    // $8
            &providers as &[&str],        // $9
            &prefixes as &[Option<&str>], // $10
            PRECEDENCE_SECONDS,           // $11
            &step.recounted,              // $12
            resends,                      // $13
        );
        self.fetch_optional(query).await
    }

    /// Adds the stored values of `keys` to `values`, and returns for each whether it is stored.
    async fn add_stored(
        &self,
        keys: &[RollupKey],
        values: &mut [RollupValues],
    ) -> Result<Vec<bool>, LedgerError> {
        let mut is_stored = vec![false; keys.len()];
        if keys.is_empty() {
            return Ok(is_stored);
        }
        let keys = serde_json::to_string(keys).unwrap_or_default();
        let query = sqlx::query!(
            r#"
            select u.ordinality - 1 as "index!", r.count as "count!", r.segments as "segments!",
                r.time_to_send as "time_to_send!"
            from rows from (json_to_recordset($1::text::json) as (
                seconds int, detail int2, at timestamptz, channel text, provider text, country text,
                error text, status text)) with ordinality u
            cross join lateral (
                select * from stats_rollup
                where (seconds, detail, at, channel, provider, country, error, status)
                    = (u.seconds, u.detail, u.at, u.channel, u.provider, u.country, u.error, u.status)
                limit 1) r
            "#,
            keys,
        );
        for row in self.fetch_all(query).await? {
            let index = to_usize(row.index);
            is_stored[index] = true;
            values[index].merge(&RollupValues {
                count: row.count,
                segments: row.segments,
                time_to_send: Histogram::decode(&row.time_to_send),
            });
        }
        Ok(is_stored)
    }
}
