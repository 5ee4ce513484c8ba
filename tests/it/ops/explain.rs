//! `nuncio explain`.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::gate::WINDOW_CLOSED;
use nuncio::domain::message::identity::{notification_id, send_key};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::{Doubt, NotSent, Outcome};
use nuncio::ledger::operator::pauses::PauseTarget;
use nuncio::ledger::transition::{DoubtAfter, Move};
use std::time::Duration;

use crate::harness::ledger::fresh::{SECRET, TO, mask_times, notification, on_a_fresh_ledger};
use crate::harness::wording::{lines_with, status_section};

#[test]
fn explain_shows_a_parked_row_with_its_three_actions() {
    on_a_fresh_ledger(async |h| {
        h.parked("order/42:shipped", Doubt::Timeout).await;
        let (code, text) = h.explain(&["order/42:shipped"]).await;
        assert_eq!(code, 0);
        let id = notification_id("sms", "order/42:shipped").to_string();
        insta::assert_snapshot!(mask_times(&text).replace(&id, "ID"), @r"
        order/42:shipped on sms
          request       TIME gateway: outcome unknown
          to            +4917*****67
          accepted      TIME, SPAN ago
          provider      gateway
          phase         parked
          requests      1 (counted towards max_sends)
          send key      ID

        Status
          May have been sent: no complete response within the request timeout; parked.
          Doubt began at TIME, SPAN ago.
          It may still be resent, so close it before you publish it under another key.

        History (UTC; now TIME)
          TIME  ledger    accepted and recorded
          TIME  ledger    claimed for sending
          TIME  resolver  decision: the log has nothing, twice: parked

        Next: Get an export of the log from gateway, and decide from that. nuncio cannot find out by itself what was sent.
          nuncio resolve --channel sms --provider gateway --proof-file FILE --rest resend --reason TEXT
        See runbook.md#task-messages-are-stuck-in-sending

        What you can do
          If you have proof that it was sent (from the provider's log or the recipient):
            nuncio resolve order/42:shipped --channel sms --attempt 1 --sent --proof TEXT --reason TEXT
          To send it again, even if that makes a duplicate:
            nuncio resolve order/42:shipped --channel sms --attempt 1 --resend --reason TEXT
          To close it without sending it again, whether or not it was sent:
            nuncio resolve order/42:shipped --channel sms --attempt 1 --close --reason TEXT
        ");
    });
}

#[test]
fn explain_mentions_the_accepted_send_before_a_cancelled_resend() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        super::bounces::report(&h, id, Delivery::Undelivered).await;
        let earlier = "The provider accepted an earlier send";
        assert!(!h.explain(&["k"]).await.1.contains(earlier));
        for (decision, status) in [
            ("--resend", "Not sent yet"),
            ("--cancel", "Not sent: it was cancelled"),
        ] {
            let attempt = h.row(id).await.attempt.to_string();
            let (code, text) = h.resolve(&["k", "--attempt", &attempt, decision]).await;
            assert_eq!(code, 0, "{text}");
            let (_, text) = h.explain(&["k"]).await;
            assert!(text.contains(status) && text.contains(earlier), "{text}");
        }
    });
}

