//! What a receipt does in each phase.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase::{
    self, Cancelled, Failed, Parked, Queued, Sending, Sent, Unconfirmed,
};
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::transition::{DoubtAfter, Move};
use uuid::Uuid;

use crate::harness::ledger::fresh::{Harness, due, on_a_fresh_ledger, terms};
use crate::harness::receipts::{receipt, receipt_recorder};
use crate::harness::wording::lines_with;

async fn move_to(h: &Harness, id: Uuid, to: Phase, doubt: DoubtAfter) {
    let change = Move::new(id, 1, Sending, to).unwrap().doubt(doubt);
    let change = if to.is_final() || to == Parked {
        change
    } else {
        change.wait(Duration::from_mins(10))
    };
    h.apply(change).await;
}

const IN_DOUBT: DoubtAfter = DoubtAfter::Because(Doubt::Timeout);

#[test]
fn a_receipt_resolves_doubt_in_every_phase_and_is_recorded() {
    on_a_fresh_ledger(async |h| {
        let unresolved = h.sending("waits for the resolver").await;
        move_to(&h, unresolved, Sending, IN_DOUBT).await;
        let lost = h.sending("its worker was lost").await;
        h.set(
            lost,
            "due_at = now() - interval '1 s', last_request_at = now() - interval '1 s'",
        )
        .await;
        let parked = h.parked("parked", Doubt::Timeout).await;
        let requeued = h.sending("to be sent again in doubt").await;
        move_to(&h, requeued, Queued, IN_DOUBT).await;
        let closed = h.sending("closed").await;
        move_to(&h, closed, Unconfirmed, IN_DOUBT).await;

        let rows = [unresolved, lost, parked, requeued, closed];
        // A bounce, like a delivery, proves that the provider accepted the message.
        let batch = rows.map(|id| receipt(Some(id), Some("PM-1"), Delivery::Bounced));
        assert_eq!(
            receipt_recorder(&h).record(&batch).await.unwrap(),
            [true; 5]
        );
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
            let expected = "gateway reports: bounced. So it was sent";
            assert_eq!(h.last_history_entry(id).await.2, expected);
        }
    });
}

#[test]
fn a_receipt_stops_the_retry_of_a_row_recorded_as_unsent() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        move_to(&h, id, Queued, DoubtAfter::Ended).await;
        let batch = [receipt(Some(id), None, Delivery::Accepted)];
        receipt_recorder(&h).record(&batch).await.unwrap();
        assert_eq!(h.row(id).await.phase, Sent);
        let (_, _, detail) = h.last_history_entry(id).await;
        insta::assert_snapshot!(detail, @"gateway reports: accepted. So it was sent, although it was recorded as not sent");
    });
}

#[test]
fn only_the_resolver_takes_a_queued_row_that_has_a_receipt() {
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
        let lease = Duration::from_mins(1);
        let taken = h
            .ledger
            .take_over(&watched, std::slice::from_ref(&id), lease, Uuid::new_v4());
        let taken = taken.await.unwrap();
        assert_eq!(taken.len(), 1);
        assert_eq!(taken[0].delivery, Some(Delivery::Delivered));
    });
}

#[test]
fn a_receipt_on_a_claimed_row_blocks_every_transition_except_sent() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        let recorder = receipt_recorder(&h);
        recorder
            .record(&[receipt(Some(id), None, Delivery::Delivered)])
            .await
            .unwrap();
        let row = h.row(id).await;
        assert_eq!(
            (row.phase, row.attempt),
            (Sending, 1),
            "the worker still holds the claim"
        );
        assert_eq!(row.delivery, Some(Delivery::Delivered));
        assert!(h.ledger.history(id).await.unwrap().is_empty());

        // Transitions by a process that has not seen the receipt.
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
            assert!(done.is_empty(), "{to} despite the receipt");
        }
        let accepted = Move::new(id, 1, Sending, Sent).unwrap();
        let accepted = accepted.proof(
            nuncio::domain::send::settle::Source::Response,
            Some("PM-1".into()),
        );
        h.apply(accepted).await;
        let row = h.row(id).await;
        assert_eq!(row.settled_by.as_deref(), Some("answer"));
        assert_eq!(row.delivery, Some(Delivery::Delivered));
    });
}

#[test]
fn a_receipt_leaves_final_unsent_rows_unchanged_and_reports_the_contradiction() {
    on_a_fresh_ledger(async |h| {
        let failed = h.sending("failed").await;
        move_to(&h, failed, Failed, DoubtAfter::Ended).await;
        let cancelled = h.sending("cancelled").await;
        move_to(&h, cancelled, Queued, DoubtAfter::Ended).await;
        h.resolve(&["cancelled", "--attempt", "1", "--cancel"])
            .await;

        let recorder = receipt_recorder(&h);
        let batch = [failed, cancelled].map(|id| receipt(Some(id), None, Delivery::Delivered));
        // The repeat adds nothing to the history.
        for _ in 0..2 {
            recorder.record(&batch).await.unwrap();
        }
        for (id, key, phase) in [
            (failed, "failed", Failed),
            (cancelled, "cancelled", Cancelled),
        ] {
            assert_eq!(h.row(id).await.phase, phase);
            let history = h.ledger.history(id).await.unwrap();
            let history = history.iter().filter(|line| line.event == "receipt");
            assert_eq!(history.count(), 1);
            let (_, text) = h.explain(&[key]).await;
            insta::allow_duplicates! {
            insta::assert_snapshot!(lines_with(&text, "delivered").replace(phase.as_str(), "PHASE").lines().filter(|line| line.contains("was sent")).collect::<Vec<_>>().join("\n"), @r"
            However, the provider reports it as delivered, so it was sent after all: see the history.
            TIME receipts receipt: gateway reports: delivered. So it was sent, although it is recorded as PHASE
            ");
            }
        }
        let metrics = recorder.metrics.text();
        let expected = r#"nuncio_receipts_total{provider="gateway",result="contradicts"} 4"#;
        assert!(metrics.contains(expected), "{metrics}");
    });
}

#[test]
fn a_second_message_under_one_reference_is_reported() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        let recorder = receipt_recorder(&h);
        let second = receipt(Some(id), Some("SM-2"), Delivery::Delivered);
        let first = receipt(Some(id), Some("SM-1"), Delivery::Delivered);
        let alone = h.sent("alone").await;
        let other = receipt(Some(alone), Some("SM-2"), Delivery::Delivered);
        recorder.record(&[other]).await.unwrap();
        assert_eq!(h.ledger.history(alone).await.unwrap().len(), 1);
        assert_eq!(h.row(alone).await.provider_id.as_deref(), Some("SM-1"));
        recorder
            .record(&[first.clone(), second, first])
            .await
            .unwrap();
        let history = h.ledger.history(id).await.unwrap();
        assert_eq!(history.len(), 1);
        let expected = "gateway reports: delivered. The provider has it under two ids, SM-2 and SM-1: sent twice";
        assert_eq!(history[0].detail, expected);
        assert_eq!(h.row(id).await.provider_id.as_deref(), Some("SM-1"));
        assert!(
            recorder
                .metrics
                .text()
                .contains(r#"result="sent_twice"} 2"#)
        );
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
        assert_eq!(receipt_recorder(&h).record(&batch).await.unwrap(), [true]);
        assert_eq!(h.row(id).await.phase, Sent);
        let (code, _) = h.explain(&[&third.to_string()]).await;
        assert_eq!(code, 0, "explain finds it too");
    });
}
