use std::time::Duration;

use super::RequestOutcome::{Accepted, NotSent as Dropped, Pending, Unknown};
use super::delivery_resend::{RECEIPT_WAIT, ResendLease};
use super::fixture_tests::{receipt, sent};
use super::resend_wait::{MAX_WAIT, spares, usable_budget};
use super::{ProviderRequest, ReportSource, RequestOutcome, Requests};
use crate::evidence::receipt::Delivery::{self, Bounced, Delivered, Forwarded, Undelivered};
use crate::evidence::receipt::FailureCause::{self, Recipient, Refused, Route, Unclear};
use crate::gate::quota::Quota;
use crate::message::identity::{GENERATIONS, of_generation};
use crate::phase::Phase;
use crate::send::breaker::Availability;
use crate::send::choice::ProviderCandidate;
use crate::send::outcome::{Doubt, NotSent, Outcome};
use crate::send::settle::Source;

pub(super) const LEASE: Duration = Duration::from_mins(1);

/// Requests in doubt, each with its provider and generation.
pub(super) fn in_doubt(made: &[(&str, u32)]) -> Requests {
    let mut all = sent();
    let first = all.list.remove(0);
    for (sends, (provider, generation)) in (1..).zip(made) {
        let send_key = of_generation(all.row.id, *generation);
        (all.row.sends, all.row.send_key, all.row.provider) = (sends, send_key, (*provider).into());
        all.list.push(ProviderRequest {
            sends,
            provider: Some((*provider).into()),
            send_key: Some(send_key),
            outcome: Unknown,
            provider_id: None,
            ..first.clone()
        });
    }
    all.row.phase = Phase::Sending;
    all
}

/// The status that the first provider's receipt gives the row.
pub(super) fn report(
    all: &mut Requests,
    delivery: Delivery,
    cause: Option<FailureCause>,
) -> Option<Delivery> {
    all.record_receipt(
        "first",
        &receipt(1, Some("A"), delivery, cause),
        ReportSource::Webhook,
    )
    .delivery
}

pub(super) fn resend(all: &Requests) -> Option<RequestOutcome> {
    all.resend().map(|it| it.outcome)
}

pub(super) fn leased() -> (Requests, ResendLease) {
    let mut all = sent();
    report(&mut all, Undelivered, Some(Route));
    let lease = all.lease_resend(1, LEASE).unwrap();
    (all, lease)
}

#[test]
fn each_request_explains_one_id_of_its_provider_and_key() {
    let mut all = in_doubt(&[("first", 1), ("first", 1), ("spare", 2)]);
    for (provider, generation, id, is_explained, accepted) in [
        ("spare", 1, Some("X"), false, 0),
        ("first", 1, None, true, 1),
        ("first", 1, Some("A"), true, 1),
        ("first", 1, Some("A"), true, 1),
        ("first", 1, Some("B"), true, 2),
        ("first", 1, Some("C"), false, 2),
        ("spare", 2, Some("A"), true, 3),
    ] {
        let found = all.record_receipt(
            provider,
            &receipt(generation, id, Forwarded, None),
            ReportSource::Webhook,
        );
        let count = all.list.iter().filter(|it| it.outcome == Accepted).count();
        assert_eq!(
            (found.send_key.is_some(), count),
            (is_explained, accepted),
            "{provider} {id:?}"
        );
    }
}

#[test]
fn a_response_with_the_id_of_an_earlier_receipt_is_no_second_message() {
    for (id, accepted) in [("A", 1), ("B", 2)] {
        let mut all = in_doubt(&[("first", 1), ("first", 1)]);
        report(&mut all, Forwarded, None);
        (all.row.phase, all.row.provider_id) = (Phase::Sent, Some(id.into()));
        all.record_acceptance(None);
        assert_eq!(
            all.list.iter().filter(|it| it.outcome == Accepted).count(),
            accepted
        );
    }
}