#[test]
fn explain_shows_a_sent_row_that_has_no_history() {
    on_a_fresh_ledger(async |h| {
        h.sent("k").await;
        let (_, text) = h.explain(&["k", "--channel", "sms"]).await;
        let id = notification_id("sms", "k").to_string();
        insta::assert_snapshot!(mask_times(&text).replace(&id, "ID"), @r"
        k on sms
          request       TIME gateway: accepted as SM-1
          to            +4917*****67
          accepted      TIME, SPAN ago
          provider      gateway
          provider id   SM-1
          phase         sent
          requests      1 (counted towards max_sends)
          send key      ID

        Status
          Sent: delivery is not confirmed.
          The provider accepted it, as confirmed at TIME, SPAN ago.
          Proof: the provider's response to the request.

        History (UTC; now TIME)
          TIME  ledger  accepted and recorded
          TIME  ledger  claimed for sending
          TIME  ledger  ended as sent

        What you can do
          Nothing: it was sent.
        ");
    });
}

#[test]
fn explain_distinguishes_doubt_from_a_request_in_flight() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        let (_, text) = h.explain(&["k"]).await;
        insta::assert_snapshot!(status_section(&text), @r"
        Being sent: its request may be in flight.
        The worker's lease ends in SPAN.
        ");

        let doubt = Move::new(id, 1, Phase::Sending, Phase::Sending).unwrap();
        let doubt = doubt
            .doubt(DoubtAfter::Because(Doubt::Timeout))
            .requested()
            .wait(Duration::from_secs(40))
            .text("\u{1b}[2Jdear +49171234567");
        h.apply(doubt).await;
        let (_, text) = h.explain(&["k"]).await;
        insta::assert_snapshot!(lines_with(&text, "[2J"), @r#"last response "�[2Jdear [recipient]""#);
        insta::assert_snapshot!(status_section(&text), @r"
        May have been sent: no complete response within the request timeout.
        Doubt began at TIME, SPAN ago.
        The resolver checks it again in SPAN.
        ");

        h.set(id, "due_at = now() - interval '10 min', doubt_since = null, doubt_cause = null, doubt_generation = null").await;
        let (_, text) = h.explain(&["k"]).await;
        insta::assert_snapshot!(status_section(&text), @r"
        May have been sent: the worker that was sending it did not report a result.
        Doubt began at TIME, SPAN ago.
        It has been due for SPAN and is waiting for the resolver.
        ");
        insta::assert_snapshot!(lines_with(&text, "resolver running"), @"Is a resolver running for this channel?");

        let progress = "insert into resolver_progress select provider, 10, 1 from entry";
        sqlx::query(progress).execute(&h.pool).await.unwrap();
        let (_, text) = h.explain(&["k"]).await;
        insta::assert_snapshot!(lines_with(&text, "1 to check"), @"Resolver backlog at gateway: 1 to check. About SPAN left at 600 a minute.");
        assert!(!text.contains("Is a resolver running"), "{text}");
    });
}

#[test]
fn explain_finds_a_row_by_key_and_by_its_first_send_key() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        let (by_key, first) = h.explain(&["k"]).await;
        let (by_id, second) = h.explain(&[&id.to_string()]).await;
        let (by_upper, _) = h.explain(&[&id.to_string().to_uppercase()]).await;
        assert_eq!((by_key, by_id, by_upper), (0, 0, 0));
        assert_eq!(mask_times(&first), mask_times(&second));

        h.accept(notification("mail", "k")).await;
        let (_, both) = h.explain(&["k"]).await;
        assert!(
            both.contains("k on sms\n") && both.contains("k on mail\n"),
            "{both}"
        );
        let (_, one) = h.explain(&["k", "--channel", "mail"]).await;
        assert!(!one.contains("k on sms"), "{one}");
    });
}

#[test]
fn explain_names_the_searched_channels_when_nothing_matches() {
    on_a_fresh_ledger(async |h| {
        let (code, text) = h.explain(&["K\u{1b}[2J"]).await;
        assert_eq!(code, 1);
        let first = text.lines().next().unwrap();
        assert_eq!(
            first,
            "No notification with the key or id \"K\\u{1b}[2J\" on mail, sms. Keys must match byte for byte."
        );
    });
}

#[test]
fn a_hostile_key_is_sanitized_and_suggested_commands_use_the_id() {
    on_a_fresh_ledger(async |h| {
        let key = "a'; rm -rf /\r\n\u{1b}]0;x\u{7}";
        let id = h.parked(key, Doubt::Timeout).await;
        for line in [&[key][..], &[key, "--json"]] {
            let (code, text) = h.explain(line).await;
            assert_eq!(code, 0);
            assert!(
                text.contains(&format!("nuncio resolve {id} --channel sms")),
                "{text}"
            );
            assert!(
                text.chars().all(|c| c == '\n' || !c.is_control()),
                "{text:?}"
            );
        }
        let (code, _) = h
            .resolve(&[&id.to_string(), "--attempt", "1", "--close"])
            .await;
        assert_eq!(code, 0);
    });
}

#[test]
fn content_is_shown_only_on_request_and_the_access_is_recorded() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        for line in [&["k"][..], &["k", "--json"]] {
            let (_, text) = h.explain(line).await;
            assert!(!text.contains(SECRET) && !text.contains(TO), "{text}");
        }
        assert_eq!(h.ledger.history(id).await.unwrap().len(), 1);

        let (_, text) = h.explain(&["k", "--content", "--by", "anna"]).await;
        assert!(text.contains(SECRET) && text.contains(TO), "{text}");
        let line = h.last_history_entry(id).await;
        assert_eq!(
            line,
            (
                "anna".into(),
                "person".into(),
                "content shown to anna".into()
            )
        );
    });
}

