//! What a receipt does in each phase.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::identity::send_key;
use nuncio::domain::outcome::Doubt;
use nuncio::domain::phase::Phase::{
    self, Cancelled, Failed, Parked, Queued, Sending, Sent, Unconfirmed,
};
use nuncio::domain::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::transition::{DoubtAfter, Move};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use crate::harness::wording::lines_with;
use crate::ops::harness::{Harness, due, on_a_fresh_ledger, terms};

pub fn hearing(h: &Harness) -> ReceiptRecorder {
    ReceiptRecorder {
        ledger: h.ledger.clone(),
        metrics: Arc::new(Metrics::new()),
    }
}

/// A receipt of the provider that the rows of the harness go through.
pub fn receipt(reference: Option<Uuid>, id: Option<&str>, delivery: Delivery) -> IncomingReceipt {
    IncomingReceipt {
        provider: "gateway".into(),
        receipt: Receipt {
            reference,
            provider_id: id.map(str::to_owned),
            delivery,
            opted_out: false,
            at: None,
            text: String::new(),
            error_code: None,
            beyond: ReceiptScope::Nothing,
        },
    }
}

async fn move_to(h: &Harness, id: Uuid, to: Phase, doubt: DoubtAfter) {
    let change = Move::new(id, 1, Sending, to).unwrap().doubt(doubt);
    let change = if to.is_final() || to == Parked {
        change
    } else {
        change.wait(Duration::from_secs(600))
    };
    h.apply(change).await;
}

const IN_DOUBT: DoubtAfter = DoubtAfter::Because(Doubt::Timeout);

#[test]
fn a_receipt_ends_doubt_wherever_it_is_and_says_so_in_the_history() {
    on_a_fresh_ledger(async |h| {
        let waits = h.sending("waits for the resolver").await;
        move_to(&h, waits, Sending, IN_DOUBT).await;
        let lost = h.sending("its worker was lost").await;
        h.set(
            lost,
            "due_at = now() - interval '1 s', last_request_at = now() - interval '1 s'",
        )
        .await;
        let parked = h.parked("parked", Doubt::Timeout).await;
        let again = h.sending("to be sent again in doubt").await;
        move_to(&h, again, Queued, IN_DOUBT).await;
        let closed = h.sending("closed").await;
        move_to(&h, closed, Unconfirmed, IN_DOUBT).await;

        let rows = [waits, lost, parked, again, closed];
        // A bounce proves as well as a delivery that the provider had taken it.
        let batch = rows.map(|id| receipt(Some(id), Some("PM-1"), Delivery::Bounced));
        assert_eq!(hearing(&h).record(&batch).await.unwrap(), [true; 5]);
        for id in rows {
            let row = h.row(id).await;
            assert_eq!(
                (row.phase, row.delivery),
                (Sent, Some(Delivery::Bounced)),
                "{row:#?}"
            );
            assert_eq!(row.settled_by.as_deref(), Some("receipt"));
            assert_eq!(row.provider_id.as_deref(), Some("PM-1"));
            assert_eq!((row.doubt_since, row.due_at), (None, None));
            let told = "gateway reports: bounced. So it was sent";
            assert_eq!(h.last_line(id).await.2, told);
        }
    });
}

#[test]
fn a_receipt_stops_a_notification_that_was_wrongly_held_to_be_unsent() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        move_to(&h, id, Queued, DoubtAfter::Ended).await;
        let batch = [receipt(Some(id), None, Delivery::Accepted)];
        hearing(&h).record(&batch).await.unwrap();
        assert_eq!(h.row(id).await.phase, Sent);
        let (_, _, told) = h.last_line(id).await;
        insta::assert_snapshot!(told, @"gateway reports: accepted. So it was sent, although it was recorded as not sent");
    });
}

#[test]
fn only_the_resolver_takes_a_row_whose_receipt_was_recorded_before_a_crash() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        move_to(&h, id, Queued, DoubtAfter::Ended).await;
        h.set(
            id,
            "due_at = now(), delivery = 'delivered', delivery_at = now()",
        )
        .await;
        let channel: Arc<str> = h.row(id).await.channel.into();
        let terms = terms(channel.clone());
        let claimed = h.ledger.claim_due(&due(&terms)).await.unwrap();
        assert!(claimed.claimed.is_empty() && claimed.finalized.is_empty());
        assert_eq!(h.ledger.count_due(&channel, &[], 10).await.unwrap(), 0);

        let watched = [(channel.to_string(), None)];
        let lease = Duration::from_secs(60);
        let taken = h
            .ledger
            .take_over(&watched, std::slice::from_ref(&id), lease, Uuid::new_v4());
        let taken = taken.await.unwrap();
        assert_eq!(taken.len(), 1);
        assert_eq!(taken[0].delivery, Some(Delivery::Delivered));
    });
}

