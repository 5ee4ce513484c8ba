//! `nuncio resolve` on a single notification.

use chrono::{TimeDelta, Utc};
use nuncio::cli::resolve;
use nuncio::cli::terminal::Terminal;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::transition::{DoubtAfter, Move};
use nuncio::ops::OpsError;
use std::time::Duration;

use crate::harness::ledger::fresh::{
    Harness, due, non_interactive, notification, on_a_fresh_ledger, terms, try_args,
};
use crate::harness::wording::{lines_with, normalize};

#[test]
fn sent_needs_proof_and_keeps_it_in_the_history() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let line = [
            "k",
            "--attempt",
            "1",
            "--sent",
            "--proof",
            "log entry\u{1b} 9",
            "--provider-id",
            "SM-9",
        ];
        let (code, text) = h.resolve(&line).await;
        assert_eq!(
            (code, &*text),
            (
                0,
                "k on sms: changed from parked to sent by anna. Outcome: Sent.\n"
            )
        );
        let row = h.row(id).await;
        assert_eq!(
            (row.phase, row.settled_by.as_deref()),
            (Phase::Sent, Some("person"))
        );
        assert_eq!(
            (row.provider_id.as_deref(), row.doubt_since),
            (Some("SM-9"), None)
        );
        let detail = "marked as sent. Proof: log entry\u{FFFD} 9. Reason: ticket 7";
        assert_eq!(
            h.last_history_entry(id).await,
            ("anna".into(), "person".into(), detail.into())
        );
    });
}

#[test]
fn a_resend_is_due_now_and_stays_in_doubt() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let (code, _) = h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        let row = h.row(id).await;
        assert_eq!(
            (code, row.phase, row.possible_duplicates),
            (0, Phase::Queued, 1)
        );
        assert_eq!((row.cause(), row.generation), (Some(Doubt::Timeout), 1));
        let detail = "sent again while in doubt: a possible duplicate. Reason: ticket 7";
        assert_eq!(
            h.last_history_entry(id).await,
            ("anna".into(), "person".into(), detail.into())
        );
        assert!(claim_due(&h).await);
        assert_eq!(h.row(id).await.sends, 2);
    });
}

#[test]
fn a_resend_uses_a_new_key_if_the_old_one_is_unusable() {
    on_a_fresh_ledger(async |h| {
        for (key, cause) in [("a", Doubt::ReplayedFailure), ("b", Doubt::KeyMismatch)] {
            let id = h.parked(key, cause).await;
            h.resolve(&[key, "--attempt", "1", "--resend"]).await;
            assert_eq!(h.row(id).await.generation, 2, "{cause}");
        }
    });
}

#[test]
fn a_closed_row_is_final_and_stays_in_doubt() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let (code, _) = h.resolve(&["k", "--attempt", "1", "--close"]).await;
        let row = h.row(id).await;
        assert_eq!(
            (code, row.phase, row.cause()),
            (0, Phase::Unconfirmed, Some(Doubt::Timeout))
        );
        let detail = "closed while in doubt, will not be sent again. Reason: ticket 7";
        assert_eq!(
            h.last_history_entry(id).await,
            ("anna".into(), "person".into(), detail.into())
        );
    });
}

#[test]
fn cancelling_a_queued_row_is_certain_only_without_doubt() {
    on_a_fresh_ledger(async |h| {
        let later = Some(Utc::now() + TimeDelta::hours(1));
        let new = nuncio::domain::message::notification::Notification {
            send_at: later,
            ..notification("sms", "new")
        };
        let new = h.accept(new).await;
        let (code, _) = h.resolve(&["new", "--attempt", "0", "--cancel"]).await;
        assert_eq!((code, h.row(new).await.phase), (0, Phase::Cancelled));

        let doubtful = h.parked("doubtful", Doubt::Timeout).await;
        h.resolve(&["doubtful", "--attempt", "1", "--resend"]).await;
        let (code, _) = h.resolve(&["doubtful", "--attempt", "1", "--cancel"]).await;
        assert_eq!((code, h.row(doubtful).await.phase), (0, Phase::Unconfirmed));
    });
}

