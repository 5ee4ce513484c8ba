//! One pass of the collector: corrects changed notifications, counts new ones, and backfills one batch of old ones.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::rows::{Resends, RowState};
use super::state::Cursor;
use super::write::Step;
use crate::{Ledger, LedgerError, to_usize};
use nuncio_domain::stats::rollup::RollupDelta;

/// New or old notifications per step. With little traffic each may have rollup rows of its own, and one statement
/// must write them all.
const COUNT_BATCH: i64 = 2000;

/// Changed notifications per step. Fewer, because each may need its own acceptance record of up to 8 kB.
const CHANGE_BATCH: i64 = 1000;

/// How soon [`Ledger::catch_up_stats`] starts the next pass.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// The result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatsPass {
    /// Everything that was committed before this time is counted.
    Current(DateTime<Utc>),
    /// Older notifications remain.
    Backfilling,
    /// Another process is collecting.
    Skipped,
    /// The trigger is missing: see [`Ledger::enable_stats`].
    Disabled,
}

impl Ledger {
    /// Runs one pass, unless any process has collected within `min_age`.
    pub async fn collect_stats(&self, min_age: Duration) -> Result<StatsPass, LedgerError> {
        let state = self.stats_state().await?;
        let now = state.now;
        if !state.has_trigger {
            return Ok(StatsPass::Disabled);
        }
        let Some(mut cursor) = state.cursor.filter(|cursor| cursor.can_continue(now)) else {
            self.restart_stats(now).await?;
            return Ok(StatsPass::Backfilling);
        };
        if (now - cursor.updated_at).to_std().unwrap_or_default() < min_age {
            return Ok(StatsPass::Skipped);
        }
        let committed_before = self.committed_before().await?;
        let is_ours = self.correct_changed(&mut cursor, now).await?
            && self.count_new(&mut cursor, committed_before, now).await?
            && self.backfill(&mut cursor, now).await?;
        Ok(match (is_ours, cursor.backfilling) {
            (false, _) => StatsPass::Skipped,
            (true, true) => StatsPass::Backfilling,
            (true, false) => StatsPass::Current(cursor.counted_until),
        })
    }

    /// Collects until everything that was committed before the call is counted. Returns at once if the trigger is
    /// missing.
    pub async fn catch_up_stats(&self) -> Result<(), LedgerError> {
        let began = self.now().await?;
        loop {
            match self.collect_stats(Duration::ZERO).await? {
                StatsPass::Current(as_of) if as_of > began => return Ok(()),
                StatsPass::Disabled => return Ok(()),
                StatsPass::Current(_) | StatsPass::Backfilling | StatsPass::Skipped => {
                    tokio::time::sleep(CATCH_UP_PAUSE).await;
                }
            }
        }
    }

