//! The part of the resolver's backlog that no listing of the provider's log has covered yet.

use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};

use super::backlog::BacklogSelection;
use crate::{Ledger, LedgerError, seconds, to_usize};

/// Rows in doubt whose requests were made in one period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowsInDoubt {
    /// From the first request to the last.
    pub period: Range<DateTime<Utc>>,
    pub rows: usize,
}

/// The resolvers' last listing of a provider's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastListing {
    /// It covers the rows that were due at this time.
    pub due_by: Option<DateTime<Utc>>,
    /// It is in progress, and lookups wait for it.
    pub holds_lookups: bool,
}

impl Ledger {
    /// The resolvers' last listing of this provider's log.
    pub async fn last_listing(&self, provider: &str) -> Result<LastListing, LedgerError> {
        let query = sqlx::query_as!(
            LastListing,
            r#"select listed_due_by as due_by, coalesce(lookups_held_until > now(), false) as "holds_lookups!"
             from resolver_progress where provider = $1"#,
            provider,
        );
        Ok(self.fetch_optional(query).await?.unwrap_or_default())
    }

    /// The rows that need a lookup, came due after `listed` and by `due_by`, and were never found absent. Grouped by
    /// minute, oldest first. A row's period is at most its last hour, so that one old row cannot widen a listing.
    pub async fn unlisted_backlog(
        &self,
        selection: &BacklogSelection<'_>,
        listed: Option<DateTime<Utc>>,
        due_by: DateTime<Utc>,
    ) -> Result<Vec<RowsInDoubt>, LedgerError> {
        let channels: Vec<&str> = selection
            .channels
            .iter()
            .map(|channel| channel.name)
            .collect();
        let query = sqlx::query!(
            r#"select min(since) as "since!", max(until) as "until!", count(*) as "rows!"
             from entry
                cross join lateral (select coalesce(first_request_at, accepted_at) as first_at,
                    coalesce(last_request_at, accepted_at) as until) request
                cross join lateral (select greatest(first_at, until - interval '1 hour') as since) period
             where channel = any($1) and provider = $2 and attempt > 0 and phase = 'sending'
                and due_at > coalesce($3::timestamptz, '-infinity') and due_at <= $4
                and due_at is distinct from last_request_at and delivery is null and empty_reads = 0
                and (first_at + make_interval(secs => $5) > now()) is not true
                and since + make_interval(secs => $6) > now()
             group by date_trunc('minute', since) order by 1"#,
            &channels as &[&str],
            selection.provider,
            listed,
            due_by,
            selection.replay_window.map(seconds),
            selection.retention.map(seconds),
        );
        let rows = self.fetch_all(query).await?;
        let groups = rows.into_iter().map(|row| RowsInDoubt {
            period: row.since..row.until,
            rows: to_usize(row.rows),
        });
        Ok(groups.collect())
    }

    /// Estimates the size of a provider's log: its notifications that were accepted in `period`, up to `limit`.
    pub async fn count_traffic(
        &self,
        provider: &str,
        period: &Range<DateTime<Utc>>,
        limit: usize,
    ) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from (
                select from entry where accepted_at >= $2 and accepted_at < $3 and provider = $1 limit $4) traffic"#,
            provider,
            period.start,
            period.end,
            i64::try_from(limit).unwrap_or(i64::MAX),
        );
        self.fetch_one(query).await.map(to_usize)
    }

    /// Claims the listing for the rows that are due by `due_by`, and holds all lookups for at most `hold`. Returns
    /// `false` if another resolver has claimed one since `previous`.
    pub async fn claim_listing(
        &self,
        provider: &str,
        previous: Option<DateTime<Utc>>,
        due_by: DateTime<Utc>,
        hold: Duration,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "insert into resolver_progress as p (provider, checked, seconds, listed_due_by, lookups_held_until)
             values ($1, 0, 0, $3, now() + make_interval(secs => $4))
             on conflict (provider) do update
                set (listed_due_by, lookups_held_until) = (excluded.listed_due_by, excluded.lookups_held_until)
                where p.listed_due_by is not distinct from $2",
            provider,
            previous,
            due_by,
            seconds(hold),
        );
        Ok(self.execute(query).await? == 1)
    }

    /// Ends the hold of the listing that was claimed for `due_by`.
    pub async fn release_lookups(
        &self,
        provider: &str,
        due_by: DateTime<Utc>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update resolver_progress set lookups_held_until = null where provider = $1 and listed_due_by = $2",
            provider,
            due_by,
        );
        self.execute(query).await?;
        Ok(())
    }
}