#[test]
fn a_receipt_for_a_held_claim_waits_on_the_row_and_nothing_but_sent_can_overrule_it() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        let hearing = hearing(&h);
        hearing
            .record(&[receipt(Some(id), None, Delivery::Delivered)])
            .await
            .unwrap();
        let row = h.row(id).await;
        assert_eq!(
            (row.phase, row.attempt),
            (Sending, 1),
            "its worker is at it"
        );
        assert_eq!(row.delivery, Some(Delivery::Delivered));
        assert!(h.ledger.history(id).await.unwrap().is_empty());

        // Decided by somebody who had not seen the receipt.
        for (to, doubt) in [
            (Queued, DoubtAfter::Ended),
            (Failed, DoubtAfter::Ended),
            (Parked, IN_DOUBT),
            (Unconfirmed, IN_DOUBT),
        ] {
            let decided = Move::new(id, 1, Sending, to).unwrap().doubt(doubt);
            let decided = if to == Queued {
                decided.wait(Duration::ZERO)
            } else {
                decided
            };
            let done = h.ledger.apply(&[decided]).await.unwrap();
            assert!(done.is_empty(), "{to} although a receipt had come");
        }
        let answer = Move::new(id, 1, Sending, Sent).unwrap();
        let answer = answer.proof(
            nuncio::domain::settle::Source::Response,
            Some("PM-1".into()),
        );
        h.apply(answer).await;
        let row = h.row(id).await;
        assert_eq!(row.settled_by.as_deref(), Some("answer"));
        assert_eq!(row.delivery, Some(Delivery::Delivered));
    });
}

#[test]
fn a_row_that_is_final_as_not_sent_stays_so_and_explain_shows_the_contradiction() {
    on_a_fresh_ledger(async |h| {
        let failed = h.sending("failed").await;
        move_to(&h, failed, Failed, DoubtAfter::Ended).await;
        let cancelled = h.sending("cancelled").await;
        move_to(&h, cancelled, Queued, DoubtAfter::Ended).await;
        h.resolve(&["cancelled", "--attempt", "1", "--cancel"])
            .await;

        let hearing = hearing(&h);
        let batch = [failed, cancelled].map(|id| receipt(Some(id), None, Delivery::Delivered));
        // The second time says nothing new.
        for _ in 0..2 {
            hearing.record(&batch).await.unwrap();
        }
        for (id, key, phase) in [
            (failed, "failed", Failed),
            (cancelled, "cancelled", Cancelled),
        ] {
            assert_eq!(h.row(id).await.phase, phase);
            let told = h.ledger.history(id).await.unwrap();
            let told = told.iter().filter(|line| line.event == "receipt");
            assert_eq!(told.count(), 1);
            let (_, text) = h.explain(&[key]).await;
            insta::allow_duplicates! {
            insta::assert_snapshot!(lines_with(&text, "delivered").replace(phase.as_str(), "PHASE").lines().filter(|line| line.contains("was sent")).collect::<Vec<_>>().join("\n"), @r"
            However, the provider reports it as delivered, so it was sent after all: see the history.
            TIME attempt 1 receipts receipt: gateway reports: delivered. So it was sent, although it is recorded as PHASE
            ");
            }
        }
        let metrics = hearing.metrics.text();
        let so = r#"nuncio_receipts_total{provider="gateway",result="contradicts"} 4"#;
        assert!(metrics.contains(so), "{metrics}");
    });
}

#[test]
fn a_second_message_under_one_reference_is_reported() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        let hearing = hearing(&h);
        let second = receipt(Some(id), Some("SM-2"), Delivery::Delivered);
        let first = receipt(Some(id), Some("SM-1"), Delivery::Delivered);
        let alone = h.sent("alone").await;
        let other = receipt(Some(alone), Some("SM-2"), Delivery::Delivered);
        hearing.record(&[other]).await.unwrap();
        assert_eq!(h.ledger.history(alone).await.unwrap().len(), 1);
        assert_eq!(h.row(alone).await.provider_id.as_deref(), Some("SM-1"));
        hearing
            .record(&[first.clone(), second, first])
            .await
            .unwrap();
        let told = h.ledger.history(id).await.unwrap();
        assert_eq!(told.len(), 1);
        let so = "gateway reports: delivered. The provider has it under two ids, SM-2 and SM-1: sent twice";
        assert_eq!(told[0].detail, so);
        assert_eq!(h.row(id).await.provider_id.as_deref(), Some("SM-1"));
        assert!(hearing.metrics.text().contains(r#"result="sent_twice"} 2"#));
    });
}

#[test]
fn a_receipt_under_any_of_its_send_keys_finds_the_row() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.set(id, "generation = 3").await;
        let third = send_key("sms", "k", 3);
        assert_ne!(third, id);
        let batch = [receipt(Some(third), None, Delivery::Accepted)];
        assert_eq!(hearing(&h).record(&batch).await.unwrap(), [true]);
        assert_eq!(h.row(id).await.phase, Sent);
        let (code, _) = h.explain(&[&third.to_string()]).await;
        assert_eq!(code, 0, "explain finds it too");
    });
}
