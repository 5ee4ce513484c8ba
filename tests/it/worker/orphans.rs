//! Open notifications whose channel or provider was removed from the configuration.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::wording::{lines_with, normalize};
use crate::harness::{Channel, Row, Supports, World, body, recipient, wait_until};

#[tokio::test]
async fn rows_of_a_removed_channel_are_logged_counted_listed_and_left_unchanged() {
    let world = World::new().await;
    let sms = || Channel::new("sms", AtMostOnce, Supports::Nothing);
    let with = world.config().channel(sms());
    let with = with.channel(Channel::new("old", AtLeastOnce, Supports::Nothing));
    world
        .sandbox
        .script([(recipient("hangs"), vec![Fault::Hang])])
        .await;
    let publisher = world.publisher(&with).await;
    let mut later = body("old", "later");
    later["send_at"] = json!(Utc::now() + TimeDelta::days(1));
    publisher.json("old", &later).await;
    publisher.send("old", "hangs").await;
    let mut worker = world.start_with_roles(&with, "worker").await;
    let hanging = World::reference("old", "hangs");
    world.sandbox.wait_for_requests(hanging, 1).await;
    world
        .wait_for_row("queued", "old", "later", |row| row.phase == Queued)
        .await;
    worker.kill().await;

    let without = world.config().channel(sms());
    let mut worker = world.start(&without).await;
    let warning = worker
        .wait_for_log("Channel old is not configured here")
        .await;
    insta::assert_snapshot!(normalize(&warning), @"WARN nuncio::app::start: Channel old is not configured here, but the ledger has open notifications for it: 1 queued, 1 sending. Unless another process serves this channel, they are neither sent nor settled. Add [channels.old] again, or resolve them manually: nuncio status --channel old");
    world.age_leases(std::time::Duration::from_mins(1)).await;
    wait_until("a metric counts them", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_orphaned_rows", "channel=\"old\"") == 2.0).then_some(())
    })
    .await;
    let listed = world.nuncio(&without, &["list", "--stuck"]).await;
    for part in ["not_configured", "worker_lost", "later", "hangs"] {
        assert!(listed.stdout.contains(part), "{}", listed.stdout);
    }
    let pass = world.reconcile(&without, &["--json"]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    let report: Value = serde_json::from_str(&pass.stdout).expect("JSON");
    assert_eq!(report["orphaned"][0]["channel"], "old");
    let pass = world.reconcile(&without, &[]).await;
    insta::assert_snapshot!(lines_with(&pass.stdout, "Channel old"), @"Channel old is not configured here, but the ledger has open notifications for it: 1 queued, 1 sending. Unless another process serves this channel, they are neither sent nor settled. Add [channels.old] again, or resolve them manually: nuncio status --channel old");
    worker.stop().await;
    assert_eq!(world.row("old", "later").await.phase, Queued);
    let row = world.row("old", "hangs").await;
    assert_eq!((row.phase, row.attempt), (Sending, 1));

    // A worker that has the channel takes them over.
    let worker = world.start(&with).await;
    assert_eq!(
        world.count_log_lines("Channel old is not configured here"),
        1
    );
    world
        .wait_for_row("settled", "old", "hangs", |row| row.phase.is_final())
        .await;
    worker.stop().await;
}

#[tokio::test]
async fn only_an_operator_moves_a_row_in_doubt_from_a_removed_provider() {
    // `other` is still configured, but is no longer a provider of this channel.
    for provider in ["gone", "other"] {
        let world = World::new().await;
        let channel = |name| Channel::new(name, AtLeastOnce, Supports::Nothing);
        let config = world.config().channel(channel("sms"));
        let config = config.channel(channel("other"));
        world.sandbox.script([("*", vec![Fault::Hang])]).await;
        world.publisher(&config).await.send("sms", "k").await;
        let mut worker = world.start_with_roles(&config, "worker").await;
        let reference = World::reference("sms", "k");
        world.sandbox.wait_for_requests(reference, 1).await;
        worker.kill().await;
        let change = async |change: &str| {
            let change = AssertSqlSafe(format!("update entry set {change}"));
            let done = sqlx::query(change).execute(&world.database.pool).await;
            done.expect("the ledger can be written");
        };
        change(&format!("provider = '{provider}'")).await;
        world.advance_time(std::time::Duration::from_mins(1)).await;
        let worker = world.start(&config).await;
        let parked = |row: &Row| row.phase == Parked;
        let row = world.wait_for_row("parked", "sms", "k", parked).await;
        assert_eq!((row.sends, row.possible_duplicates), (1, 0));

        // The state in which at-least-once leaves a resend while its provider is unavailable.
        change("phase = 'queued', parked_at = null, due_at = now()").await;
        let parked_again = |now: &Row| now.phase == Parked && now.attempt > row.attempt;
        let row = world.wait_for_row("parked again", "sms", "k", parked_again);
        assert_eq!(row.await.sends, 1);
        let history = world.history("sms", "k").await;
        let why = format!("not sent again: {provider} is no longer a provider of this channel");
        assert!(history.iter().any(|line| line.detail == why), "{history:?}");

        let reason = ["--by", "ann", "--reason", "seen", "--yes"];
        let decided = ["resolve", "k", "--channel", "sms", "--resend"];
        let decided = world
            .nuncio(&config, &[&decided[..], &reason].concat())
            .await;
        assert_eq!(decided.code, Some(0), "{decided:?}");
        let sent = |row: &Row| row.phase == Sent;
        let row = world.wait_for_row("sent", "sms", "k", sent).await;
        assert_eq!((row.sends, row.possible_duplicates), (2, 1));
        worker.stop().await;
    }
}
