//! Receipts that say something about the account, or about a person without naming a message.

use chrono::{TimeDelta, Utc};
use nuncio::domain::breaker::TripCause;
use nuncio::domain::gap::GapSignal;
use nuncio::domain::identity::notification_id;
use nuncio::domain::notification::Kind;
use nuncio::domain::receipt::{Delivery, ReceiptScope};
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::restore::report::DeclaredGap;

use super::phases::{hearing, receipt};
use crate::ops::harness::{notification, on_a_fresh_ledger};

fn says(beyond: ReceiptScope, delivery: Delivery) -> IncomingReceipt {
    let mut incoming = receipt(None, None, delivery);
    incoming.receipt.beyond = beyond;
    incoming
}

#[test]
fn a_bounce_that_names_only_the_address_bars_it_until_the_provider_takes_that_back() {
    on_a_fresh_ledger(async |h| {
        let hearing = hearing(&h);
        let address = ["ann@example.org".to_owned()];
        let barred = async || {
            let count = h.ledger.count_suppressed(Kind::Email, &address).await;
            count.unwrap()
        };
        let to = || "Ann@Example.org".to_owned();
        let mut bounce = says(ReceiptScope::Of(to()), Delivery::Bounced);
        bounce.receipt.at = Some(Utc::now());
        hearing.receive(&[bounce.clone()]).await.unwrap();
        assert_eq!(barred().await, 1);

        let mut welcome = says(ReceiptScope::Unsuppressed(to()), Delivery::Accepted);
        // What was said before does not count any more.
        welcome.receipt.at = Some(Utc::now() - TimeDelta::hours(1));
        hearing.receive(&[welcome.clone()]).await.unwrap();
        assert_eq!(barred().await, 1);
        welcome.receipt.at = Some(Utc::now() + TimeDelta::seconds(1));
        let mut stranger = welcome.clone();
        stranger.provider = "another".into();
        hearing.receive(&[stranger]).await.unwrap();
        assert_eq!(barred().await, 1, "another provider had put them there");
        hearing.receive(&[welcome]).await.unwrap();
        assert_eq!(barred().await, 0);
        hearing.receive(&[bounce]).await.unwrap();
        assert_eq!(barred().await, 0, "the same bounce again");
        let metrics = hearing.metrics.text();
        assert!(!metrics.contains(r#"result="unknown""#), "{metrics}");
    });
}

#[test]
fn a_provider_that_accepts_messages_and_then_refuses_the_account_is_closed_once() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        let mut refused = receipt(Some(id), None, Delivery::Undelivered);
        refused.receipt.beyond = ReceiptScope::Account;
        let hearing = hearing(&h);
        // A sender of the message's own is no other message's.
        let mut own = notification("sms", "own sender");
        own.content.from = Some("SHOP".to_owned());
        let own = h.accept(own).await;
        let sender = |id| {
            let mut refused = receipt(Some(id), None, Delivery::Undelivered);
            refused.receipt.beyond = ReceiptScope::Sender;
            refused
        };
        hearing.receive(&[sender(own)]).await.unwrap();
        assert!(h.ledger.unavailable_providers().await.unwrap().is_empty());
        hearing.receive(&[sender(id)]).await.unwrap();
        for _ in 0..2 {
            hearing
                .receive(&[refused.clone(), refused.clone()])
                .await
                .unwrap();
            let closed = h.ledger.unavailable_providers().await.unwrap();
            assert_eq!(closed.len(), 1);
            assert_eq!(
                (closed[0].trouble, closed[0].times),
                (TripCause::Account, 1)
            );
        }
        assert_eq!(h.row(id).await.delivery, Some(Delivery::Undelivered));
        // It has accepted its probe, which was refused later, too.
        let pause = std::time::Duration::from_secs(60);
        let waits =
            h.ledger
                .mark_unavailable("gateway", TripCause::Throttled, "accepted", pause, 2);
        assert!(waits.await.unwrap());
        hearing.receive(&[refused]).await.unwrap();
        let closed = h.ledger.unavailable_providers().await.unwrap();
        assert_eq!(
            (closed[0].trouble, closed[0].times),
            (TripCause::Account, 3)
        );
    });
}

#[test]
fn a_complaint_without_a_row_suppresses_its_recipient_if_a_gap_may_have_lost_the_row() {
    on_a_fresh_ledger(async |h| {
        let address = ["ann@example.org".to_owned()];
        let complain = async |reference| {
            let mut complaint = receipt(Some(reference), None, Delivery::Complained);
            complaint.receipt = complaint.receipt.sent_to(Some(&address[0]));
            hearing(&h).receive(&[complaint]).await.unwrap();
            h.ledger
                .count_suppressed(Kind::Email, &address)
                .await
                .unwrap()
        };
        let lost = notification_id("mail", "lost");
        assert_eq!(complain(lost).await, 0);
        let (since, until, sign) = (Utc::now(), Utc::now(), GapSignal::Manual);
        h.ledger
            .declare_gap(DeclaredGap { since, until, sign })
            .await
            .unwrap();
        assert_eq!(complain(uuid::Uuid::nil()).await, 0, "not a send key");
        assert_eq!(complain(lost).await, 1);
    });
}
