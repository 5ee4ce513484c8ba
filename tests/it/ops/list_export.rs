//! `nuncio list --csv` and `--xlsx`. The files are read back with Python's `csv` and with calamine.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use calamine::{Data, Reader as _, Xlsx};
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::policy::Policy::AtMostOnce;
use sqlx::PgPool;

use crate::harness::{Channel, Config, Supports, World, tools};

/// A row's cells by heading.
pub type Record = BTreeMap<String, String>;

/// Reads a CSV file, or a workbook in which every cell must be text.
pub async fn read_table(path: &Path) -> Vec<Record> {
    if path.extension().is_some_and(|it| it == "csv") {
        let script = "import csv, json, sys
print(json.dumps(list(csv.DictReader(open(sys.argv[1], newline='', encoding='utf-8'), strict=True))))";
        let mut python = tools::python().await;
        let output = python.args(["-c", script]).arg(path).output().await;
        return serde_json::from_slice(&output.unwrap().stdout).unwrap();
    }
    let mut workbook: Xlsx<_> = calamine::open_workbook(path).unwrap();
    let sheet = workbook.worksheet_range("notifications").unwrap();
    let mut rows = sheet.rows().map(|row| {
        let is_text = |cell: &Data| matches!(cell, Data::String(_) | Data::Empty);
        assert!(row.iter().all(is_text), "{row:?}");
        row.iter().map(Data::to_string).collect::<Vec<_>>()
    });
    let header = rows.next().unwrap();
    rows.map(|row| header.iter().cloned().zip(row).collect())
        .collect()
}

pub fn column(rows: &[Record], name: &str) -> BTreeSet<String> {
    rows.iter().map(|row| row[name].clone()).collect()
}

/// Inserts `CAMPAIGN/1` and so on, sent three hours ago to +491510000001 and so on. Many share a timestamp.
pub async fn send_campaign(pool: &PgPool, campaign: &str, count: i32) {
    let insert = sqlx::query(
        r#"insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, token, accepted_at,
            first_request_at, last_request_at, settled_at, settled_by)
         select id, 'sms', $1 || '/' || n, '+49151' || lpad(n::text, 7, '0'),
            convert_to('{"text":"Half price","metadata":{"campaign":"' || $1 || '"}}', 'UTF8'),
            'sent', 1, 1, 'gateway', id, at, at, at, at, 'answer'
         from (select n, gen_random_uuid() as id, now() - make_interval(hours => 3, secs => n % 3) as at
            from generate_series(1, $2) n) rows"#,
    );
    let insert = insert.bind(campaign).bind(count);
    insert.execute(pool).await.unwrap();
}

/// The audit log, as "actor: detail".
pub async fn audit(world: &World) -> Vec<String> {
    let ledger = crate::harness::ledger::open(world, 1);
    let entries = ledger.audit_log(None, None, 10).await.unwrap().into_iter();
    (entries.map(|entry| format!("{}: {}", entry.actor, entry.detail))).collect()
}

