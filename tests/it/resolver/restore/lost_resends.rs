//! An operator's resends of ended notifications, which a gap has lost.

use std::sync::Arc;

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::identity::of_generation;
use nuncio::domain::phase::Phase::{self, Failed, Queued, Sending, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;
use serde_json::Value;

use crate::harness::ledger::open;
use crate::harness::receipts::receipt;
use crate::harness::{
    Backup, Channel, Config, Row, Supports, World, execute, recipient, wait_until,
};

const LOST_RESEND: &str = "may have lost an earlier resend";

async fn run(world: &World, config: &Config, line: &str) -> String {
    let exit = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    exit.stdout
}

/// Ends the notifications `failed` and `suppressed` in those phases, and returns a backup.
async fn end_unsent(world: &World) -> (Config, Backup) {
    let channel = Channel::new("sms", AtLeastOnce, Supports::Lookup);
    let config = world.config().channel(channel);
    let refusal = (recipient("failed"), vec![Fault::BadNumber]);
    world.sandbox.script([refusal]).await;
    let worker = world.start(&config).await;
    let entry = format!("{} --by ann --reason test", recipient("suppressed"));
    run(world, &config, &format!("suppress add {entry}")).await;
    let publisher = world.publisher(&config).await;
    for key in ["failed", "suppressed"] {
        publisher.send("sms", key).await;
    }
    world.wait_until_terminal(2).await;
    worker.stop().await;
    assert_eq!(phases(world).await, [Failed, Suppressed]);
    (config, world.database.dump().await)
}

async fn phases(world: &World) -> [Phase; 2] {
    let failed = world.row("sms", "failed").await;
    [failed.phase, world.row("sms", "suppressed").await.phase]
}

/// Resends `failed` and restores the backup. Returns the row as it was after the resend.
async fn lose_resend(world: &World) -> (Config, Row) {
    let (config, backup) = end_unsent(world).await;
    let worker = world.start(&config).await;
    let resend = "resolve failed --channel sms --resend --by ann --reason test --yes";
    run(world, &config, resend).await;
    let sent = world.wait_for_row("resent", "sms", "failed", |row| row.phase == Sent);
    let sent = sent.await;
    worker.stop().await;
    world.database.restore(&backup).await;
    run(world, &config, "restored --yes --by ann").await;
    (config, sent)
}

/// Records a receipt for each of the two notifications, under the send key of this generation.
async fn receive(world: &World, generation: u32, delivery: Delivery) {
    let receipts = ["failed", "suppressed"].map(|key| {
        let send_key = of_generation(World::reference("sms", key), generation);
        let mut incoming = receipt(Some(send_key), Some(key), delivery);
        incoming.provider = "sms".into();
        incoming.receipt.text = format!("reported as {delivery}");
        incoming
    });
    let recorder = ReceiptRecorder {
        ledger: open(world, 1),
        metrics: Arc::new(Metrics::new()),
    };
    recorder.receive(&receipts).await.unwrap();
    recorder.ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_finds_a_lost_resend_although_no_row_is_in_doubt() {
    let world = World::new().await;
    let (config, sent) = lose_resend(&world).await;
    let _worker = world.start(&config).await;
    let row = world.wait_for_row("sent", "sms", "failed", |row| row.phase == Sent);
    let row = row.await;
    assert_eq!(
        (row.provider_id, row.possible_duplicates),
        (sent.provider_id, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_settles_a_resend_that_a_gap_has_lost() {
    let world = World::new().await;
    let (config, sent) = lose_resend(&world).await;

    let reconcile = "reconcile --full --since 30m --json";

    // The second run compares what the first has written.
    for (sends_end, code) in [("now() + interval '1 hour'", 2), ("until", 0)] {
        execute(&world, &format!("update gap set sends_end = {sends_end}")).await;
        wait_until("the log has settled for the gap's start", async || {
            let query = sqlx::query_scalar("select until < now() - interval '2 s' from gap");
            let is_settled: bool = query.fetch_one(&world.database.pool).await.unwrap();
            is_settled.then_some(())
        })
        .await;
        let exit = world
            .nuncio(&config, &Vec::from_iter(reconcile.split(' ')))
            .await;
        assert_eq!(exit.code, Some(code), "{exit:?}");
        assert_eq!(exit.stdout.contains("Run it again after"), code == 2);
        let report: Value = serde_json::from_str(&exit.stdout).unwrap();
        let counts = &report["providers"][0]["counts"];
        let counts = ["matched", "contradicted"].map(|name| counts[name].as_u64());
        assert_eq!(counts, [Some(1), Some(0)], "{report}");
    }
    assert_eq!(phases(&world).await, [Sent, Suppressed]);
    let row = world.row("sms", "failed").await;
    assert_eq!(
        (row.generation, row.provider_id, row.possible_duplicates),
        (sent.generation, sent.provider_id, 0)
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_announces_a_possible_duplicate_only_after_a_gap_that_may_have_lost_a_resend() {
    let world = World::new().await;
    let (config, _) = end_unsent(&world).await;
    let expect_count = async |is_expected: bool| {
        let preview = "--channel sms --resend --reason test --by ann --dry-run";
        for command in [
            format!("resolve failed {preview}"),
            format!("resolve --phase failed {preview}"),
            format!("resolve --phase failed {preview} --json"),
            "explain failed --channel sms".to_owned(),
        ] {
            let output = run(&world, &config, &command).await;
            for text in ["counts as a possible duplicate", LOST_RESEND] {
                assert_eq!(output.contains(text), is_expected, "{command}: {output}");
            }
            assert!(output.contains("under another key"), "{output}");
        }
    };
    expect_count(false).await;
    run(&world, &config, "restored --since 1s --yes --by ann").await;
    expect_count(true).await;
    run(&world, &config, "restored --nothing-lost --yes --by ann").await;
    expect_count(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_a_lost_resend_is_a_counted_copy() {
    let world = World::new().await;
    let (config, _) = lose_resend(&world).await;
    let resend = "resolve failed --channel sms --resend --by ann --reason test --yes";
    run(&world, &config, resend).await;
    // Without a resolver, no listing finds the lost resend first.
    let worker = world.start_with_roles(&config, "worker").await;
    let sent = world.wait_for_row("resent", "sms", "failed", |row| row.phase == Sent);
    assert_eq!(sent.await.possible_duplicates, 1);
    worker.stop().await;
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 2);
    let history = run(&world, &config, "explain failed --channel sms").await;
    assert!(history.contains(LOST_RESEND), "{history}");

    let reconcile = ["reconcile", "--full", "--since", "30m", "--json"];
    let report = wait_until("the log shows both copies", async || {
        let exit = world.nuncio(&config, &reconcile).await;
        let report: Value = serde_json::from_str(&exit.stdout).unwrap();
        (report["providers"][0]["counts"]["extra_copies"] == 1).then_some(report)
    })
    .await;
    let uncounted = &report["providers"][0]["counts"]["uncounted_copies"];
    assert_eq!(uncounted.as_u64(), Some(0), "{report}");
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_resend_counts_a_message_that_was_undelivered_before_a_gap() {
    let world = World::new().await;
    let (config, _) = lose_resend(&world).await;
    receive(&world, 2, Delivery::Undelivered).await;
    let before = world.row("sms", "failed").await;
    assert_eq!((before.phase, before.possible_duplicates), (Sent, 0));
    run(&world, &config, "restored --since 1s --yes --by ann").await;
    let resend = "resolve --channel sms --delivery undelivered --resend --again --by ann --reason test --yes --expect 1";
    run(&world, &config, resend).await;
    let row = world.row("sms", "failed").await;
    assert_eq!(
        (row.phase, row.possible_duplicates, row.sends),
        (Queued, 1, before.sends + 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_shows_a_lost_resend_only_with_a_later_send_key_and_a_gap() {
    let world = World::new().await;
    let (config, backup) = end_unsent(&world).await;
    for (has_gap, generation, expected) in [
        (false, 2, [Failed, Suppressed]),
        (true, 1, [Failed, Suppressed]),
        (true, 2, [Sent, Sent]),
    ] {
        if has_gap {
            world.database.restore(&backup).await;
            run(&world, &config, "restored --yes --by ann").await;
        }
        receive(&world, generation, Delivery::Delivered).await;
        assert_eq!(phases(&world).await, expected, "{has_gap}, {generation}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_resend_is_not_sent_again_if_its_evidence_is_never_written() {
    let world = World::new().await;
    let (mut config, backup) = end_unsent(&world).await;
    world.database.restore(&backup).await;
    run(&world, &config, "restored --yes --by ann").await;
    let ledger = open(&world, 1);
    let send_key = of_generation(World::reference("sms", "failed"), 2);
    let reopened = ledger.reopen_lost_resends(&[(send_key, None)]).await;
    reopened.unwrap();
    ledger.close().await;

    execute(
        &world,
        "update entry set due_at = now() where due_at is not null",
    )
    .await;
    config.channels[0] = Channel::new("sms", AtLeastOnce, Supports::Nothing).without_listing();
    let _worker = world.start(&config).await;
    let row = world.wait_for_row("settled", "sms", "failed", |row| row.phase == Sent);
    assert_eq!(row.await.settled_by.as_deref(), Some("receipt"));
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_resend_belongs_to_the_logs_provider_even_if_the_reconciliation_fails() {
    let world = World::new().await;
    let (config, _) = lose_resend(&world).await;
    for statement in [
        "update entry set provider = 'spare' where key = 'failed'",
        "alter table entry add constraint is_never_sent check (phase <> 'sent')",
    ] {
        execute(&world, statement).await;
    }
    let reconcile = ["reconcile", "--full", "--since", "30m"];
    let exit = world.nuncio(&config, &reconcile).await;
    let row = world.row("sms", "failed").await;
    assert_eq!((row.phase, &*row.provider), (Sending, "sms"), "{exit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_resend_keeps_the_text_of_a_failure_reported_before_the_gap_was_recorded() {
    let world = World::new().await;
    let (config, _) = end_unsent(&world).await;
    receive(&world, 2, Delivery::Undelivered).await;
    let reported = world.row("sms", "failed").await.last_text;
    assert!(
        reported
            .as_ref()
            .unwrap()
            .contains("reported as undelivered")
    );
    let backup = world.database.dump().await;
    world.database.restore(&backup).await;
    run(&world, &config, "restored --yes --by ann").await;

    receive(&world, 2, Delivery::Accepted).await;
    let row = world.row("sms", "failed").await;
    assert_eq!((row.phase, row.last_text), (Sent, reported));
}
