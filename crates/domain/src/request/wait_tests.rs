//! What a delivery resend waits for, and when the row is `undelivered`.

use std::time::Duration;

use super::delivery_resend::RECEIPT_WAIT;
use super::fixture_tests::{receipt, sent};
use super::resend_wait::{MAX_WAIT, ResendWait, SPARE_WAIT};
use super::tests::{LEASE, in_doubt, leased, report, resend};
use super::{ReportSource, RequestOutcome, Requests};
use crate::evidence::receipt::Delivery::{self, Accepted, Forwarded, Undelivered};
use crate::evidence::receipt::FailureCause::{self, Route};
use crate::evidence::receipt::ReceiptScope;
use crate::message::identity::GENERATIONS;
use crate::phase::Phase;
use crate::send::outcome::{NotSent, Outcome};

/// A notification whose provider has blamed the account, on a channel without a spare.
fn without_credit() -> Requests {
    let mut all = sent();
    (all.row.has_spare, all.row.awaits_credit) = (false, true);
    let mut refused = receipt(1, Some("A"), Undelivered, Some(Route));
    refused.beyond = ReceiptScope::Account;
    all.record_receipt("first", &refused, ReportSource::Webhook);
    all
}

/// Tries the resend whenever it is due, for at most `period`. Returns how long it stayed open.
fn fail_for(all: &mut Requests, cause: NotSent, period: Duration) -> Duration {
    let start = all.now;
    while let Some(due) = all
        .resend()
        .unwrap()
        .due_at
        .filter(|due| *due <= start + period)
    {
        all.now = due;
        let lease = all.lease_resend(1, LEASE).unwrap();
        all.finish_resend(&lease, &Outcome::not_sent(cause, String::new()));
    }
    (all.now - start).to_std().unwrap()
}

#[test]
fn only_the_wait_for_a_healthy_spare_ends_after_a_minute() {
    for (cause, is_account_blamed, wait) in [
        (NotSent::NoRoute, false, ResendWait::Spare),
        (NotSent::Unreachable, false, ResendWait::Spare),
        (NotSent::Account, false, ResendWait::Spare),
        (NotSent::NoRoute, true, ResendWait::Credit),
        (NotSent::Paused, false, ResendWait::Pause),
        (NotSent::OutsideWindow, false, ResendWait::Window),
        (NotSent::OverBudget, false, ResendWait::Budget),
        (NotSent::Throttled, false, ResendWait::Rate),
        (NotSent::NoCapacity, false, ResendWait::Rate),
    ] {
        let mut all = if is_account_blamed {
            without_credit()
        } else {
            sent()
        };
        report(&mut all, Undelivered, Some(Route));
        let open_for = fail_for(&mut all, cause, 60 * SPARE_WAIT);
        assert_eq!(all.resend().unwrap().wait.unwrap().0, wait);
        let is_dropped = wait == ResendWait::Spare;
        assert_eq!(all.released.is_some(), is_dropped, "{cause:?}");
        assert_eq!(
            open_for.as_secs() == SPARE_WAIT.as_secs(),
            is_dropped,
            "{cause:?}"
        );
    }
}

#[test]
fn the_minute_for_a_spare_begins_after_any_other_wait() {
    let mut all = sent();
    report(&mut all, Undelivered, Some(Route));
    fail_for(&mut all, NotSent::Paused, 60 * SPARE_WAIT);
    all.wake_resend();
    let open_for = fail_for(&mut all, NotSent::NoRoute, 60 * SPARE_WAIT);
    assert_eq!(open_for.as_secs(), SPARE_WAIT.as_secs());
}

#[test]
fn without_a_spare_only_a_failure_of_the_account_queues_a_resend() {
    let mut all = sent();
    all.row.has_spare = false;
    assert_eq!(
        report(&mut all, Undelivered, Some(Route)),
        Some(Undelivered)
    );
    assert_eq!(resend(&all), None);
    assert_eq!(resend(&without_credit()), Some(RequestOutcome::Pending));
}

#[test]
fn a_resend_uses_the_same_provider_only_once_its_blamed_account_works_again() {
    let (mut all, lease) = leased();
    assert_eq!(lease.excluded, ["first", "first"]);
    assert!(!all.claim_resend(&lease, "first", true));

    let mut all = without_credit();
    let lease = all.lease_resend(1, LEASE).unwrap();
    assert_eq!(
        (lease.excluded.len(), lease.awaited.as_deref()),
        (0, Some("first"))
    );
    assert!(!all.claim_resend(&lease, "first", true));
    all.row.awaits_credit = false;
    all.wake_resend();
    assert!(!all.claim_resend(&lease, "first", true));
    let lease = all.lease_resend(1, LEASE).unwrap();
    assert!(lease.awaited.is_none() && all.claim_resend(&lease, "first", true));
    assert_eq!(all.row.possible_duplicates, 1);
}

#[test]
fn the_spares_failure_makes_the_row_undelivered_only_with_the_first_requests() {
    let mut all = sent();
    all.queue_late_resend();
    let lease = all.lease_resend(1, LEASE).unwrap();
    assert!(all.claim_resend(&lease, "spare", true));
    let failed = receipt(GENERATIONS, None, Undelivered, Some(Route));
    let found = all.record_receipt("spare", &failed, ReportSource::Webhook);
    assert_eq!(
        (found.delivery, all.released.is_some()),
        (Some(Accepted), false)
    );
    assert_eq!(
        report(&mut all, Undelivered, Some(Route)),
        Some(Undelivered)
    );
}