#[test]
fn a_decision_on_a_stale_attempt_changes_nothing() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        assert!(claim_due(&h).await);
        h.park(id, 2, Doubt::ConnectionLost).await;

        let (code, text) = h.resolve(&["k", "--attempt", "1", "--close"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(normalize(&text), @"k on sms: Nothing was changed. It has changed in the meantime: it is now parked, with attempt 2 and sends 2. See `nuncio explain`.");
        assert_eq!(h.row(id).await.phase, Phase::Parked);
        assert_eq!(h.last_history_entry(id).await.0, "resolver");
    });
}

#[test]
fn a_command_from_before_a_resend_does_not_mark_the_row_as_sent() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        let sent = ["k", "--sent", "--proof", "in the log"];
        let (code, text) = h.resolve(&[&sent[..], &["--attempt", "1"]].concat()).await;
        assert_eq!((code, h.row(id).await.phase), (3, Phase::Queued), "{text}");
        assert!(text.contains("anna resent it"), "{text}");

        let (_, explanation) = h.explain(&["k"]).await;
        assert!(
            explanation.contains("k --channel sms --sent"),
            "{explanation}"
        );
        let (code, text) = h.resolve(&[&sent[..], &["--yes"]].concat()).await;
        assert_eq!((code, h.row(id).await.phase), (0, Phase::Sent), "{text}");
    });
}

#[test]
fn of_two_concurrent_decisions_one_applies_and_the_other_is_declined() {
    on_a_fresh_ledger(async |h| {
        for round in 0..10 {
            let key = round.to_string();
            let id = h.parked(&key, Doubt::Timeout).await;
            let close = [&*key, "--attempt", "1", "--close"];
            let resend = [&*key, "--attempt", "1", "--resend"];
            let (close, resend) = tokio::join!(h.resolve(&close), h.resolve(&resend));
            let mut codes = [close.0, resend.0];
            codes.sort_unstable();
            assert_eq!(codes, [0, 3], "{close:?} {resend:?}");
            let decisions = h.ledger.history(id).await.unwrap();
            assert_eq!(
                decisions.iter().filter(|line| line.actor == "anna").count(),
                1
            );
        }
    });
}

#[test]
fn an_expired_row_is_not_resent() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.set(id, "expires_at = now() - interval '1 s'").await;
        let (code, text) = h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(normalize(&text), @"k on sms: Nothing was changed. It expired at TIME, SPAN ago, so it cannot be sent again. To close it, use --close. If you have proof that it was sent, use --sent.");
        let (_, explanation) = h.explain(&["k"]).await;
        insta::assert_snapshot!(lines_with(&explanation, "expired"), @"It expired at TIME, SPAN ago, so it cannot be sent again.");
        assert!(!explanation.contains("--resend"), "{explanation}");
        let (code, _) = h.resolve(&["k", "--attempt", "1", "--close"]).await;
        assert_eq!(code, 0);
    });
}

#[test]
fn a_row_that_expires_just_before_the_decision_is_not_resent() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let resend = Move::new(id, 1, Phase::Parked, Phase::Queued).unwrap();
        let resend = resend
            .wait(Duration::ZERO)
            .doubt(DoubtAfter::Kept)
            .unless_expired();
        h.set(id, "expires_at = now()").await;
        assert!(
            h.ledger
                .apply(std::slice::from_ref(&resend))
                .await
                .unwrap()
                .is_empty()
        );
        assert_eq!(h.row(id).await.phase, Phase::Parked);
        h.set(id, "expires_at = now() + interval '1 h'").await;
        h.apply(resend).await;
    });
}

