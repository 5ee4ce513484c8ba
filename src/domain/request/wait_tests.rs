//! What a delivery resend waits for, and when the row is `undelivered`.

use std::time::Duration;

use super::delivery_resend::RECEIPT_WAIT;
use super::fixture_tests::{receipt, sent};
use super::resend_wait::{ResendWait, SPARE_WAIT};
use super::tests::{LEASE, in_doubt, leased, report, resend};
use super::{ReportSource, RequestOutcome, Requests};
use crate::domain::evidence::receipt::Delivery::{Accepted, Forwarded, Undelivered};
use crate::domain::evidence::receipt::FailureCause::Route;
use crate::domain::evidence::receipt::ReceiptScope;
use crate::domain::message::identity::GENERATIONS;
use crate::domain::phase::Phase;
use crate::domain::send::outcome::{NotSent, Outcome};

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
