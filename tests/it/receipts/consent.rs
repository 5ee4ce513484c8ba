//! Opt-outs and opt-ins are ordered by when they happened.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::gate::consent::{InboundText, Interpretation};
use nuncio::domain::message::notification::Kind;
use nuncio::ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};

use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};
use crate::harness::receipts::{receipt, receipt_recorder};

fn text(provider: &str, from: &str, text: &str) -> IncomingReceipt {
    let mut incoming = receipt(None, None, Delivery::Accepted);
    incoming.provider = provider.into();
    incoming.receipt.at = None;
    incoming.receipt.beyond =
        ReceiptScope::Inbound(Box::new(InboundText::new(None, from, None, text)));
    incoming
}

async fn remove(h: &Harness, list: SuppressionList<'_>, addresses: &[String]) {
    let action = BulkAction::new(BulkKind::SuppressRemove, "anna", "asked us");
    h.ledger.unsuppress(list, addresses, &action).await.unwrap();
}

#[test]
fn the_latest_keyword_per_provider_wins_in_any_arrival_order() {
    // Provider, keyword and minute; and whether the recipient ends up suppressed.
    type Texts<'a> = &'a [(&'a str, &'a str, i64)];
    const CASES: &[(Texts<'_>, bool)] = &[
        (&[("a", "STOP", 1), ("a", "START", 2)], false),
        (&[("a", "START", 1), ("a", "STOP", 2)], true),
        (&[("a", "STOP", 1), ("a", "START", 1)], true),
        (
            &[("a", "STOP", 1), ("a", "START", 2), ("a", "STOP", 3)],
            true,
        ),
        (
            &[("a", "STOP", 1), ("b", "STOP", 2), ("a", "START", 3)],
            true,
        ),
        (
            &[
                ("a", "STOP", 1),
                ("b", "STOP", 2),
                ("a", "START", 3),
                ("b", "START", 4),
            ],
            false,
        ),
    ];
    on_a_fresh_ledger(async |h| {
        let (recorder, start) = (receipt_recorder(&h), Utc::now() - TimeDelta::hours(1));
        let mut rng = fastrand::Rng::with_seed(3);
        for (index, (texts, expected)) in CASES.repeat(6).into_iter().enumerate() {
            let number = [format!("+4420794600{index:02}")];
            // Each arrives once, then all are redelivered.
            for _ in 0..2 {
                let mut texts = texts.to_vec();
                rng.shuffle(&mut texts);
                for (provider, keyword, minute) in &texts {
                    let mut incoming = text(provider, &number[0], keyword);
                    incoming.receipt.at = Some(start + TimeDelta::minutes(*minute));
                    recorder.receive(&[incoming]).await.unwrap();
                }
                let count = h.ledger.count_suppressed(Kind::Sms, &number).await.unwrap();
                assert_eq!(count == 1, expected, "{texts:?}");
            }
        }
    });
}

#[test]
fn start_lifts_a_refusal_but_neither_a_bounce_nor_an_operators_entry() {
    use SuppressionReason::{Bounced, ByHand, OptedOut};
    on_a_fresh_ledger(async |h| {
        let cases: [(&[SuppressionReason], _); 5] = [
            (&[OptedOut], None),
            (&[Bounced], Some("bounced")),
            (&[ByHand], Some("by_hand")),
            (&[OptedOut, ByHand], Some("by_hand")),
            (&[ByHand, OptedOut], Some("by_hand")),
        ];
        for (index, (reasons, expected)) in cases.into_iter().enumerate() {
            let number = [format!("+44207946001{index}")];
            for &reason in reasons {
                let cause = SuppressionCause {
                    reason,
                    told_by: "a",
                    detail: "a test",
                };
                h.ledger.suppress(Kind::Sms, &number, cause).await.unwrap();
            }
            receipt_recorder(&h)
                .receive(&[text("a", &number[0], "start")])
                .await
                .unwrap();
            let entries = h
                .ledger
                .suppression_of(Kind::Sms, &number[0])
                .await
                .unwrap();
            let current = entries.iter().find(|entry| entry.until.is_none());
            assert_eq!(current.map(|entry| &*entry.reason), expected, "{reasons:?}");
        }
    });
}

#[test]
fn an_opt_out_from_the_log_counts_only_after_the_opt_in() {
    on_a_fresh_ledger(async |h| {
        let message = notification("sms", "k");
        let number = [message.to.clone()];
        let mut found = receipt(Some(h.accept(message).await), None, Delivery::Undelivered);
        found.receipt.opted_out = true;
        let mut start = text(&found.provider, &number[0], "START");
        start.receipt.at = Some(Utc::now() - TimeDelta::minutes(10));
        receipt_recorder(&h).receive(&[start]).await.unwrap();
        for (minutes_ago, expected) in [(11, 0), (9, 1)] {
            found.receipt.at = Some(Utc::now() - TimeDelta::minutes(minutes_ago));
            receipt_recorder(&h).record(&[found.clone()]).await.unwrap();
            assert_eq!(
                h.ledger.count_suppressed(Kind::Sms, &number).await.unwrap(),
                expected
            );
        }
    });
}

#[test]
fn removing_an_unlisted_recipient_overrides_only_that_lists_earlier_opt_outs() {
    on_a_fresh_ledger(async |h| {
        for (index, (category, minutes, expected)) in
            [(None, -1, 0), (None, 1, 1), (Some("news"), -1, 1)]
                .into_iter()
                .enumerate()
        {
            let number = [format!("+44207946001{index}")];
            let mut stop = text("a", &number[0], "STOP");
            let list = SuppressionList {
                kind: Kind::Sms,
                category,
            };
            let before = h.ledger.now().await.unwrap();
            remove(&h, list, &number).await;
            let now = if minutes < 0 {
                before
            } else {
                h.ledger.now().await.unwrap()
            };
            stop.receipt.at = Some(now + TimeDelta::minutes(minutes));
            receipt_recorder(&h).receive(&[stop]).await.unwrap();
            let count = h.ledger.count_suppressed(Kind::Sms, &number).await.unwrap();
            assert_eq!(count, expected, "{category:?} {minutes}");
        }
    });
}

#[test]
fn an_untimed_opt_out_is_a_redelivery_only_for_an_undelivered_sms() {
    on_a_fresh_ledger(async |h| {
        for (channel, to, earlier_state, expected) in [
            ("sms", "+442079460010", Delivery::Forwarded, 0),
            ("sms", "+442079460011", Delivery::Delivered, 1),
            ("mail", "ann@example.org", Delivery::Forwarded, 1),
        ] {
            let (kind, address) = (Kind::of(to), [to.to_owned()]);
            let mut message = notification(channel, to);
            message.to = to.into();
            let id = Some(h.accept(message).await);
            let mut opt_out = receipt(id, None, Delivery::Undelivered);
            opt_out.receipt.opted_out = true;
            for report in [receipt(id, None, earlier_state), opt_out.clone()] {
                receipt_recorder(&h).receive(&[report]).await.unwrap();
            }
            assert_eq!(h.ledger.count_suppressed(kind, &address).await.unwrap(), 1);
            remove(&h, kind.into(), &address).await;
            receipt_recorder(&h).receive(&[opt_out]).await.unwrap();
            let count = h.ledger.count_suppressed(kind, &address).await.unwrap();
            assert_eq!(count, expected, "{to}");
        }
    });
}

#[test]
fn inbound_text_ids_are_per_provider_and_pruned_after_thirty_days() {
    on_a_fresh_ledger(async |h| {
        let number = "+442079460018";
        let inbound = InboundText::new(Some("1"), number, None, "START");
        let meaning = Interpretation::default();
        let first_arrival = async |provider| {
            let recorded = h
                .ledger
                .record_inbound_text(provider, number, &inbound, &meaning, None);
            recorded.await.unwrap()
        };
        for (days, is_known) in [(29, true), (31, false)] {
            first_arrival("a").await;
            let age = sqlx::query("update inbound_text set received_at = now() - $1");
            age.bind(TimeDelta::days(days))
                .execute(&h.pool)
                .await
                .unwrap();
            h.ledger.prune_inbound_texts(10).await.unwrap();
            let yesterday = Utc::now() - TimeDelta::days(1);
            assert_eq!(first_arrival("a").await < yesterday, is_known);
            assert!(first_arrival("b").await > yesterday);
        }
    });
}
