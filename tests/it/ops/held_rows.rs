//! Operators' decisions about rows that the resolver still holds, and late proof.

use nuncio::domain::outcome::Doubt;
use nuncio::domain::phase::Phase;
use nuncio::domain::settle::Source;
use nuncio::ledger::transition::Move;
use uuid::Uuid;

use super::harness::{Harness, notification, on_a_fresh_ledger};
use crate::harness::wording::stable;
use crate::ledger::first;

const PROOF: [&str; 3] = ["--sent", "--proof", "seen in the log"];

#[test]
fn a_decision_about_a_row_with_the_resolver_is_fenced_by_its_sends() {
    on_a_fresh_ledger(async |h| {
        for (key, decision, phase) in [
            ("a", &["--close"][..], Phase::Unconfirmed),
            ("b", &["--cancel"], Phase::Unconfirmed),
            ("c", &PROOF, Phase::Sent),
        ] {
            let id = h.doubtful(key).await;
            let (_, story) = h.explain(&[key]).await;
            let command = format!("nuncio resolve {key} --channel sms --sends 1 --close");
            assert!(story.contains(&command), "{story}");
            // Each look is an attempt.
            h.look(id).await;
            h.look(id).await;
            let (code, text) = h
                .resolve(&[&[key, "--sends", "1"], decision].concat())
                .await;
            assert_eq!((code, h.row(id).await.phase), (0, phase), "{text}");
            assert_eq!(h.last_line(id).await.0, "anna");
        }
    });
}

#[test]
fn a_resolver_that_looks_at_the_same_moment_neither_stops_the_decision_nor_undoes_it() {
    on_a_fresh_ledger(async |h| {
        for round in 0..10 {
            let key = round.to_string();
            let id = h.doubtful(&key).await;
            let line = [&*key, "--sends", "1", "--close"];
            h.set(id, "due_at = now()").await;
            let channel = [("sms".to_owned(), None)];
            let lease = std::time::Duration::from_secs(60);
            let look =
                h.ledger
                    .take_over(&channel, std::slice::from_ref(&id), lease, Uuid::new_v4());
            let ((code, text), taken) = tokio::join!(h.resolve(&line), look);
            assert_eq!(code, 0, "{text}");
            for row in taken.unwrap() {
                // No request leaves for what is closed.
                let announced = h.ledger.record_replay_start(id, row.attempt).await;
                assert!(!announced.unwrap());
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
        assert!(h.ledger.record_replay_start(id, attempt).await.unwrap());
        for decision in [&["--close"][..], &["--cancel"], &PROOF] {
            let (code, text) = h
                .resolve(&[&["k", "--sends", "1"], decision].concat())
                .await;
            assert_eq!(code, 3);
            insta::allow_duplicates! {
            insta::assert_snapshot!(stable(&text), @"k on sms: Nothing was changed. A request may be in flight, and may settle it. If not, you can decide in SPAN.");
            }
        }
        // Also not when it began after the row was read.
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
fn a_decision_about_fewer_requests_than_were_made_changes_nothing() {
    on_a_fresh_ledger(async |h| {
        let id = h.doubtful("k").await;
        h.set(id, "sends = 2").await;
        let (code, text) = h.resolve(&["k", "--sends", "1", "--close"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(stable(&text), @"k on sms: Nothing was changed. It has changed in the meantime: it is now sending, with attempt 1 and sends 2. See `nuncio explain`.");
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
fn after_a_person_has_closed_a_lost_claim_its_worker_cannot_write_that_it_was_accepted() {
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
        let (_, story) = h.explain(&["k"]).await;
        let command = "nuncio resolve k --channel sms --attempt 1 --sent --proof TEXT";
        assert!(story.contains(command), "{story}");
        for decision in ["--close", "--cancel", "--resend"] {
            let (code, text) = h.resolve(&["k", "--attempt", "1", decision]).await;
            assert_eq!(code, 3);
            insta::allow_duplicates! {
            insta::assert_snapshot!(stable(&text), @"k on sms: Nothing was changed. It is closed as unconfirmed. To send it after all, publish it under a new key. If you have proof that it was sent, use --sent.");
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
fn one_message_of_a_provider_proves_one_notification() {
    on_a_fresh_ledger(async |h| {
        // As a receipt or a look-up by recipient finds it, by the record of a first claim, and on the row.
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
        for (theirs, whose) in [
            ("SM-1", "named"),
            ("SM-2", "first"),
            ("SM-3", "later"),
            ("SM-4", "proved"),
        ] {
            let (code, text) = sent("k", theirs).await;
            assert_eq!(code, 3, "{text}");
            insta::allow_duplicates! {
            insta::assert_snapshot!(text.replace(theirs, "THEIR-ID").replace(&format!(" {whose} "), " THEIR-KEY "), @"k on sms: Nothing was changed. The id THEIR-ID of gateway already belongs to another notification: THEIR-KEY on sms, which is sent. Find out which of the two it is for. If both were sent, omit the provider id.");
            }
        }
        assert_eq!(h.row(id).await.phase, Phase::Parked);
        // Another account may well use the same ids.
        h.set(proved, "provider = 'other'").await;
        assert_eq!(sent("k", "SM-4").await.0, 0);
    });
}

/// A row whose provider always names our key, so that its own id is in no index.
async fn accepted(h: &Harness, key: &str, provider_id: &str, at_the_second_try: bool) {
    let token = Uuid::new_v4();
    let id = h.claim(notification("sms", key), token).await;
    let provider_id = Some(provider_id.to_owned());
    let sent = match at_the_second_try {
        true => Move::new(id, 1, Phase::Sending, Phase::Sent)
            .map(|sent| sent.proof(Source::Response, provider_id)),
        false => Move::accepted(first(token, id), provider_id),
    };
    h.apply(sent.unwrap().known_by_our_key()).await;
}
