//! Notifications with several requests.

use super::{judgements, minute, page, record, referenced, row, scope, summary};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::message::identity::of_generation;
use nuncio_domain::phase::Phase::{self, Parked, Queued, Sent, Unconfirmed};
use nuncio_domain::request::{ProviderRequest, RequestOutcome, ResendReason};
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};

/// A row with one request for each provider and id, under keys of their own. The last one is the row's.
fn resent(key: &str, phase: Phase, requests: &[(&str, Option<&str>)]) -> ComparedRow {
    let mut row = row(key, phase);
    for (sends, &(provider, id)) in (1..).zip(requests) {
        (row.sends, row.generation, row.possible_duplicates) = (sends, sends, sends - 1);
        (row.provider, row.provider_id) = (provider.into(), id.map(Into::into));
        row.requests.push(ProviderRequest {
            sends,
            provider: Some(provider.into()),
            send_key: Some(of_generation(row.id, sends)),
            requested_at: Some(minute(30)),
            ended_at: Some(minute(30)),
            outcome: id.map_or(RequestOutcome::Unknown, |_| RequestOutcome::Accepted),
            provider_id: id.map(Into::into),
            recorded_at: Some(minute(30)),
            ..ProviderRequest::PENDING
        });
    }
    row.is_in_doubt = phase != Sent;
    row
}

fn erased(row: ComparedRow) -> ComparedRow {
    ComparedRow {
        text: None,
        content_erased: true,
        ..row
    }
}

fn without_records(row: ComparedRow) -> ComparedRow {
    ComparedRow {
        requests: Vec::new(),
        ..row
    }
}

#[test]
fn a_log_is_compared_with_the_requests_to_its_provider() {
    let moved = |phase| resent("a", phase, &[("p", None), ("q", None)]);
    let doubled = |key| resent(key, Sent, &[("p", None), ("q", Some(key))]);
    let confirmed = resent("a", Sent, &[("p", Some("x")), ("q", Some("a"))]);
    let at_spare = resent("a", Sent, &[("q", Some("z")), ("p", Some("x"))]);
    let twice = resent("a", Parked, &[("p", None), ("p", None)]);
    let cases: [(Vec<ComparedRow>, &[&str], &str); _] = [
        (
            vec![moved(Parked)],
            &["x"],
            "deliveries 1, matched 1, settled 1",
        ),
        (vec![without_records(moved(Parked))], &["x"], "Ambiguous 1"),
        (vec![erased(moved(Unconfirmed))], &["x"], "Ambiguous 1"),
        (
            vec![moved(Parked), row("b", Parked)],
            &["x"],
            "in_doubt 1, Ambiguous 1",
        ),
        (
            vec![twice.clone()],
            &["x", "y"],
            "deliveries 2, extra_copies 1, matched 1, settled 1",
        ),
        (
            vec![twice, row("b", Parked)],
            &["x", "y"],
            "in_doubt 2, Ambiguous 2",
        ),
        (vec![doubled("a")], &[], ""),
        (
            vec![erased(doubled("a"))],
            &["x"],
            "deliveries 1, extra_copies 1",
        ),
        (vec![erased(doubled("a"))], &["x", "y"], "Ambiguous 2"),
        (
            vec![erased(without_records(doubled("a")))],
            &["x"],
            "Ambiguous 1",
        ),
        (
            vec![erased(doubled("a")), erased(doubled("b"))],
            &["x"],
            "Ambiguous 1",
        ),
        (
            vec![erased(doubled("a")), erased(doubled("b"))],
            &["x", "y"],
            "extra_copies 2",
        ),
        (
            vec![erased(doubled("a")), row("b", Parked)],
            &["x", "y"],
            "in_doubt 1, Ambiguous 2",
        ),
        (
            vec![confirmed.clone()],
            &["x"],
            "deliveries 1, extra_copies 1",
        ),
        (vec![confirmed], &[], "missing 1"),
        (
            vec![at_spare.clone()],
            &["x", "y"],
            "deliveries 1, extra_copies 1, matched 1, uncounted_copies 1",
        ),
        (
            vec![without_records(at_spare)],
            &["x", "y"],
            "deliveries 1, extra_copies 1, matched 1",
        ),
    ];
    for (index, (rows, ids, expected)) in cases.into_iter().enumerate() {
        let records: Vec<_> = ids.iter().copied().map(record).collect();
        assert_eq!(summary(&scope(), &rows, &records), expected, "case {index}");
    }
}

#[test]
fn an_erased_row_matches_only_at_the_time_of_its_request_and_not_another_sender() {
    let mut row = erased(resent("a", Sent, &[("p", None), ("q", Some("a"))]));
    row.last_request_at = Some(minute(50));
    let mut scope = scope();
    scope.other_senders = vec!["Other".into()];
    let later = StagedRecord {
        at: minute(40),
        ..record("x")
    };
    for (record, expected) in [
        (later, "Ambiguous 1"),
        (super::sent_by("Other", "x"), "other_senders 1"),
    ] {
        assert_eq!(
            summary(&scope, std::slice::from_ref(&row), &[record]),
            expected
        );
    }
}

#[test]
fn an_undelivered_first_copy_does_not_stop_the_resend_at_the_spare() {
    let row = resent("a", Queued, &[("p", None), ("q", None)]);
    let page = page(
        &[row],
        &[StagedRecord {
            delivery: Some(Delivery::Undelivered),
            ..record("x")
        }],
    );
    let judged = &judgements(&page)[0];
    assert!(judged.proof.is_none() && judged.receipt.is_none() && judged.requests.is_empty());
}

#[test]
fn a_delivery_resend_is_no_evidence_for_a_later_resend_by_an_operator() {
    let mut row = resent("a", Parked, &[("p", Some("x")), ("p", None)]);
    row.first_generation = 2;
    row.requests[0].send_key = Some(of_generation(row.id, 65_535));
    row.requests[0].resend_reason = Some(ResendReason::Undelivered);
    assert_eq!(
        summary(&scope(), &[row], &[referenced("x", "a", 65_535)]),
        "in_doubt 1, other_attempts 1"
    );
}
