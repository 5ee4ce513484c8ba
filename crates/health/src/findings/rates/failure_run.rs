//! Judges a route that has too few messages for a rate, by its latest failures.
//!
//! An unbroken run raises a warning of `undelivered`, `refusals` or `receipts_stopped`: two refused texts a day are
//! reported on the fifth day. Failures among successes raise only `undelivered`: if 5 of 16 texts fail every day, it
//! appears on the fourth day.

use chrono::{DateTime, TimeDelta, Utc};

use super::rule::Sample;
use nuncio_domain::health::Level;

/// How far back a run is followed.
pub const LOOKBACK: TimeDelta = TimeDelta::days(7);

/// Fewer failures in a row can be chance.
const MIN_FAILURES: u64 = 10;

/// A shorter run can be one person who keeps trying a wrong number.
const MIN_SPAN: TimeDelta = TimeDelta::hours(1);

/// As for the warning of the rates: this many failures that are one in [`MESSAGES_PER_FAILURE`]. As many newer
/// successes end it.
const MIN_MIXED_FAILURES: u64 = 20;
const MESSAGES_PER_FAILURE: u64 = 4;

/// Finds an unbroken run. `periods` has each period's start with its failed, successful and total messages,
/// newest first.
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

/// Like [`find`], for failures among successes.
pub(super) fn find_share(
    periods: impl Iterator<Item = (DateTime<Utc>, (u64, u64, u64))>,
) -> Option<Sample> {
    let (mut count, mut total, mut latest) = (0, 0, None);
    for (since, (failed, _, all)) in periods {
        (count, total) = (count + failed, total + all);
        if total >= count * MESSAGES_PER_FAILURE + MIN_MIXED_FAILURES {
            break;
        }
        let is_lasting = failed > 0
            && failed * MESSAGES_PER_FAILURE >= all
            && *latest.get_or_insert(since) - since > MIN_SPAN;
        if is_lasting && count >= MIN_MIXED_FAILURES && total <= count * MESSAGES_PER_FAILURE {
            return Some(Sample {
                level: Level::Warning,
                count,
                total,
                since,
            });
        }
    }
    None
}
