//! Releases rows that are in doubt only because of a gap that lost nothing.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::gaps::ByChannel;
use crate::transition::Move;
use crate::{Ledger, LedgerError, count, to_usize};
use nuncio_domain::change::Change;
use nuncio_domain::phase::Phase;

/// Rows read in one statement.
const PAGE: i64 = 1000;

const RELEASED: &str = "an operator confirmed that it was not sent in the gap: no longer in doubt";

/// An operator's statement about recorded gaps.
#[derive(Clone, Copy, Debug)]
pub struct GapRelease {
    /// It applies to the gaps that were noticed in this period.
    pub noticed: (DateTime<Utc>, DateTime<Utc>),
    /// Writes were lost, but no `reschedule` was among them.
    pub only_scheduled: bool,
}

/// A row that was neither claimed nor in doubt before a gap.
struct ReleaseCandidate {
    id: Uuid,
    channel: String,
    attempt: i32,
    phase: Phase,
    releasable: bool,
}

impl Ledger {
    /// How many notifications [`Ledger::release_gaps`] would release.
    pub async fn count_releasable(&self, release: GapRelease) -> Result<ByChannel, LedgerError> {
        let (mut counts, mut after) = (ByChannel::new(), Uuid::nil());
        while let Some(page) = self.next_releasable(Some(release), &mut after).await? {
            for row in page {
                *counts.entry(row.channel).or_default() += 1;
            }
        }
        Ok(counts)
    }

    /// Records the statement and releases the rows. `progress` receives the number released so far. Safe to retry;
    /// workers also finish an interrupted release.
    pub async fn release_gaps(
        &self,
        release: GapRelease,
        progress: impl Fn(usize),
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update gap set released = case when $3 then coalesce(released, 'scheduled') else 'all' end
             where noticed_at between $1 and $2",
            release.noticed.0,
            release.noticed.1,
            release.only_scheduled,
        );
        self.execute(query).await?;
        self.release_rows(progress).await
    }

    /// Releases the rows whose gaps are all released. Any number of processes may do so at once.
    pub(crate) async fn release_rows(&self, progress: impl Fn(usize)) -> Result<(), LedgerError> {
        let (mut released, mut after) = (0, Uuid::nil());
        loop {
            let start = after;
            let Some(page) = self.next_releasable(None, &mut after).await? else {
                return Ok(());
            };
            let changed = self.release_page(&page).await?;
            if changed < page.len() {
                // A resolver changed some in between.
                after = start;
            }
            released += changed;
            progress(released);
        }
    }

    /// The releasable rows of the next page, as if `assumed` were recorded. `None` after the last page.
    async fn next_releasable(
        &self,
        assumed: Option<GapRelease>,
        after: &mut Uuid,
    ) -> Result<Option<Vec<ReleaseCandidate>>, LedgerError> {
        let start = *after;
        let query = sqlx::query_as!(
            ReleaseCandidate,
            r#"with g as materialized (
                select until,
                    (released = 'all' or noticed_at between $3 and $4 and not $5) is true as frees_all,
                    (released is not null or noticed_at between $3 and $4) is true as frees_scheduled
                from gap
             )
             select e.id, e.channel, e.attempt, e.phase as "phase: Phase",
                (e.phase in ('queued', 'sending', 'parked') and e.doubt_since is not null
                    and e.last_request_at = r.last_request_at and e.delivery is null and e.recipient <> no_recipient()
                    -- A resend that is already decided takes its course, unless it still waits for its first claim.
                    and (e.possible_duplicates = 0 or e.sends = 0)
                    -- Once its stream has moved on, it would be superseded. It stays on the stuck list.
                    and not (e.phase = 'parked' and exists (
                        select from stream s
                        where s.channel = e.channel and s.name = e.stream collate "C" and s.seq > e.seq))
                    and (select bool_and(frees_all or frees_scheduled and r.scheduled)
                        from g where g.until >= r.since)) is true as "releasable!"
             from gap_row r join entry e on e.id = r.notification_id
             where r.notification_id > $1 and exists (select from g where frees_scheduled)
             order by r.notification_id limit $2"#,
            start,
            PAGE,
            assumed.map(|release| release.noticed.0),
            assumed.map(|release| release.noticed.1),
            assumed.map(|release| release.only_scheduled),
        );
        let mut page = self.fetch_all(query).await?;
        let Some(last) = page.last() else {
            return Ok(None);
        };
        *after = last.id;
        page.retain(|row| row.releasable);
        Ok(Some(page))
    }

    /// Returns how many of the rows were still as they were read.
    async fn release_page(&self, page: &[ReleaseCandidate]) -> Result<usize, LedgerError> {
        let requeue = Change {
            wait: Some(Duration::ZERO),
            uncounted: true,
            ..Change::to(Phase::Queued)
        };
        let (mut moves, mut queued, mut attempts) = (Vec::new(), Vec::new(), Vec::new());
        for row in page {
            if row.phase == Phase::Queued {
                queued.push(row.id);
                attempts.push(row.attempt);
            } else if let Ok(change) = Move::of(row.id, count(row.attempt), row.phase, requeue) {
                moves.push(change.note("ledger", "decision", RELEASED.into()));
            }
        }
        let moved: Vec<Uuid> = self.apply(&moves).await?.into_iter().collect();
        let query = sqlx::query_scalar!(
            r#"with cleared as (
                update entry e set doubt_since = null, doubt_cause = null, doubt_generation = null,
                    first_request_at = null, last_request_at = null,
                    possible_duplicates = e.possible_duplicates - counted_resends(e.id, e.possible_duplicates)
                from unnest($1::uuid[], $2::int[]) as u(id, attempt)
                where e.id = u.id and e.attempt = u.attempt and e.phase = 'queued' and e.doubt_since is not null
                returning e.id, e.attempt
             ), logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'ledger', 'decision', $4 from cleared
             ), deleted as (
                delete from gap_row where notification_id = any($3::uuid[] || array(select id from cleared))
             )
             select count(*) as "rows!" from cleared"#,
            &queued,
            &attempts,
            &moved,
            RELEASED,
        );
        Ok(to_usize(self.fetch_one(query).await?) + moved.len())
    }

    /// Deletes up to `limit` records of pruned notifications. Returns whether there may be more.
    pub async fn prune_gap_rows(&self, limit: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "delete from gap_row where notification_id = any(array(
                select notification_id from gap_row r
                where not exists (select from entry where id = r.notification_id) limit $1))",
            i64::from(limit),
        );
        Ok(self.execute(query).await? >= u64::from(limit))
    }
}
