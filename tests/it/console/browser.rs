//! What somebody who was woken does, in a real browser.

use std::path::Path;

use nuncio::domain::phase::Phase::{Parked as Waits, Queued, Sent, Unconfirmed};
use serde_json::json;

use super::rows::{Parked, park};
use super::{address, config, person};
use crate::harness::World;
use crate::harness::tools;

const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/console/browser.mjs");

#[tokio::test]
async fn the_person_on_call_finds_reads_and_settles_in_a_browser() {
    tools::require("chromium").await;
    let mut node = tools::node(Path::new(SCENARIOS)).await;
    let world = World::new().await;
    let config = config(&world, &(person("ann", "act") + &person("bob", "read")));
    let mut worker = world.start_as(&config, "console").await;
    let address = address(&mut worker).await;
    let plain = ["order-1", "order-2", "order-3", "order-4"].map(Parked::new);
    let ids = park(&world, "timeout", &plain).await;
    let marked = Parked {
        key: "<script>alert(1)</script>".into(),
        to: "+442079460018".into(),
        text: "<img src=x onerror=alert(2)>".into(),
    };
    let marked = park(&world, "server_error", &[marked]).await[0];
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
        done.expect("the ledger takes it");
    }

    let given = json!({
        "address": format!("http://{address}"),
        "ann": "annann",
        "bob": "bobbob",
        "marked": marked,
        "wanted": ids[3],
        "proved": proved[..2],
    });
    node.env("CONSOLE_TEST", given.to_string());
    let ended = node.output().await.expect("Node.js");
    let (said, wrong) = (
        String::from_utf8_lossy(&ended.stdout),
        String::from_utf8_lossy(&ended.stderr),
    );
    assert!(ended.status.success(), "{said}{wrong}");

    for (key, phase) in [
        ("file-2", Sent),
        ("file-3", Waits),
        ("many-16", Queued),
        ("many-17", Unconfirmed),
        ("order-1", Unconfirmed),
        ("order-2", Unconfirmed),
        ("order-3", Waits),
        ("order-4", Waits),
    ] {
        assert_eq!(world.row("sms", key).await.phase, phase, "{key}\n{said}");
    }
    worker.stop().await;
}
