//! Which requests in doubt count as absent from a listing.

use super::{minute, page, record, row, scope};
use crate::reconcile::absence::Absences;
use crate::reconcile::judge::judge;
use crate::reconcile::scope::Scope;
use crate::reconcile::sender_queues::QueueStatus::{self, Left, NotFound, Queued};
use nuncio_domain::evidence::absence_hold::HoldReason::{
    self, IncompleteListing, MissingControl, NoLaterControl, Refused, SenderQueue, SimilarRecord,
};
use nuncio_domain::evidence::controls::AbsenceTrust::{self, Always, Checked, Never};
use nuncio_domain::evidence::matching::Likeness;
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::phase::Phase::{Parked, Sent};
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};

/// What a listing shows about a notification that was parked at minute 30. `controls` have their minute, and whether they are listed.
fn listed(scope: &Scope, controls: &[(i64, bool)], other: Option<StagedRecord>) -> Absences {
    let controls = controls
        .iter()
        .map(|&(at, is_listed)| (at, "shop", (!is_listed).then_some(Left)));
    fetched(scope, &Vec::from_iter(controls), other)
}

/// Each control has its minute, its sender and, unless it is listed, the result of fetching it.
fn fetched(
    scope: &Scope,
    controls: &[(i64, &str, Option<QueueStatus>)],
    other: Option<StagedRecord>,
) -> Absences {
    let (mut rows, mut records) = (vec![row("doubt", Parked)], Vec::from_iter(other));
    for (index, &(at, sender, status)) in controls.iter().enumerate() {
        let (key, to) = (index.to_string(), format!("+336000000{at}"));
        records.extend(status.is_none().then(|| StagedRecord {
            recipient: Some(to.clone()),
            at: minute(at),
            ..record(&key)
        }));
        rows.push(ComparedRow {
            recipient: to,
            sender: sender.into(),
            first_request_at: Some(minute(at)),
            last_request_at: Some(minute(at)),
            ..row(&key, Sent)
        });
    }
    let (page, mut absences) = (page(&rows, &records), Absences::default());
    absences.add_page(scope, &judge(scope, &page));
    for control in absences.queues.sample() {
        let index: usize = control
            .provider_id
            .as_ref()
            .and_then(|id| id.parse().ok())
            .expect("an index");
        control.status = controls[index].2.expect("unlisted");
    }
    absences.add_unlisted_controls();
    absences
}

fn prove_until(absences: &Absences, last_request: i64) -> Result<(), HoldReason> {
    let message = Likeness::new(Some(super::TO), Some("Your code"));
    absences
        .prove(row("doubt", Parked).id, minute(last_request), &message)
        .map_err(|hold| hold.reason)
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
) -> Result<(), HoldReason> {
    prove_until(&listed(scope, controls, other), 30)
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
        (&[(20, false), (40, true)], Err(MissingControl)),
    ] {
        assert_eq!(prove(&scope, controls, None), expected, "{controls:?}");
    }
}

#[test]
fn a_proof_does_not_cover_a_request_that_the_listing_did_not_know() {
    let absences = listed(&scope(), &[(40, true)], None);
    assert_eq!(prove_until(&absences, 31), Err(IncompleteListing));
}

#[test]
fn a_proof_needs_an_explanation_for_each_record_of_that_time_with_its_recipient_or_text() {
    let scope = Scope {
        other_senders: vec!["Other".into()],
        shared_senders: vec!["Shared".into()],
        ..scope()
    };
    let (own, control, stranger) = (super::TO, "+33600000040", "+33699999999");
    for (to, sender, at, failure, expected) in [
        (stranger, "Shop", 29, None, Err(SimilarRecord)),
        (stranger, "Shop", 40, None, Err(SimilarRecord)),
        (stranger, "Shop", 28, None, Ok(())),
        (stranger, "Shop", 41, None, Ok(())),
        (stranger, "Other", 30, None, Ok(())),
        (stranger, "Shared", 30, None, Err(SimilarRecord)),
        (control, "Shop", 40, None, Err(SimilarRecord)),
        (own, "Shop", 55, None, Err(SimilarRecord)),
        (own, "Shop", 30, Some(FailureCause::Route), Ok(())),
        (own, "Shop", 30, Some(FailureCause::Refused), Err(Refused)),
        (
            stranger,
            "Shop",
            30,
            Some(FailureCause::Refused),
            Err(SimilarRecord),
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
        let reworded = StagedRecord {
            content: Some("Your invoice".into()),
            ..other.clone()
        };
        let is_proved = prove(&scope, &[(40, true)], Some(reworded)).is_ok();
        assert_eq!(
            is_proved,
            to != own || expected.is_ok(),
            "{to} {sender} {at} {failure:?}"
        );
        let found = prove(&scope, &[(40, true)], Some(other));
        assert_eq!(found, expected, "{to} {sender} {at} {failure:?}");
    }
}

#[test]
fn a_queued_control_neither_blocks_nor_proves() {
    let (queued, left, later) = (Some(Queued), Some(Left), (40, "shop", None));
    let many_at = |minute| [vec![(minute, "shop", queued); 100], vec![later]].concat();
    #[rustfmt::skip]
    let table = [
        (vec![(20, "shop", queued), later], Ok(())),
        (vec![later, (41, "shop", left), (50, "shop", queued)], Ok(())),
        (vec![(20, "bank", queued), (40, "cafe", None)], Ok(())),
        (many_at(50), Ok(())),
        (many_at(20), Err(SenderQueue)),
        (vec![(20, "shop", None), (40, "shop", queued)], Err(SenderQueue)),
        (vec![(20, "shop", queued), (40, "bank", None)], Err(SenderQueue)),
        (vec![(30, "shop", left), (31, "shop", None), (50, "shop", queued)], Err(SenderQueue)),
        (vec![(35, "shop", left), later, (50, "shop", queued)], Err(MissingControl)),
        (vec![(40, "bank", queued)], Err(NoLaterControl)),
        (vec![later, (41, "shop", left), (50, "bank", queued)], Err(MissingControl)),
        (vec![later, (41, "shop", Some(NotFound)), (50, "shop", queued)], Err(MissingControl)),
    ];
    for (controls, expected) in table {
        let absences = fetched(&scope(), &controls, None);
        assert_eq!(prove_until(&absences, 30), expected, "{controls:?}");
        assert_eq!(
            absences.checked(Checked).is_empty(),
            expected.is_err(),
            "{controls:?}"
        );
    }
}
