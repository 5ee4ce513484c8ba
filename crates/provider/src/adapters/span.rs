//! Time-range pagination, for logs that limit the results or the length of a query.
//!
//! The period is read in consecutive spans. A span with too many records is halved, and the span after a sparse one is
//! twice as long.

use chrono::{DateTime, Utc};

use super::paging::{INVALID_CURSOR, PageQuery};

/// The part of the period that is being read, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// Inclusive.
    pub(super) start: i64,
    /// Exclusive.
    pub(super) end: i64,
}

impl Span {
    /// The whole period, rounded outwards.
    pub(super) fn whole(query: &PageQuery<'_>) -> Self {
        let (start, end) = (query.period.start.timestamp(), query.period.end);
        let end = end.timestamp() + i64::from(end.timestamp_subsec_nanos() > 0);
        Self {
            start,
            end: end.max(start + 1),
        }
    }

    /// The span of a query, and the position within it, which is empty at first.
    pub(super) fn of<'q>(query: &PageQuery<'q>) -> Result<(Self, &'q str), String> {
        let Some(cursor) = query.cursor else {
            return Ok((Self::whole(query), ""));
        };
        let mut parts = cursor.splitn(3, '/');
        // Unsigned and 32 bits, so that no arithmetic on a span overflows.
        let mut second = || parts.next()?.parse::<u32>().ok().map(i64::from);
        match (second(), second(), parts.next()) {
            (Some(start), Some(end), Some(position)) if start < end => {
                Ok((Self { start, end }, position))
            }
            _ => Err(INVALID_CURSOR.to_owned()),
        }
    }

    /// The cursor for a position within this span.
    pub(super) fn cursor(self, position: &str) -> String {
        format!("{}/{}/{position}", self.start, self.end)
    }

    /// The start and the end as times.
    pub(super) fn bounds(self) -> (DateTime<Utc>, DateTime<Utc>) {
        let time = |second| DateTime::from_timestamp(second, 0).unwrap_or_default();
        (time(self.start), time(self.end))
    }

    pub(super) fn middle(self) -> i64 {
        self.start.midpoint(self.end)
    }

    /// The cursor for the part before `end`. `None` if that is not a shorter span.
    pub(super) fn split_at(self, end: i64) -> Option<String> {
        (self.start < end && end < self.end).then(|| Self { end, ..self }.cursor(""))
    }

    /// The cursor for the following span, given that this one had `count` of at most `limit` records. `None` at the end
    /// of the period.
    pub(super) fn next(self, query: &PageQuery<'_>, count: usize, limit: usize) -> Option<String> {
        let growth = if count < limit / 2 { 2 } else { 1 };
        let start = self.end;
        let end = Self::whole(query)
            .end
            .min(start + (self.end - self.start) * growth);
        (start < end).then(|| Self { start, end }.cursor(""))
    }
}
