//! `nuncio resolve --lift-bounces`.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery::{self, Bounced, Complained};
use nuncio::domain::message::notification::{Kind, Notification};
use nuncio::domain::phase::Phase;
use nuncio::ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio::ledger::suppression::{SuppressionCause, SuppressionReason};
use nuncio::ledger::transition::Move;
use uuid::Uuid;

use crate::harness::ledger::first;
use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};
use crate::harness::receipts::{receipt, receipt_recorder};

pub(super) fn message(key: &str, to: &str) -> Notification {
    Notification {
        to: to.to_owned(),
        ..notification("sms", key)
    }
}

pub(super) async fn sent(h: &Harness, key: &str, to: &str) -> Uuid {
    let token = Uuid::new_v4();
    let id = h.claim(message(key, to), token).await;
    h.apply(Move::accepted(first(token, id), None).unwrap())
        .await;
    id
}

pub(super) async fn report(h: &Harness, id: Uuid, delivery: Delivery) {
    let batch = [receipt(Some(id), None, delivery)];
    receipt_recorder(h).receive(&batch).await.unwrap();
}

pub(super) async fn suppress(h: &Harness, to: &str, reason: SuppressionReason, told_by: &str) {
    let cause = SuppressionCause {
        reason,
        told_by,
        detail: "a test",
    };
    let to = [to.to_owned()];
    h.ledger
        .suppress(Kind::of(&to[0]), &to, cause)
        .await
        .unwrap();
}

pub(super) async fn unsuppress(h: &Harness, to: &str) {
    let action = BulkAction::new(BulkKind::SuppressRemove, "bob", "asked us");
    let (list, to) = (Kind::of(to).into(), [to.to_owned()]);
    h.ledger.unsuppress(list, &to, &action).await.unwrap();
}

async fn listed_for(h: &Harness, to: &str) -> Option<String> {
    let entries = h.ledger.suppression_of(Kind::of(to), to).await.unwrap();
    let current = entries.into_iter().find(|entry| entry.until.is_none());
    current.map(|entry| entry.reason)
}

async fn lift(h: &Harness, filter: &[&str], expected: &str) {
    let line = [&["--lift-bounces", "--yes", "--expect", expected], filter].concat();
    let (code, text) = h.resolve(&line).await;
    assert_eq!(code, 0, "{text}");
}

#[test]
fn only_the_selected_bounces_are_lifted_and_every_other_cause_stays() {
    use SuppressionReason::{Bounced as Bounce, ByHand, Complained as Complaint, OptedOut};
    on_a_fresh_ledger(async |h| {
        // Another cause, its source, and whether it precedes the bounce.
        let others = [
            (OptedOut, "gateway", true),
            (OptedOut, "gateway", false),
            (Complaint, "gateway", true),
            (Complaint, "gateway", false),
            (ByHand, "bob", true),
            (ByHand, "bob", false),
            (Bounce, "backup", false),
        ];
        let address = |index: usize| format!("other{index}@example.org");
        for (index, (reason, source, is_earlier)) in others.into_iter().enumerate() {
            let to = address(index);
            let id = sent(&h, &format!("night/{index}"), &to).await;
            if is_earlier {
                suppress(&h, &to, reason, source).await;
            }
            report(&h, id, Bounced).await;
            if !is_earlier {
                suppress(&h, &to, reason, source).await;
            }
        }
        let mut ids = Vec::new();
        for (key, to) in [
            ("night/ann", "ann@example.org"),
            ("night/ann-again", "Ann@example.org"),
            ("night/removed", "removed@example.org"),
            ("day/real", "real@example.org"),
        ] {
            ids.push(sent(&h, key, to).await);
        }
        for id in ids {
            report(&h, id, Bounced).await;
        }
        // Its own entry is gone, and another message has bounced since.
        unsuppress(&h, "removed@example.org").await;
        let id = sent(&h, "day/removed", "removed@example.org").await;
        report(&h, id, Bounced).await;

        lift(&h, &["--key-prefix", "night/"], "8").await;
        assert_eq!(listed_for(&h, "ann@example.org").await, None);
        for to in ["real@example.org", "removed@example.org"] {
            assert_eq!(listed_for(&h, to).await.as_deref(), Some("bounced"), "{to}");
        }
        for (index, (reason, ..)) in others.into_iter().enumerate() {
            let listed = listed_for(&h, &address(index)).await;
            assert_eq!(listed.as_deref(), Some(reason.as_str()), "{index}");
        }
        let audit = h.ledger.audit_log(Some("anna"), None, 10).await.unwrap();
        let audit: Vec<&str> = audit.iter().map(|entry| &*entry.detail).collect();
        assert_eq!(
            audit,
            [
                "channel sms, key-prefix night/: lift their bounces from the suppression list (8): ticket 7"
            ]
        );
        let again = ["--lift-bounces", "--key-prefix", "night/"];
        let (code, text) = h.resolve(&again).await;
        assert!(
            code == 3 && text.contains("Skipping 10: No bounce"),
            "{text}"
        );
    });
}

