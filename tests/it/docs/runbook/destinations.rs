//! Incidents of one email domain or number range, which must be solved in three commands.

use nuncio::domain::evidence::receipt::Delivery::{Delivered, Forwarded};
use nuncio::domain::phase::Phase;
use serde_json::Value;

use super::delivery::edit_config;
use super::page::{Step, Task};
use super::system::System;
use crate::harness::ledger::fresh::notification;
use crate::harness::ledger::stats::{collect, insert};
use crate::harness::{body, execute};
use crate::ops::stats::destinations::receive;

pub const GMAIL: &str = "a mailbox provider defers or bounces email";
pub const PUMPING: &str = "SMS pumping";

/// Gmail has deferred 60 of 100 emails for 45 minutes, and another domain has accepted all of its 300.
pub async fn gmail_defers(system: &System) {
    let ledger = &system.ledger;
    let gmail = insert(ledger, 100, "'user' || n || '@gmail.com'", 45).await;
    let others = insert(ledger, 300, "'user' || n || '@example.org'", 45).await;
    execute(
        ledger,
        "update entry set channel = 'mail', provider = 'relay'",
    )
    .await;
    receive(ledger, &gmail[..60], Forwarded, Some("4.7.28")).await;
    receive(ledger, &[&gmail[60..], &others].concat(), Delivered, None).await;
    collect(ledger).await;
}

/// Adds the channel `mail`, whose provider is never contacted.
pub fn add_email_channel(system: &mut System) {
    let channel = "[channels.mail]\nkind = \"email\"\nproviders = [\"relay\"]\npolicy = \"at-most-once\"\n\
        from = \"shop@example.org\"\n[providers.relay]\nkind = \"smtp\"\nurl = \"smtp://127.0.0.1:1\"\n";
    edit_config(
        system,
        "\n[channels.sms]\n",
        &format!("\n{channel}[channels.sms]\n"),
    );
}

/// 1,000 codes went to consecutive numbers, on a channel that ignores the suppression list. Another one is waiting.
pub async fn codes_are_pumped(system: &mut System) {
    let section = "\n[channels.sms]\n";
    edit_config(
        system,
        section,
        &format!("{section}ignores_suppression = true\n"),
    );
    insert(&system.ledger, 1000, "'+491711234' || 1000 + n", 5).await;
    let mut waiting = notification("sms", "waiting");
    waiting.to = "+4917112342000".into();
    waiting.send_at = Some(chrono::Utc::now() + chrono::TimeDelta::days(1));
    system.ledger.accept(waiting).await;
    collect(&system.ledger).await;
    let worker = system.world.start_with_roles(&system.config, "worker");
    system.workers.push(worker.await);
}

pub async fn assert_solved(task: &Task, system: &System) {
    if ![GMAIL, PUMPING].contains(&&*task.heading) {
        return;
    }
    let is_command = |step: &&Step| matches!(step, Step::Run { .. });
    assert!(task.steps.iter().filter(is_command).count() <= 3);
    if task.heading == GMAIL {
        return;
    }
    let (world, config) = (&system.world, &system.config);
    let json = async |line: &str| -> Value {
        let output = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
        serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    };
    let stuck = json("list --stuck --json").await;
    assert!(!stuck["health"].to_string().contains("pumping"), "{stuck}");

    // A worker may act on the blocks that it read up to two seconds ago.
    let now = async || system.ledger.ledger.now().await.expect("the time");
    let applies_at = now().await + chrono::TimeDelta::seconds(2);
    crate::harness::wait_until("the block applies", async || {
        (now().await > applies_at).then_some(())
    })
    .await;
    let due = "update entry set due_at = now(), send_at = now() where key = 'waiting'";
    execute(&system.ledger, due).await;
    let publisher = world.publisher(config).await;
    for (key, to) in [("new", "+4917112342001"), ("user", "+4917112352001")] {
        let mut message = body("sms", key);
        message["to"] = to.into();
        publisher.json("sms", &message).await;
    }
    let rows = world.wait_until_terminal(1003).await;
    let suppressed = rows.iter().filter(|row| row.phase == Phase::Suppressed);
    assert_eq!(suppressed.count(), 2);
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 1);
    let explained = json("explain waiting --json").await;
    assert_eq!(explained["notifications"][0]["reason"], "blocked_range");
    collect(&system.ledger).await;
    let stuck = json("list --stuck --json").await;
    let mut findings = stuck["health"].as_array().expect("findings").iter();
    let dropped = findings.find(|one| one["cause"] == "blocked_range");
    let dropped = dropped.expect("a finding");
    assert_eq!(
        (&dropped["level"], &dropped["count"]),
        (&"warning".into(), &2.into())
    );
    let command = dropped["command"].as_str().expect("a command");
    let listed = json(&format!("{} --json", &command["nuncio ".len()..])).await;
    assert_eq!(listed["rows"].as_array().map(Vec::len), Some(2));

    let resend = "resolve --channel sms --prefix +4917112342 --suppressed-by blocked_range --since 1h --resend --reason users --by ann --dry-run";
    let plan = world
        .nuncio(config, &Vec::from_iter(resend.split(' ')))
        .await;
    assert!(plan.stdout.contains("in a blocked range"), "{plan:?}");

    let listed = json("block list --json").await;
    assert_eq!(listed["blocks"][0]["prefix"], "+491711234");
    let removed = json("block remove +491711234 --reason over --by ann --yes --json").await;
    assert_eq!(removed["blocks"], serde_json::json!([]));

    let block = async |prefix: &str| {
        let line = ["block", "add", prefix, "--reason", "r", "--by", "ann"];
        world.nuncio(config, &line).await
    };
    let too_short = block("+4").await;
    assert_eq!(too_short.code, Some(64));
    assert!(too_short.stderr.contains("calling code"), "{too_short:?}");
    let unconfirmed = block("+491711234").await;
    let preview =
        "+491711234 covers numbers in DE. Notifications to them in the last 24 hours: 1,002.\n";
    assert_eq!(unconfirmed.stdout, preview);
    let added = json("block add +7 --reason r --by ann --yes --json").await;
    let covers = serde_json::json!({ "countries": ["KZ", "RU"], "recent_notifications": 0 });
    assert_eq!(added["covers"], covers);
    assert_eq!(added["blocks"].as_array().map(Vec::len), Some(1));
}
