//! With `--json`, standard output has only JSON.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;

use crate::harness::{Channel, Config, Supports, World};

/// Commands with a key, id or filter that matches nothing, and their exit codes.
const UNKNOWN: [(&str, i32); 19] = [
    ("explain k", 1),
    ("resolve k --channel sms --close --by ann --reason r", 1),
    (
        "resolve k --channel sms --resend --yes --by ann --reason r",
        1,
    ),
    (
        "resolve --channel sms --key-prefix k --close --dry-run --by ann --reason r",
        0,
    ),
    ("cancel k --channel sms --by ann", 1),
    ("cancel --channel sms --key-prefix k --by ann", 3),
    ("find +442079460018", 1),
    ("forget +442079460018 --yes --by ann --reason r", 0),
    ("suppress check +442079460018", 1),
    ("suppress remove +442079460018 --by ann --reason r", 0),
    ("decisions 7", 1),
    ("decisions --continue 7", 1),
    ("quarantine show 7", 1),
    ("quarantine release 7 --by ann", 1),
    ("quarantine drop 7 --by ann --reason r", 1),
    (
        "events retry 00000000-0000-0000-0000-000000000007 --by ann",
        1,
    ),
    (
        "events drop 00000000-0000-0000-0000-000000000007 --by ann --reason r",
        1,
    ),
    ("resume --channel sms --by ann", 3),
    ("list --key-prefix k", 0),
];

fn config(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

async fn run_json(world: &World, line: &str) -> (Option<i32>, Value) {
    let arguments: Vec<&str> = line.split(' ').chain(["--json"]).collect();
    let exit = world.nuncio(&config(world), &arguments).await;
    let json = serde_json::from_str(&exit.stdout);
    (
        exit.code,
        json.unwrap_or_else(|_| panic!("{line}: {exit:?}")),
    )
}

#[tokio::test]
async fn every_command_reports_an_unknown_key_as_json() {
    let world = World::new().await;
    let mut codes = Vec::new();
    for (line, _) in UNKNOWN {
        codes.push((line, run_json(&world, line).await.0.unwrap_or(-1)));
    }
    assert_eq!(codes, UNKNOWN);
    let (_, json) = run_json(&world, "quarantine show 7").await;
    assert_eq!(json["error"], "not_found");
}

#[tokio::test]
async fn an_unknown_name_is_listed_in_warnings() {
    let world = World::new().await;
    let keys = world.file(&config(&world)).with_file_name("keys.txt");
    std::fs::write(&keys, "typo/1\n").unwrap();
    for line in [
        "list --channel typo",
        "list --stuck --provider typo",
        "stats --channel typo",
        "quarantine list --for typo",
        "quarantine list --queue typo",
    ] {
        let (code, json) = run_json(&world, line).await;
        assert!(json["warnings"].to_string().contains("typo"), "{json}");
        // No process has collected statistics.
        assert_eq!(code, Some(if line.starts_with("stats") { 2 } else { 0 }));
    }
    let (_, json) = run_json(&world, "list --channel sms --since 1h").await;
    assert_eq!(json["warnings"], serde_json::json!([]));
    let (_, json) = run_json(&world, &format!("list --keys {}", keys.display())).await;
    let warning = json["warnings"][0].as_str().unwrap_or_default();
    assert!(warning.contains("line 1 matches no notification"), "{json}");
    let line = ["quarantine", "list", "--channel", "typo", "--json"];
    let exit = world.nuncio(&config(&world), &line).await;
    assert_eq!((exit.code, &*exit.stdout), (Some(64), ""));
}

#[tokio::test]
async fn a_command_does_not_warn_about_slow_statements() {
    let world = World::new().await;
    // sqlx warns about statements that take more than a second.
    let slow = sqlx::raw_sql(
        "create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(1.1); return null; end';
         create trigger slow before delete on bulk_action execute function slow()",
    );
    slow.execute(&world.database.pool).await.unwrap();
    let exit = world.nuncio(&config(&world), &["prune", "--json"]).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    assert!(!exit.stderr.contains("slow statement"), "{exit:?}");
}