#[test]
fn explain_lists_the_send_key_of_each_generation() {
    on_a_fresh_ledger(async |h| {
        h.parked("k", Doubt::ReplayedFailure).await;
        h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        let (_, text) = h.explain(&["k"]).await;
        for generation in [1, 2] {
            assert!(
                text.contains(&send_key("sms", "k", generation).to_string()),
                "{text}"
            );
        }
        insta::assert_snapshot!(lines_with(&text, "1 possible"), @"duplicates 1 possible: sent again while in doubt");
        insta::assert_snapshot!(status_section(&text), @r"
        May have been sent: the provider repeats a stored failure for this send key.
        Doubt began at TIME, SPAN ago.
        It is queued to be sent again. It may arrive twice, and is counted as a possible duplicate.
        It has been due for SPAN.
        ");
    });
}

#[test]
fn explain_blames_the_workers_only_if_nothing_else_holds_a_due_row() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        let (slot, worker) = ("a free send slot", "Is a worker running");
        assert!(h.explain(&["k"]).await.1.contains(slot));
        h.set(id, "due_at = now() - interval '1 h'").await;
        assert!(h.explain(&["k"]).await.1.contains(worker));

        let pause = (h.ledger).pause(PauseTarget::Channel, "sms", None, "ann", "wrong texts");
        pause.await.unwrap();
        for due in ["due_at = now() - interval '1 h'", "due_at = now()"] {
            h.set(id, due).await;
            let (_, text) = h.explain(&["k"]).await;
            assert!(text.contains("has been paused"), "{text}");
            assert!(!text.contains(slot) && !text.contains(worker), "{text}");
        }
    });
}

#[test]
fn the_last_response_of_a_sent_row_is_not_that_of_an_earlier_attempt() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        h.set(id, "last_text = 'HTTP 429'").await;
        assert!(!h.explain(&["k"]).await.1.contains("HTTP 429"));
        h.set(
            id,
            "last_text = 'no such user', delivery = 'bounced', delivery_at = now()",
        )
        .await;
        assert!(h.explain(&["k"]).await.1.contains("no such user"));
    });
}

#[test]
fn a_delivery_resend_that_sent_nothing_is_no_possible_duplicate() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("k").await;
        h.set(id, "possible_duplicates = 1").await;
        for (outcome, is_shown) in [("not_sent", false), ("unknown", true)] {
            sqlx::query(
                "insert into provider_request
                    (notification_id, sends, provider, send_key, requested_at, ended_at, outcome, resend_reason)
                 values ($1, 0, 'spare', $1, now(), now(), $2, 'undelivered')
                 on conflict (notification_id, sends) do update set outcome = excluded.outcome",
            )
            .bind(id)
            .bind(outcome)
            .execute(&h.pool)
            .await
            .unwrap();
            let (_, text) = h.explain(&["k"]).await;
            assert_eq!(text.contains("1 possible"), is_shown, "{text}");
        }
    });
}

#[test]
fn a_replacement_is_not_called_a_resend() {
    on_a_fresh_ledger(async |h| {
        let id = h.sent("repeat").await;
        h.ledger.count_replacement(id).await.unwrap();
        let (_, text) = h.explain(&["repeat"]).await;
        assert!(
            text.contains("1 possible: another key with the same text may have been sent too")
                && !text.contains("sent again"),
            "{text}"
        );
    });
}

#[test]
fn a_text_that_waits_for_its_send_window_is_not_called_a_retry() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("k").await;
        let postponed = Move::new(id, 1, Phase::Sending, Phase::Queued).unwrap();
        let postponed = postponed.caused_by(Some(&Outcome::NotSent {
            cause: NotSent::OutsideWindow,
            retry_after: None,
            text: WINDOW_CLOSED.into(),
        }));
        h.apply(postponed.wait(Duration::from_hours(1)).text(WINDOW_CLOSED))
            .await;
        insta::assert_snapshot!(status_section(&h.explain(&["k"]).await.1), @r"
        Not sent yet: it is waiting for its `hours` or the channel's `send_window` to open.
        It is due at TIME, in SPAN.
        ");
        h.set(id, "due_at = now()").await;
        assert!(status_section(&h.explain(&["k"]).await.1).starts_with("Not sent yet.\n"));
    });
}

#[test]
fn the_outcome_of_a_doubt_says_that_it_was_cancelled() {
    on_a_fresh_ledger(async |h| {
        h.parked("k", Doubt::Timeout).await;
        h.resolve(&["k", "--attempt", "1", "--cancel"]).await;
        let text = h.list(&[]).await;
        assert!(text.contains("then cancelled or closed"), "{text}");
    });
}
