//! Each condition of `resend_absent` on the notification.

use super::AbsenceObstacle::*;
use super::*;
use crate::evidence::capability::{Lookup, ReceiptSupport};

type Edit = fn(&mut AbsenceCase);

const fn minutes(count: u64) -> Duration {
    Duration::from_secs(60 * count)
}

/// A campaign's text that got a 502 from Twilio 20 minutes ago.
fn case(edit: Edit) -> AbsenceCase {
    let mut case = AbsenceCase {
        history: DoubtHistory {
            cause: Some(Doubt::ServerError),
            doubt_age: minutes(20),
            last_request_age: minutes(20),
            sends: 1,
            ..DoubtHistory::default()
        },
        policy: Policy::AtMostOnce,
        max_sends: 2,
        max_possible_duplicates: 0,
        capability: Capability::NONE,
        trust_absence: AbsenceTrust::Checked,
        listing_settle: minutes(15),
        is_in_scope: true,
    };
    edit(&mut case);
    case
}

#[test]
fn each_obstacle_alone_prevents_the_resend() {
    assert!(case(|_| {}).is_ready());
    let cases: [(Edit, _); _] = [
        (|it| it.trust_absence = AbsenceTrust::Never, Distrusted),
        (|it| it.history.was_restored = true, Restored),
        (
            |it| it.history.cause = Some(Doubt::LedgerRestored),
            Restored,
        ),
        (|it| it.history.was_unclassified = true, UnusableResponse),
        (
            |it| it.history.cause = Some(Doubt::Unclassified),
            UnusableResponse,
        ),
        (
            |it| it.history.cause = Some(Doubt::KeyMismatch),
            UnusableResponse,
        ),
        (|it| it.history.cause = None, UnusableResponse),
        (|it| it.history.was_resent = true, AlreadyResent),
        (|it| it.is_in_scope = false, OutOfScope),
        (|it| it.max_sends = 1, LimitReached),
        (|it| it.policy = Policy::AtLeastOnce, LimitReached),
        (|it| it.history.is_outdated = true, Outdated),
        (|it| it.history.doubt_age = MAX_DOUBT_AGE, TooOld),
        (|it| it.listing_settle = MAX_DOUBT_AGE, TooOld),
    ];
    for (edit, expected) in cases {
        assert_eq!(case(edit).decides_in(), Err(expected), "{:?}", case(edit));
    }
}

#[test]
fn the_decision_waits_for_the_listing_the_lookup_and_a_receipt() {
    let edits: [Edit; _] = [
        |it| it.listing_settle = minutes(27),
        |it| it.capability.receipts = ReceiptSupport::by_reference(true, minutes(27)),
        |it| {
            it.capability.look_up = Lookup::ByRecipient {
                settle: minutes(27),
                retention: Duration::MAX,
            }
        },
    ];
    for edit in edits {
        assert_eq!(case(edit).decides_in(), Ok(minutes(7)));
    }
}

#[test]
fn replays_and_lookups_by_reference_come_first() {
    let edits: [Edit; _] = [
        |it| {
            it.capability.dedupe = Dedupe::Replay {
                window: minutes(60),
            }
        },
        |it| {
            it.capability.look_up = Lookup::ByReference {
                settle: minutes(5),
                retention: Duration::MAX,
            }
        },
    ];
    for mut case in edits.map(case) {
        assert_eq!(case.decides_in(), Err(HasBetterEvidence));
        case.history.is_parked = true;
        assert!(case.is_ready());
    }
}
