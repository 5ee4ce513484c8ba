//! The verdict on a notification in doubt.

use super::*;
use crate::reconcile::LogVerdict;
use nuncio_domain::evidence::receipt::FailureCause::{self, Recipient, Refused, Route};

fn rejected(cause: FailureCause) -> StagedRecord {
    StagedRecord {
        is_rejected: true,
        cause: Some(cause),
        error_code: Some("code".into()),
        ..undelivered()
    }
}

fn undelivered() -> StagedRecord {
    StagedRecord {
        delivery: Some(Delivery::Undelivered),
        ..record("failure")
    }
}

/// An unknown message of 20 minutes later.
fn stray(to: &str) -> StagedRecord {
    StagedRecord {
        recipient: Some(to.into()),
        at: minute(50),
        ..record("stray")
    }
}

/// The verdict on the first row, and whether the reconciliation settles or closes it.
fn describe(scope: &Scope, rows: &[ComparedRow], records: &[StagedRecord]) -> String {
    let page = page(rows, records);
    let judged = judge(scope, &page).rows.remove(0);
    let shared = |is_exclusive| if is_exclusive { "" } else { " shared" };
    let verdict = match judged.verdict {
        LogVerdict::Sent { is_exclusive, .. } => format!("sent{}", shared(is_exclusive)),
        LogVerdict::Failed { is_exclusive, .. } => format!("failed{}", shared(is_exclusive)),
        LogVerdict::Absent => "absent".to_owned(),
        LogVerdict::Unclear { reason, .. } => format!("{reason:?}"),
    };
    match (judged.proof, judged.is_closed) {
        (Some(_), _) => format!("{verdict}, settled"),
        (None, true) => format!("{verdict}, closed"),
        (None, false) => verdict,
    }
}

#[test]
fn a_verdict_needs_a_record_that_nothing_else_contests() {
    let later = |record| StagedRecord {
        at: minute(50),
        ..record
    };
    let named = StagedRecord {
        reference: referenced("", "a", 1).reference,
        ..undelivered()
    };
    #[rustfmt::skip]
    let table = [
        (1, vec![], "absent"),
        (1, vec![record("x")], "sent, settled"),
        (1, vec![record("x"), stray(TO)], "sent, settled"),
        (1, vec![record("x"), rejected(Refused)], "sent, settled"),
        (1, vec![record("x"), record("y")], "SimilarRecord"),
        (1, vec![stray(TO)], "SimilarRecord"),
        (1, vec![stray("+44612345678")], "SimilarRecord"),
        (1, vec![stray("+33612345679")], "absent"),
        (1, vec![StagedRecord { recipient: Some("+44612345678".into()), ..rejected(Refused) }], "Refused"),
        (1, vec![undelivered()], "failed, settled"),
        (1, vec![undelivered(), stray(TO)], "SimilarRecord"),
        (1, vec![named, stray(TO)], "failed, settled"),
        (1, vec![rejected(Route)], "failed"),
        (1, vec![later(rejected(Route))], "absent"),
        (1, vec![rejected(Route), later(rejected(Refused))], "Refused"),
        (1, vec![rejected(Recipient)], "failed, closed"),
        (1, vec![rejected(Recipient), stray(TO)], "SimilarRecord"),
        (1, vec![rejected(Refused), stray(TO)], "failed, closed"),
        (2, vec![record("x"), record("y")], "sent shared, settled"),
        (2, vec![record("x"), undelivered()], "SimilarRecord"),
        (2, vec![rejected(Route)], "failed shared"),
    ];
    let rows = [row("a", Phase::Parked), row("b", Phase::Parked)];
    for (index, (count, records, expected)) in table.into_iter().enumerate() {
        let found = describe(&scope(), &rows[..count], &records);
        assert_eq!(found, expected, "case {index}");
    }
}

#[test]
fn an_acceptance_without_an_id_proves_nothing_beside_a_failure() {
    let scope = Scope {
        from_file: true,
        ..scope()
    };
    let resent = ComparedRow {
        possible_duplicates: 1,
        ..row("a", Phase::Parked)
    };
    for failure in [rejected(Recipient), undelivered()] {
        for (delivery, has_ids, expected) in [
            (Delivery::Accepted, false, "SimilarRecord"),
            (Delivery::Accepted, true, "sent, settled"),
            (Delivery::Delivered, false, "sent, settled"),
        ] {
            let mut records = [record("x"), failure.clone()];
            records[0].delivery = Some(delivery);
            for record in &mut records {
                record.provider_id.take_if(|_| !has_ids);
            }
            let found = describe(&scope, std::slice::from_ref(&resent), &records);
            assert_eq!(found, expected, "{records:?}");
        }
    }
}

#[test]
fn a_later_opt_out_keeps_an_operator_from_resending_a_failure() {
    let scope = Scope {
        is_chosen: true,
        ..scope()
    };
    let later = |at, opted_out_at| StagedRecord {
        at: minute(at),
        opted_out_at,
        ..rejected(Recipient)
    };
    for (opted_out_at, expected) in [(Some(minute(50)), "Refused"), (None, "failed, settled")] {
        let records = [undelivered(), later(50, opted_out_at), later(55, None)];
        let found = describe(&scope, &[row("a", Phase::Parked)], &records);
        assert_eq!(found, expected);
    }
}

#[test]
fn only_a_row_of_a_gap_is_absent_beside_an_unknown_send_key() {
    for (row, expected) in [
        (row_of_gap(), "absent"),
        (row("a", Phase::Parked), "SimilarRecord"),
    ] {
        assert_eq!(
            describe(&scope(), &[row], &[referenced("x", "lost", 1)]),
            expected
        );
    }
}

#[test]
fn an_email_that_a_relay_has_neither_accepted_nor_rejected_is_unclear() {
    let scope = Scope {
        is_relay_log: true,
        ..scope()
    };
    for (delivery, expected) in [
        (None, "SimilarRecord"),
        (Some(Delivery::Undelivered), "absent"),
    ] {
        for email in [record("x"), referenced("x", "a", 1)] {
            let email = StagedRecord {
                is_rejected: true,
                delivery,
                ..email
            };
            assert_eq!(
                describe(&scope, &[row("a", Phase::Parked)], &[email]),
                expected
            );
        }
    }
}

#[test]
fn a_record_of_a_declared_sender_is_disregarded() {
    let scope = Scope {
        other_senders: vec!["Other".into()],
        ..scope()
    };
    for record in [stray(TO), rejected(Refused)] {
        let sender = Some("Other".into());
        let records = [StagedRecord { sender, ..record }];
        let found = describe(&scope, &[row("a", Phase::Parked)], &records);
        assert_eq!(found, "absent");
    }
}

#[test]
fn a_record_of_a_declared_sender_holds_a_notification_from_that_sender() {
    let scope = Scope {
        other_senders: vec!["Other".into()],
        ..scope()
    };
    let rows = [ComparedRow {
        sender: "other".into(),
        ..row("a", Phase::Parked)
    }];
    let records = [StagedRecord {
        sender: Some("Other".into()),
        ..stray(TO)
    }];
    assert_eq!(describe(&scope, &rows, &records), "SimilarRecord");
}
