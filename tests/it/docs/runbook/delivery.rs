//! Delivery incidents. Three of them run with a worker and the sandbox, and must be solved in three commands.

use std::collections::BTreeMap;

use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::message::identity::{notification_id, notification_of};
use nuncio::domain::message::notification::Kind;
use nuncio::ledger::operator::pauses::PauseTarget;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionReason};
use nuncio::simulation::sandbox::FaultPlan;
use serde_json::json;

use super::page::{Step, Task};
use super::system::System;
use crate::harness::ledger::health::{findings, record_reconciliation};
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::wording::stdout_json;
use crate::harness::{body, execute, wait_until};

pub const FRANCE: &str = "messages are not being delivered";
pub const BILL: &str = "the log or the bill differs from the ledger";
pub const FALSE_BOUNCES: &str = "bounces were false";
pub const RECEIPTS: &str = "receipts were lost";

const FRENCH: &str = "+3361234";
const GERMAN: &str = "+491711234";

/// French carriers block every message, while German ones deliver. By the time of the commands, the route is fixed.
pub async fn france_is_not_delivering(system: &mut System) {
    start_with_receipts(system).await;
    let sandbox = &system.world.sandbox;
    sandbox.plan(undelivered("+33,code=30007")).await;
    send(system, "de", GERMAN, 40).await;
    send(system, "fr", FRENCH, 200).await;
    wait_for_deliveries(system, &[(Delivered, 40), (Undelivered, 200)]).await;
    sandbox.plan(FaultPlan::default()).await;
    collect(&system.ledger).await;
}

/// Twenty recipients bounced, and five of them have had another message suppressed since. The first has also opted out.
pub async fn valid_recipients_bounced(system: &mut System) {
    start_with_receipts(system).await;
    let (sandbox, ledger) = (&system.world.sandbox, &system.ledger.ledger);
    sandbox.plan(undelivered("+49,status=bounced")).await;
    send(system, "bounced", GERMAN, 20).await;
    let numbers: Vec<String> = (0..20).map(|n| format!("{GERMAN}{n:04}")).collect();
    wait_until("all recipients are suppressed", async || {
        let count = ledger.count_suppressed(Kind::Sms, &numbers).await;
        (count.expect("the list can be read") == 20).then_some(())
    })
    .await;
    sandbox.plan(FaultPlan::default()).await;
    send(system, "later", GERMAN, 5).await;
    system.world.wait_until_terminal(25).await;
    let cause = SuppressionCause {
        reason: SuppressionReason::OptedOut,
        told_by: "gateway",
        detail: "texted STOP",
    };
    let opted_out = ledger.suppress(Kind::Sms, &numbers[..1], cause).await;
    opted_out.expect("the opt-out is recorded");
}

/// The provider has one more copy of every message, except for the recipient who opted out.
async fn assert_one_more_copy(task: &Task, system: &System) {
    assert!(task.steps.len() <= 3, "{task:?}");
    system.world.wait_until_terminal(25).await;
    let mut copies = BTreeMap::new();
    for (key, count) in system.world.sandbox.counts().await {
        let id = notification_of(key.parse().expect("a send key"));
        *copies.entry(id).or_insert(0) += count;
    }
    let bounced = (0..20).map(|n| (format!("bounced/{n}"), if n == 0 { 1 } else { 2 }));
    let later = (1..5).map(|n| (format!("later/{n}"), 1));
    let expected = (bounced.chain(later)).map(|(key, count)| (notification_id("sms", &key), count));
    assert_eq!(copies, expected.collect::<BTreeMap<_, u64>>());
    let ledger = &system.ledger.ledger;
    ledger
        .catch_up_stats()
        .await
        .expect("statistics are collected");
    let stats = system
        .world
        .nuncio(&system.config, &["stats", "--json"])
        .await;
    let total = &stdout_json(&stats)["total"];
    let counts = ["accepted", "sent", "bounced", "suppressed"].map(|name| total[name].as_u64());
    assert_eq!(counts, [25, 24, 1, 1].map(Some), "{}", stats.stdout);
}

