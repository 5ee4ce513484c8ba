//! `nuncio restored --send-rest`, and what an operator sees before it.

use nuncio::domain::phase::Phase::{Queued, Sending, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{FaultPlan, Settings};
use serde_json::{Value, json};

use super::{make_due, schedule, sends};
use crate::harness::{Channel, Config, Sandbox, Supports, World, body, execute, wait_until};

/// Returns the exit code, and all output.
async fn run(world: &World, config: &Config, line: &str) -> (Option<i32>, String) {
    let exit = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    (exit.code, exit.stdout + &exit.stderr)
}

/// Returns the exit code with the counts `found`, `again`, `closed` and `held`, and the whole report.
async fn send_rest(world: &World, config: &Config, flags: &str) -> (Value, Value) {
    let line = format!("restored --send-rest --json --by ann {flags}");
    let exit = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    let report: Value = serde_json::from_str(&exit.stdout).expect(&exit.stderr);
    let counts = ["found", "again", "closed", "held"].map(|name| &report[name]);
    (json!([exit.code, counts]), report)
}

async fn refuse_listings(world: &World) {
    let plan = serde_json::from_value(json!({"log": {"fail": "401"}}));
    world.sandbox.plan(plan.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_sends_on_all_channels_what_the_logs_lack_or_the_operator_waives() {
    let (world, spare) = tokio::join!(World::new(), Sandbox::serve(Settings::default()));
    let channel =
        |name, policy, supports| Channel::new(name, policy, supports).timeouts("2s", "8s");
    let config = world
        .config()
        .channel(channel("sms", AtMostOnce, Supports::Lookup).fallback("spare", spare.address))
        .channel(channel("orders", AtLeastOnce, Supports::Lookup).with_punctual_log())
        .channel(channel("bare", AtMostOnce, Supports::Nothing).without_listing());
    let worker = world.start(&config).await;
    schedule(&world, &config, "sms", ["sent", "unsent", "opted-out"]).await;
    schedule(&world, &config, "orders", ["order"]).await;
    schedule(&world, &config, "bare", ["unknown"]).await;
    let backup = world.database.dump().await;
    let due = "update entry set due_at = now(), send_at = now() where key = 'sent'";
    execute(&world, due).await;
    let sent = world.wait_for_row("sent", "sms", "sent", |it| it.phase == Sent);
    sent.await;
    worker.stop().await;
    world.database.restore(&backup).await;
    let to = body("sms", "opted-out")["to"].as_str().unwrap().to_owned();
    for line in [
        "restored --yes --by ann".to_owned(),
        format!("suppress add {to} --reason asked --by ann --yes"),
    ] {
        let (code, output) = run(&world, &config, &line).await;
        assert_eq!(code, Some(0), "{output}");
    }
    for flags in ["--by ann", "--yes --without-log ses"] {
        let (code, output) = run(&world, &config, &format!("restored --send-rest {flags}")).await;
        assert_eq!(code, Some(64), "{output}");
    }

    refuse_listings(&world).await;
    let (counts, report) = send_rest(&world, &config, "--yes --proof-complete").await;
    assert_eq!(counts, json!([3, [0, 0, 0, 5]]), "{report}");
    assert_eq!(
        report["unchecked"],
        json!({"bare": 1, "orders": 1, "sms": 3})
    );
    world.sandbox.plan(FaultPlan::default()).await;

    let (counts, report) = send_rest(&world, &config, "--dry-run --proof-complete").await;
    assert_eq!(counts, json!([0, [1, 2, 1, 5]]), "{report}");
    let (counts, report) = send_rest(&world, &config, "--yes").await;
    assert_eq!(counts, json!([3, [1, 1, 0, 3]]), "{report}");
    assert_eq!(report["unproven"], json!({"sms": 2, "spare": 2}));
    let (counts, report) = send_rest(&world, &config, "--yes --proof-complete").await;
    assert_eq!(counts, json!([3, [0, 1, 1, 1]]), "{report}");
    assert_eq!(world.row("sms", "opted-out").await.phase, Unconfirmed);

    let line = "restored --send-rest --yes --by ann --without-log bare";
    for expected in ["1 cannot be checked", "No gap holds a notification."] {
        let (code, output) = run(&world, &config, line).await;
        assert!(code == Some(0) && output.contains(expected), "{output}");
    }
    assert_eq!(world.row("bare", "unknown").await.phase, Queued);
    make_due(&world).await;
    let _worker = world.start(&config).await;
    for row in world.wait_until_terminal(5).await {
        let expected = match &*row.key {
            "sent" => (1, 0),
            "opted-out" => (0, 0),
            _ => (1, 1),
        };
        let sent = sends(&world, &row.channel, &row.key).await;
        assert_eq!((sent, row.possible_duplicates), expected, "{row:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_listing_is_named_and_a_cancel_ends_a_message_within_the_gaps_lease() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Lookup).timeouts("20s", "30m");
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    schedule(&world, &config, "sms", ["order"]).await;
    worker.stop().await;
    make_due(&world).await;
    run(&world, &config, "restored --since 1s --yes --by ann").await;
    refuse_listings(&world).await;
    let _worker = world.start(&config).await;
    let in_doubt = world.wait_for_row("in doubt", "sms", "order", |it| it.phase == Sending);
    in_doubt.await;
    wait_until("the status names the log", async || {
        let (_, status) = run(&world, &config, "status").await;
        let expected = "Listing the log of sms has failed";
        let words = Vec::from_iter(status.split_whitespace()).join(" ");
        words.contains(expected).then_some(())
    })
    .await;

    let (code, output) = run(&world, &config, "cancel order --channel sms --by ann --yes").await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(world.row("sms", "order").await.phase, Unconfirmed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_resent_before_the_gap_needs_again_and_a_queued_resend_is_not_held() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).without_listing();
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    schedule(&world, &config, "sms", ["before", "since", "queued"]).await;
    worker.stop().await;
    let marks = "insert into gap (since, until, sends_end, noticed_at, sign, done)
            select at - interval '1 hour', at, at, at, 'by_hand', true from (select now() - interval '3 hours' as at) t;
        update entry set attempt = 2, sends = 2, token = gen_random_uuid(), request_hash = sha256(content),
            first_request_at = since, last_request_at = sends_end,
            doubt_since = since, doubt_cause = 'ledger_restored', doubt_generation = gap_generation() from gap;
        update entry set phase = 'sending', possible_duplicates = 1 where key <> 'queued';
        update entry set phase = 'parked', parked_at = now(), due_at = null where key <> 'queued';
        update entry set last_request_at = last_request_at + interval '1 hour' where key = 'since'";
    execute(&world, marks).await;
    let (_, status) = run(&world, &config, "status").await;
    assert!(status.contains("1 held by a gap"), "{status}");

    let (counts, report) = send_rest(&world, &config, "--yes --without-log sms").await;
    assert_eq!(counts, json!([3, [0, 0, 0, 1]]), "{report}");
    let refused = report["refused"].to_string();
    assert!(refused.contains("--again"), "{report}");
    let (counts, report) = send_rest(&world, &config, "--yes --without-log sms --again").await;
    assert_eq!(counts, json!([0, [0, 1, 0, 0]]), "{report}");
    let row = world.row("sms", "before").await;
    assert_eq!((row.phase, row.possible_duplicates), (Queued, 2));
}
