//! Failed records, and the requests that they belong to.

use super::*;
use nuncio_domain::evidence::receipt::FailureCause::{self, Recipient, Refused, Route};
use nuncio_ledger::reconcile::refusals::KnownRefusal;

fn failed(id: &str, cause: FailureCause) -> StagedRecord {
    StagedRecord {
        is_rejected: true,
        delivery: Some(Delivery::Undelivered),
        error_code: Some("code".into()),
        cause: Some(cause),
        ..record(id)
    }
}

fn is_closed(scope: &Scope, page: &StagedPage) -> bool {
    judge(scope, page).rows[0].is_closed
}

#[test]
fn a_failed_record_is_no_copy_and_an_accepted_one_outranks_it() {
    let records = [failed("x", Route), failed("y", Refused), record("a")];
    for (phase, expected) in [
        (Phase::Sent, "deliveries 1, matched 1"),
        (Phase::Parked, "deliveries 1, matched 1, settled 1"),
    ] {
        assert_eq!(summary(&scope(), &[row("a", phase)], &records), expected);
    }
}

#[test]
fn a_refusal_closes_only_a_row_that_it_may_belong_to() {
    let scope = Scope {
        own_senders: ["ours".to_owned()].into(),
        other_senders: vec!["theirs".into()],
        ..scope()
    };
    for (cause, sender, text, at, expected) in [
        (Recipient, "ours", Some("Your code"), 30, true),
        (Route, "ours", Some("Your code"), 30, false),
        (Refused, "ours", Some("Your code"), 28, false),
        (Refused, "ours", Some("Your parcel"), 30, false),
        (Refused, "ours", None, 30, true),
        (Refused, "former", Some("Your code"), 30, true),
        (Refused, "former", None, 30, false),
        (Refused, "theirs", Some("Your code"), 30, false),
    ] {
        let record = StagedRecord {
            sender: Some(sender.into()),
            content: text.map(Into::into),
            at: minute(at),
            ..failed("x", cause)
        };
        let page = page(&[row("a", Phase::Parked)], &[record]);
        assert_eq!(is_closed(&scope, &page), expected, "{:?}", page.records);
    }
}

#[test]
fn a_refusal_closes_no_row_in_flight_and_stops_a_queued_resend_only_if_it_is_a_block() {
    for (phase, is_held, truncated, cause, expected) in [
        (Phase::Sending, false, false, Recipient, true),
        (Phase::Sending, true, false, Refused, false),
        (Phase::Parked, false, true, Refused, false),
        (Phase::Queued, false, false, Recipient, false),
        (Phase::Queued, false, false, Refused, true),
    ] {
        let row = ComparedRow {
            is_in_doubt: true,
            is_held,
            ..row("a", phase)
        };
        let page = page(&[row], &[failed("x", cause)]);
        assert_eq!(
            is_closed(
                &Scope {
                    truncated,
                    ..scope()
                },
                &page
            ),
            expected,
            "{phase} {cause}"
        );
    }
}

#[test]
fn a_refusal_in_a_response_explains_one_record_with_its_code_and_time() {
    let records = [failed("x", Recipient), failed("y", Recipient)];
    for (count, code, at, expected) in [
        (1, "code", 30, false),
        (2, "code", 30, true),
        (1, "other", 30, true),
        (1, "code", 20, true),
    ] {
        let mut page = page(
            &[row("a", Phase::Parked), row("b", Phase::Failed)],
            &records[..count],
        );
        page.known_refusals.push(KnownRefusal {
            notification: page.rows[1].id,
            code: code.into(),
            period: (minute(at), minute(at)),
            requests: 1,
        });
        assert_eq!(is_closed(&scope(), &page), expected, "{count} {code} {at}");
    }
}
