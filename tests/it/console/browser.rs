//! An on-call operator's tasks, in a real browser. The scenarios are in browser.mjs.

use std::collections::BTreeMap;
use std::path::Path;

use chrono::{TimeDelta, Utc};
use nuncio::domain::message::identity::{notification_id, notification_of};
use nuncio::domain::phase::Phase::{self, Queued, Sent, Unconfirmed};
use serde_json::{Value, json};

use super::rows::{Parked, park};
use super::{config, token_config};
use crate::harness::console::address;
use crate::harness::{World, body, tools, wait_until};

const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/console/browser.mjs");

const LONG_NAME: &str = "maximiliane-von-hohenzollern-sigmaringen-of-the-night-shift";

/// Returns their output.
async fn run_scenarios(fixture: Value) -> String {
    tools::require("chromium").await;
    let mut node = tools::node(Path::new(SCENARIOS)).await;
    let output = node.env("CONSOLE_TEST", fixture.to_string()).output().await;
    let output = output.expect("Node.js");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    stdout
}

#[tokio::test]
async fn an_operator_finds_inspects_and_settles_notifications_in_a_browser() {
    let world = World::new().await;
    let config = config(
        &world,
        &(token_config("ann", "act") + &token_config("bob", "read")),
    );
    let mut worker = world.start_with_roles(&config, "console").await;
    let address = address(&mut worker).await;
    let plain = ["order-1", "order-2", "order-3", "order-4"].map(Parked::new);
    let ids = park(&world, "timeout", &plain).await;
    let with_markup = Parked {
        key: "<script>alert(1)</script>".into(),
        to: "+442079460018".into(),
        text: "<img src=x onerror=alert(2)>".into(),
    };
    let with_markup = park(&world, "server_error", &[with_markup]).await[0];
    let many: Vec<Parked> = (0..800).map(|n| Parked::new(format!("many-{n}"))).collect();
    park(&world, "connection_lost", &many).await;
    let same = ["same-1", "same-2"].map(|key| Parked {
        to: "+442079460999".into(),
        ..Parked::new(key)
    });
    park(&world, "timeout", &same).await;
    let proved = ["file-1", "file-2", "file-3"].map(Parked::new);
    let proved = park(&world, "in_progress", &proved).await;
    for statement in [
        "update entry set last_text = '<b>refused</b>' where doubt_cause = 'server_error'",
        "insert into history (notification_id, attempt, actor, event, detail)
         select id, 1, '<b>ann</b>', 'person', '<img src=x>' from entry where doubt_cause = 'server_error'",
        "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, message_id, digest)
         values ('<b>q</b>', '<b>r</b>', '<img src=x>', '<b>', 3, sha256('<b>'), '<b>id</b>', sha256('<b>'))",
    ] {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the statement succeeds");
    }

    let fixture = json!({
        "scenarios": "tasks",
        "address": format!("http://{address}"),
        "ann": "annann",
        "bob": "bobbob",
        "withMarkup": with_markup,
        "csrfTarget": ids[3],
        "proved": proved[..2],
    });
    let stdout = run_scenarios(fixture).await;

    for (key, phase) in [
        ("file-2", Sent),
        ("file-3", Phase::Parked),
        ("many-16", Queued),
        ("many-17", Unconfirmed),
        ("order-1", Unconfirmed),
        ("order-2", Unconfirmed),
        ("order-3", Phase::Parked),
        ("order-4", Phase::Parked),
    ] {
        assert_eq!(world.row("sms", key).await.phase, phase, "{key}\n{stdout}");
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn double_clicks_reloads_and_colleagues_cause_no_second_copy_in_a_browser() {
    tools::require("libreoffice").await;
    let world = World::new().await;
    let config = config(
        &world,
        &(token_config("ann", "act") + &token_config(LONG_NAME, "act")),
    );
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let address = address(&mut worker).await;
    park(&world, "timeout", &["twice", "contested"].map(Parked::new)).await;
    park(
        &world,
        "in_progress",
        &["bulk-1", "bulk-2"].map(Parked::new),
    )
    .await;
    park(
        &world,
        "server_error",
        &["=1+1", "007", "1e5", "Zoë"].map(Parked::new),
    )
    .await;
    let publisher = world.publisher(&config).await;
    for key in ["old-1", "old-2"] {
        let mut message = body("sms", key);
        message["occurred_at"] = json!(Utc::now() - TimeDelta::days(4000));
        publisher.json("sms", &message).await;
        publisher
            .raw("sms", key.as_bytes(), Some(&format!("broken/{key}")))
            .await;
    }
    wait_until("all are in quarantine", async || {
        (world.quarantine().await.len() == 4).then_some(())
    })
    .await;

    run_scenarios(json!({
        "scenarios": "navigation",
        "address": format!("http://{address}"),
        "ann": "annann",
        "colleague": LONG_NAME.repeat(2),
        "folder": world.folder(),
    }))
    .await;

    world.wait_until_terminal(10).await;
    // A resend has a new send key.
    let mut copies = BTreeMap::new();
    for (send_key, count) in world.sandbox.counts().await {
        let id = notification_of(send_key.parse().expect("a send key"));
        *copies.entry(id).or_insert(0) += count;
    }
    let expected = ["twice", "old-1", "old-2"].map(|key| (notification_id("sms", key), 1));
    assert_eq!(copies, BTreeMap::from(expected));
    worker.stop().await;
}
