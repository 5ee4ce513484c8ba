//! "Not found" proves nothing in another scope, or in a log that lacks the messages around the request.

use nuncio::domain::phase::Phase::{Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use super::account::{Account, COMPLETE, EMPTY, NO_LATER_CONTROL, Visibility};
use crate::harness::execute;

const FINDING: [&str; 1] = ["critical log_unreliable - 0"];

#[tokio::test]
async fn absence_from_another_stream_proves_nothing() {
    for (policy, phase, counted) in [(AtMostOnce, Parked, 0), (AtLeastOnce, Queued, 1)] {
        let mut account = Account::new(policy).await;
        account.send(&["lost-response"]).await;
        account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
        // The scope outlasts a takeover by a process with the new settings.
        account.advance_time("1 min").await;
        account.resolve(COMPLETE).await;
        account
            .assert_row("lost-response", Sending, "next check")
            .await;
        account.advance_time("10 min").await;
        account.resolve(COMPLETE).await;
        account
            .assert_row("lost-response", phase, "another account, stream")
            .await;
        let row = account.world.row("mail", "lost-response").await;
        assert_eq!(row.possible_duplicates, counted);
    }
}

#[tokio::test]
async fn neither_a_rotated_secret_nor_a_reverted_setting_changes_the_scope() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["lost-request", "after"]).await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.advance_time("1 min").await;
    account.resolve(COMPLETE).await;
    account.settings = "server_token = \"second\"";
    account.advance_time("10 min").await;
    account.resolve(COMPLETE).await;
    account
        .assert_row("lost-request", Queued, "accepted later")
        .await;
}

#[tokio::test]
async fn a_row_without_a_recorded_scope_relies_on_the_controls() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response"]).await;
    execute(&account.world, "delete from process_scope").await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.send(&["after"]).await;
    account.advance_time("11 min").await;
    account.resolve(COMPLETE).await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_log_that_lacks_a_control_is_reported_and_proves_nothing_until_it_recovers() {
    let logs: [(&str, Visibility); 6] = [
        ("empty", EMPTY),
        ("late", |key, _| key == "before"),
        ("forgetful", |key, _| key == "after"),
        ("becomes empty at the row's lookup", |key, earlier| {
            key != "lost-response" && !earlier.contains(&"lost-response".into())
        }),
        ("recovers after the row's lookup", |_, earlier| {
            earlier.contains(&"lost-response".into())
        }),
        ("catches up after the row's lookup", |key, earlier| {
            key == "before" || earlier.contains(&"lost-response".into())
        }),
    ];
    for (name, shows) in logs {
        println!("the log: {name}");
        let account = Account::new(AtMostOnce).await;
        account.send(&["before", "lost-response", "after"]).await;
        account.advance_time("11 min").await;
        account.resolve(shows).await;
        account
            .assert_row("lost-response", Sending, "also lacks messages")
            .await;
        assert_eq!(account.findings().await, FINDING);

        account.advance_time("1 min").await;
        account.resolve(COMPLETE).await;
        account.assert_row("lost-response", Sent, "1 message").await;
        assert_eq!(account.findings().await, [""; 0]);
    }
}

#[tokio::test]
async fn with_an_empty_log_the_policy_decides_and_the_finding_lasts_a_day() {
    for (policy, phase, counted) in [(AtMostOnce, Parked, 0), (AtLeastOnce, Queued, 1)] {
        let account = Account::new(policy).await;
        account.send(&["lost-response", "after"]).await;
        for time in ["11 min", "1 hour"] {
            account.advance_time(time).await;
            account.resolve(EMPTY).await;
        }
        account
            .assert_row("lost-response", phase, "cannot be settled")
            .await;
        let row = account.world.row("mail", "lost-response").await;
        assert_eq!(row.possible_duplicates, counted);
        account.advance_time("23 hours").await;
        account.resolve(EMPTY).await;
        assert_eq!(account.findings().await, FINDING);
        let check = account
            .world
            .nuncio(&account.config(), &["check", "--json"])
            .await;
        assert!(check.stdout.contains("does not show messages"), "{check:?}");
        account.advance_time("1 hour").await;
        assert_eq!(account.findings().await, [""; 0]);
    }
}

