//! Judges a route that has too few messages for a rate, by its latest unbroken run of failures.

use chrono::{DateTime, TimeDelta, Utc};

use super::Level;
use super::rates::Sample;

/// How far back a run is followed.
pub const LOOKBACK: TimeDelta = TimeDelta::days(7);

/// Fewer failures in a row can be chance.
const MIN_FAILURES: u64 = 10;

/// A shorter run can be one person who keeps trying a wrong number.
const MIN_SPAN: TimeDelta = TimeDelta::hours(1);

/// `periods` has each period's start with its failed, successful and total messages, newest first.
pub(super) fn find(
    periods: impl Iterator<Item = (DateTime<Utc>, (u64, u64, u64))>,
) -> Option<Sample> {
    let (mut count, mut total, mut latest, mut found) = (0, 0, None, None);
    for (since, (failed, succeeded, all)) in periods {
        (count, total) = (count + failed, total + all);
        // On a route that reports only failures, the messages without a result are its successes.
        if succeeded > 0 || total > 2 * count.max(MIN_FAILURES) {
            break;
        }
        if failed > 0 && *latest.get_or_insert(since) - since > MIN_SPAN && count >= MIN_FAILURES {
            found = Some(Sample {
                level: Level::Warning,
                count,
                total,
                since,
            });
        }
    }
    found
}
