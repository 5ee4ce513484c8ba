//! Receipts that match no notification.

use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery::{Delivered, Undelivered};
use nuncio::domain::evidence::receipt::FailureCause::{Refused, Route};
use uuid::Uuid;

use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::ledger::prune::run;
use crate::harness::receipts::{receipt, receipt_recorder};

#[test]
fn unmatched_receipts_are_counted_and_pruned_after_a_week() {
    on_a_fresh_ledger(async |h| {
        let recorder = receipt_recorder(&h);
        let by_reference = receipt(Some(Uuid::new_v4()), Some("SM-8"), Delivered);
        let by_id = receipt(None, Some("SM-9"), Delivered);
        let unidentified = receipt(None, None, Delivered);
        recorder
            .receive(&[by_reference, by_id, unidentified])
            .await
            .unwrap();
        let count = async |table: &'static str| -> i64 {
            let counted =
                sqlx::query_scalar(sqlx::AssertSqlSafe(format!("select count(*) from {table}")));
            counted.fetch_one(&h.pool).await.unwrap()
        };
        assert_eq!(
            (count("notification").await, count("receipt").await),
            (0, 2)
        );
        let metrics = recorder.metrics.text();
        assert!(metrics.contains(r#"result="unknown"} 3"#), "{metrics}");

        let age = "update receipt set received_at = now() - interval '8 d', look_at = now()
                   where provider_id = 'SM-9'";
        sqlx::query(age).execute(&h.pool).await.unwrap();
        recorder.retry_unmatched().await.unwrap();
        let waiting: i64 = count("receipt where look_at is not null").await;
        assert_eq!(waiting, 1, "matching stops after a day");
        assert!(
            recorder.metrics.text().contains(r#"result="unknown"} 3"#),
            "counted once"
        );

        let dry = run(&h, &["--dry-run"]).await;
        let report = run(&h, &[]).await;
        assert_eq!(
            (dry.receipts, report.receipts, count("receipt").await),
            (1, 1, 1)
        );
    });
}

#[test]
fn an_unmatched_failure_keeps_its_cause_and_a_refusal_outweighs_another() {
    on_a_fresh_ledger(async |h| {
        let failures = [
            ("a", Some(Route)),
            ("b", None),
            ("c", Some(Route)),
            ("c", Some(Refused)),
        ];
        let batch = failures.map(|(id, cause)| {
            let mut incoming = receipt(None, Some(id), Undelivered);
            incoming.receipt.cause = cause;
            incoming
        });
        receipt_recorder(&h).receive(&batch).await.unwrap();
        sqlx::query("update receipt set look_at = now()")
            .execute(&h.pool)
            .await
            .unwrap();
        let mut taken = h
            .ledger
            .take_due_unmatched_receipts(9, Duration::from_hours(1))
            .await
            .unwrap();
        taken.sort_by_key(|(number, _)| *number);
        let causes = Vec::from_iter(taken.iter().map(|(_, it)| it.receipt.cause));
        assert_eq!(causes, [Some(Route), None, Some(Refused), Some(Refused)]);
    });
}
