//! `nuncio list`.

use std::time::Duration;

use nuncio::cli::list::ListArgs;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::breaker::TripCause;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::transition::Move;
use serde_json::Value;

use crate::harness::ledger::fresh::{
    SECRET, TO, mask_times, notification, on_a_fresh_ledger, try_args,
};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Supports, World, wait_until};

/// Removes times, table rules and column padding, whose widths depend on the times.
fn normalize(text: &str) -> String {
    let text = mask_times(text);
    let lines = text.lines().filter(|line| !line.contains('─'));
    let collapse_spaces = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    lines.map(collapse_spaces).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_stuck_list_counts_by_cause_and_sorts_oldest_first() {
    on_a_fresh_ledger(async |h| {
        let young = h.parked("young", Doubt::Timeout).await;
        let old = h.parked("old", Doubt::Timeout).await;
        let stale = h.sending("stale").await;
        h.set(young, "doubt_since = now() - interval '5 min'").await;
        h.set(old, "doubt_since = now() - interval '20 min'").await;
        h.set(stale, "due_at = now() - interval '10 min'").await;
        h.sending("under-way").await;
        h.sent("sent").await;
        insta::assert_snapshot!(normalize(&h.list(&["--stuck"]).await), @r"
        CRITICAL: 1 in doubt on sms
        The oldest doubt began at TIME (SPAN). They are not being checked. Is a process with the role `resolver` running? Resolver backlog at gateway: 1 to check. No estimate yet.
        Next: Start a process with the role `resolver`.
        nuncio workers
        See runbook.md#task-the-resolver-is-stalled

        WARNING: 2 parked on sms
        2 notifications parked, in doubt since TIME (SPAN): no complete response within the request timeout.
        Next: Get an export of the log from gateway, and decide from that. nuncio cannot find out by itself what was sent.
        nuncio resolve --channel sms --provider gateway --proof-file FILE --rest resend --reason TEXT
        See runbook.md#task-messages-are-stuck-in-sending

        LAST DAY SENT WAITING WAITING TOO LONG STOPPED ON PURPOSE LOST REFUSED AT INTAKE
        sms ? 1 3 ? ? 0

        CHANNEL PROVIDER CAUSE PARKED IN DOUBT OLDEST (UTC)
        sms gateway timeout 2 0 TIME (SPAN)
        sms gateway worker_lost 0 1 TIME (SPAN)

        IN DOUBT SINCE (UTC) CHANNEL PROVIDER OUTCOME REASON SENDS TO KEY
        TIME (SPAN) sms gateway May have been sent no complete response within the request timeout; parked 1 +4917*****67 old
        TIME (SPAN) sms gateway May have been sent the worker that was sending it did not report a result (worker_lost) 1 +4917*****67 stale
        TIME (SPAN) sms gateway May have been sent no complete response within the request timeout; parked 1 +4917*****67 young

        3 notifications.
        For details: nuncio explain KEY --channel CHANNEL
        ");
        let lost = h.list(&["--stuck", "--cause", "worker_lost"]).await;
        assert!(lost.contains("stale") && !lost.contains("young"), "{lost}");
        assert_eq!(
            h.list(&["--stuck", "--channel", "mail"]).await,
            "Nothing is stuck.\n"
        );
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn status_says_that_all_is_well_only_while_a_process_runs() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let worker = world.start(&config).await;
    wait_until("all is well", async || {
        let ended = world.nuncio(&config, &["status", "--exit-code"]).await;
        (ended.code == Some(0) && ended.stdout == "All is well.\n").then_some(())
    })
    .await;
    let pause = [
        "pause",
        "--channel",
        "sms",
        "--reason",
        "test",
        "--by",
        "ann",
        "--yes",
    ];
    assert_eq!(world.nuncio(&config, &pause).await.code, Some(0));
    let paused = world.nuncio(&config, &["status"]).await.stdout;
    assert!(
        paused.starts_with("WARNING: Sending is paused (1 incident, no action needed)\n"),
        "{paused}"
    );
    worker.stop().await;
    let ended = world.nuncio(&config, &["status"]).await;
    assert!(ended.stdout.starts_with("UNKNOWN: no "), "{ended:?}");
}

#[test]
fn unavailable_providers_are_listed_first_with_cause_and_next_step() {
    on_a_fresh_ledger(async |h| {
        let mark_unavailable = async |provider, cause, detail, seconds| {
            let pause = Duration::from_secs(seconds);
            let marked = h.ledger.mark_unavailable(provider, cause, detail, pause, 1);
            assert!(marked.await.unwrap());
        };
        mark_unavailable("gateway", TripCause::Account, "HTTP 401", 3599).await;
        mark_unavailable("late", TripCause::Failing, "timeout", 0).await;
        mark_unavailable("over", TripCause::Throttled, "throttled", 0).await;
        h.accept(notification("sms", "waits")).await;
        // `over` is not listed, because its Retry-After has passed. No channel lists the others, so neither is critical.
        insta::assert_snapshot!(normalize(&h.list(&["--stuck"]).await), @r"
        WARNING: gateway has rejected the credentials (401) since TIME
        Next: Correct what gateway means by error 401; if that is unclear, replace the token or key of gateway, and restart the workers.
        nuncio providers try gateway
        See runbook.md#task-a-provider-is-unavailable
        WARNING: Provider gateway is unavailable
        Provider gateway has been unavailable since TIME (SPAN): it refuses the account (HTTP 401); check credentials, account and URL. Recovery: test with one message in SPAN.

        WARNING: late has timed out since TIME
        Next: Check the status page of late, and wait for its recovery or send through a spare provider.
        nuncio providers try late
        See runbook.md#task-a-provider-is-unavailable
        WARNING: Provider late is unavailable
        Provider late has been unavailable since TIME (SPAN): requests keep failing (last: timeout). Recovery: test with the next message.

        Nothing else is stuck.
        ");
        let json: Value = serde_json::from_str(&h.list(&["--json"]).await).unwrap();
        assert_eq!(json["closed_providers"][0]["cause"], "account_refused");
        let (_, explanation) = h.explain(&["waits"]).await;
        insta::assert_snapshot!(lines_with(&explanation, "Provider gateway"), @"Provider gateway has been unavailable since TIME (SPAN): it refuses the account (HTTP 401); check credentials, account and URL. Recovery: test with one message in SPAN.");
    });
}

#[test]
fn a_list_shows_no_content_no_recipient_and_no_control_characters() {
    on_a_fresh_ledger(async |h| {
        h.parked("bad\u{1b}[2J\u{202e}key\u{9b}", Doubt::Timeout)
            .await;
        let mail = nuncio::domain::message::notification::Notification {
            to: "anna.b@example.org".to_owned(),
            ..notification("mail", "m")
        };
        h.accept(mail).await;
        for line in [&[][..], &["--json"], &["--stuck"], &["--stuck", "--json"]] {
            let text = h.list(line).await;
            assert!(
                !text.contains(SECRET) && !text.contains(TO) && !text.contains("anna"),
                "{text}"
            );
            assert!(
                text.chars().all(|c| c == '\n' || !c.is_control()),
                "{text:?}"
            );
            assert!(!text.contains('\u{202e}'), "{text:?}");
        }
        assert!(h.list(&[]).await.contains("a***@example.org"));
        let json: Value = serde_json::from_str(&h.list(&["--stuck", "--json"]).await).unwrap();
        assert_eq!(json["rows"][0]["key"], "bad\u{1b}[2J\u{202e}key\u{9b}");
        assert_eq!(json["groups"][0]["parked"], 1);
    });
}

#[test]
fn a_list_shows_the_last_response_of_a_queued_row() {
    on_a_fresh_ledger(async |h| {
        let tried = h.accept(notification("sms", "tried")).await;
        let response = format!("HTTP 503: busy with {TO}");
        let assignment = format!("phase = 'queued', due_at = now(), last_text = '{response}'");
        h.set(tried, &assignment).await;
        let list = h.list(&["--phase", "queued"]).await;
        assert!(list.contains("HTTP 503: busy with"), "{list}");
        assert!(!list.contains(TO), "{list}");
    });
}

#[test]
fn filters_and_the_limit_narrow_the_list() {
    on_a_fresh_ledger(async |h| {
        for key in ["a", "b", "c"] {
            h.sent(key).await;
        }
        let old = h.sent("yesterday").await;
        h.set(old, "accepted_at = now() - interval '1 day'").await;
        h.sending("open").await;
        let list_keys = async |line: &[&str]| {
            let text = h.list(&[line, &["--json"]].concat()).await;
            let json: Value = serde_json::from_str(&text).unwrap();
            let rows = json["rows"].as_array().unwrap().clone();
            let keys: Vec<String> = rows
                .iter()
                .map(|row| row["key"].as_str().unwrap().to_owned())
                .collect();
            (keys.join(" "), json["more"].as_bool().unwrap())
        };
        assert_eq!(
            list_keys(&["--phase", "sent"]).await,
            ("c b a".to_owned(), false)
        );
        assert_eq!(
            list_keys(&["--phase", "sent", "--limit", "2"]).await,
            ("c b".to_owned(), true)
        );
        assert_eq!(
            list_keys(&["--phase", "sent", "--since", "2d"]).await.0,
            "c b a yesterday"
        );
        assert_eq!(
            list_keys(&["--since", "2d", "--until", "2h"]).await.0,
            "yesterday"
        );
        assert_eq!(list_keys(&["--phase", "sending,queued"]).await.0, "open");
        h.set(old, "provider = 'spare'").await;
        let by_provider = list_keys(&["--provider", "spare", "--since", "2d"]).await;
        assert_eq!(by_provider.0, "yesterday");
        insta::assert_snapshot!(lines_with(&h.list(&[]).await, "--since"), @"4 notifications. Accepted within the last hour; use --since to go further back.");
    });
}

#[test]
fn an_invalid_filter_is_refused_with_the_valid_values() {
    for line in [
        &["--phase", "gone"][..],
        &["--cause", "moon"],
        &["--since", "soon"],
        &["--limit", "0"],
    ] {
        let error = try_args::<ListArgs>(line).unwrap_err();
        assert_eq!(
            error.kind(),
            clap::error::ErrorKind::ValueValidation,
            "{error}"
        );
    }
    let error = try_args::<ListArgs>(&["--phase", "gone"])
        .unwrap_err()
        .to_string();
    insta::assert_snapshot!(lines_with(&error, "gone"), @r#"error: invalid value 'gone' for '--phase <PHASE>': there is no phase "gone". There are cancelled, due, expired, failed, lost, offered, parked, queued, refused, resend_waiting, resendable, resent, resolving, retrying, scheduled, sending, sent, sent_twice, stopped, superseded, suppressed and unconfirmed"#);
}

#[test]
fn a_list_shows_the_cause_of_rows_that_have_no_text() {
    on_a_fresh_ledger(async |h| {
        for (key, phase) in [("opted-out", Phase::Suppressed), ("erased", Phase::Failed)] {
            let end = Move::new(h.sending(key).await, 1, Phase::Sending, phase);
            h.apply(end.unwrap().caused_by(None)).await;
        }
        let text = h.list(&[]).await;
        for cause in ["on the suppression list", "every attempt failed"] {
            assert!(text.contains(cause), "{text}");
        }
    });
}

#[tokio::test]
async fn a_list_that_times_out_names_the_missing_index() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    assert_eq!(world.nuncio(&config, &["migrate"]).await.code, Some(0));
    // Lists read this table.
    let time_out = "create index entry_key on entry (key);
        create function time_out() returns bool immutable language plpgsql as 'begin raise query_canceled; end';
        alter table message_copy rename to hidden;
        create view message_copy as select * from hidden where time_out()";
    sqlx::raw_sql(time_out)
        .execute(&world.database.pool)
        .await
        .unwrap();
    let ended = world
        .nuncio(&config, &["list", "--metadata", "a=b", "--key-prefix", "k"])
        .await;
    assert!(ended.stderr.contains("index entry_metadata:"), "{ended:?}");
}
