//! Controls: notifications that a provider is known to have accepted. "Not found" is proof only from a lookup that
//! finds them.
//!
//! A log that is late shows the older records first, and one that forgets early loses the older ones first. So a
//! control that follows a request must be found *before* that request is looked up, and one that precedes it *after*.
//! The same order exposes a log that goes blind, or recovers, in between.
//!
//! A control was accepted in the provider's response, in the same scope and within the log's retention, and is neither
//! undelivered nor forgotten. There are up to three in each group:
//!
//! | group | looked up | exposes a log that |
//! |---|---|---|
//! | accepted after the request | before the notification | is late, or finds nothing |
//! | the first accepted since the oldest request in doubt | before the notification | lacks the records of an incident |
//! | accepted before the request | after the notification | forgets early, or finds nothing |

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::send::outcome::codes;

/// The controls in a group. One missing record prevents proof, but only a missing group is an alarm.
pub const GROUP_SIZE: usize = 3;

codes! {
    /// A provider's `trust_absence`: when "not found" in its log is proof.
    AbsenceTrust {
        /// If the log shows a later control.
        Checked = "checked",
        /// Only presence counts. No control exposes a log that shows new records before old ones.
        Never = "never",
        /// Also without a later control, for a log that never lags beyond its settle time.
        Always = "always",
    }
}

/// A notification that the provider accepted in its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Control {
    pub id: Uuid,
    /// Its request was made no earlier than this.
    pub requested_at: DateTime<Utc>,
    /// When its acceptance was recorded.
    pub accepted_at: DateTime<Utc>,
}

/// What the controls say about a log, from the best result to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlResult {
    /// There are none.
    #[default]
    None,
    /// The log shows them, but none follows the request, so a log that has begun to lag would pass.
    FoundEarlier,
    /// The log shows them, and one follows the request.
    Found,
    /// One is missing, but has this much of its settle time left.
    Young(Duration),
    /// The log lacks part of a group, and the rest is found or young.
    Incomplete,
    /// The log shows nothing of a group.
    Missing,
}

impl ControlResult {
    /// The result of a group, from those of its controls.
    #[must_use]
    pub fn of_group(results: &[Self]) -> Self {
        let worst = results.iter().copied().max().unwrap_or_default();
        match results
            .iter()
            .any(|one| !matches!(one, Self::None | Self::Missing))
        {
            true => worst.min(Self::Incomplete),
            false => worst,
        }
    }

    /// Whether there are controls, and the log shows them all.
    #[must_use]
    pub const fn is_found(self) -> bool {
        matches!(self, Self::FoundEarlier | Self::Found)
    }

    /// Whether the log lacks one, however young.
    #[must_use]
    pub const fn is_lacking(self) -> bool {
        matches!(self, Self::Young(_) | Self::Incomplete | Self::Missing)
    }

    /// The result for a control that was not found.
    #[must_use]
    pub fn not_found(age: Duration, settle: Duration) -> Self {
        match settle.saturating_sub(age) {
            Duration::ZERO => Self::Missing,
            left => Self::Young(left),
        }
    }
}

/// The groups of controls for one request. The log must show all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlGroups {
    /// Looked up before the request: a group that follows it, and the first controls of the period, which expose a
    /// log that lacks only the records of an incident.
    pub opening: [Vec<Control>; 2],
    /// Looked up after the request: a group that precedes it.
    pub closing: Vec<Control>,
}

impl ControlGroups {
    /// Selects the controls nearest to `period`, which spans all requests in doubt, so that they share them. Where a
    /// side has none, those accepted during the period stand in. Controls accepted up to `settled_by` are old enough to
    /// be in the log.
    #[must_use]
    pub fn select(
        candidates: &[Control],
        period: &Range<DateTime<Utc>>,
        last_request_at: DateTime<Utc>,
        settled_by: DateTime<Utc>,
    ) -> Self {
        let mut sorted = candidates.to_vec();
        sorted.sort_by_key(|one| (one.accepted_at, one.id));
        sorted.dedup();
        let (before, later) =
            sorted.split_at(sorted.partition_point(|one| one.accepted_at <= period.start));
        let during = later.iter().filter(|one| one.requested_at < period.end);
        let after = group(later.iter().filter(|one| one.requested_at >= period.end));
        let has_settled = after.iter().all(|one| one.accepted_at <= settled_by);
        let after_request = during
            .clone()
            .filter(|one| one.requested_at >= last_request_at);
        let (before, first) = (group(before.iter().rev()), group(later.iter()));
        // An old request does not wait for the young controls of a newer one.
        let following = [
            after.iter().copied().filter(|_| has_settled).collect(),
            group(after_request.rev()),
            after,
            group(during.rev()),
            before.clone(),
        ];
        Self {
            closing: first_of([before, first.clone()]),
            opening: [first_of(following), first],
        }
    }
}

