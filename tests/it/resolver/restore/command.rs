//! `nuncio restored`: showing and declaring gaps.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Parked, Queued};
use serde_json::{Value, json};

use super::{CHANNELS, config, dated, schedule, sends};
use crate::harness::ledger::audit_entries;
use crate::harness::wording::lines_with;
use crate::harness::{Row, World, execute, wait_until};

/// As after restoring a disk snapshot, which leaves no trace in the ledger.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_preview_and_declare_a_gap_that_the_ledger_cannot_detect() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let mut later = dated("amo", "later");
    later["send_at"] = json!(chrono::Utc::now() + chrono::TimeDelta::hours(1));
    publisher.json("amo", &later).await;
    let is_queued = |row: &Row| row.phase == Queued;
    world
        .wait_for_row("waiting", "amo", "later", is_queued)
        .await;
    worker.stop().await;

    let output = world.nuncio(&config, &["restored"]).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    insta::assert_snapshot!(output.stdout, @"Nothing is missing, as far as the ledger shows. After restoring a disk snapshot, give --since.");

    execute(&world, "update entry set due_at = now()").await;
    let before = world.snapshot().await;
    let dry = ["restored", "--since", "5m", "--dry-run"];
    let output = world.nuncio(&config, &dry).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    for part in ["(5 min)", "nuncio suppress add"] {
        assert!(output.stdout.contains(part), "{part:?}: {}", output.stdout);
    }
    insta::assert_snapshot!(lines_with(&output.stdout, "1 notification"), @"Would mark 1 notification as in doubt.");
    let mut lines = output.stdout.lines();
    assert!(
        lines.any(|line| line.split_whitespace().eq(["amo", "1"])),
        "{}",
        output.stdout
    );
    let unconfirmed = world.nuncio(&config, &["restored", "--since", "5m"]).await;
    assert_eq!(unconfirmed.code, Some(64), "{unconfirmed:?}");
    let wrong = ["restored", "--since", "5m", "--until", "6m", "--yes"];
    assert_eq!(world.nuncio(&config, &wrong).await.code, Some(64));
    assert_eq!(world.snapshot().await, before);

    let done = [
        "restored", "--since", "5m", "--yes", "--json", "--by", "ann",
    ];
    let done = world.nuncio(&config, &done).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    let done: Value = serde_json::from_str(&done.stdout).expect("JSON");
    assert_eq!(done["in_doubt"], json!({ "amo": 1 }));
    let output = world.nuncio(&config, &["restored"]).await;
    insta::assert_snapshot!(lines_with(&output.stdout, "1 notification"), @"It was detected at TIME, SPAN ago. Marked as in doubt: 1 notification.");
    let entries = audit_entries(&world.database.url).await;
    assert_eq!(entries, [json!(["gap_declare", "ann", 1])]);

    let worker = world.start(&config).await;
    let parked = |row: &Row| row.phase == Parked;
    world.wait_for_row("parked", "amo", "later", parked).await;
    assert_eq!(sends(&world, "amo", "later").await, 0);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_due_after_the_last_worker_stopped_are_not_in_doubt() {
    let world = World::new().await;
    let config = config(&world);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for channel in CHANNELS {
        let mut later = dated(channel, "later");
        later["send_at"] = json!(chrono::Utc::now() + chrono::TimeDelta::hours(1));
        publisher.json(channel, &later).await;
        let is_queued = |row: &Row| row.phase == Queued;
        world
            .wait_for_row("waiting", channel, "later", is_queued)
            .await;
    }
    worker.stop().await;
    // For example, a server upgrade by dump and restore.
    let backup = world.database.dump().await;
    world.database.restore(&backup).await;
    execute(&world, "update entry set due_at = now()").await;
    execute(
        &world,
        "update heartbeat set at = at - interval '10 minutes'",
    )
    .await;
    let until = Duration::from_mins(5).as_secs().to_string() + "s";
    let declare = ["restored", "--until", &until, "--yes"];
    let output = world.nuncio(&config, &declare).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    insta::assert_snapshot!(lines_with(&output.stdout, "restored from"), @"The ledger has a gap from TIME to TIME (SPAN): it was restored from a backup.");
    insta::assert_snapshot!(lines_with(&output.stdout, "0 notifications"), @"Marked 0 notifications as in doubt. `nuncio run` will resolve them.");

    let worker = world.start(&config).await;
    for row in world.wait_until_terminal(CHANNELS.len()).await {
        assert_eq!(row.settled_by.as_deref(), Some("answer"), "{row:?}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_only_read_warn_until_a_restore_is_recorded() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["later"]).await;
    // The backup shows a healthy worker.
    wait_until("the worker has evaluated its health", async || {
        let status = world.nuncio(&config, &["status", "--exit-code"]).await;
        (status.code == Some(0)).then_some(())
    })
    .await;
    let backup = world.database.dump().await;
    worker.stop().await;
    let expect_warning = async |is_expected: bool| {
        for command in [
            "status",
            "list",
            "explain later",
            "explain lost",
            "find +442079460018",
        ] {
            for line in [command.to_owned(), format!("{command} --json")] {
                let arguments = Vec::from_iter(line.split(' '));
                let output = world.nuncio(&config, &arguments).await;
                let has_warning = output.stdout.contains("a gap that is not recorded yet");
                assert_eq!(has_warning, is_expected, "{line}: {output:?}");
            }
        }
    };
    expect_warning(false).await;

    world.database.restore(&backup).await;
    let status = world.nuncio(&config, &["status", "--exit-code"]).await;
    assert_eq!(status.code, Some(1), "{status:?}");
    assert!(status.stdout.starts_with("UNKNOWN: the ledger has a gap"));
    assert!(status.stderr.contains("not recorded yet"), "{status:?}");
    expect_warning(true).await;
    let explained = world.nuncio(&config, &["explain", "later"]).await;
    assert!(explained.stdout.starts_with("Note: "), "{explained:?}");
    let export = world.nuncio(&config, &["list", "--csv"]).await;
    assert!(export.stderr.contains("not recorded yet"), "{export:?}");

    world.nuncio(&config, &["restored", "--yes"]).await;
    expect_warning(false).await;

    // A dump creates its indexes after it has loaded the rows.
    execute(&world, "alter index entry_pkey rename to not_created_yet").await;
    expect_warning(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn find_names_a_gap_and_forget_records_a_request_for_a_recipient_whose_rows_are_lost() {
    let world = World::new().await;
    let config = config(&world);
    world.start(&config).await.stop().await;
    let run = async |line: &str| {
        let output = world
            .nuncio(&config, &Vec::from_iter(line.split(' ')))
            .await;
        output.stdout + &output.stderr
    };
    let forget = async |flag: &str| {
        run(&format!(
            "forget +442079460018 --reason ticket --by ann {flag}"
        ))
        .await;
        let erasures = sqlx::query_scalar::<_, i64>("select count(*) from erasure");
        erasures.fetch_one(&world.database.pool).await.unwrap()
    };
    assert_eq!(forget("--dry-run").await, 0);
    assert_eq!(forget("--yes").await, 1);
    assert_eq!(forget("--yes").await, 1);

    run("restored --since 10m --until 5m --yes --by ann").await;
    for (to, period, names_gap) in [("19", "1h", true), ("18", "1h", true), ("18", "1m", false)] {
        let found = run(&format!("find +4420794600{to} --since {period}")).await;
        let has_line = found.contains("Not searched: the messages that a restore");
        assert_eq!(has_line, names_gap, "{found}");
    }
    // The first record does not cover the messages that were sent since.
    let age = "update erasure set at = at - interval '2 days'";
    execute(&world, age).await;
    assert_eq!(forget("--yes").await, 2);
}
