//! An operator finds and resends messages that were accepted but not delivered.

use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery::{Accepted, Delivered, Undelivered};
use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase::{Queued, Sending, Sent};

use crate::harness::ledger::fresh::{on_a_fresh_ledger, terms};
use crate::harness::receipts::{receipt, receipt_recorder};

#[test]
fn a_resend_uses_a_new_send_key_and_ignores_earlier_receipts() {
    on_a_fresh_ledger(async |h| {
        let (lost, arrived) = (h.sent("lost").await, h.sent("arrived").await);
        let recorder = receipt_recorder(&h);
        let failed = receipt(Some(lost), Some("SM-1"), Undelivered);
        let batch = [failed.clone(), receipt(Some(arrived), None, Delivered)];
        recorder.receive(&batch).await.unwrap();

        let listed = h.list(&["--delivery", "undelivered,bounced"]).await;
        assert!(
            listed.contains("lost") && !listed.contains("arrived"),
            "{listed}"
        );
        let (_, output) = h.explain(&["lost"]).await;
        assert!(output.contains("--attempt 1 --resend"), "{output}");
        let (code, output) = h.resolve(&["arrived", "--attempt", "1", "--resend"]).await;
        assert_eq!(code, nuncio::cli::exit::NOT_CHANGED, "{output}");

        let (code, output) = h.resolve(&["lost", "--attempt", "1", "--resend"]).await;
        assert_eq!(code, 0, "{output}");
        let row = h.row(lost).await;
        assert_eq!((row.phase, row.generation), (Queued, 2));
        assert_eq!((row.delivery, row.provider_id), (None, None));
        // Late receipts for the first send: a repeat, and one with only the provider's id.
        let late = [failed, receipt(None, Some("SM-1"), Undelivered)];
        recorder.receive(&late).await.unwrap();
        assert_eq!(h.row(lost).await.phase, Queued);
        assert_eq!(h.row(lost).await.delivery, None);

        let terms = terms("sms".into());
        let claimed = h
            .ledger
            .claim_due(&crate::harness::ledger::fresh::due(&terms))
            .await;
        let claimed = claimed.unwrap().claimed;
        assert_eq!((claimed.len(), claimed[0].generation), (1, 2));
        assert_eq!(h.row(lost).await.phase, Sending);
        let lease = "due_at = now(), last_request_at = now() - interval '1 s'";
        h.set(lost, lease).await;
        let second = send_key("sms", "lost", 2);
        let accepted = [receipt(Some(second), Some("SM-2"), Accepted)];
        recorder.receive(&accepted).await.unwrap();
        let row = h.row(lost).await;
        assert_eq!(
            (row.phase, row.provider_id.as_deref()),
            (Sent, Some("SM-2"))
        );
        let pruned = h.ledger.prune_acceptances(Duration::ZERO, 10).await;
        pruned.unwrap();
        assert_eq!(h.ledger.resent_generations(&[lost]).await.unwrap().len(), 1);
    });
}
