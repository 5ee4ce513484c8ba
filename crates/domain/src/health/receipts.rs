//! Missing receipts that the rate rule cannot see, because it needs valid ones within its window.
//!
//! `receipts_rejected` needs 10 requests that failed authentication, and no receipt for the latest 20 or more messages.
//! If a provider has `receipts` and none has ever come, messages from before that setting also count, so
//! `receipts_stopped` can appear at once.

use chrono::{DateTime, TimeDelta, Utc};

use super::FindingCode;
use super::rates::{Cohort, MAX_WINDOW, MIN_RECEIPTS, judge, since, with_receipts};

/// Fewer rejected requests are a scanner's.
const MIN_REJECTED: u64 = 10;

/// Shorter than [`super::rates::RECEIPT_GRACE`], because the rejections show that the provider is already calling.
const REJECTED_GRACE: TimeDelta = TimeDelta::minutes(1);

/// What is known about a provider's receipts, apart from its cohorts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiptHistory {
    /// On some days of the last month, most of its messages had a receipt.
    pub has_worked: bool,
    /// The provider has a `receipts` key, so they are expected even if none ever came.
    pub is_configured: bool,
    /// The latest run of requests that failed authentication. Anyone can cause these, so alone they prove nothing.
    pub rejected: u64,
    pub last_rejected_at: Option<DateTime<Utc>>,
}

/// The messages that were sent after the last one with a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingReceipts {
    pub count: u64,
    pub since: DateTime<Utc>,
}

impl ReceiptHistory {
    /// Judges the cohorts of one provider that is configured to post receipts.
    #[must_use]
    pub fn evaluate(
        &self,
        cohorts: &[&Cohort],
        now: DateTime<Utc>,
        acknowledged_at: impl Fn(FindingCode) -> Option<DateTime<Utc>>,
    ) -> Option<(FindingCode, MissingReceipts)> {
        let last_day = since(cohorts, Some(now - MAX_WINDOW));
        let unacknowledged = since(&last_day, acknowledged_at(FindingCode::ReceiptsRejected));
        let rejected = missing(&unacknowledged, now - REJECTED_GRACE).filter(|missing| {
            self.rejected >= MIN_REJECTED && self.last_rejected_at >= Some(missing.since)
        });
        if let Some(missing) = rejected {
            return Some((FindingCode::ReceiptsRejected, missing));
        }
        let reported: u64 = last_day.iter().map(|one| one.reported).sum();
        if !(self.has_worked || self.is_configured)
            || reported >= MIN_RECEIPTS
            || !with_receipts(cohorts, now).is_empty()
        {
            return None;
        }
        let code = FindingCode::ReceiptsStopped;
        let sample = judge(code, &since(cohorts, acknowledged_at(code)), now)?;
        let (count, since) = (sample.count, sample.since);
        Some((code, MissingReceipts { count, since }))
    }
}

/// Counts only the cohorts whose first minute ended by `until`.
fn missing(cohorts: &[&Cohort], until: DateTime<Utc>) -> Option<MissingReceipts> {
    let with_receipts = cohorts.iter().filter(|one| one.reported > 0);
    let latest = with_receipts.map(|one| one.start).max();
    let without = cohorts.iter().filter(|one| {
        one.sent > 0 && Some(one.start) > latest && one.start + TimeDelta::minutes(1) <= until
    });
    let count: u64 = without.clone().map(|one| one.sent).sum();
    let since = without.map(|one| one.start).min()?;
    (count >= MIN_RECEIPTS).then_some(MissingReceipts { count, since })
}

#[cfg(test)]
mod tests {
    use super::FindingCode::{ReceiptsRejected, ReceiptsStopped};
    use super::*;

    /// Each cohort is its age in minutes, its messages, and those with a receipt.
    fn judge(history: ReceiptHistory, cohorts: &[(i64, u64, u64)]) -> Option<(FindingCode, u64)> {
        let cohort = |&(age, sent, reported): &(i64, u64, u64)| Cohort {
            start: ago(age),
            sent,
            reported,
            ..Cohort::default()
        };
        let cohorts: Vec<Cohort> = cohorts.iter().map(cohort).collect();
        let found = history.evaluate(&cohorts.iter().collect::<Vec<_>>(), ago(0), |_| None);
        found.map(|(code, missing)| (code, missing.count))
    }

    fn ago(minutes: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH - TimeDelta::minutes(minutes)
    }

    fn rejected(count: u64, minutes_ago: i64) -> ReceiptHistory {
        ReceiptHistory {
            has_worked: false,
            is_configured: false,
            rejected: count,
            last_rejected_at: Some(ago(minutes_ago)),
        }
    }

    #[test]
    fn rejections_are_reported_while_sent_messages_get_no_receipts() {
        let expected = Some((ReceiptsRejected, 995));
        assert_eq!(judge(rejected(995, 0), &[(2, 995, 0)]), expected);
        assert_eq!(
            judge(rejected(10, 0), &[(9, 5000, 5000), (2, 995, 0)]),
            expected
        );
        assert_eq!(judge(rejected(995, 0), &[(2, 995, 0), (0, 1, 1)]), None);
    }

    #[test]
    fn configured_receipts_that_never_came_are_reported() {
        let configured = ReceiptHistory {
            is_configured: true,
            ..ReceiptHistory::default()
        };
        for (cohort, expected) in [
            ((15, 20, 0), Some((ReceiptsStopped, 20))),
            ((15, 19, 0), None),
            ((5, 900, 0), None),
            ((15, 20, 19), None),
        ] {
            assert_eq!(judge(configured, &[cohort]), expected, "{cohort:?}");
        }
    }

    #[test]
    fn junk_alone_is_not_reported() {
        for cohorts in [&[][..], &[(5, 900, 700)], &[(5, 19, 0)], &[(1, 900, 0)]] {
            assert_eq!(judge(rejected(1_000_000, 0), cohorts), None, "{cohorts:?}");
        }
        for junk in [rejected(9, 0), rejected(995, 6)] {
            assert_eq!(judge(junk, &[(5, 900, 0)]), None, "{junk:?}");
        }
    }

    #[test]
    fn receipts_that_stopped_before_the_window_are_still_reported() {
        let worked = ReceiptHistory {
            has_worked: true,
            ..ReceiptHistory::default()
        };
        assert_eq!(
            judge(worked, &[(600, 30, 0), (5, 7, 0)]),
            Some((ReceiptsStopped, 30))
        );
        assert_eq!(judge(worked, &[(600, 30, 0), (5, 7, 7)]), None);
        assert_eq!(judge(ReceiptHistory::default(), &[(600, 30, 0)]), None);
    }
}
