//! The resolutions at which statistics are stored, and which of them make up a period.

use chrono::{DateTime, TimeDelta, Utc};

/// A bucket length and its retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resolution {
    /// The length of a bucket.
    pub seconds: i32,
    days_kept: i64,
}

/// Enough for alerts and for last night's incident.
pub const MINUTE: Resolution = Resolution {
    seconds: 60,
    days_kept: 2,
};
/// Enough for last month.
pub const HOUR: Resolution = Resolution {
    seconds: 3600,
    days_kept: 35,
};
/// Enough to compare a month with the same one a year ago.
pub const DAY: Resolution = Resolution {
    seconds: 86_400,
    days_kept: 400,
};
/// From fine to coarse.
pub const RESOLUTIONS: [Resolution; 3] = [MINUTE, HOUR, DAY];

impl Resolution {
    /// The finest one that is still kept for `at`.
    #[must_use]
    pub fn finest_at(at: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        let mut all = RESOLUTIONS.into_iter();
        all.find(|one| one.kept_since(now) <= at).unwrap_or(DAY)
    }

    /// The start of the oldest bucket that is kept. Always midnight, so a day has all of its buckets or none.
    #[must_use]
    pub fn kept_since(self, now: DateTime<Utc>) -> DateTime<Utc> {
        floor(now - TimeDelta::days(self.days_kept), DAY.seconds)
    }
}

/// The buckets of one resolution that start in a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub resolution: Resolution,
    /// Inclusive.
    pub since: DateTime<Utc>,
    /// Exclusive.
    pub until: DateTime<Utc>,
}

/// The fewest buckets that cover a range of whole minutes exactly.
#[must_use]
pub fn cover(mut since: DateTime<Utc>, mut until: DateTime<Utc>) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut push = |resolution, since: DateTime<Utc>, until: DateTime<Utc>| {
        spans.extend((since < until).then_some(Span {
            resolution,
            since,
            until,
        }));
    };
    for (fine, coarse) in [(MINUTE, HOUR), (HOUR, DAY)] {
        let inner_since = ceil(since, coarse.seconds).min(until);
        let inner_until = floor(until, coarse.seconds).max(inner_since);
        push(fine, since, inner_since);
        push(fine, inner_until, until);
        (since, until) = (inner_since, inner_until);
    }
    push(DAY, since, until);
    spans
}

/// Rounds down to a multiple of `seconds` since the epoch.
#[must_use]
pub fn floor(at: DateTime<Utc>, seconds: i32) -> DateTime<Utc> {
    let timestamp = at.timestamp();
    DateTime::from_timestamp(timestamp - timestamp.rem_euclid(seconds.into()), 0).unwrap_or(at)
}

/// Rounds up to a multiple of `seconds` since the epoch.
#[must_use]
pub fn ceil(at: DateTime<Utc>, seconds: i32) -> DateTime<Utc> {
    match floor(at, seconds) {
        start if start == at => at,
        start => start + TimeDelta::seconds(seconds.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cover_has_no_gap_no_overlap_and_few_buckets() {
        let mut random = fastrand::Rng::with_seed(28);
        let minute = |number: i64| DateTime::from_timestamp(number * 60, 0).unwrap();
        for longest in [5, 200, 5000, 100_000].repeat(200) {
            let start = random.i64(29_000_000..30_000_000);
            let (since, until) = (minute(start), minute(start + random.i64(0..longest)));
            let mut spans = cover(since, until);
            spans.sort_by_key(|span| span.since);
            let (mut end, mut buckets) = (since, 0);
            for span in spans {
                let seconds = span.resolution.seconds;
                assert_eq!((span.since, floor(end, seconds)), (end, end));
                assert_eq!(floor(span.until, seconds), span.until);
                buckets += (span.until - span.since).num_seconds() / i64::from(seconds);
                end = span.until;
            }
            assert_eq!(end, until);
            assert!(buckets <= 2 * 59 + 2 * 23 + longest / 1440);
        }
    }
}
