//! Receipts that match no notification.

use nuncio::domain::evidence::receipt::Delivery::Delivered;
use uuid::Uuid;

use super::phases::{receipt, receipt_recorder};
use crate::ops::harness::on_a_fresh_ledger;
use crate::ops::prune::run;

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
