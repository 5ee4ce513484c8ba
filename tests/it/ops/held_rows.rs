//! Operators' decisions about rows that the resolver still holds, and late proof.

use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::domain::send::settle::Source;
use nuncio::ledger::transition::Move;
use uuid::Uuid;

use crate::harness::ledger::first;
use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};
use crate::harness::wording::normalize;

const PROOF: [&str; 3] = ["--sent", "--proof", "seen in the log"];

#[test]
fn a_decision_on_a_resolver_row_is_fenced_by_its_send_count() {
    on_a_fresh_ledger(async |h| {
        for (key, decision, phase) in [
            ("a", &["--close"][..], Phase::Unconfirmed),
            ("b", &["--cancel"], Phase::Unconfirmed),
            ("c", &PROOF, Phase::Sent),
        ] {
            let id = h.doubtful(key).await;
            let (_, explanation) = h.explain(&[key]).await;
            let command = format!("nuncio resolve {key} --channel sms --sends 1 --close");
            assert!(explanation.contains(&command), "{explanation}");
            // Each resolver check increments the attempt.
            h.check_inconclusively(id).await;
            h.check_inconclusively(id).await;
            let (code, text) = h
                .resolve(&[&[key, "--sends", "1"], decision].concat())
                .await;
            assert_eq!((code, h.row(id).await.phase), (0, phase), "{text}");
            assert_eq!(h.last_history_entry(id).await.0, "anna");
        }
    });
}

#[test]
fn a_concurrent_resolver_check_neither_blocks_nor_undoes_a_decision() {
    on_a_fresh_ledger(async |h| {
        for round in 0..10 {
            let key = round.to_string();
            let id = h.doubtful(&key).await;
            let line = [&*key, "--sends", "1", "--close"];
            h.set(id, "due_at = now()").await;
            let channel = [("sms".to_owned(), None)];
            let lease = std::time::Duration::from_mins(1);
            let takeover =
                h.ledger
                    .take_over(&channel, std::slice::from_ref(&id), lease, Uuid::new_v4());
            let ((code, text), taken) = tokio::join!(h.resolve(&line), takeover);
            assert_eq!(code, 0, "{text}");
            for row in taken.unwrap() {
                // A closed row must not be replayed.
                let started = h
                    .ledger
                    .record_replay_start(id, row.attempt, &[0; 32])
                    .await;
                assert!(!started.unwrap());
            }
            assert_eq!(h.row(id).await.phase, Phase::Unconfirmed);
        }
    });
}

#[test]
fn no_decision_applies_while_a_request_is_in_flight() {
    on_a_fresh_ledger(async |h| {
        let id = h.doubtful("k").await;
        let attempt = h.take_over(id).await;
        assert!(
            h.ledger
                .record_replay_start(id, attempt, &[0; 32])
                .await
                .unwrap()
        );
        for decision in [&["--close"][..], &PROOF] {
            let (code, text) = h
                .resolve(&[&["k", "--sends", "1"], decision].concat())
                .await;
            assert_eq!(code, 3);
            insta::allow_duplicates! {
            insta::assert_snapshot!(normalize(&text), @"k on sms: Nothing was changed. A request may be in flight, and may settle it. If not, you can decide in SPAN.");
            }
        }
        let (code, text) = h.resolve(&["k", "--sends", "1", "--cancel"]).await;
        assert_eq!(code, 3);
        assert!(text.contains("will not be retried or resent"), "{text}");
        // Nor if the request started after the row was read.
        assert!(
            h.ledger
                .take_over_for_operator(&[(id, 1)])
                .await
                .unwrap()
                .is_empty()
        );
        let row = h.row(id).await;
        assert_eq!((row.phase, row.attempt), (Phase::Sending, attempt));
    });
}

