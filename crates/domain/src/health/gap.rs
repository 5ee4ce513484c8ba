//! The periods that the finding `ledger_gap` reports. Several workers may each record the same failover, so gaps that
//! overlap count as one.

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

/// A period whose writes the ledger may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GapPeriod {
    pub since: DateTime<Utc>,
    pub until: DateTime<Utc>,
}

impl GapPeriod {
    /// Joins the periods that overlap, and sorts the result oldest first.
    #[must_use]
    pub fn merge(mut periods: Vec<Self>) -> Vec<Self> {
        periods.sort_unstable();
        let mut merged: Vec<Self> = Vec::new();
        for period in periods {
            match merged.last_mut() {
                Some(last) if period.since <= last.until => {
                    last.until = last.until.max(period.until);
                }
                Some(_) | None => merged.push(period),
            }
        }
        merged
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    fn periods(seconds: &[(i64, i64)]) -> Vec<GapPeriod> {
        let at = |second| DateTime::UNIX_EPOCH + TimeDelta::seconds(second);
        Vec::from_iter(seconds.iter().map(|&(since, until)| GapPeriod {
            since: at(since),
            until: at(until),
        }))
    }

    #[test]
    fn overlapping_gaps_are_one_period() {
        for (recorded, expected) in [
            (vec![], vec![]),
            (vec![(10, 15), (10, 17), (8, 12)], vec![(8, 17)]),
            (vec![(10, 30), (12, 15), (30, 31)], vec![(10, 31)]),
            (vec![(20, 25), (10, 15)], vec![(10, 15), (20, 25)]),
        ] {
            assert_eq!(GapPeriod::merge(periods(&recorded)), periods(&expected));
        }
    }
}
