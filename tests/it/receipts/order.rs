//! Receipts that arrive out of order, repeatedly, early or late.

use nuncio::domain::evidence::receipt::Delivery::{
    self, Accepted, Bounced, Complained, Delivered, Undelivered,
};
use nuncio::domain::phase::Phase::{Sending, Sent};

use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::receipts::{receipt, receipt_recorder};

fn permutations(deliveries: &[Delivery]) -> Vec<Vec<Delivery>> {
    if deliveries.is_empty() {
        return vec![Vec::new()];
    }
    let with_first = |i: usize| {
        let mut rest = deliveries.to_vec();
        let first = rest.remove(i);
        let orders = permutations(&rest).into_iter();
        orders.map(move |rest| [vec![first], rest].concat())
    };
    (0..deliveries.len()).flat_map(with_first).collect()
}

#[test]
fn the_final_delivery_status_is_independent_of_order_repeats_and_batching() {
    on_a_fresh_ledger(async |h| {
        let recorder = receipt_recorder(&h);
        let orders = permutations(&[Accepted, Undelivered, Delivered, Complained]);
        // Send all of them first, because a complaint suppresses the recipient.
        let mut rows = Vec::new();
        for n in 0..orders.len() {
            let one_by_one = h.sent(&format!("one by one {n}")).await;
            rows.push((one_by_one, h.sent(&format!("together {n}")).await));
        }
        for (order, (one_by_one, together)) in orders.iter().zip(rows) {
            let all = |id| {
                order
                    .iter()
                    .map(move |&delivery| receipt(Some(id), None, delivery))
            };
            for incoming in all(one_by_one).chain(all(one_by_one)) {
                recorder.record(&[incoming]).await.unwrap();
            }
            let batch: Vec<_> = all(together).chain(all(together)).collect();
            recorder.record(&batch).await.unwrap();
            for id in [one_by_one, together] {
                let row = h.row(id).await;
                assert_eq!(row.delivery, Some(Complained), "{order:?}");
                assert_eq!((row.phase, row.attempt, row.sends), (Sent, 1, 1));
                // One history entry for each kind of failure.
                assert_eq!(h.ledger.history(id).await.unwrap().len(), 2, "{order:?}");
            }
        }
    });
}

#[test]
fn a_late_bounce_overrides_delivered_in_any_order() {
    on_a_fresh_ledger(async |h| {
        let recorder = receipt_recorder(&h);
        let orders = permutations(&[Undelivered, Delivered, Bounced]);
        let mut rows = Vec::new();
        for n in 0..orders.len() {
            rows.push(h.sent(&format!("{n}")).await);
        }
        for (order, id) in orders.iter().zip(rows) {
            for &delivery in order {
                recorder
                    .record(&[receipt(Some(id), None, delivery)])
                    .await
                    .unwrap();
            }
            assert_eq!(h.row(id).await.delivery, Some(Bounced), "{order:?}");
        }
    });
}

#[test]
fn a_receipt_with_only_a_provider_id_waits_for_the_response() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        let recorder = receipt_recorder(&h);
        recorder
            .receive(&[receipt(None, Some("SM-1"), Delivered)])
            .await
            .unwrap();
        assert_eq!(h.row(id).await.delivery, None);
        let make_due = "update receipt set look_at = now()";
        sqlx::query(make_due).execute(&h.pool).await.unwrap();
        recorder.retry_unmatched().await.unwrap();
        assert_eq!(
            (h.row(id).await.phase, h.row(id).await.delivery),
            (Sending, None)
        );

        let change = nuncio::ledger::transition::Move::new(id, 1, Sending, Sent).unwrap();
        let source = nuncio::domain::send::settle::Source::Response;
        h.apply(change.proof(source, Some("SM-1".into()))).await;
        recorder.retry_unmatched().await.unwrap();
        assert_eq!(
            h.row(id).await.delivery,
            None,
            "it is not retried before it is due"
        );
        sqlx::query(make_due).execute(&h.pool).await.unwrap();
        recorder.retry_unmatched().await.unwrap();
        assert_eq!(h.row(id).await.delivery, Some(Delivered));
        let remaining: i64 = sqlx::query_scalar("select count(*) from receipt")
            .fetch_one(&h.pool)
            .await
            .unwrap();
        assert_eq!(remaining, 0);
    });
}