fn config(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

async fn export(world: &World, name: &str, flags: &[&str]) -> Vec<Record> {
    let config = config(world);
    let path = world.file(&config).with_file_name(name);
    let format = format!("--{}", name.rsplit('.').next().unwrap());
    let line = [&["list", &format, path.to_str().unwrap()], flags].concat();
    let exit = world.nuncio(&config, &line).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    read_table(&path).await
}

#[tokio::test]
async fn an_export_of_several_pages_has_every_match_once_and_one_audit_entry() {
    let world = World::new().await;
    send_campaign(&world.database.pool, "spring", 5_010).await;
    send_campaign(&world.database.pool, "other", 5).await;
    let flags = ["--key-prefix", "spring/", "--recipients", "--by", "ann"];
    for name in ["all.csv", "all.xlsx"] {
        let rows = export(&world, name, &flags).await;
        let expected = (1..=5_010).map(|n| format!("spring/{n}"));
        assert_eq!(column(&rows, "key"), expected.collect::<BTreeSet<_>>());
        assert_eq!(rows.len(), 5_010);
    }
    let entry = "ann: exported 5010 notifications with full recipients: key-prefix spring/";
    assert_eq!(audit(&world).await, [entry, entry]);
}

#[tokio::test]
async fn cells_stay_text_and_recipients_are_masked_by_default() {
    let world = World::new().await;
    send_campaign(&world.database.pool, "k", 3).await;
    for (old, key) in [("k/1", "=SUM(1)"), ("k/2", "007"), ("k/3", "a,\"é<&")] {
        let update = sqlx::query("update entry set key = $2, id = $3 where key = $1");
        let update = update.bind(old).bind(key).bind(notification_id("sms", key));
        update.execute(&world.database.pool).await.unwrap();
    }
    let set =
        |cells: &[&str]| -> BTreeSet<String> { cells.iter().map(|it| it.to_string()).collect() };
    let rows = export(&world, "text.xlsx", &[]).await;
    assert_eq!(column(&rows, "key"), set(&["=SUM(1)", "007", "a,\"é<&"]));
    assert!(column(&rows, "to").contains("+4915******01"), "{rows:?}");
    let rows = export(&world, "text.csv", &[]).await;
    assert_eq!(column(&rows, "key"), set(&["'=SUM(1)", "'007", "a,\"é<&"]));
    assert!(column(&rows, "to").contains("'+4915******01"), "{rows:?}");
    assert!(audit(&world).await.is_empty());

    // The file selects the same notifications again, and standard output gets the same bytes.
    let config = config(&world);
    let path = world.file(&config).with_file_name("text.csv");
    let line = ["list", "--keys", path.to_str().unwrap(), "--csv"];
    let exit = world.nuncio(&config, &line).await;
    assert_eq!(exit.stdout, std::fs::read_to_string(&path).unwrap());
    let line = ["list", "--csv", path.to_str().unwrap()];
    let exit = world.nuncio(&config, &line).await;
    assert!(exit.stderr.contains("already exists"), "{exit:?}");
}

#[tokio::test]
async fn no_recipient_leaves_without_its_audit_entry_and_a_failed_export_leaves_no_file() {
    let world = World::new().await;
    send_campaign(&world.database.pool, "k", 3).await;
    let failing = sqlx::query("alter table bulk_action add check (total = 0)");
    failing.execute(&world.database.pool).await.unwrap();
    let config = config(&world);
    let path = world.file(&config).with_file_name("failed.csv");
    for target in ["-", path.to_str().unwrap()] {
        let line = ["list", "--csv", target, "--recipients", "--by", "ann"];
        let exit = world.nuncio(&config, &line).await;
        assert_eq!((exit.code, &*exit.stdout), (Some(2), ""), "{exit:?}");
    }
    for file in path.parent().unwrap().read_dir().unwrap() {
        let name = file.unwrap().file_name();
        assert!(!name.to_string_lossy().starts_with("failed"), "{name:?}");
    }
}

#[tokio::test]
async fn an_export_of_stuck_notifications_includes_those_of_a_removed_channel() {
    let world = World::new().await;
    send_campaign(&world.database.pool, "k", 1).await;
    let ledger = crate::harness::ledger::fresh::Harness {
        ledger: crate::harness::ledger::open(&world, 1),
        pool: world.database.pool.clone(),
        url: world.database.url.to_string(),
    };
    ledger
        .parked("parked", nuncio::domain::send::outcome::Doubt::Timeout)
        .await;
    let mut orphan = crate::harness::ledger::fresh::notification("old", "orphan");
    orphan.send_at = Some(chrono::Utc::now() + chrono::TimeDelta::days(1));
    ledger.accept(orphan).await;
    let rows = export(&world, "stuck.csv", &["--stuck"]).await;
    let keys: Vec<&str> = rows.iter().map(|row| &*row["key"]).collect();
    assert_eq!(keys, ["parked", "orphan"]);
}
