//! Writes one step of the collector: rollups, consumed changes and the cursor, all or nothing.

use std::collections::BTreeSet;

use serde::Serialize;
use uuid::Uuid;

use super::rows::{Resends, RowState};
use super::state::Cursor;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, to_usize};
use nuncio_domain::stats::Histogram;
use nuncio_domain::stats::rollup::{RollupKey, RollupValues};

/// What a step changes, apart from the cursor.
pub(super) struct Step<'s> {
    pub deltas: Vec<(RollupKey, RollupValues)>,
    /// Logged changes to delete, by notification and position. None is the mark of a row that is `in_flight`.
    pub consumed: BTreeSet<(Uuid, i64)>,
    /// First claims without an outcome. Their acceptance will fire no trigger, so they are marked as changed.
    pub in_flight: Vec<&'s RowState>,
    /// The notifications whose stored requests are outdated, and have no replacement in `resends`.
    pub recounted: Vec<Uuid>,
    /// The requests that were counted.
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
        let query = named_query!(
            "write a step of statistics",
            {
                "read_version": "uuid" = cursor.version,
                "range_from": "timestamptz" = cursor.counted_from,
                "range_until": "timestamptz" = cursor.counted_until,
                "rollups": "text" = rows,
                "consumed_ids": "uuid[]" = &changed,
                "consumed_positions": "bigint[]" = &positions,
                "recounted_ids": "uuid[]" = &step.recounted,
                "resends": "text" = resends,
                "open_ids": "uuid[]" = &ids,
                "open_times": "timestamptz[]" = &accepted,
                "open_providers": "text[]" = &providers as &[&str],
                "open_prefixes": "text[]" = &prefixes as &[Option<&str>],
            },
            r#",
            -- Advance the cursor by compare-and-set. Every later step runs only if this succeeds.
            fence as (
                update stats_state set
                    version = gen_random_uuid(), updated_at = now(),
                    counted_from = arg.range_from, counted_until = arg.range_until,
                    -- Notifications may have been pruned before the backfill reached them.
                    missing_before = coalesce((
                        select max(before) from forgotten
                        where arg.range_from < counted_from and before > coalesce(frozen_before, '-infinity')), missing_before)
                from arg where version = arg.read_version
                returning version
            ),
            -- Insert the new rollups.
            u as (
                select u.* from arg, json_to_recordset(arg.rollups::json) as u(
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
            ),
            -- Update the stored rollups, and delete those that have become empty.
            stored as materialized (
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
            ),
            -- Delete the changes that this step has counted.
            consumed as (
                delete from stats_change where ctid = any(array(
                    select found.ctid from arg, unnest(arg.consumed_ids, arg.consumed_positions) as c(id, number)
                    cross join lateral (
                        select ctid from stats_change where notification_id = c.id and position = c.number
                        offset 0) found
                    where exists (select from fence)))
            ),
            -- Replace the record of which requests of resent notifications are counted.
            recounted as (
                delete from stats_resend using arg where notification_id = any(arg.recounted_ids) and exists (select from fence)
            ), resent as (
                insert into stats_resend (notification_id, accepted_requests)
                select key::uuid, value from arg, json_each_text(arg.resends::json) where exists (select from fence)
                on conflict (notification_id) do update set accepted_requests = excluded.accepted_requests
            ),
            -- Mark the notifications that are in flight, so that a later step reads them again.
            marked as (
                insert into stats_change (position, notification_id, accepted_at, provider, phone_prefix)
                select 0, o.* from arg, unnest(arg.open_ids, arg.open_times, arg.open_providers, arg.open_prefixes) o
                where exists (select from fence)
                on conflict (notification_id, position) do update set (accepted_at, provider, phone_prefix)
                    = (excluded.accepted_at, excluded.provider, excluded.phone_prefix)
            )
            select version as "version!" from fence"#
        );
        Ok(self.fetch_optional(query).await?.map(|row| row.version))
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
