//! Records from a period that the ledger has lost.

use super::*;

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