#[test]
fn a_lifted_bounce_does_not_return_but_a_late_complaint_and_a_new_bounce_apply() {
    on_a_fresh_ledger(async |h| {
        let (ann, bob) = ("ann@example.org", "bob@example.org");
        let recorder = receipt_recorder(&h);
        let (to_ann, to_bob) = (sent(&h, "ann", ann).await, sent(&h, "bob", bob).await);
        let mut timed = receipt(Some(to_ann), None, Bounced);
        // The provider's clock is ahead.
        timed.receipt.at = Some(Utc::now() + TimeDelta::minutes(2));
        let bounces = [timed, receipt(Some(to_bob), None, Bounced)];
        recorder.receive(&bounces).await.unwrap();
        lift(&h, &[], "2").await;

        // A redelivery, and what a reconciliation records.
        recorder.receive(&bounces).await.unwrap();
        recorder.record(&bounces).await.unwrap();
        for to in [ann, bob] {
            assert_eq!(listed_for(&h, to).await, None, "{to}");
        }

        let mut complaint = receipt(Some(to_ann), None, Complained);
        complaint.receipt.at = Some(Utc::now() - TimeDelta::hours(1));
        recorder.receive(&[complaint]).await.unwrap();
        assert_eq!(listed_for(&h, ann).await.as_deref(), Some("complained"));
        report(&h, sent(&h, "next", bob).await, Bounced).await;
        assert_eq!(listed_for(&h, bob).await.as_deref(), Some("bounced"));
    });
}

#[test]
fn the_bounce_of_a_refusal_is_lifted_even_if_an_older_version_recorded_it() {
    on_a_fresh_ledger(async |h| {
        let to = "ann@example.org";
        let id = h.accept(message("refused", to)).await;
        suppress(&h, to, SuppressionReason::Bounced, "gateway").await;
        h.apply(Move::new(id, 1, Phase::Sending, Phase::Failed).unwrap())
            .await;
        let without_causes = sqlx::query("delete from suppression_cause");
        without_causes.execute(&h.pool).await.unwrap();
        lift(&h, &["--phase", "failed"], "1").await;
        assert_eq!(listed_for(&h, to).await, None);
    });
}

#[test]
fn a_complaint_for_which_an_older_version_recorded_no_cause_stays() {
    on_a_fresh_ledger(async |h| {
        let (ann, bob) = ("ann@example.org", "bob@example.org");
        let earlier = sent(&h, "earlier", "Ann@example.org").await;
        for to in [ann, bob] {
            report(&h, sent(&h, to, to).await, Bounced).await;
        }
        report(&h, earlier, Complained).await;
        let without_causes = sqlx::query("delete from suppression_cause");
        without_causes.execute(&h.pool).await.unwrap();
        lift(&h, &[], "2").await;
        assert_eq!(listed_for(&h, ann).await.as_deref(), Some("complained"));
        assert_eq!(listed_for(&h, bob).await, None);
    });
}
