//! Which requests in doubt count as absent from a listing.

use super::{minute, page, record, row, scope};
use crate::domain::evidence::controls::AbsenceTrust::{self, Always, Checked, Never};
use crate::domain::evidence::receipt::FailureCause;
use crate::domain::phase::Phase::{Parked, Sent};
use crate::ledger::reconcile::pages::{ComparedRow, StagedRecord};
use crate::resolver::reconcile::absence::Absences;
use crate::resolver::reconcile::absence::ListingFlaw::{
    self, NoLaterControl, NotAbsent, Refused, Unexplained, Unreliable,
};
use crate::resolver::reconcile::assign::assign;
use crate::resolver::reconcile::judge::judge;
use crate::resolver::reconcile::scope::Scope;

/// What a listing shows about a notification that was parked at minute 30. `controls` have their minute, and whether they are listed.
fn listed(scope: &Scope, controls: &[(i64, bool)], other: Option<StagedRecord>) -> Absences {
    let (mut rows, mut records) = (vec![row("doubt", Parked)], Vec::from_iter(other));
    for &(at, is_listed) in controls {
        let (key, to) = (format!("control {at}"), format!("+336000000{at}"));
        records.extend(is_listed.then(|| StagedRecord {
            recipient: Some(to.clone()),
            at: minute(at),
            ..record(&key)
        }));
        rows.push(ComparedRow {
            recipient: to,
            first_request_at: Some(minute(at)),
            last_request_at: Some(minute(at)),
            ..row(&key, Sent)
        });
    }
    let (page, mut absences) = (page(&rows, &records), Absences::default());
    let assignment = assign(scope, &page);
    absences.add_page(scope, &assignment);
    for assigned in assignment.rows {
        absences.add_judgement(scope, &judge(scope, assigned));
    }
    absences
}

fn is_absent(
    scope: &Scope,
    trust: AbsenceTrust,
    controls: &[(i64, bool)],
    other: Option<StagedRecord>,
) -> bool {
    listed(scope, controls, other).checked(trust) == [row("doubt", Parked).id]
}

fn prove(
    scope: &Scope,
    controls: &[(i64, bool)],
    other: Option<StagedRecord>,
) -> Result<(), ListingFlaw> {
    listed(scope, controls, other).prove(row("doubt", Parked).id, minute(30))
}

#[test]
fn an_absence_needs_every_control_and_a_later_one() {
    for (trust, controls, expected) in [
        (Checked, &[(20, true), (40, true)][..], true),
        (Checked, &[(40, true)], true),
        (Checked, &[(20, true)], false),
        (Checked, &[], false),
        (Checked, &[(20, false), (40, true)], false),
        (Always, &[], true),
        (Always, &[(40, false)], false),
        (Never, &[(40, true)], false),
    ] {
        assert_eq!(
            is_absent(&scope(), trust, controls, None),
            expected,
            "{trust:?} {controls:?}"
        );
    }
}

#[test]
fn an_incomplete_listing_or_a_similar_record_shows_no_absence() {
    for scope in [
        Scope {
            failure: Some("HTTP 502".into()),
            ..scope()
        },
        Scope {
            truncated: true,
            ..scope()
        },
        Scope {
            unreadable: 1,
            ..scope()
        },
        Scope {
            settled_before: minute(30),
            ..scope()
        },
        Scope {
            retained_from: Some(minute(35)),
            ..scope()
        },
    ] {
        assert!(prove(&scope, &[(40, true)], None).is_err(), "{scope:?}");
        assert!(
            !is_absent(&scope, Checked, &[(40, true)], None),
            "{scope:?}"
        );
    }
    for (recipient, text, expected) in [
        (Some(super::TO), "Your code", false),
        (Some(super::TO), "Something else", false),
        (None, "Your code", false),
        (Some("+33699999999"), "Your code", true),
    ] {
        let other = StagedRecord {
            recipient: recipient.map(Into::into),
            content: Some(text.into()),
            ..record("other")
        };
        assert_eq!(
            is_absent(&scope(), Checked, &[(40, true)], Some(other)),
            expected,
            "{recipient:?} {text}"
        );
    }
}

#[test]
fn a_proof_needs_a_later_control_that_no_missing_one_precedes() {
    let scope = Scope {
        settled_before: minute(35),
        ..scope()
    };
    for (controls, expected) in [
        (&[(40, true)][..], Ok(())),
        (&[(32, true), (40, false)], Ok(())),
        (&[], Err(NoLaterControl)),
        (&[(30, true)], Err(NoLaterControl)),
        (&[(36, false), (40, true)], Err(NoLaterControl)),
        (&[(20, false), (40, true)], Err(Unreliable)),
    ] {
        assert_eq!(prove(&scope, controls, None), expected, "{controls:?}");
    }
}

#[test]
fn a_proof_does_not_cover_a_request_that_the_listing_did_not_know() {
    let absences = listed(&scope(), &[(40, true)], None);
    assert_eq!(
        absences.prove(row("doubt", Parked).id, minute(31)),
        Err(NotAbsent)
    );
}

#[test]
fn a_proof_needs_an_explanation_for_every_record_from_that_time() {
    let scope = Scope {
        other_senders: vec!["Other".into()],
        shared_senders: vec!["Shared".into()],
        ..scope()
    };
    let (own, control, stranger) = (super::TO, "+33600000040", "+33699999999");
    for (to, sender, at, failure, expected) in [
        (stranger, "Shop", 29, None, Err(Unexplained)),
        (stranger, "Shop", 40, None, Err(Unexplained)),
        (stranger, "Shop", 28, None, Ok(())),
        (stranger, "Shop", 41, None, Ok(())),
        (stranger, "Other", 30, None, Ok(())),
        (stranger, "Shared", 30, None, Err(Unexplained)),
        (control, "Shop", 40, None, Err(Unexplained)),
        (own, "Shop", 55, None, Err(NotAbsent)),
        (own, "Shop", 30, Some(FailureCause::Route), Ok(())),
        (own, "Shop", 30, Some(FailureCause::Refused), Err(Refused)),
        (
            stranger,
            "Shop",
            30,
            Some(FailureCause::Refused),
            Err(Unexplained),
        ),
    ] {
        let other = StagedRecord {
            recipient: Some(to.into()),
            sender: Some(sender.into()),
            at: minute(at),
            is_rejected: failure.is_some(),
            cause: failure,
            ..record("other")
        };
        let found = prove(&scope, &[(40, true)], Some(other));
        assert_eq!(found, expected, "{to} {sender} {at} {failure:?}");
    }
}
