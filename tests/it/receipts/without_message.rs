//! Receipts about the account, or about a recipient without a message.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::gap::GapSignal;
use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::gate::consent::{ChannelConsent, Consent};
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::Kind;
use nuncio::domain::send::breaker::TripCause;
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::restore::report::DeclaredGap;
use nuncio::ledger::{Ledger, LedgerSettings};

use crate::harness::ledger::fresh::{notification, on_a_fresh_ledger};
use crate::harness::receipts::{receipt, receipt_recorder};

fn scoped_receipt(scope: ReceiptScope, delivery: Delivery) -> IncomingReceipt {
    let mut incoming = receipt(None, None, delivery);
    incoming.receipt.beyond = scope;
    incoming
}

#[test]
fn a_bounce_by_address_suppresses_until_the_same_provider_lifts_it() {
    on_a_fresh_ledger(async |h| {
        let recorder = receipt_recorder(&h);
        let address = ["ann@example.org".to_owned()];
        let suppressed = async || {
            let count = h.ledger.count_suppressed(Kind::Email, &address).await;
            count.unwrap()
        };
        let to = || "Ann@Example.org".to_owned();
        let mut bounce = scoped_receipt(ReceiptScope::Of(to()), Delivery::Bounced);
        bounce.receipt.at = Some(Utc::now());
        recorder.receive(&[bounce.clone()]).await.unwrap();
        assert_eq!(suppressed().await, 1);

        let mut reactivation = scoped_receipt(ReceiptScope::Unsuppressed(to()), Delivery::Accepted);
        // A reactivation that is older than the bounce is ignored.
        reactivation.receipt.at = Some(Utc::now() - TimeDelta::hours(1));
        recorder.receive(&[reactivation.clone()]).await.unwrap();
        assert_eq!(suppressed().await, 1);
        reactivation.receipt.at = Some(Utc::now() + TimeDelta::seconds(1));
        let mut other_provider = reactivation.clone();
        other_provider.provider = "another".into();
        recorder.receive(&[other_provider]).await.unwrap();
        assert_eq!(
            suppressed().await,
            1,
            "only the provider that reported the bounce can lift it"
        );
        recorder.receive(&[reactivation]).await.unwrap();
        assert_eq!(suppressed().await, 0);
        recorder.receive(&[bounce]).await.unwrap();
        assert_eq!(suppressed().await, 0, "the same bounce again");
        let metrics = recorder.metrics.text();
        assert!(!metrics.contains(r#"result="unknown""#), "{metrics}");
    });
}

#[test]
fn account_refusals_in_receipts_mark_the_provider_unavailable_once() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        let mut refused = receipt(Some(id), None, Delivery::Undelivered);
        refused.receipt.beyond = ReceiptScope::Account;
        let recorder = receipt_recorder(&h);
        // A refusal of one message's own sender does not affect other messages.
        let mut own = notification("sms", "own sender");
        own.content.from = Some("SHOP".to_owned());
        let own = h.accept(own).await;
        let sender = |id| {
            let mut refused = receipt(Some(id), None, Delivery::Undelivered);
            refused.receipt.beyond = ReceiptScope::Sender;
            refused
        };
        recorder.receive(&[sender(own)]).await.unwrap();
        assert!(h.ledger.unavailable_providers().await.unwrap().is_empty());
        recorder.receive(&[sender(id)]).await.unwrap();
        for _ in 0..2 {
            recorder
                .receive(&[refused.clone(), refused.clone()])
                .await
                .unwrap();
            let unavailable = h.ledger.unavailable_providers().await.unwrap();
            assert_eq!(unavailable.len(), 1);
            assert_eq!(
                (unavailable[0].cause, unavailable[0].times),
                (TripCause::Account, 1)
            );
        }
        assert_eq!(h.row(id).await.delivery, Some(Delivery::Undelivered));
        // The provider accepts the probe, and later refuses that too.
        let pause = std::time::Duration::from_mins(1);
        let marked =
            h.ledger
                .mark_unavailable("gateway", TripCause::Throttled, "accepted", pause, 2);
        assert!(marked.await.unwrap());
        recorder.receive(&[refused]).await.unwrap();
        let unavailable = h.ledger.unavailable_providers().await.unwrap();
        assert_eq!(
            (unavailable[0].cause, unavailable[0].times),
            (TripCause::Account, 3)
        );
    });
}

#[test]
fn an_unmatched_complaint_suppresses_only_if_a_gap_could_explain_it() {
    on_a_fresh_ledger(async |h| {
        let address = ["ann@example.org".to_owned()];
        let complain = async |reference| {
            let mut complaint = receipt(Some(reference), None, Delivery::Complained);
            complaint.receipt = complaint.receipt.sent_to(Some(&address[0]));
            receipt_recorder(&h).receive(&[complaint]).await.unwrap();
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

#[test]
fn a_sender_is_the_channels_if_it_has_the_same_address() {
    on_a_fresh_ledger(async |h| {
        let mut settings = LedgerSettings::from(&*h.url);
        settings.consent.channels.push(ChannelConsent {
            name: "mail".into(),
            kind: Kind::Email,
            senders: vec![("gateway".into(), Some("shop@example.com".into()))],
            ignores_suppression: false,
            is_marketing: false,
            has_secrets: false,
            consent: Consent::default(),
        });
        let ledger = Ledger::open(settings).unwrap();
        for (from, expected) in [
            ("The Shop <shop@example.com>", true),
            ("sales@example.com", false),
        ] {
            let mut email = notification("mail", from);
            email.content.from = Some(from.into());
            let id = h.accept(email).await;
            assert_eq!(
                ledger.uses_channel_sender(id, "gateway").await.unwrap(),
                expected,
                "{from}"
            );
        }
    });
}