#[test]
fn an_acceptance_goes_to_the_request_whose_key_proves_it_or_else_to_the_latest() {
    for (proved, expected) in [
        (Some(1), [Accepted, Unknown]),
        (Some(2), [Unknown, Accepted]),
        (None, [Unknown, Accepted]),
    ] {
        let mut all = in_doubt(&[("first", 1), ("first", 2)]);
        (all.row.phase, all.row.provider_id) = (Phase::Sent, Some("A".into()));
        all.row.settled_by = Some(Source::LookUp);
        all.record_acceptance(proved.map(|generation| of_generation(all.row.id, generation)));
        let outcomes = Vec::from_iter(all.list.iter().map(|it| it.outcome));
        assert_eq!(outcomes, expected, "{proved:?}");
    }
}

#[test]
fn only_a_failure_that_another_provider_may_avoid_queues_a_resend() {
    for (delivery, cause, is_queued) in [
        (Undelivered, Some(Route), true),
        (Undelivered, Some(Unclear), true),
        (Undelivered, Some(Recipient), false),
        (Undelivered, Some(Refused), false),
        (Undelivered, None, false),
        (Bounced, Some(Recipient), false),
        (Forwarded, None, false),
    ] {
        let mut all = sent();
        let status = report(&mut all, delivery, cause);
        let expected = if is_queued {
            (Delivery::Accepted, Some(Pending))
        } else {
            (delivery, None)
        };
        assert_eq!(
            (status.unwrap(), resend(&all)),
            expected,
            "{delivery} {cause:?}"
        );
        all.queue_late_resend();
        assert_eq!(resend(&all).is_some(), is_queued || delivery == Forwarded);
    }
}

#[test]
fn neither_a_log_nor_a_request_from_before_the_setting_queues_a_resend() {
    let mut all = sent();
    all.record_receipt(
        "first",
        &receipt(1, None, Undelivered, Some(Route)),
        ReportSource::Evidence,
    );
    assert_eq!(resend(&all), None);
    let mut all = sent();
    (all.row.undelivered_since, all.row.late_since) =
        (Some(all.now + LEASE), Some(all.now + LEASE));
    all.queue_late_resend();
    assert_eq!(
        (report(&mut all, Undelivered, Some(Route)), resend(&all)),
        (Some(Undelivered), None)
    );
}

#[test]
fn each_obstacle_prevents_both_the_queueing_and_the_claim() {
    let obstacles: [fn(&mut Requests); 11] = [
        |all| all.row.phase = Phase::Unconfirmed,
        |all| all.row.settled_by = Some(Source::Operator),
        |all| all.row.expires_at = Some(all.now),
        |all| all.row.is_erased = true,
        |all| all.row.is_pinned = true,
        |all| all.row.is_resent_by_operator = true,
        |all| all.row.gap_noticed_at = Some(all.now),
        |all| all.row.undelivered_since = None,
        |all| all.row.delivery = Some(Delivered),
        |all| _ = report(all, Undelivered, Some(Recipient)),
        |all| _ = report(all, Undelivered, Some(Refused)),
    ];
    for (index, obstacle) in obstacles.iter().enumerate() {
        let mut all = sent();
        obstacle(&mut all);
        report(&mut all, Undelivered, Some(Route));
        assert_eq!(resend(&all), None, "{index}");
        let (mut all, lease) = leased();
        obstacle(&mut all);
        assert!(!all.claim_resend(&lease, "spare", true), "{index}");
        assert_eq!(
            (resend(&all), all.row.possible_duplicates),
            (Some(Dropped), 0)
        );
        assert!(all.released.is_some(), "{index}");
    }
}