fn group<'a>(controls: impl Iterator<Item = &'a Control>) -> Vec<Control> {
    controls.take(GROUP_SIZE).copied().collect()
}

fn first_of<const N: usize>(groups: [Vec<Control>; N]) -> Vec<Control> {
    let mut groups = groups.into_iter();
    groups.find(|group| !group.is_empty()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups for a request that ended at second `last`, in a period from 100 to 200. Controls are named by the
    /// second of their request, and have settled up to 250.
    fn select(seconds: &[i64], last: i64) -> [Vec<i64>; 3] {
        let at = |second| DateTime::from_timestamp(second, 0).unwrap();
        let control = |second: &i64| Control {
            id: Uuid::nil(),
            requested_at: at(*second),
            accepted_at: at(second + 1),
        };
        let candidates: Vec<_> = seconds.iter().chain(seconds).map(control).collect();
        let groups = ControlGroups::select(&candidates, &(at(100)..at(200)), at(last), at(250));
        let [following, first] = groups.opening;
        [following, first, groups.closing]
            .map(|group| group.iter().map(|c| c.requested_at.timestamp()).collect())
    }

    #[test]
    fn all_requests_of_a_period_share_the_nearest_controls() {
        let seconds = [10, 20, 30, 40, 110, 120, 130, 140, 210, 220, 230, 240];
        for last in [100, 150, 200] {
            let expected = [[210, 220, 230], [110, 120, 130], [40, 30, 20]];
            assert_eq!(select(&seconds, last), expected);
        }
    }

    #[test]
    fn the_only_side_that_exists_is_checked_before_and_after_the_lookup() {
        assert_eq!(select(&[40], 200), [vec![40], vec![], vec![40]]);
        for only in [150, 210] {
            assert_eq!(select(&[only], 200), [[only], [only], [only]]);
        }
        assert!(select(&[], 200).iter().all(Vec::is_empty));
    }

    #[test]
    fn an_earlier_control_cannot_stand_in_for_one_that_follows_the_request() {
        assert_eq!(select(&[40, 110, 120, 160], 150)[0], [160]);
        assert_eq!(select(&[40, 110, 120, 300], 150)[0], [300]);
    }

    #[test]
    fn a_request_with_a_settled_control_does_not_wait_for_a_young_one() {
        assert_eq!(select(&[160, 300], 150)[0], [160]);
        assert_eq!(select(&[160, 210, 300], 150)[0], [160]);
        assert_eq!(select(&[160, 300], 200)[0], [300]);
    }

    #[test]
    fn a_group_is_found_only_as_a_whole_and_missing_only_as_a_whole() {
        use ControlResult::{Found, FoundEarlier, Incomplete, Missing, None, Young};
        let young = Young(Duration::from_secs(1));
        for (results, expected) in [
            ([None, None, None], None),
            ([FoundEarlier, None, None], FoundEarlier),
            ([FoundEarlier, Found, None], Found),
            ([Found, Found, young], young),
            ([Found, Found, Missing], Incomplete),
            ([Missing, young, FoundEarlier], Incomplete),
            ([Missing, young, young], Incomplete),
            ([Missing, Missing, None], Missing),
        ] {
            assert_eq!(ControlResult::of_group(&results), expected, "{results:?}");
        }
    }

    #[test]
    fn a_control_is_missing_only_after_its_settle_time() {
        let result =
            |age| ControlResult::not_found(Duration::from_secs(age), Duration::from_mins(1));
        assert_eq!(result(45), ControlResult::Young(Duration::from_secs(15)));
        assert_eq!(result(60), ControlResult::Missing);
    }
}