#[test]
fn rows_that_need_no_decision_are_not_resent() {
    on_a_fresh_ledger(async |h| {
        h.sending("sending").await;
        let stale = h.sending("stale").await;
        h.set(stale, "due_at = now()").await;
        h.sent("sent").await;
        let mut output = String::new();
        for key in ["sending", "stale", "sent"] {
            let (code, text) = h.resolve(&[key, "--attempt", "1", "--resend"]).await;
            assert_eq!(code, 3, "{key}");
            output += &text;
        }
        insta::assert_snapshot!(normalize(&output), @r"
        sending on sms: Nothing was changed. A worker is sending it right now. `nuncio explain` will show the result.
        stale on sms: Nothing was changed. The resolver is still working on it. It can be sent again once it is parked. To close it, use --close. If you have proof that it was sent, use --sent.
        sent on sms: Nothing was changed. It is already sent.
        ");
        let (code, _) = h.resolve(&["nowhere", "--attempt", "1", "--close"]).await;
        assert_eq!(code, 1);
    });
}

#[test]
fn without_an_attempt_the_row_is_shown_for_confirmation() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let mut out = Vec::new();
        let refused = h
            .try_resolve(&["k", "--close"], &mut non_interactive(&mut out))
            .await;
        assert!(matches!(refused, Err(OpsError::Usage(_))));

        for (answer, code, phase) in [("\n", 3, Phase::Parked), ("y\n", 0, Phase::Unconfirmed)] {
            let (mut out, mut input) = (Vec::new(), answer.as_bytes());
            let mut terminal = Terminal {
                out: &mut out,
                input: Some(&mut input),
                piped: None,
            };
            assert_eq!(
                h.try_resolve(&["k", "--close"], &mut terminal)
                    .await
                    .unwrap(),
                code
            );
            let text = String::from_utf8(out).unwrap();
            assert!(text.contains("Status"), "{text}");
            insta::allow_duplicates! {
            insta::assert_snapshot!(text.lines().find_map(|line| line.split_once("[y/N]")).expect("a question").0.trim_end(), @"Change it from parked to unconfirmed?");
            }
            assert_eq!(h.row(id).await.phase, phase);
        }
    });
}

#[test]
fn a_decision_needs_a_reason_an_operator_and_exactly_one_action() {
    let base = ["k", "--channel", "sms", "--reason", "r", "--by", "anna"];
    let parse = |more: &[&str]| try_args::<resolve::ResolveArgs>(&[&base, more].concat()).is_ok();
    assert!(parse(&["--close"]));
    assert!(parse(&["--sent", "--proof", "p"]));
    assert!(!parse(&[]));
    assert!(!parse(&["--sent"]));
    assert!(!parse(&["--close", "--resend"]));
    assert!(!parse(&["--close", "--proof", "p"]));
    let line = ["k", "--channel", "sms", "--close", "--by", "anna"];
    assert!(try_args::<resolve::ResolveArgs>(&line).is_err());
    for by in ["", " ", "resolver"] {
        let line = [&line[..5], &[by, "--reason", "r"]].concat();
        assert!(try_args::<resolve::ResolveArgs>(&line).is_err(), "{by:?}");
    }
}

/// Claims the due rows of `sms` as a worker would. Returns whether there were any.
async fn claim_due(h: &Harness) -> bool {
    let page = h.ledger.claim_due(&due(&terms("sms".into()))).await;
    !page.unwrap().claimed.is_empty()
}

#[test]
fn a_cancel_is_audited_once_and_holds_however_the_row_ends() {
    const UNDELIVERED: &str =
        "phase = 'sent', settled_at = now(), settled_by = 'answer', delivery = 'undelivered',
        delivery_at = now(), doubt_since = null, doubt_cause = null, doubt_generation = null";
    const FAILED: &str = "phase = 'failed', settled_at = now()";
    on_a_fresh_ledger(async |h| {
        let failed = h.sending("failed").await;
        h.set(failed, FAILED).await;
        for (key, id, code, end) in [
            ("failed", failed, 3, FAILED),
            ("in-flight", h.sending("in-flight").await, 3, FAILED),
            (
                "parked",
                h.parked("parked", Doubt::Timeout).await,
                0,
                UNDELIVERED,
            ),
        ] {
            let entries = async || h.ledger.audit_log(None, None, 10).await.unwrap().len();
            let before = entries().await;
            for code in [code, 3] {
                assert_eq!(
                    h.resolve(&[key, "--cancel", "--yes"]).await.0,
                    code,
                    "{key}"
                );
            }
            assert_eq!(entries().await, before + 1, "{key}");
            h.set(id, end).await;
            let (_, output) = h.resolve(&[key, "--resend", "--yes"]).await;
            assert!(output.contains("its key was cancelled"), "{output}");
            let (_, output) = h.explain(&[key]).await;
            assert!(!output.contains("--resend"), "{output}");
        }
    });
}