/// The log has 3 % more messages than the ledger.
pub async fn another_application_shares_the_account(system: &mut System) {
    start_with_receipts(system).await;
    send(system, "order", GERMAN, 200).await;
    let foreign = json!({"count": 6, "from": "OtherApp", "to": "+336123#####", "over": "20m"});
    system.world.sandbox.add_foreign_records(foreign).await;
    wait_for_deliveries(system, &[(Delivered, 200)]).await;
    system.exit_codes = vec![("reconcile", 1)];
}

/// Receipts came until an hour ago. Of the messages since then, the French ones were not delivered.
pub async fn receipts_were_lost_for_an_hour(system: &mut System) {
    start_with_receipts(system).await;
    send(system, "before", GERMAN, 30).await;
    wait_for_deliveries(system, &[(Delivered, 30)]).await;
    let plan = FaultPlan {
        drop_receipts: 1.0,
        ..undelivered("+33")
    };
    system.world.sandbox.plan(plan).await;
    backdate(system, "10 min").await;
    send(system, "during", GERMAN, 50).await;
    send(system, "fr", FRENCH, 5).await;
    system.world.wait_until_terminal(85).await;
    // The worker follows these messages in memory, and would report them as late if it polled before the reconciliation.
    system.stop_workers().await;
    execute(&system.ledger, "delete from route_profile").await;
    backdate(system, "1 h").await;
    start_worker(system).await;
    collect(&system.ledger).await;
}

/// Checks that the commands of one of the three incidents have solved it.
pub async fn assert_solved(task: &Task, system: &System) {
    let (deliveries, sends, remaining): (&[_], u64, &[&str]) = match &*task.heading {
        FRANCE => (&[(Delivered, 240)], 440, &[]),
        RECEIPTS => (&[(Delivered, 80), (Undelivered, 5)], 85, &[]),
        FALSE_BOUNCES => return assert_one_more_copy(task, system).await,
        BILL => (&[(Delivered, 200)], 200, &["warning log_discrepancies - 6"]),
        _ => return,
    };
    let commands = task
        .steps
        .iter()
        .filter(|step| matches!(step, Step::Run { .. }));
    assert!(commands.count() <= 3, "{task:?}");
    wait_for_deliveries(system, deliveries).await;
    let world = &system.world;
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), sends);
    system
        .ledger
        .ledger
        .catch_up_stats()
        .await
        .expect("statistics are collected");
    let list = world
        .nuncio(&system.config, &["list", "--stuck", "--json"])
        .await;
    assert_eq!(findings(&list.stdout), remaining);
}

pub async fn a_list_bounces(system: &System) {
    Sent::new(188, Some("delivered"))
        .insert(&system.ledger)
        .await;
    Sent::new(12, Some("bounced")).insert(&system.ledger).await;
    let receipts =
        "insert into receipt_code (notification_id, provider, delivery, opted_out, result)
        select id, provider, delivery, false, 'recorded' from entry where delivery = 'bounced'";
    execute(&system.ledger, receipts).await;
    collect(&system.ledger).await;
}

pub async fn codes_wait_on_a_paused_channel(system: &System) {
    let ledger = &system.ledger.ledger;
    let paused = ledger.pause(PauseTarget::Channel, "sms-otp", None, "ann", "maintenance");
    paused.await.expect("the channel is paused");
    let publisher = system.world.publisher(&system.config).await;
    let codes = (0..200).map(|n| ("sms-otp".to_owned(), format!("login/{n}")));
    publisher.send_all(codes).await;
}

pub async fn the_budget_is_nearly_used(system: &mut System) {
    let section = "[channels.sms]\n";
    edit_config(system, section, &format!("{section}budget = \"100/d\"\n"));
    Sent::new(80, None).insert(&system.ledger).await;
    // Dated ahead, so that midnight cannot reset it.
    let used = "insert into budget_usage values ('sms', 86400, now() + interval '1 hour', 80)";
    execute(&system.ledger, used).await;
    collect(&system.ledger).await;
}

