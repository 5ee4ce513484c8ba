//! `nuncio restored --nothing-lost` and `--nothing-rescheduled`.

use nuncio::config::ConfiguredNames;
use nuncio::domain::phase::Phase::{self, Cancelled, Parked, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::{NotSent, Outcome};
use nuncio::domain::send::schedule::Schedule;
use nuncio::domain::send::settle::{Attempt, settle};
use nuncio::ledger::retention::erase::ErasureRequest;
use nuncio::ops::decision::Decision;
use nuncio::ops::resolve::{self, ResolveRequest};
use nuncio::ops::{applications, forget};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::{config, dated, make_due, schedule, sends};
use crate::harness::ledger::{audit_entries, open};
use crate::harness::wording::transcript;
use crate::harness::{Channel, Config, Supports, Worker, World, execute, recipient, wait_until};

const GAP: [&str; 2] = ["--since", "1s"];

/// Runs the command, and returns what it released.
async fn restored(world: &World, config: &Config, flags: &[&str]) -> Value {
    let ended = world
        .nuncio(config, &[&["restored", "--yes", "--json"], flags].concat())
        .await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    serde_json::from_str::<Value>(&ended.stdout).expect("JSON")["released"].take()
}

async fn expect_gauge(worker: &mut Worker, gaps: f64) {
    wait_until("the gauge shows the gaps", async || {
        (worker.metrics().await.value("nuncio_ledger_recent_gaps") == Some(gaps)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_lost_releases_only_rows_that_were_neither_claimed_nor_in_doubt() {
    let world = World::new().await;
    let config = config(&world);
    let faults = [
        ("claimed", Fault::Hang),
        ("in-doubt", Fault::CutAfterAccept),
    ];
    world
        .sandbox
        .script(faults.map(|(key, fault)| (recipient(key), vec![fault])))
        .await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for key in ["claimed", "in-doubt"] {
        publisher.send("amo", key).await;
        world
            .sandbox
            .wait_for_sends(World::reference("amo", key), 1)
            .await;
    }
    let before = world
        .wait_for_row("in doubt", "amo", "in-doubt", |row| {
            row.doubt_cause.is_some()
        })
        .await;
    schedule(&world, &config, "amo", ["due", "due-since"]).await;
    worker.kill().await;
    publisher.json("amo", &dated("amo", "in-the-queue")).await;
    execute(
        &world,
        "update entry set due_at = now() where key in ('due', 'claimed')",
    )
    .await;
    restored(&world, &config, &GAP).await;
    assert_eq!(
        world.row("amo", "in-doubt").await.doubt_cause,
        before.doubt_cause
    );

    make_due(&world).await;
    let mut worker = world.start(&config).await;
    assert!(
        world
            .wait_until_terminal(5)
            .await
            .iter()
            .all(|row| row.phase == Parked)
    );
    expect_gauge(&mut worker, 1.0).await;
    for flags in [&["--nothing-lost", "--dry-run"][..], &["--nothing-lost"]] {
        assert_eq!(restored(&world, &config, flags).await, json!({ "amo": 3 }));
    }
    let entries = audit_entries(&world.database.url).await;
    let entries = entries.iter().filter(|entry| entry[0] == "gap_release");
    assert_eq!(
        entries.map(|entry| &entry[2]).collect::<Vec<_>>(),
        [&json!(3)]
    );
    for row in world.wait_until_terminal(5).await {
        let stays = ["claimed", "in-doubt"].contains(&&*row.key);
        assert_eq!(row.phase, if stays { Parked } else { Sent }, "{row:?}");
        assert_eq!(
            (row.sends, sends(&world, "amo", &row.key).await),
            (1, 1),
            "{row:?}"
        );
    }
    expect_gauge(&mut worker, 0.0).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_is_released_only_when_every_gap_that_affected_it_is() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["due", "scheduled", "requested"]).await;
    worker.stop().await;
    execute(
        &world,
        "update entry set due_at = now() where key <> 'scheduled'",
    )
    .await;
    restored(&world, &config, &GAP).await;
    // Simulate a replay by an older worker.
    execute(
        &world,
        "update entry set last_request_at = now() where key = 'requested'",
    )
    .await;
    restored(&world, &config, &GAP).await;
    for _ in 0..2 {
        assert_eq!(
            restored(&world, &config, &["--nothing-lost"]).await,
            json!({})
        );
    }
    for (flag, key) in [
        ("--nothing-rescheduled", "scheduled"),
        ("--nothing-lost", "due"),
    ] {
        assert_eq!(
            restored(&world, &config, &[flag, "--since", "1h"]).await,
            json!({ "amo": 1 })
        );
        assert_eq!(world.row("amo", key).await.doubt_since, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_strict_stream_is_sent_in_full() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .without_listing()
        .setting("ordering = \"strict\"");
    let config = world
        .config()
        .channel(channel.setting("gap_timeout = \"1h\""));
    let publisher = world.publisher(&config).await;
    for seq in 1..=3 {
        let mut message = dated("sms", &seq.to_string());
        message["stream"] = json!("order 7");
        message["seq"] = json!(seq);
        publisher.json("sms", &message).await;
    }
    restored(&world, &config, &GAP).await;
    let _worker = world.start(&config).await;
    world
        .wait_for_row("parked", "sms", "1", |row| row.phase == Parked)
        .await;
    world.wait_for_row("waiting", "sms", "3", |_| true).await;
    assert_eq!(
        restored(&world, &config, &["--nothing-lost"]).await,
        json!({ "sms": 3 })
    );
    for row in world.wait_until_terminal(3).await {
        assert_eq!(row.phase, Sent, "{row:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_its_strict_stream_has_passed_stays_parked() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .without_listing()
        .setting("ordering = \"strict\"");
    let config = world
        .config()
        .channel(channel.setting("gap_timeout = \"1s\""));
    let publisher = world.publisher(&config).await;
    for seq in 1..=2 {
        let mut message = dated("sms", &seq.to_string());
        message["stream"] = json!("order 7");
        message["seq"] = json!(seq);
        publisher.json("sms", &message).await;
    }
    restored(&world, &config, &GAP).await;
    let _worker = world.start(&config).await;
    world
        .wait_for_row("parked", "sms", "2", |row| row.phase == Parked)
        .await;
    assert_eq!(
        restored(&world, &config, &["--nothing-lost"]).await,
        json!({ "sms": 1 })
    );
    world
        .wait_for_row("sent", "sms", "2", |row| row.phase == Sent)
        .await;
    assert_eq!(world.row("sms", "1").await.phase, Parked);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_is_refused_until_every_row_of_a_gap_is_marked() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["later"]).await;
    worker.stop().await;
    execute(
        &world,
        "insert into gap (since, until, sends_end, sign) values (now(), now(), now(), 'by_hand')",
    )
    .await;
    let cancel = [
        "cancel",
        "later",
        "--channel=amo",
        "--by=ann",
        "--reason=test",
        "--yes",
    ];
    let refused = world.nuncio(&config, &cancel).await;
    insta::assert_snapshot!(transcript(&refused), @r"
    exit 64
    nuncio: the ledger has a gap whose notifications are not all marked yet: run `nuncio restored` first
    ");
    restored(&world, &config, &[]).await;
    let ended = world.nuncio(&config, &cancel).await;
    assert_eq!(
        world.row("amo", "later").await.phase,
        Unconfirmed,
        "{ended:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_waits_while_another_process_marks_the_rows_of_a_gap() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["later"]).await;
    worker.stop().await;
    execute(
        &world,
        "insert into gap (since, until, sends_end, sign) values (now(), now(), now(), 'by_hand')",
    )
    .await;
    let mark = async {
        let has_seen_gap = "select from pg_stat_activity
            where datname = current_database() and query like 'select since, until, sends_end, sign, noticed_at%'";
        wait_until("the command has read the gap", async || {
            (execute(&world, has_seen_gap).await > 0).then_some(())
        })
        .await;
        execute(&world, "update gap set done = true").await;
    };
    let cancel = "cancel later --channel=amo --by=ann --reason=test --yes";
    let cancel = Vec::from_iter(cancel.split(' '));
    let (ended, ()) = tokio::join!(world.nuncio(&config, &cancel), mark);
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_keeps_the_doubt_that_a_gap_has_added_since_the_row_was_read() {
    assert_eq!(cancel_after(&[], &GAP).await, [Unconfirmed; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_is_certain_if_the_gap_was_released_since_the_row_was_read() {
    assert_eq!(
        cancel_after(&GAP, &["--nothing-lost"]).await,
        [Cancelled; 3]
    );
}

/// Runs `restored` with `before` (if any), reads three scheduled rows, runs it with `meanwhile`, and cancels each row by
/// another path. Returns their phases.
async fn cancel_after(before: &[&str], meanwhile: &[&str]) -> Vec<Phase> {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["cancelled", "by-http", "erased"]).await;
    worker.stop().await;
    if !before.is_empty() {
        restored(&world, &config, before).await;
    }
    let ledger = open(&world, 2);
    let read = async |key| {
        let id = World::reference("amo", key);
        ledger.rows_by_id(vec![id]).await.unwrap().remove(0)
    };
    let (row, by_http) = (read("cancelled").await, read("by-http").await);
    let erasure = ErasureRequest {
        recipient: &recipient("erased"),
        by: "ann",
        reason: "test",
    };
    let plan = forget::plan(&ledger, erasure).await.unwrap();
    restored(&world, &config, meanwhile).await;

    let cancel = ResolveRequest {
        decision: Decision::Cancel,
        by: "ann".into(),
        reason: "test".into(),
        attempt: Some(0),
        sends: None,
        phase: None,
    };
    let names = ConfiguredNames::default();
    resolve::apply(&ledger, &names, &cancel, row).await.unwrap();
    let cancelled = applications::cancel(&ledger, by_http, "shop", "test").await;
    cancelled.unwrap();
    let erased = forget::apply(&ledger, erasure, &plan, true, |_, _| {}).await;
    assert_eq!(erased.unwrap().cancelled, 1);
    ledger.close().await;
    world.rows().await.iter().map(|row| row.phase).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_reschedule_moves_a_row_that_came_due_in_a_gap() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "amo", ["moved", "due"]).await;
    worker.stop().await;
    let mut message = dated("amo", "moved");
    message["send_at"] = json!(chrono::Utc::now() + chrono::TimeDelta::hours(2));
    message["reschedule"] = json!(true);
    world.publisher(&config).await.json("amo", &message).await;
    make_due(&world).await;
    restored(&world, &config, &GAP).await;
    let _worker = world.start(&config).await;
    world
        .wait_for_row("parked", "amo", "due", |row| row.phase == Parked)
        .await;
    restored(&world, &config, &["--nothing-lost"]).await;
    world
        .wait_for_row("sent", "amo", "due", |row| row.phase == Sent)
        .await;
    let row = world.row("amo", "moved").await;
    assert_eq!((row.attempt, row.doubt_since), (0, None), "{row:?}");
}

#[test]
fn a_released_row_is_retried_as_soon_as_any_other() {
    let outcome = Outcome::NotSent {
        cause: NotSent::LeaseTooShort,
        retry_after: None,
        text: String::new(),
    };
    let [usual, later, released] = [2, 9, 1002].map(|number| {
        let attempt = Attempt {
            number,
            sends: 1,
            max_sends: 5,
            in_doubt: false,
            provider: 0,
            another: None,
        };
        settle(attempt, &outcome, &Schedule::DEFAULT, 1.0).wait
    });
    assert!(usual < later);
    assert_eq!(released, usual);
}