#[test]
fn a_resend_without_a_final_receipt_counts_as_failed_only_if_its_provider_takes_receipts() {
    for expects_receipt in [true, false] {
        let (mut all, lease) = leased();
        assert!(all.claim_resend(&lease, "spare", expects_receipt));
        let accepted = Outcome::Accepted {
            provider_id: None,
            already: false,
        };
        all.finish_resend(&lease, &accepted);
        all.now += RECEIPT_WAIT;
        assert_eq!(all.lease_resend(1, LEASE), None);
        assert_eq!(all.released.is_some(), expects_receipt);
        let repeated = report(&mut all, Undelivered, Some(Route));
        assert_eq!(repeated == Some(Undelivered), expects_receipt);
    }
}

#[test]
fn a_row_with_two_accepted_copies_is_undelivered_once_both_have_failed() {
    let mut all = in_doubt(&[("first", 1), ("spare", 2)]);
    (all.row.phase, all.row.undelivered_since) = (Phase::Sent, None);
    report(&mut all, Forwarded, None);
    let failed = receipt(2, Some("B"), Undelivered, Some(Route));
    let found = all.record_receipt("spare", &failed, ReportSource::Webhook);
    assert_eq!(
        (found.delivery, all.released.is_some()),
        (Some(Accepted), false)
    );
    report(&mut all, Undelivered, Some(Route));
    assert_eq!(all.released.unwrap().provider.as_deref(), Some("spare"));
}

/// The status that the row has after a failure without an id in the first provider's log.
fn read_log(all: &mut Requests, cause: Option<FailureCause>) -> Option<Delivery> {
    let logged = receipt(1, None, Undelivered, cause);
    all.row.delivery = all
        .record_receipt("first", &logged, ReportSource::BeforeWebhook)
        .delivery;
    all.row.delivery
}

#[test]
fn a_receipt_has_the_same_effect_after_a_log_has_shown_its_failure() {
    for (cause, scope) in [
        (Some(Route), ReceiptScope::Account),
        (Some(Route), ReceiptScope::Nothing),
        (Some(Route), ReceiptScope::Expired),
        (Some(FailureCause::Unclear), ReceiptScope::Nothing),
        (Some(FailureCause::Refused), ReceiptScope::Nothing),
        (None, ReceiptScope::Nothing),
    ] {
        let mut posted = receipt(1, Some("A"), Undelivered, cause);
        posted.beyond = scope;
        for (has_spare, logged) in [(true, cause), (true, None), (false, cause), (false, None)] {
            let effect = |listings: u32| {
                let mut all = sent();
                all.row.has_spare = has_spare;
                for _ in 0..listings {
                    read_log(&mut all, logged);
                    // A delayed receipt from before the failure.
                    report(&mut all, Forwarded, None);
                }
                let found = all.record_receipt("first", &posted, ReportSource::Webhook);
                (
                    found.delivery.max(all.row.delivery),
                    all.lease_resend(1, LEASE),
                )
            };
            assert_eq!(effect(2), effect(0), "{posted:?} {has_spare} {logged:?}");
        }
    }
}

#[test]
fn a_logged_failure_without_an_id_or_a_receipt_is_reported_after_the_wait_and_not_resent() {
    let mut all = sent();
    assert_eq!(read_log(&mut all, Some(Route)), Some(Accepted));
    all.now += RECEIPT_WAIT;
    assert_eq!(all.lease_resend(1, LEASE), None);
    assert!(all.released.is_some());

    let mut old = sent();
    old.now += MAX_WAIT;
    assert_eq!(read_log(&mut old, Some(Route)), Some(Undelivered));
}

#[test]
fn a_logged_failure_queues_the_resend_if_it_is_recent_and_has_the_id_and_a_cause_that_allows_one() {
    use FailureCause::{Recipient, Unclear};
    use ReceiptScope::{Account, Expired, Nothing};
    type Change = fn(&mut Requests);

    let same: Change = |_| {};
    let alone: Change = |all| all.row.has_spare = false;
    let old: Change = |all| all.now += MAX_WAIT;
    let unnamed: Change = |all| all.list[0].provider_id = None;
    let reserved: Change = |all| assert_eq!(read_log(all, None), Some(Accepted));
    let cases = [
        (same, Some(Route), Nothing, "queued"),
        (same, Some(Unclear), Nothing, "queued"),
        (reserved, Some(Route), Nothing, "queued"),
        (alone, Some(Route), Account, "queued"),
        (same, None, Nothing, "reserved"),
        (unnamed, Some(Route), Nothing, "reserved"),
        (alone, Some(Route), Nothing, "reserved"),
        (same, Some(Recipient), Nothing, "none"),
        (same, Some(Route), Expired, "none"),
        (old, Some(Route), Nothing, "none"),
    ];
    for (index, (change, cause, scope, expected)) in cases.into_iter().enumerate() {
        let mut logged = receipt(1, Some("A"), Undelivered, cause);
        logged.beyond = scope;
        let result = |source| {
            let mut all = sent();
            change(&mut all);
            all.record_receipt("first", &logged, source);
            match all.resend() {
                Some(_) if all.awaits_receipt() => "reserved",
                Some(_) => "queued",
                None => "none",
            }
        };
        assert_eq!(
            result(ReportSource::BeforeWebhook),
            expected,
            "case {index}"
        );
        assert_ne!(result(ReportSource::Evidence), "queued", "case {index}");
    }
}