#[tokio::test]
async fn a_recent_control_counts_if_found_and_is_awaited_otherwise() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-request"]).await;
    account.advance_time("11 min").await;
    account.send(&["after"]).await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-request", Sending, "newer accepted message yet")
        .await;
    assert_eq!(account.findings().await, [""; 0]);

    execute(
        &account.world,
        "update entry set due_at = now() where key = 'lost-request'",
    )
    .await;
    account.resolve(COMPLETE).await;
    account
        .assert_row("lost-request", Queued, "while the log shows")
        .await;
}

#[tokio::test]
async fn without_a_later_control_a_paused_channel_waits_for_a_lagging_log() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response"]).await;
    let pause = [
        "pause",
        "--channel",
        "mail",
        "--reason",
        "incident",
        "--by",
        "ann",
        "--yes",
    ];
    let paused = account.world.nuncio(&account.config(), &pause).await;
    assert_eq!(paused.code, Some(0), "{paused:?}");
    account.advance_time("2 hours").await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-response", Sending, NO_LATER_CONTROL)
        .await;
    account.advance_time("2 min").await;
    account.resolve(COMPLETE).await;
    account.assert_row("lost-response", Sent, "1 message").await;
}

#[tokio::test]
async fn messages_that_the_log_may_omit_are_not_used_as_controls() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["too-old"]).await;
    account.advance_time("7 days").await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.send(&["other-stream"]).await;
    account.settings = "server_token = \"first\"";
    account
        .send(&["undelivered", "forgotten", "by-receipt", "lost-request"])
        .await;
    let sql = "update entry set delivery = 'undelivered', delivery_at = now() where key = 'undelivered';
        update entry set recipient = '' where key = 'forgotten';
        update entry set phase = 'sent', settled_at = now(), settled_by = 'receipt' where key = 'by-receipt'";
    execute(&account.world, sql).await;
    account.advance_time("11 min").await;
    assert_eq!(account.resolve(EMPTY).await, 1);
    account
        .assert_row("lost-request", Sending, NO_LATER_CONTROL)
        .await;
}

#[tokio::test]
async fn controls_are_found_among_messages_that_were_scheduled_long_before() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response", "after"]).await;
    account.advance_time("11 min").await;
    // Insert more rows of another provider in between than one search scans.
    let sql = r#"update entry set accepted_at = accepted_at - interval '1 day';
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at)
        select gen_random_uuid(), 'sms', n, '+447900100000', '{"text":"hello"}', now() - interval '1 hour', 'expired', 0, 0, 'sms', now()
        from generate_series(1, 50001) n"#;
    execute(&account.world, sql).await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_later_control_is_found_even_if_it_was_scheduled_first() {
    let account = Account::new(AtMostOnce).await;
    account
        .send(&["before-1", "before-2", "before-3", "lost-response", "after"])
        .await;
    account.advance_time("11 min").await;
    execute(
        &account.world,
        "update entry set accepted_at = accepted_at - interval '1 day' where key = 'after'",
    )
    .await;
    account.resolve(|key, _| key.starts_with("before")).await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_backlog_shares_its_controls() {
    const ROWS: usize = 200;
    let account = Account::new(AtMostOnce).await;
    account.send(&["before-1", "before-2"]).await;
    account.advance_time("2 hours").await;
    account.send(&["after-1", "after-2"]).await;
    account.advance_time("1 hour").await;
    crate::harness::ledger::backlog::seed(&account.world, "mail", ROWS).await;
    let spread = "update entry set first_request_at = first_request_at + key::int * interval '1 s',
        last_request_at = last_request_at + key::int * interval '1 s' where doubt_since is not null";
    execute(&account.world, spread).await;
    let lookups = account.resolve(COMPLETE).await;
    let rows = account.world.rows().await;
    assert_eq!(rows.iter().filter(|row| row.phase == Queued).count(), ROWS);
    account.assert_row("1", Queued, "while the log shows").await;
    assert!(lookups < ROWS + ROWS / 10, "{lookups} lookups");
    assert_eq!(account.findings().await, [""; 0]);
}