pub async fn no_resolver_reconciles(system: &mut System) {
    edit_config(
        system,
        "# reconcile_every = \"1h\"",
        "reconcile_every = \"10m\"",
    );
    record_reconciliation(&system.ledger, "gateway", 90, json!({})).await;
}

pub async fn no_process_collects(system: &System) {
    Sent::new(5, None).ago(30).insert(&system.ledger).await;
    collect(&system.ledger).await;
    let stopped = "update stats_state set counted_until = now() - interval '10 min'";
    execute(&system.ledger, stopped).await;
}

pub async fn the_outbox_table_is_missing(system: &mut System) {
    let url = &system.world.database.url;
    let outbox = format!("[outbox.shop]\nurl = \"{url}\"\n[channels.sms]\n");
    edit_config(system, "\n[channels.sms]\n", &format!("\n{outbox}"));
    let (world, config) = (&system.world, &system.config);
    let relay = world.spawn(config, &["--role", "outbox"]);
    wait_until("the relay reports its error", async || {
        let list = world.nuncio(config, &["list", "--stuck"]).await;
        list.stdout.contains("cannot be read").then_some(())
    })
    .await;
    system.workers.push(relay);
    system.exit_codes = vec![("check", 1)];
}

fn undelivered(rule: &str) -> FaultPlan {
    FaultPlan {
        undelivered: vec![rule.parse().expect("a valid rule")],
        ..FaultPlan::default()
    }
}

pub fn edit_config(system: &mut System, from: &str, to: &str) {
    let file = system.config.whole.as_mut().expect("the example");
    assert!(file.contains(from), "the example lacks {from}");
    *file = file.replace(from, to);
}

/// Enables the receipts that the example has as comments.
async fn start_with_receipts(system: &mut System) {
    let file = system.config.toml();
    for section in ["# [receipts]\n", "# [providers.gateway.receipts]\n"] {
        let start = file.find(section).expect("the example has the section");
        let block = file[start..].split("\n\n").next().unwrap_or_default();
        let lines = block.lines().map(|line| line.trim_start_matches("# "));
        let enabled = lines.collect::<Vec<_>>().join("\n") + "\n";
        edit_config(system, block, &enabled.replace(":8081", ":0"));
    }
    start_worker(system).await;
}

async fn start_worker(system: &mut System) {
    let world = &system.world;
    let mut worker = world
        .start_with_roles(&system.config, "worker,resolver,receipts")
        .await;
    world.sandbox.post_receipts_to(&mut worker, "gateway").await;
    system.workers.push(worker);
}

async fn send(system: &System, name: &str, prefix: &str, count: usize) {
    let publisher = &system.world.publisher(&system.config).await;
    let sends = (0..count).map(|n| async move {
        let mut message = body("sms", &format!("{name}/{n}"));
        message["to"] = format!("{prefix}{n:04}").into();
        publisher.json("sms", &message).await;
    });
    futures_util::future::join_all(sends).await;
}

async fn wait_for_deliveries(system: &System, expected: &[(Delivery, usize)]) {
    let rows = expected.iter().map(|(_, count)| count).sum();
    wait_until(&format!("the deliveries are {expected:?}"), async || {
        let rows = system.world.wait_until_terminal(rows).await;
        let count = |delivery| {
            rows.iter()
                .filter(|row| row.delivery == Some(delivery))
                .count()
        };
        (expected
            .iter()
            .all(|(delivery, wanted)| count(*delivery) == *wanted))
        .then_some(())
    })
    .await;
}

/// Moves every notification into the past. The sandbox's log keeps its times.
async fn backdate(system: &System, interval: &str) {
    let columns = [
        "accepted_at",
        "first_request_at",
        "last_request_at",
        "settled_at",
        "delivery_at",
    ];
    let moved = columns.map(|column| format!("{column} = {column} - interval '{interval}'"));
    execute(
        &system.ledger,
        &format!("update entry set {}", moved.join(", ")),
    )
    .await;
    let acceptances = format!("update acceptance set at = at - interval '{interval}'");
    execute(&system.ledger, &acceptances).await;
}
