//! Records from a period that the ledger has lost.

use super::*;
use crate::reconcile::lost::lost_records;
use nuncio_domain::evidence::reconciliation::Limitation;
use nuncio_ledger::restore::listings::RecentGaps;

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

#[test]
fn a_subject_does_not_prove_an_email_of_a_gap() {
    for (to, expected) in [(TO, true), ("ann@example.org", false)] {
        let row = ComparedRow {
            recipient: to.into(),
            gap_providers: vec!["p".into()],
            ..row("a", Phase::Parked)
        };
        let record = StagedRecord {
            recipient: Some(to.into()),
            ..record("id")
        };
        let page = page(&[row], &[record]);
        assert_eq!(judgements(&page)[0].proof.is_some(), expected, "{to}");
    }
}

#[test]
fn a_record_is_lost_if_no_request_in_the_ledger_accounts_for_it() {
    let gaps = RecentGaps {
        since: minute(25),
        until: minute(30),
        noticed_at: minute(29),
        tried_at: None,
        listed_at: None,
        now: minute(40),
    };
    let unclaimed = ComparedRow {
        sends: 0,
        first_request_at: None,
        last_request_at: None,
        ..row("a", Phase::Queued)
    };
    let older = ComparedRow {
        accepted_at: minute(20),
        ..row("a", Phase::Sent)
    };
    let at = |at| StagedRecord {
        at: minute(at),
        ..record("id")
    };
    // For each lost record, whether its send key names a row.
    for (case, row, record, expected) in [
        ("unknown key", None, referenced("id", "a", 1), vec![false]),
        ("text in the gap", None, at(26), vec![false]),
        ("text before the gap", None, at(20), vec![]),
        ("text after the gap", None, at(35), vec![]),
        (
            "own record",
            Some(row("a", Phase::Sent)),
            referenced("a", "a", 1),
            vec![],
        ),
        (
            "other id",
            Some(row("a", Phase::Sent)),
            referenced("id", "a", 1),
            vec![true],
        ),
        (
            "other id and no key",
            Some(row("a", Phase::Sent)),
            at(30),
            vec![false],
        ),
        (
            "row from before the gap",
            Some(older),
            referenced("id", "a", 1),
            vec![],
        ),
        (
            "row in flight",
            Some(row("a", Phase::Sending)),
            referenced("id", "a", 1),
            vec![],
        ),
        (
            "unclaimed row",
            Some(unclaimed),
            referenced("id", "a", 1),
            vec![true],
        ),
    ] {
        let page = page(row.as_slice(), &[record]);
        let unassigned = assign(&scope(), &page).unassigned;
        let lost = lost_records(&scope(), &gaps, &judgements(&page), &unassigned);
        assert_eq!(
            Vec::from_iter(lost.iter().map(|it| it.has_row)),
            expected,
            "{case}"
        );
    }

    // A lost response leaves no id by which to tell the row's own record from the earlier one.
    let unanswered = ComparedRow {
        is_answered: false,
        ..row("a", Phase::Sent)
    };
    let page = page(
        &[unanswered],
        &[referenced("a", "a", 1), referenced("id", "a", 1)],
    );
    let lost = lost_records(&scope(), &gaps, &judgements(&page), &[]);
    assert_eq!(
        Vec::from_iter(lost.iter().map(|it| it.has_row)),
        [true, true]
    );
}
