//! The queries of docs/reference/queries.md, run as they stand there: each says what a command says.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::World;
use crate::{ledger, release};

const PAGE: &str = include_str!("../../../docs/reference/queries.md");

/// What stands in some fields of rows, and how often.
type Tally = BTreeMap<String, i64>;

/// The queries by their headings.
fn queries() -> BTreeMap<&'static str, &'static str> {
    let sections = PAGE.split("\n## ").skip(1);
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

/// A row with a `count` stands for so many.
fn tally<'a>(rows: impl IntoIterator<Item = &'a Value>, fields: &[&str]) -> Tally {
    let mut tally = Tally::new();
    for row in rows {
        let group: Vec<&Value> = fields.iter().map(|field| &row[field]).collect();
        *tally.entry(json!(group).to_string()).or_default() += row["count"].as_i64().unwrap_or(1);
    }
    tally
}

/// Microseconds until a notification was sent.
fn took(row: &Value) -> i64 {
    let time = |name: &str| serde_json::from_value::<Option<DateTime<Utc>>>(row[name].clone());
    let [accepted, send_at, settled] = ["accepted_at", "send_at", "settled_at"]
        .map(|name| time(name).unwrap_or_else(|error| panic!("{name}: {error}")));
    let took = settled.expect("it rests") - accepted.max(send_at).expect("it was accepted");
    took.num_microseconds().expect("it did not take an age")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_query_of_the_page_says_what_a_command_says() {
    let world = World::new().await;
    release::FIRST.restore(&world).await;
    let brought_up_to_date = ledger::open(&world, 1).migrate().await;
    brought_up_to_date.expect("the schema can be applied");
    let ask = async |query: &str| -> Vec<Value> {
        let rows = format!("select to_jsonb(q) from ({query}) q");
        let rows = sqlx::query_scalar(AssertSqlSafe(rows)).fetch_all(&world.database.pool);
        rows.await
            .unwrap_or_else(|error| panic!("{error}: {query}"))
    };
    let somebody = "update entry set recipient = '+442079460018' where key = 'order/18'";
    let several = sqlx::query(somebody).execute(&world.database.pool).await;
    assert_eq!(several.expect("it can be written").rows_affected(), 2);

    let config = release::FIRST.config(&world);
    let list = async |command: &[&str]| -> Vec<Value> {
        let command = [command, &["list", "--json", "--limit", "1000"]].concat();
        let done = world.nuncio(&config, &command).await;
        let mut told: Value = serde_json::from_str(&done.stdout).expect("JSON");
        serde_json::from_value(told["rows"].take()).expect("rows")
    };
    let (all, quarantined) = (list(&[]).await, list(&["quarantine"]).await);
    let those = |which: fn(&Value) -> bool| all.iter().filter(|row| which(row)).collect();
    let sent: Vec<&Value> = those(|row| row["phase"] == "sent");
    let checks: [(&str, &[&str], Vec<&Value>); 9] = [
        (
            "Notifications to one recipient",
            &["channel", "key", "phase", "delivery"],
            those(|row| row["to"] == "+4420******18"),
        ),
        ("Daily counts by phase", &["phase"], those(|_| true)),
        (
            "Requests by provider",
            &["provider", "phase"],
            those(|row| row["sends"] != 0),
        ),
        (
            "Notifications in doubt",
            &["channel", "provider", "phase", "cause"],
            those(|row| !row["in_doubt_since"].is_null() && row["phase"] != "unconfirmed"),
        ),
        (
            "Possible duplicates",
            &["channel", "key", "possible_duplicates"],
            those(|row| row["possible_duplicates"] != 0),
        ),
        (
            "Failure reasons",
            &["channel", "provider", "last_text"],
            those(|row| row["phase"] == "failed"),
        ),
        ("Delivery states", &["provider", "delivery"], sent.clone()),
        (
            "Suppressed notifications",
            &["channel", "key"],
            those(|row| row["phase"] == "suppressed"),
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
        let rows = ask(query(heading)).await;
        assert_eq!(tally(&rows, fields), tally(expected, fields), "{heading}");
    }

    let query = query("Send latency");
    let longest = "select channel, (extract(epoch from longest) * 1000000)::bigint as longest";
    for row in ask(&format!("{longest} from ({query}) q")).await {
        let of_channel = sent.iter().filter(|one| one["channel"] == row["channel"]);
        let longest = of_channel.map(|one| took(one)).max();
        assert_eq!(row["longest"].as_i64(), longest, "{row}");
    }
    assert!(queries.is_empty(), "nothing checks {queries:?}");
}
