//! Receipts are deduplicated and found by their codes, however their lines are worded.

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::query::filter::Filter;
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use crate::harness::execute;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};

const REWORD: &str = "update history set detail = replace(detail, 'reports: bounced', 'failed')";
const DELETE_CODES: &str = "delete from receipt_code";

async fn bounce(h: &Harness, id: Uuid, text: &str) {
    let recorder = ReceiptRecorder {
        ledger: h.ledger.clone(),
        metrics: Arc::new(Metrics::new()),
    };
    let receipt = Receipt {
        reference: Some(id),
        provider_id: None,
        delivery: Delivery::Bounced,
        opted_out: false,
        at: None,
        text: text.into(),
        error_code: None,
        cause: None,
        beyond: ReceiptScope::Nothing,
    };
    let provider = "gateway".into();
    let batch = [IncomingReceipt { provider, receipt }];
    recorder.record(&batch).await.unwrap();
}

async fn receipt_lines(h: &Harness, id: Uuid) -> Vec<String> {
    let history = h.ledger.history(id).await.unwrap().into_iter();
    let receipts = history.filter(|line| line.event == "receipt");
    receipts.map(|line| line.detail).collect()
}

#[test]
fn a_repeated_receipt_is_recognized_by_its_codes_or_its_text() {
    for change in [REWORD, DELETE_CODES] {
        on_a_fresh_ledger(async |h| {
            let id = h.sent("k").await;
            bounce(&h, id, "no such user").await;
            let released = "gateway reports: bounced (no such user)";
            assert_eq!(receipt_lines(&h, id).await, [released]);
            assert_eq!(execute(&h, change).await, 1);
            bounce(&h, id, "no such user").await;
            assert_eq!(receipt_lines(&h, id).await.len(), 1, "{change}");
            bounce(&h, id, "no such domain").await;
            assert_eq!(receipt_lines(&h, id).await.len(), 2, "{change}");
        });
    }
}

#[test]
fn failed_deliveries_are_found_by_their_codes() {
    on_a_fresh_ledger(async |h| {
        let sent = h.sent("sent").await;
        let settled = h.parked("settled by its receipt", Doubt::Timeout).await;
        h.sent("without a receipt").await;
        for id in [sent, settled] {
            bounce(&h, id, "").await;
        }
        execute(&h, REWORD).await;
        let bounced = Filter {
            deliveries: vec![Delivery::Bounced],
            ..Filter::default()
        };
        let rows = h.ledger.rows(&bounced, 10).await.unwrap();
        let ids: Vec<Uuid> = rows.iter().map(|row| row.id).collect();
        assert_eq!(ids, [settled, sent]);
    });
}

#[test]
fn a_receipt_is_dated_afresh_only_after_a_later_request() {
    const REDATED: &str = "update receipt_code set at = at where at > now() - interval '1 day'";
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        bounce(&h, id, "").await;
        execute(&h, "update receipt_code set at = now() - interval '2 days'").await;
        for (age, expected) in [("3 days", 0), ("1 day", 1)] {
            h.set(id, &format!("first_request_at = now() - interval '{age}'"))
                .await;
            bounce(&h, id, "").await;
            assert_eq!(execute(&h, REDATED).await, expected, "{age}");
        }
    });
}

#[test]
fn receipt_codes_are_pruned_after_their_notification() {
    on_a_fresh_ledger(async |h| {
        for id in [h.sent("pruned").await, h.sent("kept").await] {
            bounce(&h, id, "").await;
        }
        execute(&h, "delete from entry where key = 'pruned'").await;
        let pruned = h.ledger.prune_error_details(Duration::ZERO, 10).await;
        assert!(!pruned.unwrap());
        assert_eq!(execute(&h, DELETE_CODES).await, 1);
    });
}