#[test]
fn a_resend_is_dropped_at_the_limit_of_duplicates_and_after_a_day() {
    for (duplicates, age, is_leased) in [
        (2, MAX_WAIT - LEASE, true),
        (3, LEASE, false),
        (0, MAX_WAIT, false),
    ] {
        let (mut all, _) = leased();
        (all.row.possible_duplicates, all.now) = (duplicates, all.now + age);
        assert_eq!(all.lease_resend(3, LEASE).is_some(), is_leased);
        assert_eq!(all.released.is_none(), is_leased);
    }
}

#[test]
fn a_resend_is_retried_only_if_it_sent_nothing_and_is_counted_once() {
    let not_sent = |cause| Outcome::not_sent(cause, String::new());
    let unknown = Outcome::Unknown {
        cause: Doubt::Timeout,
        check_after: None,
        text: String::new(),
    };
    for (outcome, expected) in [
        (None, Unknown),
        (Some(unknown), Unknown),
        (
            Some(Outcome::Accepted {
                provider_id: None,
                already: false,
            }),
            Accepted,
        ),
        (Some(not_sent(NotSent::Suppressed)), Dropped),
        (Some(not_sent(NotSent::Throttled)), Pending),
    ] {
        let (mut all, lease) = leased();
        assert!(all.claim_resend(&lease, "spare", true));
        outcome
            .iter()
            .for_each(|outcome| all.finish_resend(&lease, outcome));
        assert_eq!(
            (resend(&all), all.released.is_some()),
            (Some(expected), expected == Dropped)
        );
        all.now += LEASE + RECEIPT_WAIT;
        let next = all.lease_resend(1, LEASE);
        assert_eq!(
            (next.is_some(), all.released.is_none()),
            (expected == Pending, expected == Pending)
        );
        assert!(next.is_none_or(
            |next| next.send_key != lease.send_key && all.claim_resend(&next, "spare", true)
        ));
        assert_eq!(all.row.possible_duplicates, 1);
    }
}

#[test]
fn undelivered_reaches_the_row_with_the_resends_own_failure_and_queues_no_other() {
    let (mut all, lease) = leased();
    assert!(all.claim_resend(&lease, "spare", true));
    assert_eq!(
        report(&mut all, Undelivered, Some(Route)),
        Some(Delivery::Accepted)
    );
    let failed = receipt(GENERATIONS, None, Undelivered, Some(Route));
    assert_eq!(
        all.record_receipt("spare", &failed, ReportSource::Webhook)
            .delivery,
        Some(Undelivered)
    );
    assert_eq!((all.list.len(), all.list[1].due_at), (2, None));
}

#[test]
fn a_resend_takes_a_healthy_spare_and_waits_while_there_may_be_one() {
    let healthy = ProviderCandidate::HEALTHY;
    let own = ProviderCandidate {
        has_refused: true,
        ..healthy
    };
    let with = |availability| ProviderCandidate {
        availability,
        ..healthy
    };
    assert_eq!(
        spares(&[own, with(Availability::ProbeDue), healthy], |_| None),
        Ok(vec![2, 1])
    );
    let paused = spares(&[own, with(Availability::Unavailable)], |_| {
        Some(NotSent::Paused)
    });
    assert!(matches!(paused, Err(Outcome::NotSent { cause, .. }) if cause == NotSent::Paused));
    for (spare, expected) in [
        (with(Availability::Unavailable), NotSent::NoRoute),
        (
            ProviderCandidate {
                penalty: 1,
                ..healthy
            },
            NotSent::NoRoute,
        ),
        (
            ProviderCandidate {
                serves: false,
                ..healthy
            },
            NotSent::ProviderLeft,
        ),
    ] {
        assert!(
            matches!(spares(&[own, spare], |_| None), Err(Outcome::NotSent { cause, .. }) if cause == expected)
        );
    }
}

#[test]
fn resends_leave_a_fifth_of_the_budget() {
    let usable = [1, 4, 5, 6, 5000].map(|limit| {
        usable_budget(Quota {
            limit,
            period: LEASE,
        })
        .limit
    });
    assert_eq!(usable, [0, 3, 4, 4, 4000]);
}
