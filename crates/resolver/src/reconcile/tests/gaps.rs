//! Records from a period that the ledger has lost.

use super::*;
use nuncio_domain::evidence::reconciliation::Limitation;

#[test]
fn a_record_from_a_gap_contradicts_a_failed_message_only_by_its_send_key() {
    let after = |seconds| minute(30) + TimeDelta::seconds(seconds);
    let with_gap = Scope {
        gaps: vec![(after(10), minute(40))],
        ..scope()
    };
    let named = "contradicted 1, deliveries 1";
    for (scope, record, seconds, expected) in [
        (&with_gap, record("id"), 20, "Ambiguous 1"),
        (&with_gap, record("id"), 5, "contradicted 1"),
        (&scope(), record("id"), 20, "contradicted 1"),
        (&with_gap, referenced("id", "a", 1), 20, named),
    ] {
        let at = after(seconds);
        let (rows, records) = ([row("a", Phase::Failed)], [StagedRecord { at, ..record }]);
        assert_eq!(summary(scope, &rows, &records), expected, "{records:?}");
    }
}

#[test]
fn a_period_does_not_match_while_the_log_may_still_lack_what_its_gap_sent() {
    // In minutes. The period ends at 60.
    for (gap, settled_before, wait) in [
        ((20, 40), 35, Some("00:05:01")),
        ((20, 40), 40, None),
        ((50, 70), 55, Some("00:15:01")),
        ((50, 70), 60, None),
        ((60, 70), 55, None),
        ((-20, 0), -5, None),
    ] {
        let scope = Scope {
            gaps: vec![(minute(gap.0), minute(gap.1))],
            settled_before: minute(settled_before),
            ..scope()
        };
        let report = report(&scope, &[], &[]);
        let Some(wait) = wait else {
            assert_eq!(report.status, ReconciliationStatus::Matches, "{gap:?}");
            continue;
        };
        assert_eq!(report.status, ReconciliationStatus::Incomplete, "{gap:?}");
        let Limitation { reason, detail, .. } = &report.not_compared[0];
        assert_eq!(*reason, Reason::SettleTime);
        assert!(detail.ends_with(&format!("{wait} UTC.")), "{detail}");
    }
}