#[test]
fn a_decision_with_a_stale_send_count_changes_nothing() {
    on_a_fresh_ledger(async |h| {
        let id = h.doubtful("k").await;
        h.set(id, "sends = 2").await;
        let (code, text) = h.resolve(&["k", "--sends", "1", "--close"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(normalize(&text), @"k on sms: Nothing was changed. It has changed in the meantime: it is now sending, with attempt 1 and sends 2. See `nuncio explain`.");
        assert!(
            h.ledger
                .take_over_for_operator(&[(id, 1)])
                .await
                .unwrap()
                .is_empty()
        );
        assert_eq!(h.row(id).await.phase, Phase::Sending);
    });
}

#[test]
fn a_late_worker_cannot_overwrite_a_claim_that_an_operator_closed() {
    on_a_fresh_ledger(async |h| {
        let token = Uuid::new_v4();
        let id = h.claim(notification("sms", "k"), token).await;
        h.set(id, "last_request_at = now() - interval '1 s'").await;
        sqlx::query("update claim_batch set lease_ends = now() - interval '1 s'")
            .execute(&h.pool)
            .await
            .unwrap();
        let (code, text) = h.resolve(&["k", "--sends", "1", "--close"]).await;
        assert_eq!(code, 0, "{text}");
        let accepted = Move::accepted(first(token, id), None).unwrap();
        assert!(h.ledger.apply(&[accepted]).await.unwrap().is_empty());
        let row = h.row(id).await;
        assert_eq!(
            (row.phase, row.cause()),
            (Phase::Unconfirmed, Some(Doubt::WorkerLost))
        );
    });
}

#[test]
fn a_closed_row_accepts_later_proof() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.resolve(&["k", "--attempt", "1", "--close"]).await;
        let (_, explanation) = h.explain(&["k"]).await;
        let command = "nuncio resolve k --channel sms --attempt 1 --sent --proof TEXT";
        assert!(explanation.contains(command), "{explanation}");
        for decision in ["--close", "--cancel", "--resend"] {
            let (code, text) = h.resolve(&["k", "--attempt", "1", decision]).await;
            assert_eq!(code, 3);
            insta::allow_duplicates! {
            insta::assert_snapshot!(normalize(&text), @"k on sms: Nothing was changed. It is closed as unconfirmed. To send it after all, publish it under a new key. If you have proof that it was sent, use --sent.");
            }
        }
        let (code, _) = h
            .resolve(&[&["k", "--attempt", "1"], &PROOF[..]].concat())
            .await;
        let row = h.row(id).await;
        assert_eq!((code, row.phase, row.doubt_since), (0, Phase::Sent, None));
    });
}

#[test]
fn a_provider_id_can_prove_only_one_notification() {
    on_a_fresh_ledger(async |h| {
        // A provider id can be stored in the look-up index, in the record of a first claim, or on the row.
        h.sent("named").await;
        accepted(&h, "first", "SM-2", false).await;
        accepted(&h, "later", "SM-3", true).await;
        let proved = h.parked("proved", Doubt::Timeout).await;
        let sent = async |key: &str, id: &str| {
            let line = [&[key, "--attempt", "1", "--provider-id", id], &PROOF[..]];
            h.resolve(&line.concat()).await
        };
        let id = h.parked("k", Doubt::Timeout).await;
        assert_eq!(sent("proved", "SM-4").await.0, 0);
        for (provider_id, owner) in [
            ("SM-1", "named"),
            ("SM-2", "first"),
            ("SM-3", "later"),
            ("SM-4", "proved"),
        ] {
            let (code, text) = sent("k", provider_id).await;
            assert_eq!(code, 3, "{text}");
            insta::allow_duplicates! {
            insta::assert_snapshot!(text.replace(provider_id, "THEIR-ID").replace(&format!(" {owner} "), " THEIR-KEY "), @"k on sms: Nothing was changed. The id THEIR-ID of gateway already belongs to another notification: THEIR-KEY on sms, which is sent. Find out which of the two it is for. If both were sent, omit the provider id.");
            }
        }
        assert_eq!(h.row(id).await.phase, Phase::Parked);
        // Another provider may use the same ids.
        h.set(proved, "provider = 'other'").await;
        assert_eq!(sent("k", "SM-4").await.0, 0);
    });
}

/// A sent row whose provider echoes the send key, so that its provider id is not indexed.
async fn accepted(h: &Harness, key: &str, provider_id: &str, on_retry: bool) {
    let token = Uuid::new_v4();
    let id = h.claim(notification("sms", key), token).await;
    let provider_id = Some(provider_id.to_owned());
    let sent = match on_retry {
        true => Move::new(id, 1, Phase::Sending, Phase::Sent)
            .map(|sent| sent.proof(Source::Response, provider_id)),
        false => Move::accepted(first(token, id), provider_id),
    };
    h.apply(sent.unwrap().with_send_key_reference()).await;
}
