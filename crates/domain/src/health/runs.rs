//! Rules about background runs: reconciliation of a provider's log, and the collection of statistics.

use chrono::{DateTime, TimeDelta, Utc};

use super::FindingCode;
use crate::evidence::reconciliation::{Limitation, LimitationReason, Reconciliation};

/// How long a reconciliation's discrepancies are reported, unless a later run covers them.
const DISCREPANCY_WINDOW: TimeDelta = TimeDelta::hours(24);

/// A continuous reconciliation is stale after this many intervals without a result.
const MISSED_RUNS: u64 = 3;

/// Allows for a deployment and a slow listing when the interval is short.
const MIN_STALE: TimeDelta = TimeDelta::minutes(15);

/// One provider's reconciliations.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReconciliationHistory<'a> {
    /// It has `reconcile_every`.
    pub is_continuous: bool,
    /// When the oldest running process started. The first continuous run is expected from then on.
    pub running_since: Option<DateTime<Utc>>,
    /// Its last result.
    pub last: Option<&'a Reconciliation>,
    /// Its last continuous result. A manual run may cover any period, and says nothing about those.
    pub continuous: Option<&'a Reconciliation>,
    /// Its last result with a broken guarantee, if that is recent.
    pub contradicted: Option<&'a Reconciliation>,
    /// Its last result with other discrepancies that no later run has covered.
    pub unresolved: Option<&'a Reconciliation>,
}

impl<'a> ReconciliationHistory<'a> {
    /// The findings, each with the result that it rests on.
    pub fn evaluate(
        self,
        now: DateTime<Utc>,
    ) -> impl Iterator<Item = (FindingCode, Option<&'a Reconciliation>)> {
        let differing = self.unresolved.into_iter().chain(self.last).find(|run| {
            run.counts.discrepancies() > run.counts.contradicted
                && now - run.finished_at < DISCREPANCY_WINDOW
        });
        let is_late = match self.continuous {
            Some(last) => is_overdue(last, now),
            None => self.running_since.is_some_and(|at| now - at > MIN_STALE),
        };
        let is_stale = self.is_continuous && is_late;
        let is_incomplete = self.is_continuous && self.continuous.and_then(limitation).is_some();
        let warnings = [
            (FindingCode::ReconcileStale, is_stale),
            (FindingCode::ReconcileIncomplete, is_incomplete && !is_stale),
        ];
        let warnings = warnings.into_iter().filter(|(_, applies)| *applies);
        let broken = (self.contradicted).map(|run| (FindingCode::BrokenGuarantee, Some(run)));
        let differs = differing.map(|run| (FindingCode::LogDiscrepancies, Some(run)));
        (broken.into_iter().chain(differs))
            .chain(warnings.map(move |(code, _)| (code, self.continuous)))
    }
}

/// Why a run is incomplete. Messages that are too recent for the log are routine: the next run compares them.
#[must_use]
pub fn limitation(run: &Reconciliation) -> Option<&Limitation> {
    (run.not_compared.iter()).find(|one| one.reason != LimitationReason::SettleTime)
}

/// No message that a result reports is newer than this. Runs overlap, so a later one may report the same messages.
#[must_use]
pub fn newest_affected(code: FindingCode, run: &Reconciliation) -> DateTime<Utc> {
    if code == FindingCode::BrokenGuarantee {
        return run.contradicted_since.unwrap_or(run.finished_at);
    }
    run.discrepancy_period
        .map_or(run.finished_at, |(_, until)| until.min(run.finished_at))
}

fn is_overdue(last: &Reconciliation, now: DateTime<Utc>) -> bool {
    let age = now - last.finished_at;
    let allowed = last.every_seconds.unwrap_or_default();
    age > MIN_STALE && age.num_seconds().cast_unsigned() > allowed.saturating_mul(MISSED_RUNS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

    fn run(minutes_ago: i64) -> Reconciliation {
        Reconciliation {
            finished_at: NOW - TimeDelta::minutes(minutes_ago),
            every_seconds: Some(600),
            ..Reconciliation::default()
        }
    }

    fn codes(is_continuous: bool, last: Option<&Reconciliation>) -> Vec<&'static str> {
        let history = ReconciliationHistory {
            is_continuous,
            running_since: Some(NOW - TimeDelta::minutes(16)),
            last,
            continuous: last,
            ..ReconciliationHistory::default()
        };
        (history.evaluate(NOW).map(|(code, ..)| code.as_str())).collect()
    }

    #[test]
    fn only_a_continuous_reconciliation_becomes_stale() {
        assert!(codes(true, Some(&run(30))).is_empty());
        assert_eq!(codes(true, Some(&run(31))), ["reconcile_stale"]);
        assert_eq!(codes(true, None), ["reconcile_stale"]);
        assert!(codes(false, Some(&run(9000))).is_empty());
        assert!(codes(false, None).is_empty());
    }

    #[test]
    fn the_first_run_is_not_overdue_before_a_process_has_had_time_for_it() {
        for running_since in [None, Some(NOW - MIN_STALE)] {
            let history = ReconciliationHistory {
                is_continuous: true,
                running_since,
                ..ReconciliationHistory::default()
            };
            assert_eq!(history.evaluate(NOW).count(), 0);
        }
    }

    #[test]
    fn recent_messages_do_not_make_a_continuous_reconciliation_incomplete() {
        let limited = |reason| Reconciliation {
            not_compared: vec![Limitation {
                reason,
                messages: 1,
                detail: String::new(),
            }],
            ..run(1)
        };
        assert!(codes(true, Some(&limited(LimitationReason::SettleTime))).is_empty());
        let failed = limited(LimitationReason::ListingFailed);
        assert_eq!(codes(true, Some(&failed)), ["reconcile_incomplete"]);
        assert!(codes(false, Some(&failed)).is_empty());
    }

    #[test]
    fn a_manual_run_does_not_hide_that_continuous_runs_have_stopped() {
        let (manual, continuous) = (run(1), run(31));
        let history = ReconciliationHistory {
            is_continuous: true,
            last: Some(&manual),
            continuous: Some(&continuous),
            ..ReconciliationHistory::default()
        };
        let found: Vec<_> = history.evaluate(NOW).map(|(code, ..)| code).collect();
        assert_eq!(found, [FindingCode::ReconcileStale]);
    }

    #[test]
    fn discrepancies_are_reported_for_a_day() {
        for (minutes_ago, expected) in [(1439, &["log_discrepancies"][..]), (1440, &[])] {
            let mut last = run(minutes_ago);
            last.counts.only_in_log = 3;
            assert_eq!(codes(false, Some(&last)), expected);
        }
    }
}
