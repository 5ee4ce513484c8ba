//! Time-range pagination, newest first. Without a matching index a search reads every row of its range, which takes too
//! long for one statement.

use chrono::{DateTime, Utc};

use super::filter::{Moment, moment_params};
use crate::{Ledger, LedgerError};

/// Small, because the first page nearly always has the result.
const FIRST_PAGE_ROWS: i64 = 100_000;

/// A page of this size takes one or two seconds.
const MAX_PAGE_ROWS: i64 = 1_000_000;

/// Inclusive start and exclusive end.
pub(crate) type TimeRange = (Option<Moment>, Option<Moment>);

/// The part of a time range that has not been read yet.
pub(crate) struct TimeRangeCursor {
    since: Option<Moment>,
    until: Option<Moment>,
    /// Rows in the next page, or `None` after the last one.
    next: Option<i64>,
}

impl TimeRangeCursor {
    pub fn of(since: Option<Moment>, until: Option<Moment>) -> Self {
        Self {
            since,
            until,
            next: Some(FIRST_PAGE_ROWS),
        }
    }
}

impl Ledger {
    /// The time range of the next page.
    pub(crate) async fn next_page(
        &self,
        left: &mut TimeRangeCursor,
    ) -> Result<Option<TimeRange>, LedgerError> {
        let Some(size) = left.next else {
            return Ok(None);
        };
        let (since, since_ago) = moment_params(left.since);
        let (until, until_ago) = moment_params(left.until);
        let query = sqlx::query_scalar!(
            r#"
            select accepted_at from entry
            where in_period(accepted_at, $1, $2, $3, $4)
            order by accepted_at desc offset $5 limit 1
            "#,
            since,
            since_ago,
            until,
            until_ago,
            size,
        );
        let start = self.fetch_optional(query).await?.map(Moment::At);
        let page = (start.or(left.since), left.until);
        left.until = start;
        left.next = start.map(|_| MAX_PAGE_ROWS.min(size * 3));
        Ok(Some(page))
    }

    /// The end of a step that covers about `rows` notifications accepted after `since`. It is `until` at the latest.
    pub(crate) async fn step_end(
        &self,
        since: DateTime<Utc>,
        until: DateTime<Utc>,
        rows: i64,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let query = sqlx::query_scalar!(
            // Statistics lag behind new rows. Given the offset, Postgres would read and sort the whole range.
            "select accepted_at from entry where accepted_at > $1 and accepted_at < $2
                     order by accepted_at offset (select $3::bigint) limit 1",
            since,
            until,
            rows,
        );
        Ok(self.fetch_optional(query).await?.unwrap_or(until))
    }
}