    /// A time before which no more notifications can appear. `accepted_at` is the start of the inserting transaction,
    /// which may commit much later.
    async fn committed_before(&self) -> Result<DateTime<Utc>, LedgerError> {
        let query = sqlx::query_scalar!(
            // Another user's sessions hide their state, so the statement timeout has to bound them. Transactions
            // that take over a minute and have written nothing are reads or index builds.
            r#"select least(now(), min(case when state is null then now() - interval '15 seconds'
                    when backend_xid is not null or xact_start > now() - interval '1 minute' then xact_start end))
                - interval '1 second' as "before!"
               from pg_stat_activity where datname = current_database() and application_name = 'nuncio'"#
        );
        self.fetch_one(query).await
    }

    /// Consumes the logged changes. Like the other steps, returns `false` if another process has taken over.
    async fn correct_changed(
        &self,
        cursor: &mut Cursor,
        now: DateTime<Utc>,
    ) -> Result<bool, LedgerError> {
        let mut after = Uuid::nil();
        loop {
            let previous = self.previous_states(after, CHANGE_BATCH).await?;
            let Some(last) = previous.last() else {
                return Ok(true);
            };
            after = last.id;
            // The others will be counted in their current state.
            let counted = cursor.counted_from..cursor.counted_until;
            let is_counted = |row: &&RowState| counted.contains(&row.accepted_at);
            let accepted: HashMap<Uuid, DateTime<Utc>> = (previous.iter().filter(is_counted))
                .map(|row| (row.id, row.accepted_at))
                .collect();
            let ids: Vec<Uuid> = accepted.keys().copied().collect();
            let mut current = self.current_states(None, &ids).await?;
            // A key that was pruned and used again is another notification.
            current.retain(|row| accepted.get(&row.id) == Some(&row.accepted_at));
            if !self.count(cursor, &previous, &current, now).await? {
                return Ok(false);
            }
            if previous.len() < to_usize(CHANGE_BATCH) {
                return Ok(true);
            }
        }
    }

    /// Counts the notifications that were accepted since the last pass.
    async fn count_new(
        &self,
        cursor: &mut Cursor,
        until: DateTime<Utc>,
        now: DateTime<Utc>,
    ) -> Result<bool, LedgerError> {
        while cursor.counted_until < until {
            let since = cursor.counted_until;
            cursor.counted_until = self.step_end(since, until, COUNT_BATCH).await?;
            let range = (since, cursor.counted_until);
            self.name_destinations(cursor, range).await?;
            let rows = self.current_states(Some(range), &[]).await?;
            if !self.count(cursor, &[], &rows, now).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Counts one batch of the notifications from before counting began.
    async fn backfill(&self, cursor: &mut Cursor, now: DateTime<Utc>) -> Result<bool, LedgerError> {
        // Until the range has grown, transactions from before its start may still be open.
        if !cursor.backfilling || cursor.counted_from == cursor.counted_until {
            return Ok(true);
        }
        let until = cursor.counted_from;
        let query = sqlx::query_scalar!(
            "select min(accepted_at) from (
                select accepted_at from entry where accepted_at < $1 order by accepted_at desc limit $2) batch",
            until,
            COUNT_BATCH,
        );
        cursor.counted_from = self.fetch_one(query).await?.unwrap_or(until);
        let range = (cursor.counted_from, until);
        self.name_destinations(cursor, range).await?;
        let rows = self.current_states(Some(range), &[]).await?;
        self.count(cursor, &[], &rows, now).await
    }

    /// Adds the `current` states to the rollups, in place of their `previous` ones, and stores the cursor. A previous
    /// state without a current one is left as it was counted.
    async fn count(
        &self,
        cursor: &mut Cursor,
        previous: &[RowState],
        current: &[RowState],
        now: DateTime<Utc>,
    ) -> Result<bool, LedgerError> {
        let replaced: HashMap<Uuid, &RowState> = previous.iter().map(|row| (row.id, row)).collect();
        let before = current.iter().filter_map(|row| replaced.get(&row.id));
        let claims = current.iter().chain(before.copied());
        let claims = claims.filter_map(|row| row.claim).collect();
        let acceptances = self.acceptances(claims).await?;
        let resends = self.resends(current).await?;
        let counted: Resends = previous
            .iter()
            .filter_map(RowState::counted_requests)
            .collect();
        let mut delta = RollupDelta::default();
        let mut in_flight = Vec::new();
        for row in current {
            delta.record(&row.snapshot(row, &acceptances, &resends), 1);
            if let Some(before) = replaced.get(&row.id) {
                delta.record(&before.snapshot(row, &acceptances, &counted), -1);
            }
            if row.claim.is_some() && !acceptances.contains_key(&row.id) {
                in_flight.push(row);
            }
        }
        let consumed = previous.iter().chain(current);
        let consumed = consumed.flat_map(|row| row.changes.iter().map(|change| (row.id, *change)));
        let mut consumed: BTreeSet<(Uuid, i64)> = consumed.collect();
        for row in &in_flight {
            // The mark, which the step renews.
            consumed.remove(&(row.id, 0));
        }
        let recounted = counted.into_keys().filter(|id| !resends.contains_key(id));
        let step = Step {
            deltas: delta.into_rows(cursor.frozen_before, now),
            consumed,
            in_flight,
            recounted: recounted.collect(),
            resends,
        };
        let version = self.write_step(cursor, step).await?;
        cursor.version = version.unwrap_or_default();
        Ok(version.is_some())
    }
}
