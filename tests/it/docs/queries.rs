//! The queries of docs/reference/queries.md, run as written, agree with the CLI.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::{World, ledger, releases};

const PAGE: &str = "docs/reference/queries.md";

/// Row counts, grouped by the values of some fields.
type Tally = BTreeMap<String, i64>;

/// The queries by their headings.
fn queries() -> BTreeMap<&'static str, &'static str> {
    let sections = crate::harness::manual::page(PAGE).split("\n## ").skip(1);
    let query = |section: &'static str| {
        let (heading, text) = section.split_once('\n')?;
        let (_, query) = text.split_once("```sql\n")?;
        let (query, _) = query.split_once(";\n```")?;
        Some((heading, query))
    };
    sections
        .map(|section| query(section).unwrap_or_else(|| panic!("no query: {section}")))
        .collect()
}

/// A row with a `count` field counts that many times.
fn tally<'a>(rows: impl IntoIterator<Item = &'a Value>, fields: &[&str]) -> Tally {
    let mut tally = Tally::new();
    for row in rows {
        let group: Vec<&Value> = fields.iter().map(|field| &row[field]).collect();
        *tally.entry(json!(group).to_string()).or_default() += row["count"].as_i64().unwrap_or(1);
    }
    tally
}

/// Microseconds from when a notification was due until it was sent.
fn send_latency(row: &Value) -> i64 {
    let time = |name: &str| serde_json::from_value::<Option<DateTime<Utc>>>(row[name].clone());
    let [accepted, send_at, settled] = ["accepted_at", "send_at", "settled_at"]
        .map(|name| time(name).unwrap_or_else(|error| panic!("{name}: {error}")));
    let latency = settled.expect("it is settled") - accepted.max(send_at).expect("it was accepted");
    latency.num_microseconds().expect("no overflow")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_documented_query_agrees_with_the_cli() {
    let world = World::new().await;
    releases::FIRST.restore(&world).await;
    let migrated = ledger::open(&world, 1).migrate().await;
    migrated.expect("the schema can be applied");
    let fetch = async |query: &str| -> Vec<Value> {
        let rows = format!("select to_jsonb(q) from ({query}) q");
        let rows = sqlx::query_scalar(AssertSqlSafe(rows)).fetch_all(&world.database.pool);
        rows.await
            .unwrap_or_else(|error| panic!("{error}: {query}"))
    };
    let set_recipient = "update entry set recipient = '+442079460018' where key = 'order/18'";
    let updated = sqlx::query(set_recipient)
        .execute(&world.database.pool)
        .await;
    assert_eq!(updated.expect("the update succeeds").rows_affected(), 2);

    let config = releases::FIRST.config(&world);
    let list = async |command: &[&str]| -> Vec<Value> {
        let command = [command, &["list", "--json", "--limit", "1000"]].concat();
        let done = world.nuncio(&config, &command).await;
        let mut output: Value = serde_json::from_str(&done.stdout).expect("JSON");
        serde_json::from_value(output["rows"].take()).expect("rows")
    };
    let (all, quarantined) = (list(&[]).await, list(&["quarantine"]).await);
    let rows_where =
        |predicate: fn(&Value) -> bool| all.iter().filter(|row| predicate(row)).collect();
    let sent: Vec<&Value> = rows_where(|row| row["phase"] == "sent");
    let checks: [(&str, &[&str], Vec<&Value>); 9] = [
        (
            "Notifications to one recipient",
            &["channel", "key", "phase", "delivery"],
            rows_where(|row| row["to"] == "+4420******18"),
        ),
        ("Daily counts by phase", &["phase"], rows_where(|_| true)),
        (
            "Requests by provider",
            &["provider", "phase"],
            rows_where(|row| row["sends"] != 0),
        ),
        (
            "Notifications in doubt",
            &["channel", "provider", "phase", "cause"],
            rows_where(|row| !row["in_doubt_since"].is_null() && row["phase"] != "unconfirmed"),
        ),
        (
            "Possible duplicates",
            &["channel", "key", "possible_duplicates"],
            rows_where(|row| row["possible_duplicates"] != 0),
        ),
        (
            "Failure reasons",
            &["channel", "provider", "last_text"],
            rows_where(|row| row["phase"] == "failed"),
        ),
        ("Delivery states", &["provider", "delivery"], sent.clone()),
        (
            "Suppressed notifications",
            &["channel", "key"],
            rows_where(|row| row["phase"] == "suppressed"),
        ),
        (
            "Quarantined messages",
            &["queue", "reason"],
            quarantined.iter().collect(),
        ),
    ];
    let mut queries = queries();
    let mut query = |heading: &str| {
        let query = queries.remove(heading);
        query.unwrap_or_else(|| panic!("no query: {heading}"))
    };
    for (heading, fields, expected) in checks {
        assert!(!expected.is_empty(), "{heading}: nothing to compare");
        let rows = fetch(query(heading)).await;
        assert_eq!(tally(&rows, fields), tally(expected, fields), "{heading}");
    }

    let query = query("Send latency");
    let longest = "select channel, (extract(epoch from longest) * 1000000)::bigint as longest";
    for row in fetch(&format!("{longest} from ({query}) q")).await {
        let on_channel = sent
            .iter()
            .filter(|sent_row| sent_row["channel"] == row["channel"]);
        let longest = on_channel.map(|sent_row| send_latency(sent_row)).max();
        assert_eq!(row["longest"].as_i64(), longest, "{row}");
    }
    assert!(queries.is_empty(), "nothing checks {queries:?}");
}
